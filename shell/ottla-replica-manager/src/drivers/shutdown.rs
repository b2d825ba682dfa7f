//! Keeps the records that were acknowledged with acks=1 across a clean shutdown of a node, or of the whole cluster.
//!
//! Such a record is acknowledged before the followers have it. If another replica leads after the shutdown, the old leader
//! truncates the record at its next start. Three rules prevent that:
//!
//! - While this node shuts down, or a majority of the voters has been shut down, acks=1 is treated like acks=all.
//! - Before the controller moves the leaderships, the in-sync replicas get time to fetch the records that were acknowledged before.
//!   Those that still lack some leave the ISR, except the one with the most records: without it, a restart would take the
//!   partition offline for all of its clients.
//! - While too few replicas are in sync, those that left last stay eligible to lead (KIP-966), although acks=1 goes on without
//!   them. The leader has the controller withdraw that from them. It does so before its own shutdown, and when the quorum is about
//!   to end, because no controller is left afterwards.
//!
//! Each wait has a limit, because a node must stop in the time that its supervisor allows.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_env::{Env, Task};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::AlterPartitionRequest;
use ottla_protocol::private_fields::EligibleReplicasBehind;

use super::isr::{PARTITIONS_MAX, add_partition, unchanged_isr};
use crate::host::HostCluster;
use crate::partition::registry::{HostedPartition, PartitionRegistry};

/// The longest wait for the in-sync replicas. It leaves time for the other steps within the 10 s of `docker stop`.
const FOLLOWERS_WAIT_MAX: Duration = Duration::from_secs(6);
/// A wait ends early if no follower has advanced for this time, and each partition has a successor with all its records.
const IDLE_MAX: Duration = Duration::from_secs(2);
/// The longest wait for the controller.
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(1);
/// The last wait before replicas are excluded. One that has just left the ISR may still be fetching.
const EXCLUSION_WAIT_MAX: Duration = Duration::from_millis(150);
const CHECK_PAUSE: Duration = Duration::from_millis(5);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long the voter whose shutdown ends the quorum stays, so that the leaders can still reach a controller. It cannot tell when
/// they are done, so this is a fixed time.
const QUORUM_GRACE: Duration = Duration::from_millis(750);

type Partitions<E> = Vec<Arc<HostedPartition<E>>>;

/// The steps of a shutdown that concern this node's replicas.
pub struct ReplicaShutdown<E: Env> {
    pub env: E,
    pub registry: Arc<PartitionRegistry<E>>,
    pub cluster: Arc<dyn HostCluster<E>>,
}

impl<E: Env> ReplicaShutdown<E> {
    /// Starts the task that acts when the quorum is about to end. It runs until it is aborted.
    pub fn watch_quorum(self) -> Task {
        self.env.clone().spawn_lasting("quorum shutdown", async move {
            loop {
                self.registry.node_wide().quorum_ends.notified().await;
                self.exclude_lagging_replicas().await;
            }
        })
    }

    /// Sees to it that each replica that can be elected has all acknowledged records. Call it before the controlled shutdown.
    pub async fn before_leaving(&self) {
        self.registry.node_wide().is_shutting_down.store(true, Ordering::SeqCst);
        self.wait_while(FOLLOWERS_WAIT_MAX, is_in_sync_replica_behind).await;
        let mut behind = self.exclude_lagging_replicas().await;
        behind.extend(self.wait_while(Duration::ZERO, is_in_sync_replica_behind).await);
        if let Some(example) = behind.first() {
            tracing::warn!(
                example = %example.log.id(),
                "this broker stops although other replicas lack records that it has acknowledged \
                 with acks=1; these records are lost if such a replica leads next"
            );
        }
    }

    /// Stays for a moment if this node's shutdown ends the quorum while other brokers lead partitions with eligible leader
    /// replicas. Call it after the controlled shutdown.
    pub async fn after_leaving(&self) {
        let image = self.cluster.image();
        let mut eligible = image.brokers.iter().flat_map(|one| image.topics.eligible_of(one.id));
        let is_needed = self.registry.node_wide().is_quorum_shut_down.load(Ordering::SeqCst)
            && eligible.any(|id| {
                let state = image.topics.partition(id.topic_id, id.partition);
                state.is_some_and(|state| state.has_leader())
            });
        if is_needed {
            self.env.sleep(QUORUM_GRACE).await;
        }
    }

    /// Waits until no partition with records of acks=1 is behind, or the time is over. Returns those that still are.
    async fn wait_while(
        &self,
        limit: Duration,
        is_behind: impl Fn(&HostedPartition<E>) -> bool,
    ) -> Partitions<E> {
        let mut behind = Vec::new();
        for topic in self.registry.topics() {
            behind.extend(topic.partitions().filter(|one| one.acknowledged_end() > 0).cloned());
        }
        let deadline = self.env.now() + limit;
        let mut last_lag = None;
        let mut advanced_at = self.env.now();
        loop {
            behind.retain(|partition| is_behind(partition));
            let lag = behind.iter().map(|one| lag_of_followers(one)).fold(0, i64::saturating_add);
            if last_lag.replace(lag) != Some(lag) {
                advanced_at = self.env.now();
            }
            let image = self.cluster.image();
            let may_end_early = self.env.now() >= advanced_at + IDLE_MAX
                && behind.iter().all(|partition| has_complete_successor(partition, &image));
            if behind.is_empty() || may_end_early || self.env.now() >= deadline {
                return behind;
            }
            self.env.sleep(CHECK_PAUSE).await;
        }
    }

    /// Keeps the replicas that lack acknowledged records from being elected. Returns the partitions for which that
    /// has failed.
    async fn exclude_lagging_replicas(&self) -> Partitions<E> {
        let is_behind =
            |one: &HostedPartition<E>| !lagging_replicas(one, &self.cluster.image()).is_empty();
        let mut behind = self.wait_while(EXCLUSION_WAIT_MAX, is_behind).await;
        if !behind.is_empty() {
            let excluded = self.request_exclusion(&behind);
            let _checked_below = self.env.timeout(CONTROLLER_WAIT_MAX, excluded).await;
            behind.retain(|partition| is_behind(partition));
        }
        behind
    }

    /// Repeats the request until the metadata shows its effect. A replica that leaves the ISR may become eligible, which takes a
    /// second request. A controller of Apache Kafka keeps it eligible, so the caller must limit the time.
    async fn request_exclusion(&self, led: &[Arc<HostedPartition<E>>]) {
        let me = self.registry.node_wide().me();
        loop {
            let image = self.cluster.image();
            let mut request = AlterPartitionRequest {
                broker_id: me.id,
                broker_epoch: me.broker_epoch,
                ..AlterPartitionRequest::default()
            };
            let behind = led.iter().filter(|one| !lagging_replicas(one, &image).is_empty());
            for partition in behind.take(PARTITIONS_MAX) {
                let topic_id = partition.topic_id();
                if let Some(state) = image.topics.partition(topic_id, partition.index()) {
                    let field = EligibleReplicasBehind::field();
                    let mut change = unchanged_isr(partition.index(), state, field);
                    let lagging = lagging_replicas(partition, &image);
                    change.new_isr_with_epochs.retain(|one| !lagging.contains(&one.broker_id));
                    add_partition(&mut request, topic_id, change);
                }
            }
            if request.topics.is_empty() {
                return;
            }
            let _seen_in_the_metadata = self.cluster.change_isr(request).await;
            self.env.sleep(RETRY_PAUSE).await;
        }
    }
}

fn is_in_sync_replica_behind<E: Env>(partition: &HostedPartition<E>) -> bool {
    let replicated_end = partition.with_leader(|leader| leader.replicated_end());
    replicated_end.is_some_and(|end| end < partition.acknowledged_end())
}

/// Whether a follower in the ISR has all acknowledged records.
fn has_complete_successor<E: Env>(partition: &HostedPartition<E>, image: &MetadataImage) -> bool {
    let state = image.topics.partition(partition.topic_id(), partition.index());
    let mut in_sync = state.iter().flat_map(|state| state.isr.iter().copied());
    let end = Some(partition.acknowledged_end());
    partition
        .with_leader(|leader| in_sync.any(|id| leader.follows(id) && leader.position_of(id) >= end))
        .unwrap_or(true)
}

/// The acknowledged records that the followers lack, added up.
fn lag_of_followers<E: Env>(partition: &HostedPartition<E>) -> i64 {
    let end = partition.acknowledged_end();
    let lag = partition.with_leader(|leader| {
        let lag_of = |id| (end - leader.position_of(id).unwrap_or(0)).max(0);
        leader.followers().map(lag_of).fold(0, i64::saturating_add)
    });
    lag.unwrap_or(0)
}

/// The in-sync and eligible replicas that must not lead next: those that lack acknowledged records. If all followers in the ISR lack
/// some, only those that lack more than the best of them. Empty unless this node leads.
fn lagging_replicas<E: Env>(partition: &HostedPartition<E>, image: &MetadataImage) -> Vec<i32> {
    let Some(state) = image.topics.partition(partition.topic_id(), partition.index()) else {
        return Vec::new();
    };
    let lagging = partition.with_leader(|leader| {
        // Such a replica has all committed records, even if it has not fetched in this epoch.
        let end_of = |id: i32| leader.position_of(id).unwrap_or(0).max(leader.high_watermark());
        let in_sync = || state.isr.iter().copied().filter(|id| leader.follows(*id));
        let best_end = in_sync().map(end_of).max().unwrap_or(i64::MAX);
        let needed_end = partition.acknowledged_end().min(best_end);
        let electable = in_sync().chain(state.eligible_leader_replicas.iter().copied());
        electable.filter(|id| end_of(*id) < needed_end).collect()
    });
    lagging.unwrap_or_default()
}
