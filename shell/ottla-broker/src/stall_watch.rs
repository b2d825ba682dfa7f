//! Checks periodically for queues that have workers and stand still.
//!
//! A partition's leader checks the queues that it has loaded (`drivers/queues/stalls`). But it loads a queue only at the first
//! fetch. A worker that hangs in a job still sends heartbeats and never fetches again, so after a restart or a change of leader no
//! leader knows of it. The group coordinator therefore checks the stored state of the share groups that have members.
//!
//! A worker with long jobs serves its partitions in turn, so each of them stands still for a while. The metric counts them only if the
//! group finishes no job anywhere, which a leader learns from the stored state too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_coordinator::group::hard::StoredGroup;
use ottla_coordinator::{ShareStateKey, StateOperation};
use ottla_env::Env;
use ottla_protocol::messages::DescribeGroupsRequest;
use ottla_protocol::private_fields::QueueProgress;
use ottla_protocol::{Str, Uuid};
use ottla_queue::{QueueCounts, QueueWork, StallClock};
use ottla_trees::CollectTree;

use crate::api::handlers::describe_share_group_offsets::of_own_group;
use crate::drivers::queues::QueueStall;
use crate::node::Node;

const CHECK_PAUSE: Duration = Duration::from_secs(5);
/// The number of groups whose stored state is read at the same time.
const GROUPS_MAX: usize = 16;

type StallClocks = BTreeMap<ShareStateKey, StallClock>;
/// Clocks for all partitions of a topic together, by group and topic id.
type TopicClocks = BTreeMap<(Str, Uuid), StallClock>;

/// Runs until it is aborted.
pub(crate) async fn watch_stalls<E: Env>(node: Arc<Node<E>>) {
    let as_leader = async {
        let mut clocks = TopicClocks::new();
        let mut waiting = BTreeSet::new();
        loop {
            node.env.sleep(CHECK_PAUSE).await;
            let moving = moving_groups(&node, waiting, &mut clocks).await;
            waiting = node.queues.check_stalls(node.partitions.node_wide().now_ms(), moving);
        }
    };
    let as_coordinator = async {
        let mut clocks = StallClocks::new();
        loop {
            node.env.sleep(CHECK_PAUSE).await;
            let stalls = stored_stalls(&node, &mut clocks).await;
            node.queues.set_unfetched(without_loaded(&node, stalls).await);
        }
    };
    tokio::join!(biased; as_leader, as_coordinator);
}

/// The groups among `waiting` that still finish jobs of their topic, if other brokers lead some of its partitions.
async fn moving_groups<E: Env>(
    node: &Node<E>,
    waiting: BTreeSet<(Str, Uuid)>,
    clocks: &mut TopicClocks,
) -> BTreeSet<Str> {
    clocks.retain(|key, _| waiting.contains(key));
    let mut moving = BTreeSet::new();
    for some in Vec::from_iter(waiting).chunks(GROUPS_MAX) {
        let sums =
            join_all(some.iter().map(|(group, id)| finished_elsewhere(node, group, *id))).await;
        let now_ms = node.partitions.node_wide().now_ms();
        for (key, finished) in some.iter().zip(sums) {
            let Some(finished) = finished else { continue };
            let work = QueueWork { finished, ready: 1, ..QueueWork::default() };
            let clock = clocks.entry(key.clone()).or_insert(StallClock::new(now_ms, work));
            if clock.sample(now_ms, work, node.queues.lock_ms(&key.0).into()).is_none() {
                moving.insert(key.0.clone());
            }
        }
    }
    moving
}

/// A number that changes when the group finishes a job in a partition of the topic that another broker leads. `None` if there is no
/// such partition, or if the state of one cannot be read.
async fn finished_elsewhere<E: Env>(node: &Node<E>, group: &Str, topic_id: Uuid) -> Option<i64> {
    let image = node.metadata.image();
    let partitions = image.topics.by_id(topic_id)?.partitions.iter();
    let elsewhere = partitions.filter(|(_, state)| state.leader != node.identity.node_id);
    let questions = elsewhere.map(|(index, _)| {
        let key = ShareStateKey { group: group.clone(), topic_id, partition: *index };
        (key, StateOperation::Summarize)
    });
    let mut sum = None;
    for answer in node.coordinators.share_state.ask(questions.collect()).await.into_values() {
        let progress = answer.ok()?.progress;
        let finished = progress.start_offset.wrapping_add(progress.complete_count.into());
        sum = Some(finished.wrapping_add(sum.unwrap_or(0)));
    }
    sum
}

/// Samples the stored state of the share groups with members. A partition whose lag is unknown starts over.
async fn stored_stalls<E: Env>(
    node: &Node<E>,
    clocks: &mut StallClocks,
) -> Vec<(ShareStateKey, QueueStall)> {
    let mut earlier = std::mem::take(clocks);
    let mut stalls = Vec::new();
    let mut moving = BTreeSet::new();
    for groups in groups_with_members(node).await.chunks(GROUPS_MAX) {
        let states = join_all(groups.iter().map(|(group, _)| of_own_group(node, group))).await;
        let now_ms = node.partitions.node_wide().now_ms();
        for ((group, subscribed), topics) in groups.iter().zip(states) {
            let lock_ms = node.queues.lock_ms(group).into();
            for topic in
                topics.iter().flatten().filter(|topic| subscribed.contains(&topic.topic_name))
            {
                for one in topic.partitions.iter().filter(|one| one.lag >= 0) {
                    let Some(progress) = QueueProgress::among(&one.unknown_tagged_fields) else {
                        continue;
                    };
                    let work = QueueWork {
                        finished: progress.finished,
                        ready: one.lag,
                        ..QueueWork::default()
                    };
                    let partition = one.partition_index;
                    let key =
                        ShareStateKey { group: group.clone(), topic_id: topic.topic_id, partition };
                    let mut clock = earlier.remove(&key).unwrap_or(StallClock::new(now_ms, work));
                    if let Some(for_ms) = clock.sample(now_ms, work, lock_ms) {
                        let topic = topic.topic_name.clone();
                        let stall = QueueStall {
                            group: group.clone(),
                            topic,
                            partition,
                            for_ms,
                            jobs: one.lag,
                            holds_up_jobs: true,
                        };
                        stalls.push((key.clone(), stall));
                    }
                    if clock.has_moved_lately(now_ms) {
                        moving.insert(group.clone());
                    }
                    clocks.insert(key, clock);
                }
            }
        }
    }
    stalls.iter_mut().for_each(|(key, stall)| stall.holds_up_jobs = !moving.contains(&key.group));
    stalls
}

/// The share groups with members, each with the topics that these subscribe to.
async fn groups_with_members<E: Env>(node: &Node<E>) -> Vec<(Str, BTreeSet<Str>)> {
    let mut found = Vec::new();
    for live in node.coordinators.groups.live_shards() {
        let reading = live.read(|shard| {
            let groups = shard.hard().groups().iter();
            for (id, group) in groups {
                if let StoredGroup::Share(group) = group
                    && !group.members.is_empty()
                {
                    let topics =
                        group.members.values().flat_map(|member| member.profile.topics.iter());
                    found.push((id.clone(), topics.cloned().collect_set()));
                }
            }
        });
        reading.await;
    }
    found
}

/// Keeps the stalls of the queues that their leaders have not loaded. A leader that has loaded a queue knows better, because it can
/// tell delayed records from those that are due. Leaders of Apache Kafka do not report their queues, and so get no stalls.
async fn without_loaded<E: Env>(
    node: &Node<E>,
    stalls: Vec<(ShareStateKey, QueueStall)>,
) -> Vec<QueueStall> {
    let image = node.metadata.image();
    let mut by_leader = BTreeMap::<i32, BTreeMap<ShareStateKey, QueueStall>>::new();
    for (key, stall) in stalls {
        if let Some(partition) = image.topics.partition(key.topic_id, key.partition) {
            by_leader.entry(partition.leader).or_default().insert(key, stall);
        }
    }
    let asks = by_leader.into_iter().map(|(leader, mut stalls)| async move {
        let mut groups = Vec::from_iter(stalls.keys().map(|key| key.group.clone()));
        groups.dedup();
        for QueueCounts { group, topic_id, partition, .. } in
            loaded_queues(node, leader, groups).await?
        {
            stalls.remove(&ShareStateKey { group: group.into(), topic_id, partition });
        }
        Some(stalls.into_values())
    });
    join_all(asks).await.into_iter().flatten().flatten().collect()
}

async fn loaded_queues<E: Env>(
    node: &Node<E>,
    leader: i32,
    groups: Vec<Str>,
) -> Option<Vec<QueueCounts>> {
    if leader == node.identity.node_id {
        return Some(node.queues.counts());
    }
    let unknown_tagged_fields = vec![QueueCounts::question()];
    let request = DescribeGroupsRequest { groups, unknown_tagged_fields, ..Default::default() };
    let connection = node.coordinators.share_state.peers.connection(leader, 0).await?;
    QueueCounts::among(&connection.call(&request, Duration::ZERO).await.ok()?.unknown_tagged_fields)
}
