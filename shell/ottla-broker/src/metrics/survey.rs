//! Collects the offsets and groups of the whole cluster, for the cluster-wide metrics. This node reads its own, and asks the other
//! brokers through Kafka's protocol with its inter-broker credentials.
//!
//! The result of one such collection is called a *survey*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::admin::UnreadRecords;
use ottla_client::extensions::NextRecord;
use ottla_env::Env;
use ottla_metadata::image::{MetadataImage, PartitionRegistration};
use ottla_protocol::Str;

use super::Monitor;

mod groups;
mod offsets;
mod queues;

/// Time limit for one broker in each of the three rounds of requests. The three together stay below Prometheus' usual timeout of 10
/// s.
const ROUND_MAX: Duration = Duration::from_millis(2500);

/// The cluster at one scrape.
pub(super) struct ClusterSurvey {
    pub(super) image: Arc<MetadataImage>,
    /// Ordered by topic and index.
    pub(super) partitions: Vec<SurveyedPartition>,
    pub(super) groups: SurveyedGroups,
    /// The offsets of the share groups. Their members are in `groups`.
    pub(super) queues: SurveyedGroups,
    /// The next record that a consumer would get, by the partition's index in `partitions` and the committed offset.
    pub(super) times: BTreeMap<(usize, i64), NextRecord>,
    /// Brokers whose responses are missing or incomplete.
    pub(super) silent: BTreeSet<i32>,
    pub(super) now_ms: i64,
}

pub(super) struct SurveyedPartition {
    pub(super) topic: Str,
    pub(super) index: i32,
    pub(super) state: Arc<PartitionRegistration>,
    /// The log start offset and the high watermark.
    pub(super) bounds: Option<(i64, i64)>,
}

pub(super) type SurveyedGroups = BTreeMap<Str, SurveyedGroup>;

#[derive(Default)]
pub(super) struct SurveyedGroup {
    pub(super) members: Option<usize>,
    /// By the index in [`ClusterSurvey::partitions`].
    pub(super) offsets: BTreeMap<usize, SurveyedOffset>,
}

/// What a coordinator stores about one group in one partition.
#[derive(Default)]
pub(super) struct SurveyedOffset {
    /// `None` if the group subscribes to the partition and has no offset. A share group has its first unfinished offset here.
    pub(super) committed: Option<i64>,
    pub(super) removed_unread: u64,
    /// A share group's start offset, plus the finished records after it.
    pub(super) finished: Option<i64>,
    /// The lag of a share group, as its coordinator has computed it.
    pub(super) unfinished: Option<i64>,
    pub(super) given_up: Option<u64>,
}

pub(super) async fn take<E: Env>(monitor: &Monitor<E>) -> ClusterSurvey {
    let env = &monitor.node.env;
    let mut survey = ClusterSurvey::of(monitor.node.metadata.image());
    let live: Vec<i32> = survey.image.live_brokers().map(|broker| broker.id).collect();
    // Read the committed offsets before the high watermarks, so that no lag is negative.
    let rounds = live.iter().map(|id| env.timeout(ROUND_MAX, groups::of(monitor, &survey, *id)));
    // The state of share groups comes from further coordinators, which must not delay the other groups.
    let queue_rounds =
        live.iter().map(|id| env.timeout(ROUND_MAX, queues::of(monitor, &survey, *id)));
    let (groups, queues) = tokio::join!(biased; join_all(rounds), join_all(queue_rounds));
    for (all, answers) in [(&mut survey.groups, groups), (&mut survey.queues, queues)] {
        for (id, found) in live.iter().zip(answers) {
            let (groups, is_complete) = found.ok().flatten().unwrap_or_default();
            all.extend(groups);
            survey.silent.extend((!is_complete).then_some(id));
        }
    }
    let rounds =
        live.iter().map(|id| env.timeout(ROUND_MAX, offsets::bounds(monitor, &survey, *id)));
    for found in join_all(rounds).await {
        for (place, bounds) in found.unwrap_or_default() {
            survey.partitions[place].bounds = Some(bounds);
        }
    }
    let unknown = survey.partitions.iter().filter(|one| one.bounds.is_none());
    survey.silent.extend(unknown.map(|partition| partition.state.leader));
    let behind = survey.behind();
    let rounds = behind
        .iter()
        .map(|(id, asked)| env.timeout(ROUND_MAX, offsets::times(monitor, &survey, *id, asked)));
    let found = join_all(rounds).await;
    survey.times = found.into_iter().flatten().flatten().collect();
    survey.now_ms = env.wall_ms();
    survey
}

impl ClusterSurvey {
    fn of(image: Arc<MetadataImage>) -> Self {
        let mut partitions = Vec::with_capacity(image.topics.partition_count());
        for topic in image.topics.iter() {
            partitions.extend(topic.partitions.iter().map(|(index, state)| SurveyedPartition {
                topic: topic.name.clone(),
                index: *index,
                state: Arc::clone(state),
                bounds: None,
            }));
        }
        let (groups, queues, times, silent) = Default::default();
        Self { image, partitions, groups, queues, times, silent, now_ms: 0 }
    }

    /// Replaces a topic's partition numbers by their indexes in `partitions`. Leaves out those that do not exist.
    fn placed<T>(
        &self,
        topic: &Str,
        values: impl Iterator<Item = (i32, T)>,
    ) -> impl Iterator<Item = (usize, T)> {
        let first = self.partitions.partition_point(|partition| partition.topic < *topic);
        let count = self.partitions[first..].partition_point(|partition| partition.topic == *topic);
        values.filter_map(move |(index, value)| {
            Some((first + usize::try_from(index).ok().filter(|index| *index < count)?, value))
        })
    }

    /// The records that a group has yet to read in the partition at index `place`. Without a committed offset they are known only
    /// if the partition is empty.
    pub(super) fn unread(&self, place: usize, offset: &SurveyedOffset) -> Option<UnreadRecords> {
        let (start, end) = self.partitions[place].bounds?;
        let committed = offset.committed.or((start == end).then_some(end))?;
        let next = self.times.get(&(place, committed)).copied();
        let unread = UnreadRecords::of(committed.max(start), end, next, self.now_ms);
        Some(match offset.unfinished {
            Some(0) => UnreadRecords { count: 0, age_ms: Some(0) },
            Some(unfinished) => UnreadRecords { count: unread.count.min(unfinished), ..unread },
            None => unread,
        })
    }

    /// The committed offsets that are below the high watermark, each with its index in `partitions`. Grouped by leader, and sorted.
    fn behind(&self) -> BTreeMap<i32, Vec<(usize, i64)>> {
        let offsets =
            self.groups.values().chain(self.queues.values()).flat_map(|group| &group.offsets);
        let committed: BTreeSet<_> =
            offsets.filter_map(|(place, offset)| Some((*place, offset.committed?))).collect();
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for (place, offset) in committed {
            let partition = &self.partitions[place];
            if partition.bounds.is_some_and(|(_, end)| offset < end) {
                by_leader.entry(partition.state.leader).or_default().push((place, offset));
            }
        }
        by_leader
    }
}
