//! Asks the leaders of partitions for their log start offsets, for a coordinator that must not wait long.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_coordinator::LogStartOffsets;
use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Uuid;
use ottla_protocol::messages::ListOffsetsRequest;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_replica_manager::PartitionRegistry;

use super::peers::BrokerConnections;

/// The longest wait for the leaders.
const ASK_MAX: Duration = Duration::from_millis(250);
const CONSUMER: i32 = -1;
const EARLIEST: i64 = -2;

pub(crate) struct LeaderOffsets<E: Env> {
    env: E,
    registry: Arc<PartitionRegistry<E>>,
    peers: Arc<BrokerConnections<E>>,
}

impl<E: Env> LeaderOffsets<E> {
    pub(crate) fn new(
        env: E,
        registry: Arc<PartitionRegistry<E>>,
        peers: Arc<BrokerConnections<E>>,
    ) -> Arc<Self> {
        Arc::new(Self { env, registry, peers })
    }

    /// Takes topic ids with partitions. A partition whose leader does not answer in time is left out.
    pub(crate) async fn log_starts(
        &self,
        image: &MetadataImage,
        partitions: Vec<(Uuid, i32)>,
    ) -> LogStartOffsets {
        let mut starts = LogStartOffsets::new();
        let mut elsewhere = BTreeMap::<i32, Vec<ListOffsetsTopic>>::new();
        for (id, partition_index) in partitions {
            let Some((topic, state)) =
                image.topics.by_id(id).zip(image.topics.partition(id, partition_index))
            else {
                continue;
            };
            if let Some(led) = self
                .registry
                .partition(&topic.name, partition_index)
                .filter(|here| here.is_leader())
            {
                starts
                    .insert((led.topic_id(), partition_index), led.log.offsets().log_start_offset);
                continue;
            }
            let topics = elsewhere.entry(state.leader).or_default();
            let asked =
                ListOffsetsPartition { partition_index, timestamp: EARLIEST, ..Default::default() };
            match topics.last_mut().filter(|last| last.name == topic.name) {
                Some(last) => last.partitions.push(asked),
                None => topics.push(ListOffsetsTopic {
                    name: topic.name.clone(),
                    partitions: vec![asked],
                    ..Default::default()
                }),
            }
        }
        let asks = elsewhere.into_iter().map(|(leader, topics)| {
            self.env.timeout(ASK_MAX, async move {
                let request =
                    ListOffsetsRequest { replica_id: CONSUMER, topics, ..Default::default() };
                self.peers.connection(leader, 0).await?.call(&request, Duration::ZERO).await.ok()
            })
        });
        let answers = join_all(asks).await.into_iter().flatten().flatten();
        for topic in answers.flat_map(|answer| answer.topics) {
            let Some(id) = image.topics.id_of(&topic.name) else { continue };
            let found =
                topic.partitions.iter().filter(|one| one.error_code == 0 && one.offset >= 0);
            starts.extend(found.map(|one| ((id, one.partition_index), one.offset)));
        }
        starts
    }
}
