//! Ottla's two uses of ListOffsets that Apache Kafka does not know: the times of records (ADR 21), and the counters of
//! traffic (ADR 42). Brokers and clients share these definitions.

use ottla_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use ottla_protocol::{DecodeError, Decoder, Encoder, RawTaggedField, Str};

/// The replica id of a request for the times of records.
pub const TIME_ASKER: i32 = -9404;
/// The timestamp that says that no record follows an offset.
const NO_RECORD: i64 = i64::MAX;
/// The position that stands for offset 0. Higher offsets have lower positions.
const FIRST_POSITION: i64 = -1_000_000;
/// Far above the tags that Kafka gives out.
const TRAFFIC_TAG: u32 = 10_000;
/// The tag of a partition's answer that has the offset of the next record.
const NEXT_OFFSET_TAG: u32 = 10_000;

/// Turns an offset into the position that asks for its time, and such a position back into the offset.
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
    /// The answer to the question about the offset `asked`.
    pub fn answer(self, partition_index: i32, asked: i64) -> ListOffsetsPartitionResponse {
        let mut answer = ListOffsetsPartitionResponse {
            partition_index,
            offset: asked,
            timestamp: NO_RECORD,
            ..Default::default()
        };
        if let NextRecord::At { offset, timestamp } = self {
            answer.timestamp = timestamp.min(NO_RECORD - 1);
            answer.unknown_tagged_fields.extend((offset != asked).then(|| RawTaggedField {
                tag: NEXT_OFFSET_TAG,
                data: offset.to_be_bytes().to_vec().into(),
            }));
        }
        answer
    }

    pub fn in_answer(answer: &ListOffsetsPartitionResponse) -> NextRecord {
        let field = answer.unknown_tagged_fields.iter().find(|field| field.tag == NEXT_OFFSET_TAG);
        let offset = field.and_then(|field| field.data.first_chunk().copied());
        match answer.timestamp {
            NO_RECORD => NextRecord::Nothing,
            timestamp => NextRecord::At {
                offset: offset.map_or(answer.offset, i64::from_be_bytes),
                timestamp,
            },
        }
    }
}

/// The counters of one broker at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrafficReport {
    /// Milliseconds on the broker's monotonic clock.
    pub clock_ms: u64,
    /// Topics without any traffic are left out.
    pub topics: Vec<TopicCounts>,
}

/// The traffic of a topic on one broker, since it has a replica of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicCounts {
    pub topic: Str,
    pub records_in: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub writers: Vec<WriterCounts>,
}

/// The records of one user and client id in a topic, since the broker began to count them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WriterCounts {
    pub user: Str,
    pub client_id: Str,
    pub records: u64,
    pub bytes: u64,
}

impl TrafficReport {
    /// The tagged field of a request that asks for a report.
    pub fn question() -> RawTaggedField {
        RawTaggedField { tag: TRAFFIC_TAG, data: bytes::Bytes::new() }
    }

    pub fn is_asked(fields: &[RawTaggedField]) -> bool {
        fields.iter().any(|field| field.tag == TRAFFIC_TAG)
    }

    /// The tagged field of the answer. Texts have a length in front, and each writer a `true`.
    pub fn field(&self) -> RawTaggedField {
        let mut out = Encoder::new();
        let put = |out: &mut Encoder, texts: &[&Str], counts: &[u64]| {
            for text in texts {
                out.put_unsigned_varint(text.len() as u32 + 1);
                out.put_slice(text.as_bytes());
            }
            counts.iter().for_each(|count| out.put_i64(count.cast_signed()));
        };
        put(&mut out, &[], &[self.clock_ms]);
        for topic in &self.topics {
            put(&mut out, &[&topic.topic], &[topic.records_in, topic.bytes_in, topic.bytes_out]);
            for writer in &topic.writers {
                out.put_bool(true);
                put(&mut out, &[&writer.user, &writer.client_id], &[writer.records, writer.bytes]);
            }
            out.put_bool(false);
        }
        RawTaggedField { tag: TRAFFIC_TAG, data: out.into_bytes() }
    }

    /// The report among the tagged fields of an answer. `None` if it is missing or damaged.
    pub fn among(fields: &[RawTaggedField]) -> Option<TrafficReport> {
        let field = fields.iter().find(|field| field.tag == TRAFFIC_TAG)?;
        Self::read(&mut Decoder::new(field.data.clone())).ok()
    }

    fn read(input: &mut Decoder) -> Result<TrafficReport, DecodeError> {
        let count = |input: &mut Decoder| input.i64("count").map(i64::cast_unsigned);
        let text = |input: &mut Decoder| input.string("name", true);
        let mut report = TrafficReport { clock_ms: count(input)?, topics: Vec::new() };
        while input.remaining() > 0 {
            let mut topic = TopicCounts {
                topic: text(input)?,
                records_in: count(input)?,
                bytes_in: count(input)?,
                bytes_out: count(input)?,
                writers: Vec::new(),
            };
            while input.bool("has writer")? {
                topic.writers.push(WriterCounts {
                    user: text(input)?,
                    client_id: text(input)?,
                    records: count(input)?,
                    bytes: count(input)?,
                });
            }
            report.topics.push(topic);
        }
        Ok(report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_keeps_any_name_and_a_cut_one_has_no_half_topic() {
        let writer =
            WriterCounts { user: "".into(), client_id: "\t\n\0ü".into(), records: 1, bytes: !0 };
        let topic = TopicCounts { topic: "t".into(), writers: vec![writer], ..Default::default() };
        let report = TrafficReport { clock_ms: 7, topics: vec![topic] };
        let field = report.field();
        assert_eq!(TrafficReport::among(std::slice::from_ref(&field)), Some(report));
        for end in 9..field.data.len() {
            let cut = RawTaggedField { tag: field.tag, data: field.data.slice(..end) };
            assert_eq!(TrafficReport::among(&[cut]), None, "{end}");
        }
    }
}
