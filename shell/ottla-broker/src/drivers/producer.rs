//! Produces this node's own records to a topic: its audit log, and the dead-letter records of share groups.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::{ErrorCode, Str};
use ottla_replica_manager::{HostedPartition, PartitionRegistry};

use super::NodeHandles;
use super::metadata::MetadataDriver;
use super::peers::BrokerConnections;
use crate::log::AppendOptions;

const PRODUCE_MAX_MS: u16 = 5000;
const PRODUCE_MAX: Duration = Duration::from_millis(PRODUCE_MAX_MS as u64);

/// A producer without sequence numbers: a batch that its caller repeats may be stored twice.
pub(super) struct NodeProducer<E: Env> {
    env: E,
    metadata: Arc<MetadataDriver<E>>,
    registry: Arc<PartitionRegistry<E>>,
    brokers: Arc<BrokerConnections<E>>,
}

impl<E: Env> NodeProducer<E> {
    pub(super) fn new(
        NodeHandles { env, config, .. }: &NodeHandles<E>,
        registry: &Arc<PartitionRegistry<E>>,
        metadata: &Arc<MetadataDriver<E>>,
    ) -> Self {
        Self {
            env: env.clone(),
            metadata: Arc::clone(metadata),
            registry: Arc::clone(registry),
            brokers: BrokerConnections::new(env.clone(), config.clone(), Arc::clone(metadata)),
        }
    }

    /// Returns once the batch is committed, or with the cause of the failure.
    pub(super) async fn produce(&self, name: Str, index: i32, batch: Bytes) -> Result<(), String> {
        if let Some(own) = self.registry.partition(&name, index).filter(|own| own.is_leader()) {
            return self.append_here(&own, batch).await.map_err(|error| error.name().to_owned());
        }
        let image = self.metadata.image();
        let partition = image.topics.get(&name).and_then(|topic| topic.partitions.get(&index));
        let leader = partition.ok_or("the topic does not exist")?.leader;
        let connection = self.brokers.connection(leader, index.into()).await;
        let connection =
            connection.ok_or("the leader's inter-broker listener cannot be reached")?;
        let records = PartitionProduceData { index, records: Some(batch), ..Default::default() };
        let topic = TopicProduceData { name, partition_data: vec![records], ..Default::default() };
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: PRODUCE_MAX_MS.into(),
            topic_data: vec![topic],
            ..Default::default()
        };
        let response =
            connection.call(&request, PRODUCE_MAX).await.map_err(|error| error.to_string())?;
        let mut answers = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        match ErrorCode::from_code_or_unknown(answers.next().map_or(-1, |answer| answer.error_code))
        {
            ErrorCode::None => Ok(()),
            error => Err(error.name().to_owned()),
        }
    }

    /// Appends directly to a partition that this node leads. A single node has no credentials of its own and is not a super user,
    /// so it could not produce through its own listener.
    async fn append_here(
        &self,
        partition: &HostedPartition<E>,
        batch: Bytes,
    ) -> Result<(), ErrorCode> {
        let epoch = partition.leadership()?.epoch;
        if !partition.has_enough_in_sync() {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        partition.watchers().appending(batch.len());
        let appended =
            partition.log.append(batch, &AppendOptions::client(epoch, self.env.wall_ms()));
        let committed =
            partition.committed(epoch, appended.map_err(|error| error.kafka_code())?.last_offset);
        self.env.timeout(PRODUCE_MAX, committed).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
    }
}
