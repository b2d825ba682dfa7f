//! The state of a mirror for its status, metrics and health checks. All alarms are logged here, so that none repeats too often.
//!
//! A partition's position is the next source offset to copy. An obstacle is something that the mirror cannot copy for now, such as
//! a topic that the target rejects. A one-off mirror ends when it has caught up.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::TopicPartition;
use ottla_env::MonoTime;
use ottla_protocol::Str;
use ottla_trees::CollectTree;
use parking_lot::{Mutex, MutexGuard};

use crate::foreign::ForeignOffsets;
use crate::offset_map::OffsetMap;
use crate::options::MirrorRole;
use crate::report::MirrorReport;
use crate::route::CopyRoute;

/// Shows how far a mirror has come. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct MirrorProgress(Arc<Mutex<ProgressState>>);

/// The totals of a mirror since its start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirrorSummary {
    pub records: u64,
    pub bytes: u64,
    /// The number of offsets that the source has and the target lacks. `None` until both clusters have responded.
    pub lag: Option<u64>,
    /// The target has all records that are older than this.
    pub behind: Duration,
    /// Offsets that the source removed before they were copied, or that the target lost afterwards.
    pub lost: u64,
    /// How often the source has truncated records that were copied.
    pub truncations: u64,
    /// Topics, partitions and groups that are blocked until an operator acts.
    pub blocked: usize,
    pub is_source_up: bool,
    pub is_target_up: bool,
    /// Another instance copies, and this one takes over if that fails.
    pub is_standby: bool,
}

#[derive(Debug, Default)]
pub(crate) struct ProgressState {
    pub(crate) totals: MirrorSummary,
    /// The progress of each source partition.
    pub(crate) partitions: BTreeMap<TopicPartition, PartitionProgress>,
    /// The partitions of blocked topics: the position of each, or -1, and since when it is blocked.
    pub(crate) held: BTreeMap<TopicPartition, (i64, MonoTime)>,
    /// The number of offsets in the `held` partitions that are still to be copied.
    pub(crate) held_lag: u64,
    pub(crate) has_plan: bool,
    /// This instance has claimed the name.
    pub(crate) is_owner: bool,
    pub(crate) role: MirrorRole,
    pub(crate) lost_at: Option<MonoTime>,
    /// Why the mirror has ended, if nobody has stopped it.
    pub(crate) end_reason: Option<String>,
    /// The result of the final check of a one-off mirror.
    pub(crate) outcome: MirrorReport,
    /// The reason of each obstacle, and when it was last logged.
    obstacles: BTreeMap<Obstacle, (String, MonoTime)>,
    /// For each [`MirrorSide`] that is down: the reason, and when it was last logged.
    pub(crate) outages: [Option<(String, MonoTime)>; 4],
}

/// The copy of a partition, as of the last commit.
#[derive(Debug)]
pub(crate) struct CommittedCopy {
    /// The next offset to read in the source.
    pub(crate) offset: i64,
    pub(crate) map: OffsetMap,
    pub(crate) foreign: ForeignOffsets,
}

#[derive(Debug)]
pub(crate) struct PartitionProgress {
    pub(crate) route: Arc<CopyRoute>,
    pub(crate) copy: CommittedCopy,
    /// Whether copying is stalled at this position by a transaction that has long been open in the source.
    pub(crate) waits_for_transaction: bool,
    /// The source's high watermark.
    end: Option<i64>,
    /// An end offset of the source that the copy has yet to reach, and when it was seen.
    milestone: Option<(i64, MonoTime)>,
    /// The copy has all that the source had at this time.
    pub(crate) complete_at: MonoTime,
    /// Losses below this offset have been reported.
    lost_to: i64,
}

/// Something that cannot be copied. The rest goes on. Names are those of the source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    Topic(Str),
    Reading(TopicPartition),
    Writing(TopicPartition),
    Settings(Str),
    /// A topic or a pattern that the mirror cannot find in the source, or that it leaves out although it was named.
    Named(Str),
    /// A topic that was deleted and created again. Only a one-off mirror reports this, and it is never cleared.
    Replaced(Str),
    /// The target has removed copies of records that the source still has.
    Removed(TopicPartition),
    Group(Str),
    /// All groups at once.
    Groups,
    Schemas,
    /// ACLs and quotas.
    Access,
    /// Another mirror uses the same name.
    Rival,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum MirrorSide {
    Source,
    Target,
    /// The leaders of the source's partitions. One may be out of reach while other brokers answer.
    Leaders,
    /// The schemas, settings and state topic entries that a session needs from the source. Reading them may fail even while listing
    /// topics works.
    Lookups,
}

impl MirrorProgress {
    pub fn summary(&self, now: MonoTime) -> MirrorSummary {
        let state = self.lock();
        let lags = state.partitions.values().map(PartitionProgress::lag);
        let late = state.partitions.values().filter(|one| one.lag() != Some(0));
        let held = state.held.values().filter(|_| state.held_lag > 0).map(|(_, since)| *since);
        let oldest = late.map(|one| one.complete_at).chain(held).min();
        MirrorSummary {
            lag: lags.chain([Some(state.held_lag)]).sum::<Option<u64>>().filter(|_| state.has_plan),
            behind: oldest.map(|at| now.since(at)).unwrap_or_default(),
            blocked: state.obstacles.len(),
            is_source_up: state.totals.is_source_up
                && state.outages[MirrorSide::Leaders as usize..].iter().all(Option::is_none),
            ..state.totals.clone()
        }
    }

    /// The topics in the target and their differences, once a one-off mirror has ended.
    pub fn outcome(&self) -> MirrorReport {
        self.lock().outcome.clone()
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, ProgressState> {
        self.0.lock()
    }
}

impl ProgressState {
    /// Sets the partitions that are copied, and those that are held back with their positions.
    pub(crate) fn follow(
        &mut self,
        routes: Vec<(Arc<CopyRoute>, CommittedCopy)>,
        held: Vec<(TopicPartition, i64)>,
        now: MonoTime,
    ) {
        let mut known = std::mem::take(&mut self.partitions);
        for (route, copy) in routes {
            let old =
                known.remove(&route.source).filter(|old| old.route.source_id == route.source_id);
            let source = route.source.clone();
            let new = match old {
                Some(old) => PartitionProgress { route, copy, ..old },
                None => PartitionProgress {
                    route,
                    copy,
                    waits_for_transaction: false,
                    end: None,
                    milestone: None,
                    complete_at: self.held.get(&source).map_or(now, |(_, since)| *since),
                    lost_to: 0,
                },
            };
            self.partitions.insert(source, new);
        }
        let since = |source: &TopicPartition| self.held.get(source).map_or(now, |(_, at)| *at);
        self.held = held
            .into_iter()
            .map(|(source, at)| (source.clone(), (at, since(&source))))
            .collect_map();
        if self.held.is_empty() {
            self.held_lag = 0;
        }
        self.has_plan = true;
    }

    pub(crate) fn note_commit(&mut self, route: &CopyRoute, copy: CommittedCopy) {
        if let Some(partition) = self.of(route) {
            partition.waits_for_transaction &= partition.copy.offset == copy.offset;
            partition.copy = copy;
            partition.pass_milestone();
        }
    }

    pub(crate) fn note_end(&mut self, route: &CopyRoute, end: i64, now: MonoTime) {
        if let Some(partition) = self.of(route) {
            partition.end = Some(end);
            partition.milestone.get_or_insert((end, now));
            partition.pass_milestone();
        }
    }

    /// Reports that the source's log begins at `start`, although the copy has only reached `position`.
    pub(crate) fn note_loss(
        &mut self,
        route: &CopyRoute,
        (position, start): (i64, i64),
        now: MonoTime,
    ) {
        let Some(partition) = self.of(route) else { return };
        let from = position.max(partition.lost_to);
        if position >= 0 && start > from {
            partition.lost_to = start;
            self.add_lost(start.abs_diff(from), now);
            tracing::error!(
                "LOST: the source removed offsets {from} to {} of {} (up to {} records) before the mirror had copied \
                 them; let the source keep records longer",
                start - 1,
                route.source,
                start - from,
            );
        }
    }

    pub(crate) fn add_lost(&mut self, count: u64, now: MonoTime) {
        self.totals.lost += count;
        self.lost_at = if count > 0 { Some(now) } else { self.lost_at };
    }

    pub(crate) fn note_deleted(&mut self, is_deleted: impl Fn(&CopyRoute) -> bool, now: MonoTime) {
        let deleted = self.partitions.values().filter(|one| is_deleted(&one.route));
        let rests =
            deleted.filter_map(|one| Some((Arc::clone(&one.route), one.copy.offset, one.end?)));
        for (route, position, end) in Vec::from_iter(rests) {
            self.note_loss(&route, (position, end), now);
        }
    }

    pub(crate) fn note_truncation(&mut self, route: &CopyRoute, position: i64, end: i64) {
        self.totals.truncations += 1;
        if let Some(partition) = self.of(route) {
            (partition.lost_to, partition.milestone) = (0, None);
        }
        tracing::error!(
            "TRUNCATED: the source has lost offsets {end} to {} of {}, which the mirror had read; the target keeps their \
             records, and the copy goes on at offset {end}",
            position - 1,
            route.source,
        );
    }

    /// Marks the mirror as ended. A node goes on serving its metrics, and they must not look healthy.
    pub(crate) fn note_ended(&mut self) {
        (self.totals.is_source_up, self.totals.is_target_up) = (false, false);
        self.forget_plan();
    }

    pub(crate) fn note_standby(&mut self) {
        if !std::mem::replace(&mut self.totals.is_standby, true) {
            tracing::info!(
                "another instance runs the mirror; this node takes over if that one fails"
            );
        }
    }

    /// Forgets the state that is valid only while this instance owns the mirror's name.
    pub(crate) fn forget_plan(&mut self) {
        (self.has_plan, self.is_owner, self.held_lag) = (false, false, 0);
        self.outages[MirrorSide::Leaders as usize..].fill(None);
        self.partitions.clear();
        self.held.clear();
    }

    pub(crate) fn note_up(&mut self, side: MirrorSide) {
        self.set_up(side, true);
        if self.outages[side as usize].take().is_some() {
            tracing::info!("the mirror's {} works again", side.name());
        }
    }

    pub(crate) fn note_down(&mut self, side: MirrorSide, reason: &dyn ToString, now: MonoTime) {
        self.set_up(side, false);
        let outage = &mut self.outages[side as usize];
        let reason = reason.to_string();
        let logged = outage.as_ref().map(|(_, at)| *at).filter(|at| now.since(*at) < REMIND_EVERY);
        if logged.is_none() {
            tracing::warn!("the mirror waits for its {}: {reason}", side.name());
        }
        *outage = Some((reason, logged.unwrap_or(now)));
    }

    pub(crate) fn block(&mut self, obstacle: Obstacle, reason: String, now: MonoTime) {
        let logged = self.obstacles.get(&obstacle).map(|(_, at)| *at);
        let logged = logged.filter(|at| now.since(*at) < REMIND_EVERY);
        if logged.is_none() {
            tracing::error!("the mirror cannot copy everything: {reason}");
        }
        self.obstacles.insert(obstacle, (reason, logged.unwrap_or(now)));
    }

    pub(crate) fn unblock(&mut self, obstacle: &Obstacle) {
        self.obstacles.remove(obstacle);
    }

    pub(crate) fn keep_obstacles(&mut self, keeps: impl Fn(&Obstacle) -> bool) {
        self.obstacles.retain(|obstacle, _| keeps(obstacle));
    }

    pub(crate) fn has_obstacle(&self, obstacle: &Obstacle) -> bool {
        self.obstacles.contains_key(obstacle)
    }

    pub(crate) fn is_blocked(&self, source: &TopicPartition) -> bool {
        let kinds = [Obstacle::Reading, Obstacle::Writing];
        kinds.iter().any(|kind| self.obstacles.contains_key(&kind(source.clone())))
    }

    pub(crate) fn obstacle_reasons(&self) -> impl Iterator<Item = &str> {
        self.obstacles.values().map(|(reason, _)| reason.as_str())
    }

    pub(crate) fn of(&mut self, route: &CopyRoute) -> Option<&mut PartitionProgress> {
        self.partitions.get_mut(&route.source).filter(|one| one.route.source_id == route.source_id)
    }

    fn set_up(&mut self, side: MirrorSide, is_up: bool) {
        match side {
            MirrorSide::Source => self.totals.is_source_up = is_up,
            MirrorSide::Target => self.totals.is_target_up = is_up,
            MirrorSide::Leaders | MirrorSide::Lookups => {}
        }
    }
}

impl PartitionProgress {
    pub(crate) fn lag(&self) -> Option<u64> {
        let reached = self.copy.offset.max(self.lost_to);
        self.end.map(|end| end.saturating_sub(reached).max(0).unsigned_abs())
    }

    fn pass_milestone(&mut self) {
        if let Some((_, at)) = self.milestone.take_if(|(end, _)| *end <= self.copy.offset) {
            self.complete_at = at;
        }
    }
}

impl MirrorSide {
    pub(crate) fn name(self) -> &'static str {
        match self {
            MirrorSide::Source => "source",
            MirrorSide::Target => "target",
            MirrorSide::Leaders => "link to a leader of the source",
            MirrorSide::Lookups => "look at the source",
        }
    }
}

/// Time between two log lines about one lasting fault.
const REMIND_EVERY: Duration = Duration::from_secs(600);
