//! Keeps the records that were acknowledged with acks=1 across a clean shutdown of a node, or of the whole cluster.
//!
//! Such a record is acknowledged before the followers have it. If another replica leads after the shutdown, the old leader
//! truncates the record at its next start. Three rules prevent that:
//!
//! - While this node shuts down, or a majority of the voters has been shut down, acks=1 is treated like acks=all.
//! - Before the controller moves the leaderships, the in-sync replicas get time to fetch the records that were acknowledged before.
//! - While too few replicas are in sync, those that left last stay eligible to lead (KIP-966), although acks=1 goes on without
//!   them. The leader has the controller withdraw that from them, so the partition waits for this node's return.
//!
//! Each wait has a limit, because a node must stop in the time that its supervisor allows.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::messages::AlterPartitionRequest;
use ottla_protocol::private_fields::EligibleReplicasBehind;

use super::isr::{PARTITIONS_MAX, add_partition, unchanged_isr};
use crate::host::HostCluster;
use crate::partition::registry::{HostedPartition, PartitionRegistry};

/// The longest wait for the in-sync replicas.
const FOLLOWERS_WAIT_MAX: Duration = Duration::from_secs(2);
/// The longest wait for the controller.
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(1);
const CHECK_PAUSE: Duration = Duration::from_millis(5);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How long the voter whose shutdown ends the quorum goes on fetching. A follower cannot tell when it has all of the leader's
/// records, so this is a fixed time.
const LAST_FETCHES: Duration = Duration::from_millis(500);

/// The steps of a node's shutdown that concern its replicas.
pub struct ReplicaShutdown<'a, E: Env> {
    pub env: &'a E,
    pub registry: &'a PartitionRegistry<E>,
    pub cluster: &'a dyn HostCluster<E>,
}

impl<E: Env> ReplicaShutdown<'_, E> {
    /// Sees to it that each replica that can be elected has all acknowledged records. Call it before the controlled shutdown.
    pub async fn before_leaving(&self) {
        let node_wide = self.registry.node_wide();
        node_wide.is_shutting_down.store(true, Ordering::SeqCst);
        let mut led = Vec::new();
        for topic in self.registry.topics() {
            let has_acknowledged = topic.partitions().filter(|one| one.acknowledged_end() > 0);
            led.extend(has_acknowledged.cloned());
        }
        let mut unreplicated = led.clone();
        let deadline = self.env.now() + FOLLOWERS_WAIT_MAX;
        loop {
            unreplicated.retain(|partition| is_in_sync_replica_behind(partition));
            if unreplicated.is_empty() || self.env.now() >= deadline {
                break;
            }
            self.env.sleep(CHECK_PAUSE).await;
        }
        if !node_wide.is_quorum_shut_down.load(Ordering::SeqCst) {
            let withdrawn = self.withdraw_eligibility(&led);
            let _checked_below = self.env.timeout(CONTROLLER_WAIT_MAX, withdrawn).await;
        }
        let image = self.cluster.image();
        led.retain(|one| is_in_sync_replica_behind(one) || is_eligible_replica_behind(one, &image));
        if let Some(example) = led.first() {
            tracing::warn!(
                partitions = led.len(), example = %example.log.id(),
                "this broker stops although other replicas lack records that it has acknowledged \
                 with acks=1; these records are lost if such a replica leads next"
            );
        }
    }

    /// Lets the fetchers get the last records that the leaders acknowledged before they learned of the quorum's end. This node
    /// stays eligible to lead those partitions, and no controller is left to change that. Call it after the controlled shutdown.
    pub async fn after_leaving(&self) {
        let node_wide = self.registry.node_wide();
        let image = self.cluster.image();
        let mut eligible = image.topics.eligible_of(node_wide.node_id());
        let follows = eligible.any(|id| {
            image.topics.partition(id.topic_id, id.partition).is_some_and(|one| one.has_leader())
        });
        if follows && node_wide.is_quorum_shut_down.load(Ordering::SeqCst) {
            self.env.sleep(LAST_FETCHES).await;
        }
    }

    /// Repeats the request until the metadata shows its effect. A controller that does not know the request changes nothing, so the
    /// caller must limit the time.
    async fn withdraw_eligibility(&self, led: &[Arc<HostedPartition<E>>]) {
        let me = self.registry.node_wide().me();
        loop {
            let image = self.cluster.image();
            let mut request = AlterPartitionRequest {
                broker_id: me.id,
                broker_epoch: me.broker_epoch,
                ..AlterPartitionRequest::default()
            };
            let behind = led.iter().filter(|one| is_eligible_replica_behind(one, &image));
            for partition in behind.take(PARTITIONS_MAX) {
                let topic_id = partition.topic_id();
                if let Some(state) = image.topics.partition(topic_id, partition.index()) {
                    let field = EligibleReplicasBehind::field();
                    let change = unchanged_isr(partition.index(), state, field);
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

fn is_eligible_replica_behind<E: Env>(
    partition: &HostedPartition<E>,
    image: &MetadataImage,
) -> bool {
    let Some(state) = image.topics.partition(partition.topic_id(), partition.index()) else {
        return false;
    };
    let is_behind = partition.with_leader(|leader| {
        // An eligible replica has all committed records, even if it has not fetched in this epoch.
        let end_of = |id: &i32| leader.position_of(*id).unwrap_or(0).max(leader.high_watermark());
        state.eligible_leader_replicas.iter().any(|id| end_of(id) < partition.acknowledged_end())
    });
    is_behind.unwrap_or(false)
}
