//! A route (a source partition and its copy in the target), and the fetched batches that wait to be written to it.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_client::TopicPartition;
use ottla_client::cluster::Topic;
use ottla_protocol::Uuid;

use crate::offset_map::OffsetRun;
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
    /// The records that need no batch, because the target has them already.
    pub(crate) matched: Vec<OffsetRun>,
    /// The position after the batches.
    pub(crate) next: SourcePosition,
}

/// Removes and returns the first parcels, up to `bytes_max` in total, and splits the last of them if necessary. It always takes at
/// least one batch.
pub(crate) fn take_slice(waiting: &mut VecDeque<Parcel>, bytes_max: usize) -> Vec<Parcel> {
    let mut slice = Vec::new();
    let mut bytes = 0;
    while let Some(mut parcel) = waiting.pop_front() {
        let fits = |batch: &&OutgoingBatch| {
            let is_first = bytes == 0;
            bytes += batch.bytes.len();
            is_first || bytes <= bytes_max
        };
        let count = parcel.batches.iter().take_while(fits).count();
        if count == parcel.batches.len() {
            slice.push(parcel);
            continue;
        }
        let batches = Vec::from_iter(parcel.batches.drain(..count));
        if let Some(next) = batches.last().map(|last| last.next) {
            slice.push(Parcel {
                route: Arc::clone(&parcel.route),
                batches,
                matched: Vec::new(),
                next,
            });
        }
        waiting.push_front(parcel);
        break;
    }
    slice
}

impl CopyRoute {
    /// The epoch of the source's leader, or -1.
    pub(crate) fn leader_epoch(&self) -> i32 {
        self.leader.map_or(-1, |(_, epoch)| epoch)
    }

    /// Names the position in the state topic. A topic that is created again has another id, so it gets a new position.
    pub(crate) fn key(&self) -> String {
        position_key(&self.target.topic, self.target.partition, self.source_id)
    }

    /// One route for each partition of `source`.
    pub(crate) fn all(source: &Topic, copy: &Topic, batch_bytes_max: usize) -> Vec<Arc<CopyRoute>> {
        let routes = source.partitions.iter().map(|partition| CopyRoute {
            source: TopicPartition::new(&source.name, partition.index),
            source_id: source.id,
            target: TopicPartition::new(&copy.name, partition.index),
            target_id: copy.id,
            leader: (partition.leader >= 0).then_some((partition.leader, partition.leader_epoch)),
            batch_bytes_max,
        });
        routes.map(Arc::new).collect()
    }
}

pub(crate) fn position_key(target: &str, partition: i32, source_id: Uuid) -> String {
    format!("{target}/{partition}/{source_id}")
}
