//! Allocates producer ids to brokers in blocks, so that a thousand producers need only one record.
//!
//! Metadata that was restored from a backup lacks the blocks allocated since, and a reused id would make new records look like
//! duplicates. A controller cannot tell whether its metadata was restored. So a block never begins below a minimum that grows with
//! the wall-clock time.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::ProducerIdsRecord;

use super::{ControllerDecision, ControllerReply, ControllerSoftState, heartbeat};
use crate::image::MetadataImage;

/// Size of a block, as in Kafka.
pub const PRODUCER_ID_BLOCK: i64 = 1000;
/// A wall-clock time beyond the year 2255 is capped at that year. Producer ids then stay small enough to be exact in a JSON number,
/// and never run out.
const WALL_MAX_MS: i64 = 9_000_000_000_000;

/// The producer ids from `first` to `first + length - 1`. They belong to one broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerIdBlock {
    pub first: i64,
    pub length: i64,
}

pub(super) fn allocate(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    broker_id: i32,
    broker_epoch: i64,
) -> ControllerDecision {
    if let Err(refusal) = heartbeat::registered(image, broker_id, broker_epoch) {
        return ControllerDecision::answer(ControllerReply::Refused(refusal));
    }
    // The minimum grows by one block per millisecond, which is far more than a cluster uses.
    let floor = soft.wall_ms.map_or(0, |wall_ms| wall_ms.clamp(0, WALL_MAX_MS) * PRODUCER_ID_BLOCK);
    let first = image.producer_ids.next_producer_id.max(floor);
    let Some(next_producer_id) = first.checked_add(PRODUCER_ID_BLOCK) else {
        let message = "Exhausted all producerIds as the next block's end producerId has exceeded the \
                       int64 type limit";
        return ControllerDecision::refuse(ErrorCode::UnknownServerError, message);
    };
    let record =
        ProducerIdsRecord { broker_id, broker_epoch, next_producer_id, ..Default::default() };
    let block = ProducerIdBlock { first, length: PRODUCER_ID_BLOCK };
    ControllerDecision { records: vec![record.into()], reply: ControllerReply::ProducerIds(block) }
}
