//! Asks for the syncs of a topic's `flush.messages` and `flush.ms`. With `flush=wal` every record is synced anyway.

use std::time::Duration;

use ottla_env::Env;

use super::{LogState, PartitionLog};
use crate::options::FlushMode;

impl<E: Env> PartitionLog<E> {
    /// The round of syncs that the newest record waits for; see [`crate::Appended::sync_round`].
    pub fn awaited_sync_round(&self) -> u64 {
        self.state.lock().syncs.last_round()
    }

    /// Asks for a sync of all entries so far, whatever the topic's settings. Returns its round, or 0 with `flush=wal`.
    pub fn request_sync(&self) -> u64 {
        match self.volume.options.flush {
            FlushMode::Wal => 0,
            FlushMode::None => self.volume.sync_requests.join_round(self.number),
        }
    }

    /// Counts the records from `former_end` on, which were just staged.
    pub(super) fn apply_flush_policy(&self, state: &mut LogState, former_end: i64) {
        if state.config.flush_ms < i64::MAX && state.syncs.due.is_none() {
            self.schedule_sync(state);
        }
        // A future replica is synced as a whole before it replaces its log.
        if state.config.flush_messages == i64::MAX || state.role.copying.is_copy {
            return;
        }
        let syncs = &mut *state.syncs;
        syncs.messages = syncs.messages.saturating_add(state.offsets.log_end - former_end);
        if syncs.messages >= state.config.flush_messages {
            syncs.messages = 0;
            let round = self.volume.sync_requests.join_round(self.number);
            if round > syncs.last_round() {
                syncs.rounds.push_back((round, former_end));
            }
        }
    }

    /// Asks for a sync within `flush.ms`.
    pub(super) fn schedule_sync(&self, state: &mut LogState) {
        if self.volume.options.flush == FlushMode::Wal {
            return;
        }
        let delay = Duration::from_millis(state.config.flush_ms.try_into().unwrap_or(0));
        let due = self.volume.env.now() + delay.min(DELAY_MAX);
        let former = state.syncs.due;
        if former.is_none_or(|former| due < former) {
            state.syncs.due = Some(due);
            self.volume.sync_requests.schedule(self.number, former, due);
        }
    }

    /// Notes that the sync for `flush.ms` begins. Later records need another one.
    pub(crate) fn begin_timed_sync(&self) {
        self.state.lock().syncs.due = None;
    }

    /// Lets the records that have waited for this round of syncs be committed.
    pub(crate) fn end_sync_round(&self, round: u64) {
        self.advance_durable(|state| {
            if let Some(syncs) = state.syncs.existing() {
                syncs.rounds.retain(|(awaited, _)| *awaited > round);
            }
        });
    }
}

/// This limit keeps the timers of deleted partitions from piling up.
const DELAY_MAX: Duration = Duration::from_secs(3600);
