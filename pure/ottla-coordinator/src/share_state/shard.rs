//! One partition of `__share_group_state` as a machine.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::{ErrorCode, Uuid};

use super::operation::{self, StateAnswer, StateChange, StateQuestion};
use super::records::{self, ShareStateKey, ShareStateRecord, StoredShare};
use crate::machine::{Completion, CoordinatorMachine, DecisionOf, RequestToken};
use crate::now::Now;
use crate::record::{CoordinatorRecord, GroupRecordError};

/// The states of the keys of one shard. They depend on the records alone.
#[derive(Debug, Clone)]
pub struct ShareStateShard {
    settings: ShareStateSettings,
    keys: BTreeMap<ShareStateKey, LoggedShare>,
    /// Offset behind the last record that was replayed.
    log_end: i64,
}

/// Kafka's `share.coordinator.*` settings that a shard uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareStateSettings {
    /// `share.coordinator.snapshot.update.records.per.snapshot`
    pub updates_per_snapshot: i32,
    /// `share.coordinator.cold.partition.snapshot.interval.ms`
    pub cold_snapshot_interval_ms: i32,
    /// `share.coordinator.state.topic.prune.interval.ms`
    pub prune_interval_ms: i32,
}

/// One step of a shard.
#[derive(Debug, Clone)]
pub enum ShareStateCommand {
    /// The reply has one answer for each question, in their order.
    Ask {
        token: RequestToken,
        image: Arc<MetadataImage>,
        questions: Vec<StateQuestion>,
    },
    /// Removes the states of these topics.
    TopicsDeleted(BTreeSet<Uuid>),
    Timeout,
    Unload,
}

/// The timers of a shard.
#[derive(Debug, Clone, Default)]
pub struct ShareStateTimers {
    snapshots_at_ms: i64,
    prune_at_ms: i64,
    /// End of the log at the last round of snapshots. A key whose snapshot lies below it is cold.
    cold_below: i64,
}

/// The log may begin at this offset: every key has a later snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PruneBefore(pub i64);

/// A state and its place in the log.
#[derive(Debug, Clone)]
struct LoggedShare {
    stored: StoredShare,
    snapshot_offset: i64,
    /// Updates since the snapshot.
    updates: i32,
}

impl ShareStateShard {
    pub fn states(&self) -> impl Iterator<Item = (&ShareStateKey, &StoredShare)> {
        self.keys.iter().map(|(key, logged)| (key, &logged.stored))
    }

    fn answer(
        &self,
        now: Now,
        image: &MetadataImage,
        questions: Vec<StateQuestion>,
        appended: &mut Vec<CoordinatorRecord>,
    ) -> Vec<StateAnswer> {
        // Kafka's leaders may put several writes of one key into a request. Each must see those before it.
        let mut changed: BTreeMap<ShareStateKey, Option<(StoredShare, i32)>> = BTreeMap::new();
        let has_repeats =
            questions.iter().map(|(key, _)| key).collect::<BTreeSet<_>>().len() < questions.len();
        let answers = questions.into_iter().map(|(key, operation)| {
            let present = match changed.get(&key) {
                Some(state) => state.as_ref().map(|(stored, updates)| (stored, *updates)),
                None => self.keys.get(&key).map(|logged| (&logged.stored, logged.updates)),
            };
            let updates = present.map_or(0, |(_, updates)| updates);
            let stored = present.map(|(stored, _)| stored);
            let is_update = updates < self.settings.updates_per_snapshot;
            let (answer, change) =
                operation::decide(image, &key, stored, operation, has_repeats || !is_update)?;
            let (record, next) = match change {
                StateChange::Nothing => return Ok(answer),
                StateChange::Removed => (records::tombstone(&key), None),
                StateChange::Replaced(new) => {
                    (records::snapshot(&key, &new, now.wall_ms), Some((new, 0)))
                }
                StateChange::Merged(new, write) if is_update => {
                    (records::update(&key, &new, &write), Some((new, updates + 1)))
                }
                StateChange::Merged(new, _) => {
                    let new = next_snapshot(new);
                    (records::snapshot(&key, &new, now.wall_ms), Some((new, 0)))
                }
            };
            appended.push(record);
            changed.insert(key, next);
            Ok(answer)
        });
        answers.collect()
    }

    /// The first record that a load needs.
    fn needed_from(&self) -> i64 {
        let snapshots = self.keys.values().map(|logged| logged.snapshot_offset);
        let first =
            if planted(Plant::SharePrunedTooFar) { snapshots.max() } else { snapshots.min() };
        first.unwrap_or(self.log_end)
    }

    /// New snapshots of the keys that hold the start of the log back. There are none while they would free less than
    /// they add, so an idle shard writes nothing.
    fn cold_snapshots(&self, now: Now, cold_below: i64) -> Vec<CoordinatorRecord> {
        if self.log_end - self.needed_from() <= 2 * self.keys.len() as i64 {
            return Vec::new();
        }
        let cold = self.keys.iter().filter(|(_, logged)| logged.snapshot_offset < cold_below);
        cold.map(|(key, logged)| {
            records::snapshot(key, &next_snapshot(logged.stored.clone()), now.wall_ms)
        })
        .collect()
    }
}

fn next_snapshot(mut stored: StoredShare) -> StoredShare {
    if planted(Plant::ShareSnapshotLacksRanges) {
        stored.progress.ranges.clear();
    }
    StoredShare { snapshot_epoch: stored.snapshot_epoch.wrapping_add(1), ..stored }
}

fn after(now: Now, pause_ms: i32) -> i64 {
    now.mono_ms.saturating_add(pause_ms.max(1).into())
}

impl CoordinatorMachine for ShareStateShard {
    type Settings = ShareStateSettings;
    type Soft = ShareStateTimers;
    type Command = ShareStateCommand;
    type Reply = Vec<StateAnswer>;
    type Effect = PruneBefore;
    type Undo = ();
    type RecordError = GroupRecordError;

    fn create(settings: ShareStateSettings) -> Self {
        Self { settings, keys: BTreeMap::new(), log_end: 0 }
    }

    fn replay(
        &mut self,
        offset: i64,
        _: i64,
        record: &CoordinatorRecord,
    ) -> Result<(), GroupRecordError> {
        let (key, record) = records::decode(record)?;
        self.log_end = offset + 1;
        match (record, self.keys.get_mut(&key)) {
            (ShareStateRecord::Removed, _) => drop(self.keys.remove(&key)),
            (ShareStateRecord::Update(update), Some(logged)) => {
                logged.stored.leader_epoch = logged.stored.leader_epoch.max(update.leader_epoch);
                logged.stored.progress.merge(&update.progress);
                logged.updates = logged.updates.saturating_add(1);
            }
            // The log was pruned before such an update, so a later record replaces it.
            (ShareStateRecord::Snapshot(stored), _) | (ShareStateRecord::Update(stored), None) => {
                let stored = StoredShare { progress: stored.progress.normalized(), ..stored };
                let key = ShareStateKey { group: key.group.detach(), ..key };
                self.keys.insert(key, LoggedShare { stored, snapshot_offset: offset, updates: 0 });
            }
        }
        Ok(())
    }

    fn end_transaction(&mut self, _producer_id: i64, _commit: bool) {}

    fn begin(&self, timers: &mut ShareStateTimers, now: Now) -> DecisionOf<Self> {
        *timers = ShareStateTimers {
            snapshots_at_ms: after(now, self.settings.cold_snapshot_interval_ms),
            prune_at_ms: after(now, self.settings.prune_interval_ms),
            cold_below: self.log_end,
        };
        DecisionOf::<Self>::default()
    }

    fn handle(
        &self,
        timers: &mut ShareStateTimers,
        now: Now,
        command: ShareStateCommand,
    ) -> DecisionOf<Self> {
        let mut decision = DecisionOf::<Self> { separable: true, ..Default::default() };
        match command {
            ShareStateCommand::Ask { token, image, questions } => {
                let reply = self.answer(now, &image, questions, &mut decision.records);
                decision.completions.push(Completion { token, reply });
            }
            ShareStateCommand::TopicsDeleted(topics) => {
                let gone = self.keys.keys().filter(|key| topics.contains(&key.topic_id));
                decision.records.extend(gone.map(records::tombstone));
            }
            ShareStateCommand::Timeout if timers.snapshots_at_ms <= now.mono_ms => {
                timers.snapshots_at_ms = after(now, self.settings.cold_snapshot_interval_ms);
                let cold_below = std::mem::replace(&mut timers.cold_below, self.log_end);
                decision.records = self.cold_snapshots(now, cold_below);
            }
            ShareStateCommand::Timeout if timers.prune_at_ms <= now.mono_ms => {
                timers.prune_at_ms = after(now, self.settings.prune_interval_ms);
                // An effect waits for the commit of all records so far, and so of the snapshots that allow it.
                decision
                    .effects
                    .extend(Some(self.needed_from()).filter(|from| *from > 0).map(PruneBefore));
            }
            ShareStateCommand::Timeout | ShareStateCommand::Unload => {}
        }
        decision
    }

    /// Brokers repeat their requests, and the next round of a timer is soon enough.
    fn revert(&self, _: &mut ShareStateTimers, _: Now, (): (), _: ErrorCode) -> DecisionOf<Self> {
        DecisionOf::<Self>::default()
    }

    fn deadline(timers: &ShareStateTimers) -> Option<i64> {
        Some(timers.snapshots_at_ms.min(timers.prune_at_ms))
    }

    fn timeout(_image: Arc<MetadataImage>) -> ShareStateCommand {
        ShareStateCommand::Timeout
    }

    fn unload() -> ShareStateCommand {
        ShareStateCommand::Unload
    }
}
