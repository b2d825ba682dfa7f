//! Writes the markers that end transactions. The coordinator's node sends WriteTxnMarkers to the leader of each partition until all
//! have accepted, and then tells the coordinator's shard. The leader's node appends the markers.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_coordinator::{DueMarkers, TransactionCommand, TransactionPartitions, TransactionShard};
use ottla_env::{Env, Task};
use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::messages::WriteTxnMarkersRequest;
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use ottla_protocol::{ErrorCode, Str};
use ottla_replica_manager::{HostedPartition, PartitionRegistry};
use ottla_trees::CollectTree;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::TransactionCoordinator;
use crate::drivers::NodeHandles;
use crate::drivers::coordinator::{
    CommittedEffect, CoordinatedTopic, LiveShard, TransactionEnd, marker_error,
};
use crate::drivers::groups::{GroupCoordinator, Groups};
use crate::drivers::metadata::MetadataDriver;
use crate::drivers::peers::BrokerConnections;

/// Pause before a rejected marker is sent again.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Longest such pause.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Time limit for a marker to be committed on this node. The coordinator sends it again after it.
const COMMIT_MAX: Duration = Duration::from_secs(10);

/// Markers of a finished transaction, and the shard that has decided its outcome.
pub(crate) type MarkersToWrite<E> = CommittedEffect<E, TransactionShard>;

/// Partitions by their leader. `None` while a partition has none.
type MarkersByLeader = BTreeMap<Option<i32>, Vec<(Str, i32)>>;

/// The outcome for each partition of a transaction.
pub(crate) type MarkerOutcomes = Vec<((Str, i32), ErrorCode)>;

/// A marker that is appended and not yet committed.
struct AppendedMarker<E: Env> {
    partition: Arc<HostedPartition<E>>,
    epoch: i32,
    offset: i64,
}

/// Writes markers on this node, and has other nodes write theirs.
pub(crate) struct MarkerDriver<E: Env> {
    handles: NodeHandles<E>,
    registry: Arc<PartitionRegistry<E>>,
    metadata: Arc<MetadataDriver<E>>,
    groups: Arc<GroupCoordinator<E>>,
    transactions: Arc<TransactionCoordinator<E>>,
    peers: Arc<BrokerConnections<E>>,
    /// Taken by [`MarkerDriver::start`].
    due: Mutex<Option<mpsc::UnboundedReceiver<MarkersToWrite<E>>>>,
}

impl<E: Env> MarkerDriver<E> {
    pub(crate) fn new(
        handles: NodeHandles<E>,
        registry: Arc<PartitionRegistry<E>>,
        groups: Arc<GroupCoordinator<E>>,
        transactions: Arc<TransactionCoordinator<E>>,
        peers: Arc<BrokerConnections<E>>,
        due: mpsc::UnboundedReceiver<MarkersToWrite<E>>,
    ) -> Arc<Self> {
        let metadata = Arc::clone(&transactions.metadata);
        let due = Mutex::new(Some(due));
        Arc::new(Self { handles, registry, metadata, groups, transactions, peers, due })
    }

    /// Carries out the effects of the transaction coordinator until it is aborted.
    pub(crate) fn start(self: &Arc<Self>) -> Option<Task> {
        let driver = Arc::clone(self);
        let mut due = self.due.lock().take()?;
        Some(self.handles.env.spawn_lasting("transaction markers", async move {
            // There is at most one task for each transactional id.
            while let Some(next) = due.recv().await {
                let driver = Arc::clone(&driver);
                let env = driver.handles.env.clone();
                env.spawn("transaction end", async move { driver.finish(next).await });
            }
        }))
    }

    /// Writes the markers of one transaction, and tells its shard. Gives up when this node is not its coordinator.
    async fn finish(&self, next: MarkersToWrite<E>) {
        let CommittedEffect { live, effect } = next;
        let DueMarkers { id, producer, commit, partitions, client_version, is_repeat } = effect;
        if is_repeat {
            self.handles.env.sleep(RETRY_PAUSE_MAX).await;
        }
        let end = TransactionEnd {
            producer,
            commit,
            coordinator_epoch: live.epoch(),
            version: client_version,
        };
        // Each leader's partitions are retried on their own, so that a broker that does not answer delays no other.
        let leaders = self.by_leader(&live, partitions).into_iter();
        let writes =
            leaders.map(|leader| self.write_all(&live, &end, MarkersByLeader::from([leader])));
        if join_all(writes).await.contains(&false) {
            return;
        }
        // Wait for enough in-sync replicas, because the shard could not record that the markers are written without them.
        while self.is_in_charge(&live) && !live.has_enough_in_sync() {
            self.handles.env.sleep(RETRY_PAUSE_MAX).await;
        }
        self.transactions.tell(&live, TransactionCommand::MarkersWritten { id, producer }).await;
    }

    /// Writes markers until all are accepted. Returns false if this node must not write them any more.
    async fn write_all(
        &self,
        live: &LiveShard<E, TransactionShard>,
        end: &TransactionEnd,
        mut partitions: MarkersByLeader,
    ) -> bool {
        let mut pause = RETRY_PAUSE;
        // Stop when the shard is replaced. After a move to another data directory, a new shard ends the transaction in the same
        // coordinator epoch. No partition would then fence a late marker from this task, and in the older protocol that marker
        // would end the producer's next transaction.
        while self.is_in_charge(live) {
            let left = self.write(end, partitions).await;
            if left.is_empty() {
                return true;
            }
            self.handles.env.sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
            partitions = self.by_leader(live, left);
        }
        false
    }

    fn is_in_charge(&self, live: &LiveShard<E, TransactionShard>) -> bool {
        !self.transactions.is_stopped() && live.is_led(&self.registry)
    }

    /// Sends each marker once, to all leaders at the same time. Returns the partitions that need another attempt.
    async fn write(
        &self,
        end: &TransactionEnd,
        partitions: MarkersByLeader,
    ) -> TransactionPartitions {
        let own_id = self.handles.identity.node_id;
        let writes = partitions.into_iter().map(async |(leader, partitions)| match leader {
            None => partitions.into_iter().map(|p| (p, ErrorCode::NotLeaderOrFollower)).collect(),
            Some(leader) if leader == own_id => {
                self.write_here(vec![(*end, partitions)]).await.pop().unwrap_or_default()
            }
            Some(leader) => self.write_there(end, leader, partitions).await,
        });
        let mut left = TransactionPartitions::new();
        for ((topic, index), error) in join_all(writes).await.into_iter().flatten() {
            if is_retried(error) {
                left.entry(topic).or_default().push(index);
            }
        }
        left
    }

    fn by_leader(
        &self,
        live: &LiveShard<E, TransactionShard>,
        partitions: TransactionPartitions,
    ) -> MarkersByLeader {
        let image = self.metadata.image();
        leaders_in(&image, live.is_led_in(&image), partitions)
    }

    /// Sends markers to another node.
    async fn write_there(
        &self,
        end: &TransactionEnd,
        leader: i32,
        partitions: Vec<(Str, i32)>,
    ) -> MarkerOutcomes {
        let failed = |partitions: Vec<(Str, i32)>| {
            partitions.into_iter().map(|p| (p, ErrorCode::NetworkException)).collect()
        };
        let Some(connection) = self.peers.connection(leader, end.producer.id).await else {
            return failed(partitions);
        };
        let mut topics = TransactionPartitions::new();
        for (topic, index) in &partitions {
            topics.entry(topic.clone()).or_default().push(*index);
        }
        let topics = topics.into_iter().map(|(name, partition_indexes)| WritableTxnMarkerTopic {
            name,
            partition_indexes,
            ..Default::default()
        });
        let marker = WritableTxnMarker {
            producer_id: end.producer.id,
            producer_epoch: end.producer.epoch,
            transaction_result: end.commit,
            topics: topics.collect(),
            coordinator_epoch: end.coordinator_epoch,
            transaction_version: i8::try_from(end.version).unwrap_or(0),
            ..Default::default()
        };
        let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
        let Ok(response) = connection.call(&request, COMMIT_MAX).await else {
            return failed(partitions);
        };
        let topics = response.markers.iter().flat_map(|marker| &marker.topics);
        let answered: BTreeMap<(Str, i32), i16> = topics
            .flat_map(|topic| {
                let answered = topic.partitions.iter();
                answered.map(|p| ((topic.name.clone(), p.partition_index), p.error_code))
            })
            .collect_map();
        let outcome = |partition: (Str, i32)| {
            let code = answered.get(&partition).copied();
            let code = code.map_or(ErrorCode::NetworkException, ErrorCode::from_code_or_unknown);
            (partition, code)
        };
        partitions.into_iter().map(outcome).collect()
    }

    /// Appends the markers of transactions to partitions that this node leads, and waits until all are committed.
    /// Returns the outcomes of each transaction.
    pub(crate) async fn write_here(
        &self,
        ends: Vec<(TransactionEnd, Vec<(Str, i32)>)>,
    ) -> Vec<MarkerOutcomes> {
        let mut appended = Vec::with_capacity(ends.len());
        for (end, partitions) in ends {
            let mut of_end = Vec::with_capacity(partitions.len());
            for (topic, index) in partitions {
                let outcome = self.append(&end, &topic, index).await;
                of_end.push(((topic, index), outcome));
            }
            appended.push(of_end);
        }
        self.handles.data_dirs.commit().await;
        let deadline = self.handles.env.now() + COMMIT_MAX;
        let mut outcomes = Vec::with_capacity(appended.len());
        for of_end in appended {
            let mut outcomes_of_end = Vec::with_capacity(of_end.len());
            for (partition, outcome) in of_end {
                let outcome = match outcome {
                    Ok(marker) => self.committed(&marker, deadline - self.handles.env.now()).await,
                    Err(error) => Err(error),
                };
                outcomes_of_end.push((partition, outcome.err().unwrap_or(ErrorCode::None)));
            }
            outcomes.push(outcomes_of_end);
        }
        outcomes
    }

    async fn append(
        &self,
        end: &TransactionEnd,
        topic: &Str,
        index: i32,
    ) -> Result<AppendedMarker<E>, ErrorCode> {
        let partition = self.registry.partition(topic, index);
        let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let epoch = partition.leadership()?.epoch;
        if !partition.has_enough_in_sync() {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        if topic.as_str() == Groups::TOPIC {
            // Map every error to NOT_LEADER_OR_FOLLOWER, because the group coordinator's codes mean something else to the sender.
            // Do not wait for a shard that is loading, which would delay the markers for other partitions.
            let live = self.groups.loaded_shard_at(index);
            let live = live.map_err(|_| ErrorCode::NotLeaderOrFollower)?;
            let (epoch, offset) = live.end_transaction(end).await?;
            return Ok(AppendedMarker { partition, epoch, offset });
        }
        let now_ms = self.handles.env.wall_ms();
        let batch = end.batch(now_ms);
        partition.watchers().appending(batch.len());
        let appended = partition.log.append(batch, &end.options(epoch, now_ms));
        let offset = appended.map_err(|error| marker_error(&error))?.last_offset;
        Ok(AppendedMarker { partition, epoch, offset })
    }

    async fn committed(&self, marker: &AppendedMarker<E>, left: Duration) -> Result<(), ErrorCode> {
        let AppendedMarker { partition, epoch, offset } = marker;
        // The high watermark counts only in the same leader epoch. After a change of the leader, another record may have this
        // offset.
        if planted(Plant::MarkerAnsweredEarly) {
            return Ok(());
        }
        let is_committed = *offset < partition.log.offsets().high_watermark;
        if is_committed && partition.leadership().is_ok_and(|leadership| leadership.epoch == *epoch)
        {
            return Ok(());
        }
        let waited = self.handles.env.timeout(left, partition.committed(*epoch, *offset)).await;
        waited.unwrap_or(Err(ErrorCode::RequestTimedOut))
    }
}

/// Groups partitions by their leader. Deleted partitions need no marker, but only a current image proves a deletion, because a node
/// takes its roles before it publishes the image that has them.
fn leaders_in(
    image: &MetadataImage,
    is_current: bool,
    partitions: TransactionPartitions,
) -> MarkersByLeader {
    let mut by_leader = MarkersByLeader::new();
    for (topic, indexes) in partitions {
        let known = image.topics.get(&topic);
        for index in indexes {
            let partition = known.and_then(|known| known.partitions.get(&index));
            let leader = partition.map(|partition| partition.leader).filter(|leader| *leader >= 0);
            let is_deleted = partition.is_none() && is_current;
            if is_deleted || leader.is_none() && planted(Plant::LeaderlessMarkerDropped) {
                continue;
            }
            by_leader.entry(leader).or_default().push((topic.clone(), index));
        }
    }
    by_leader
}

/// Whether a marker must be sent again. After the other errors another coordinator has taken over, or the transaction is
/// ended already.
fn is_retried(error: ErrorCode) -> bool {
    if planted(Plant::MarkerErrorIgnored) {
        return error == ErrorCode::NetworkException;
    }
    !matches!(
        error,
        ErrorCode::None
            | ErrorCode::InvalidProducerEpoch
            | ErrorCode::TransactionCoordinatorFenced
            | ErrorCode::ProducerFenced
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_an_old_image_lacks_keeps_its_marker() {
        let image = MetadataImage::default();
        let topic = Str::from("new");
        let partitions = TransactionPartitions::from([(topic.clone(), vec![3])]);
        let waiting = MarkersByLeader::from([(None, vec![(topic, 3)])]);
        assert_eq!(leaders_in(&image, false, partitions.clone()), waiting);
        assert_eq!(leaders_in(&image, true, partitions), MarkersByLeader::new());
    }
}
