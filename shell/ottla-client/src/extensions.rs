//! Ottla's two uses of ListOffsets that Apache Kafka does not know: the times of records (ADR 21), and the counters of
//! traffic (ADR 42). Brokers and clients share these definitions.

use ottla_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use ottla_protocol::private_fields::NextOffset;
pub use ottla_protocol::private_fields::{TopicCounts, TrafficReport, WriterCounts};

/// The special replica id that marks a ListOffsets request as asking for the timestamps of records.
pub const TIME_ASKER: i32 = -9404;
/// The timestamp that says that no record follows an offset.
const NO_RECORD: i64 = i64::MAX;
/// Such a request encodes an offset in its timestamp field, as a negative "position". This is the position of offset 0; higher
/// offsets have lower positions.
const FIRST_POSITION: i64 = -1_000_000;

/// Converts an offset to the position that encodes it in a request, and a position back to its offset.
pub fn reflected(number: i64) -> i64 {
    FIRST_POSITION.saturating_sub(number)
}

/// The first record from some offset on that is neither deleted, nor aborted, nor a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextRecord {
    /// The timestamp is negative if the record has none.
    At {
        offset: i64,
        timestamp: i64,
    },
    Nothing,
}

impl NextRecord {
    /// Builds the partition's ListOffsets response for a request about the offset `asked`.
    pub fn answer(self, partition_index: i32, asked: i64) -> ListOffsetsPartitionResponse {
        let mut answer = ListOffsetsPartitionResponse {
            partition_index,
            offset: asked,
            timestamp: NO_RECORD,
            ..Default::default()
        };
        if let NextRecord::At { offset, timestamp } = self {
            answer.timestamp = timestamp.min(NO_RECORD - 1);
            answer
                .unknown_tagged_fields
                .extend((offset != asked).then(|| NextOffset::field(offset)));
        }
        answer
    }

    pub fn in_answer(answer: &ListOffsetsPartitionResponse) -> NextRecord {
        let offset = NextOffset::among(&answer.unknown_tagged_fields).unwrap_or(answer.offset);
        match answer.timestamp {
            NO_RECORD => NextRecord::Nothing,
            timestamp => NextRecord::At { offset, timestamp },
        }
    }
}
