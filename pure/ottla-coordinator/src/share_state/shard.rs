//! The share coordinator's state machine (shard) for one partition of `__share_group_state`. A key is one share group and one topic
//! partition. The log has a snapshot record with the whole state of each key, followed by update records. To prune the log is to
//! delete the records that no key needs any more.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::{ErrorCode, Uuid};
use ottla_trees::CollectTree;

use super::operation::{self, StateAnswer, StateChange, StateRequest};
use super::progress::{RECORD_RANGES_MAX, ShareProgress};
use super::records::{self, ShareStateKey, ShareStateRecord, StoredShare};
use super::tree::RangeTree;
use crate::machine::{Completion, CoordinatorMachine, DecisionOf, RequestToken};
use crate::now::Now;
use crate::record::{CoordinatorRecord, GroupRecordError};

/// The state of each key in one partition of `__share_group_state`. It is built only by replaying the partition's records.
#[derive(Debug, Clone)]
pub struct ShareStateShard {
    settings: ShareStateSettings,
    keys: BTreeMap<ShareStateKey, LoggedShare>,
    /// The offset after the last record that was replayed.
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

/// The input for one step of a shard.
#[derive(Debug, Clone)]
pub enum ShareStateCommand {
    /// Operations on keys. The reply has one result for each, in the same order.
    Ask {
        token: RequestToken,
        image: Arc<MetadataImage>,
        questions: Vec<StateRequest>,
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
    /// The log end offset at the last periodic round of snapshots. A key whose latest snapshot lies below it is cold, and may get a
    /// new snapshot so that the log can be pruned.
    cold_below: i64,
}

/// The records below this offset may be deleted, because every key has a snapshot at or after it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PruneBefore(pub i64);

/// The state of one key, with the offsets of its records in the log.
#[derive(Debug, Clone)]
struct LoggedShare {
    /// The state, without its ranges.
    stored: StoredShare,
    ranges: RangeTree,
    /// Offset of the last complete snapshot.
    snapshot_offset: i64,
    /// Offset of a snapshot in several parts whose last part has not been replayed yet.
    begun_offset: Option<i64>,
    /// The number of updates since the snapshot, and (next field) the number of ranges in them.
    updates: i32,
    updated_ranges: usize,
}

/// A state with more ranges than this gets its next snapshot only after updates with as many ranges as it has. That keeps the
/// amortized cost of snapshots per write constant, however large the state is. With Kafka's highest limit of record locks, a state
/// never has more ranges than this.
const SMALL_STATE_RANGES: usize = 10_000;

impl ShareStateShard {
    pub fn keys(&self) -> impl Iterator<Item = &ShareStateKey> {
        self.keys.keys()
    }

    /// Copies of all states.
    pub fn states(&self) -> impl Iterator<Item = (&ShareStateKey, StoredShare)> {
        self.keys.iter().map(|(key, logged)| (key, logged.whole()))
    }

    fn answer(
        &self,
        now: Now,
        image: &MetadataImage,
        questions: Vec<StateRequest>,
        appended: &mut Vec<CoordinatorRecord>,
    ) -> Vec<StateAnswer> {
        let asked = questions.iter().map(|(key, _)| key).collect_set();
        if asked.len() == questions.len() {
            let answer = |question| self.answer_one(now, image, question, appended);
            return questions.into_iter().map(answer).collect();
        }
        // Kafka's leaders may put several writes of one key into a request. Each must see those before it.
        let known =
            asked.into_iter().filter_map(|key| Some((key.clone(), self.keys.get(key)?.clone())));
        let mut draft = Self { keys: known.collect_map(), ..Self::create(self.settings) };
        let answers = questions.into_iter().map(|question| {
            let before = appended.len();
            let answer = draft.answer_one(now, image, question, appended);
            for record in &appended[before..] {
                assert!(
                    draft.replay(0, -1, record).is_ok(),
                    "the machine can read its own records"
                );
            }
            answer
        });
        answers.collect()
    }

    fn answer_one(
        &self,
        now: Now,
        image: &MetadataImage,
        (key, operation): StateRequest,
        appended: &mut Vec<CoordinatorRecord>,
    ) -> StateAnswer {
        let logged = self.keys.get(&key);
        let none = RangeTree::default();
        let (stored, ranges) = logged.map(|logged| (&logged.stored, &logged.ranges)).unzip();
        let (answer, change) =
            operation::decide(image, &key, stored, ranges.unwrap_or(&none), operation)?;
        match change {
            StateChange::Nothing => {}
            StateChange::Removed => appended.push(records::tombstone(&key)),
            StateChange::Replaced(new) => {
                appended.extend(records::snapshot(&key, &new, now.wall_ms))
            }
            StateChange::Merged(mut new, write) => match logged.filter(|one| self.is_due(one)) {
                None => appended.push(records::update(&key, &new, &write)),
                Some(logged)
                    if logged.ranges.len() + 2 * write.ranges.len() <= RECORD_RANGES_MAX =>
                {
                    let mut ranges = logged.ranges.clone();
                    ranges.merge(new.progress.start_offset, &write.ranges);
                    new.progress.ranges = ranges.to_vec();
                    appended.extend(records::snapshot(&key, &next_snapshot(new), now.wall_ms));
                }
                // A snapshot that needs several records may be cut off after any of them, so it must only repeat the old state. The
                // new write follows the snapshot as an update.
                Some(logged) => {
                    let old = next_snapshot(logged.whole());
                    appended.extend(records::snapshot(&key, &old, now.wall_ms));
                    new.snapshot_epoch = old.snapshot_epoch;
                    appended.push(records::update(&key, &new, &write));
                }
            },
        }
        Ok(answer)
    }

    /// Whether the next change of a key is written as a snapshot, and not as an update.
    fn is_due(&self, logged: &LoggedShare) -> bool {
        let written = logged.updated_ranges + logged.updates.unsigned_abs() as usize;
        logged.updates >= self.settings.updates_per_snapshot
            && logged.ranges.len() <= written.max(SMALL_STATE_RANGES)
    }

    /// The offset of the first record that is needed to load the shard.
    fn needed_from(&self) -> i64 {
        let snapshots = self.keys.values().map(|logged| logged.snapshot_offset);
        let first =
            if planted(Plant::SharePrunedTooFar) { snapshots.max() } else { snapshots.min() };
        first.unwrap_or(self.log_end)
    }

    /// New snapshots of idle keys whose old snapshots prevent the log from being pruned. None are written if they would add more
    /// records than they free, so an idle shard writes nothing.
    fn cold_snapshots(&self, now: Now, cold_below: i64) -> Vec<CoordinatorRecord> {
        let parts = self.keys.values().map(|logged| 1 + logged.ranges.len() / RECORD_RANGES_MAX);
        if self.log_end - self.needed_from() <= 2 * parts.sum::<usize>() as i64 {
            return Vec::new();
        }
        let cold = self.keys.iter().filter(|(_, logged)| logged.snapshot_offset < cold_below);
        cold.flat_map(|(key, logged)| {
            records::snapshot(key, &next_snapshot(logged.whole()), now.wall_ms)
        })
        .collect()
    }
}

impl LoggedShare {
    fn new(mut stored: StoredShare, snapshot_offset: i64) -> Self {
        let mut ranges = RangeTree::default();
        ranges.merge(stored.progress.start_offset, &std::mem::take(&mut stored.progress.ranges));
        Self { stored, ranges, snapshot_offset, begun_offset: None, updates: 0, updated_ranges: 0 }
    }

    fn whole(&self) -> StoredShare {
        let progress = ShareProgress { ranges: self.ranges.to_vec(), ..self.stored.progress };
        StoredShare { progress, ..self.stored }
    }

    fn update(&mut self, update: &StoredShare) {
        self.stored.leader_epoch = self.stored.leader_epoch.max(update.leader_epoch);
        self.stored.progress.merge_numbers(&update.progress);
        self.ranges.merge(self.stored.progress.start_offset, &update.progress.ranges);
        self.updates = self.updates.saturating_add(1);
        self.updated_ranges = self.updated_ranges.saturating_add(update.progress.ranges.len());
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
        use ShareStateRecord::*;
        match (record, self.keys.get_mut(&key)) {
            (Removed, _) => drop(self.keys.remove(&key)),
            (Update(update), Some(logged)) => logged.update(&update),
            (FirstPart(mut part), Some(logged)) => {
                logged.update(&part);
                part.progress.ranges = Vec::new();
                (logged.stored, logged.begun_offset) = (part, Some(offset));
            }
            (LastPart(part), Some(logged)) => {
                logged.update(&part);
                if let Some(begun) = logged.begun_offset.take() {
                    (logged.snapshot_offset, logged.updates, logged.updated_ranges) = (begun, 0, 0);
                }
            }
            (FirstPart(stored), None) => {
                let logged =
                    LoggedShare { begun_offset: Some(offset), ..LoggedShare::new(stored, offset) };
                self.keys.insert(ShareStateKey { group: key.group.detach(), ..key }, logged);
            }
            // An update without an earlier snapshot means that the log was pruned, and a later snapshot of the key will replace it.
            (Snapshot(stored), _) | (Update(stored) | LastPart(stored), None) => {
                let key = ShareStateKey { group: key.group.detach(), ..key };
                self.keys.insert(key, LoggedShare::new(stored, offset));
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
                // Effects run only after all earlier records are committed, so the log is not pruned before the snapshots that
                // allow it are safe.
                decision
                    .effects
                    .extend(Some(self.needed_from()).filter(|from| *from > 0).map(PruneBefore));
            }
            ShareStateCommand::Timeout | ShareStateCommand::Unload => {}
        }
        decision
    }

    /// There is nothing to undo: brokers retry their requests, and timers fire again in their next round.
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
