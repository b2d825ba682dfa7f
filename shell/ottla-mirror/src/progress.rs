//! The state of a mirror as people see it. All alarms are logged here, so that none repeats too often.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::TopicPartition;
use ottla_env::MonoTime;
use ottla_protocol::Str;
use parking_lot::{Mutex, MutexGuard};

use crate::offset_map::OffsetMap;
use crate::route::CopyRoute;

/// Shows how far a mirror has come. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct MirrorProgress(Arc<Mutex<ProgressState>>);

/// The totals of a mirror since its start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MirrorSummary {
    pub records: u64,
    pub bytes: u64,
    /// Offsets that the source has and the target lacks. `None` until both have answered.
    pub lag: Option<u64>,
    /// The target has all records that are older than this.
    pub behind: Duration,
    /// Offsets that the source removed before they were copied, or that the target lost afterwards.
    pub lost: u64,
    /// How often the source has taken back records that were copied.
    pub truncations: u64,
    /// Topics, partitions and groups that wait for a person.
    pub blocked: usize,
    pub is_source_up: bool,
    pub is_target_up: bool,
}

#[derive(Debug, Default)]
pub(crate) struct ProgressState {
    pub(crate) totals: MirrorSummary,
    /// By source partition.
    pub(crate) partitions: BTreeMap<TopicPartition, PartitionProgress>,
    pub(crate) has_plan: bool,
    /// The reason of each, and when it was last logged.
    obstacles: BTreeMap<Obstacle, (String, MonoTime)>,
    /// When the outage of each [`MirrorSide`] was last logged.
    outages: [Option<MonoTime>; 3],
}

#[derive(Debug)]
pub(crate) struct PartitionProgress {
    pub(crate) route: Arc<CopyRoute>,
    /// The committed position and map.
    pub(crate) offset: i64,
    pub(crate) map: OffsetMap,
    /// The source's last stable offset.
    end: Option<i64>,
    /// An end of the source that the copy has yet to reach, and when it was seen.
    milestone: Option<(i64, MonoTime)>,
    /// The copy has all that the source had at this time.
    complete_at: MonoTime,
    /// Losses below this offset have been reported.
    lost_to: i64,
}

/// Something that cannot be copied. The rest goes on. Names are those of the source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    Topic(Str),
    Reading(TopicPartition),
    Writing(TopicPartition),
    Group(Str),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum MirrorSide {
    Source,
    Target,
    /// The leaders of the source's partitions. One may be out of reach while other brokers answer.
    Leaders,
}

impl MirrorProgress {
    pub fn summary(&self, now: MonoTime) -> MirrorSummary {
        let state = self.lock();
        let lags = state.partitions.values().map(PartitionProgress::lag);
        let late = state.partitions.values().filter(|one| one.lag() != Some(0));
        MirrorSummary {
            lag: lags.sum::<Option<u64>>().filter(|_| state.has_plan),
            behind: late.map(|one| now.since(one.complete_at)).max().unwrap_or_default(),
            blocked: state.obstacles.len(),
            is_source_up: state.totals.is_source_up
                && state.outages[MirrorSide::Leaders as usize].is_none(),
            ..state.totals.clone()
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, ProgressState> {
        self.0.lock()
    }
}

impl ProgressState {
    /// Sets the partitions that are copied, each with its committed position and map.
    pub(crate) fn follow(&mut self, routes: Vec<(Arc<CopyRoute>, i64, OffsetMap)>, now: MonoTime) {
        let mut known = std::mem::take(&mut self.partitions);
        for (route, offset, map) in routes {
            let old =
                known.remove(&route.source).filter(|old| old.route.source_id == route.source_id);
            let (end, milestone, complete_at, lost_to) = match old {
                Some(old) => (old.end, old.milestone, old.complete_at, old.lost_to),
                None => (None, None, now, 0),
            };
            let source = route.source.clone();
            let new =
                PartitionProgress { route, offset, map, end, milestone, complete_at, lost_to };
            self.partitions.insert(source, new);
        }
        self.has_plan = true;
    }

    pub(crate) fn note_commit(&mut self, route: &CopyRoute, offset: i64, map: &OffsetMap) {
        if let Some(partition) = self.of(route) {
            partition.offset = offset;
            partition.map.clone_from(map);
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
    pub(crate) fn note_loss(&mut self, route: &CopyRoute, position: i64, start: i64) {
        let Some(partition) = self.of(route) else { return };
        let from = position.max(partition.lost_to);
        if position >= 0 && start > from {
            partition.lost_to = start;
            self.totals.lost += start.abs_diff(from);
            tracing::error!(
                "LOST: the source removed offsets {from} to {} of {} (up to {} records) before the mirror had copied \
                 them; let the source keep records longer",
                start - 1,
                route.source,
                start - from,
            );
        }
    }

    pub(crate) fn note_deleted(&mut self, is_deleted: impl Fn(&CopyRoute) -> bool) {
        let deleted = self.partitions.values().filter(|one| is_deleted(&one.route));
        let rests = deleted.filter_map(|one| Some((Arc::clone(&one.route), one.offset, one.end?)));
        for (route, position, end) in Vec::from_iter(rests) {
            self.note_loss(&route, position, end);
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

    /// A node goes on serving the metrics of a mirror that has ended. They must not look healthy.
    pub(crate) fn note_ended(&mut self) {
        (self.totals.is_source_up, self.totals.is_target_up, self.has_plan) = (false, false, false);
        self.partitions.clear();
    }

    pub(crate) fn note_up(&mut self, side: MirrorSide) {
        self.set_up(side, true);
        if self.outages[side as usize].take().is_some() {
            tracing::info!("the mirror's {} works again", side.name());
        }
    }

    pub(crate) fn note_down(&mut self, side: MirrorSide, reason: &dyn ToString, now: MonoTime) {
        self.set_up(side, false);
        let logged = &mut self.outages[side as usize];
        if logged.is_none_or(|at| now.since(at) >= REMIND_EVERY) {
            *logged = Some(now);
            tracing::warn!("the mirror waits for its {}: {}", side.name(), reason.to_string());
        }
    }

    pub(crate) fn block(&mut self, obstacle: Obstacle, reason: String, now: MonoTime) {
        if self.obstacles.get(&obstacle).is_none_or(|(_, at)| now.since(*at) >= REMIND_EVERY) {
            tracing::error!("the mirror skips nothing and tries again: {reason}");
            self.obstacles.insert(obstacle, (reason, now));
        }
    }

    pub(crate) fn unblock(&mut self, obstacle: &Obstacle) {
        self.obstacles.remove(obstacle);
    }

    pub(crate) fn keep_obstacles(&mut self, keeps: impl Fn(&Obstacle) -> bool) {
        self.obstacles.retain(|obstacle, _| keeps(obstacle));
    }

    pub(crate) fn is_blocked(&self, source: &TopicPartition) -> bool {
        let kinds = [Obstacle::Reading, Obstacle::Writing];
        kinds.iter().any(|kind| self.obstacles.contains_key(&kind(source.clone())))
    }

    pub(crate) fn first_obstacle(&self) -> Option<String> {
        self.obstacles.values().next().map(|(reason, _)| reason.clone())
    }

    fn of(&mut self, route: &CopyRoute) -> Option<&mut PartitionProgress> {
        self.partitions.get_mut(&route.source).filter(|one| one.route.source_id == route.source_id)
    }

    fn set_up(&mut self, side: MirrorSide, is_up: bool) {
        match side {
            MirrorSide::Source => self.totals.is_source_up = is_up,
            MirrorSide::Target => self.totals.is_target_up = is_up,
            MirrorSide::Leaders => {}
        }
    }
}

impl PartitionProgress {
    pub(crate) fn lag(&self) -> Option<u64> {
        let reached = self.offset.max(self.lost_to);
        self.end.map(|end| end.saturating_sub(reached).max(0).unsigned_abs())
    }

    fn pass_milestone(&mut self) {
        if let Some((_, at)) = self.milestone.take_if(|(end, _)| *end <= self.offset) {
            self.complete_at = at;
        }
    }
}

impl MirrorSide {
    fn name(self) -> &'static str {
        match self {
            MirrorSide::Source => "source",
            MirrorSide::Target => "target",
            MirrorSide::Leaders => "link to a leader of the source",
        }
    }
}

/// Time between two log lines about one lasting fault.
const REMIND_EVERY: Duration = Duration::from_secs(600);
