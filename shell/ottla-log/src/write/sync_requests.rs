//! The partitions of a directory that wait for a sync because of `flush.messages` or `flush.ms`, by their numbers.
//!
//! The syncs for `flush.messages` are a group commit. All partitions that ask during one *round* are synced in the next one.

use std::collections::BTreeSet;

use ottla_env::MonoTime;
use ottla_trees::CollectTree;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

/// The requests, and the progress of the rounds. Rounds are numbered from 1.
#[derive(Default)]
pub(crate) struct SyncRequests {
    waiting: Mutex<WaitingLogs>,
    pub(crate) round_wanted: Notify,
    pub(crate) timer_changed: Notify,
    pub(crate) progress: watch::Sender<SyncProgress>,
}

#[derive(Default)]
struct WaitingLogs {
    rounds_begun: u64,
    next_round: BTreeSet<u64>,
    timers: BTreeSet<(MonoTime, u64)>,
    is_stopped: bool,
}

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct SyncProgress {
    pub(crate) rounds_done: u64,
    /// The directory has failed or is closed, so no further round will succeed.
    pub(crate) has_ended: bool,
}

impl SyncRequests {
    /// Returns the round that will sync all records which the log has staged so far.
    pub(crate) fn join_round(&self, number: u64) -> u64 {
        let mut waiting = self.waiting.lock();
        if waiting.next_round.is_empty() {
            self.round_wanted.notify_one();
        }
        waiting.next_round.insert(number);
        waiting.rounds_begun + 1
    }

    /// Returns the next round and its logs, if any log has asked for it.
    pub(crate) fn begin_round(&self) -> Option<(u64, BTreeSet<u64>)> {
        let mut waiting = self.waiting.lock();
        if waiting.next_round.is_empty() {
            return None;
        }
        waiting.rounds_begun += 1;
        Some((waiting.rounds_begun, std::mem::take(&mut waiting.next_round)))
    }

    /// Sets the timer of a log, in place of its `former` one.
    pub(crate) fn schedule(&self, number: u64, former: Option<MonoTime>, due: MonoTime) {
        let timers = &mut self.waiting.lock().timers;
        if let Some(former) = former {
            timers.remove(&(former, number));
        }
        timers.insert((due, number));
        if timers.first() == Some(&(due, number)) {
            self.timer_changed.notify_one();
        }
    }

    pub(crate) fn next_due(&self) -> Option<MonoTime> {
        self.waiting.lock().timers.first().map(|(due, _)| *due)
    }

    /// Removes and returns the logs whose time has come.
    pub(crate) fn take_due(&self, now: MonoTime) -> BTreeSet<u64> {
        let timers = &mut self.waiting.lock().timers;
        let later = timers.split_off(&(now, u64::MAX));
        std::mem::replace(timers, later).into_iter().map(|(_, number)| number).collect_set()
    }

    /// Ends the loops that serve the requests.
    pub(crate) fn stop(&self) {
        self.waiting.lock().is_stopped = true;
        self.round_wanted.notify_one();
        self.timer_changed.notify_one();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.waiting.lock().is_stopped
    }
}
