//! The way of one partition, and the records that travel on it.

use std::sync::Arc;

use ottla_client::TopicPartition;
use ottla_protocol::Uuid;

use crate::repack::{OutgoingBatch, SourcePosition};

/// A source partition and its copy. Topic ids are zero in clusters older than Kafka 2.8.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CopyRoute {
    pub(crate) source: TopicPartition,
    pub(crate) source_id: Uuid,
    pub(crate) target: TopicPartition,
    pub(crate) target_id: Uuid,
    /// The leader in the source, and its epoch.
    pub(crate) leader: Option<(i32, i32)>,
    /// The target's `max.message.bytes`.
    pub(crate) batch_bytes_max: usize,
}

/// The result of one fetch for one partition.
#[derive(Debug)]
pub(crate) struct Parcel {
    pub(crate) route: Arc<CopyRoute>,
    pub(crate) batches: Vec<OutgoingBatch>,
    /// The position after the batches.
    pub(crate) next: SourcePosition,
}

impl CopyRoute {
    /// Names the position in the state topic. A topic that is created again has another id, so it gets a new position.
    pub(crate) fn key(&self) -> String {
        format!("{}/{}/{}", self.target.topic, self.target.partition, self.source_id)
    }
}
