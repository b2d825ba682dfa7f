//! Encodes responses to Fetch, v4-18, in the layout of `FetchResponse`. The generated encoder would copy the records. This one
//! sends them from memory or directly from files.

use bytes::Bytes;
use ottla_env::File;
use ottla_protocol::private_fields::PurgedEnd;
use ottla_protocol::{ApiKey, EncodeError, Encoder, ErrorCode, Str, Uuid};
use ottla_replica_manager::gap_field;
use smallvec::SmallVec;

use super::answer::{Envelope, PartedAnswer, ResponsePart};
use super::context::RequestContext;
use super::nodes::NodeAddress;
use crate::fetch_session::CachedPartitionKey;
use crate::log::{FileRange, LogGap};

/// Records of one partition, as slices of memory.
pub(crate) type Chunks = SmallVec<Bytes, 4>;

/// First version with compact lengths and tagged fields.
const FLEXIBLE: i16 = 12;
/// Offset of a partition that was not read.
const UNKNOWN: i64 = -1;
/// Preferred replica if the client shall continue to read from this node.
const THIS_REPLICA: i32 = -1;
/// First version whose responses have the addresses of leaders.
const WITH_NODES: i16 = 16;

/// One partition's records.
pub(crate) enum FetchedBytes<F> {
    Memory(Chunks),
    File(FileRange<F>),
}

/// One partition's part of the response.
pub(crate) struct FetchedPartition<F> {
    pub(crate) topic: Str,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
    /// The position of this partition among the requested partitions.
    pub(crate) place: usize,
    pub(crate) error: Option<ErrorCode>,
    /// The next records are in the tier and are not downloaded yet. An error of such a partition does not end the fetch's wait for
    /// other partitions, or the client would retry in a tight loop while the object store is down.
    pub(crate) awaits_tier: bool,
    pub(crate) high_watermark: i64,
    pub(crate) last_stable_offset: i64,
    pub(crate) log_start_offset: i64,
    /// End of the last epoch that the client's log and this log have in common, if the client's log diverges (KIP-595).
    pub(crate) diverging: Option<DivergingEpoch>,
    /// The leader, if this node does not lead the partition (KIP-951).
    pub(crate) current_leader: Option<CurrentLeader>,
    /// For a follower: the ranges of offsets whose files are missing in this log.
    pub(crate) gaps: Vec<LogGap>,
    /// For a follower of a compacted log: the offset from which no tombstone has been dropped.
    pub(crate) purged_end: Option<i64>,
    /// The replica from which the consumer shall read (KIP-392), or -1 for this one.
    pub(crate) preferred_replica: i32,
    /// Producer id and first offset of each aborted transaction in the records. `None` for `read_uncommitted`
    /// consumers.
    pub(crate) aborted: Option<Vec<(i64, i64)>>,
    pub(crate) records: FetchedBytes<F>,
    pub(crate) bytes: usize,
    /// Offset after the last of these records.
    pub(crate) next_offset: i64,
    /// There are more records than these. The limits or the end of a file kept them out of this response.
    pub(crate) has_backlog: bool,
    /// Milliseconds until a throttled follower may get more records (KIP-73).
    pub(crate) throttled_for: Option<i64>,
}

impl<F> std::fmt::Debug for FetchedPartition<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let FetchedPartition { topic, partition, error, bytes, .. } = self;
        write!(f, "{topic}-{partition}: {bytes} bytes, error {error:?}")
    }
}

/// Partitions of one topic that do not exist, or that the client may not read.
pub(crate) struct FailedPartitions {
    /// Names the topic. Its index has no meaning.
    pub(crate) key: CachedPartitionKey,
    pub(crate) error: ErrorCode,
    pub(crate) indexes: Vec<i32>,
}

/// The end of a leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DivergingEpoch {
    pub(crate) epoch: i32,
    pub(crate) end_offset: i64,
}

/// A leader and its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CurrentLeader {
    pub(crate) id: i32,
    pub(crate) epoch: i32,
}

impl<F: File> FetchedPartition<F> {
    /// A partition before it is read.
    pub(crate) fn empty(key: &CachedPartitionKey) -> FetchedPartition<F> {
        FetchedPartition {
            topic: key.topic.clone(),
            topic_id: key.topic_id,
            partition: key.partition,
            place: 0,
            error: None,
            awaits_tier: false,
            high_watermark: UNKNOWN,
            last_stable_offset: UNKNOWN,
            log_start_offset: UNKNOWN,
            diverging: None,
            current_leader: None,
            gaps: Vec::new(),
            purged_end: None,
            preferred_replica: THIS_REPLICA,
            aborted: None,
            records: FetchedBytes::Memory(Chunks::new()),
            bytes: 0,
            next_offset: UNKNOWN,
            has_backlog: false,
            throttled_for: None,
        }
    }

    fn error_code(&self) -> i16 {
        self.error.map_or(0, ErrorCode::code)
    }
}

/// Encodes a response with the partitions in the order of `fetched`. Adjacent partitions of a topic share one topic entry.
/// `leaders` are the addresses of the leaders that the partitions name. The `failed` partitions come last.
pub(crate) fn encode<F: File>(
    context: &RequestContext,
    error: Option<ErrorCode>,
    session_id: i32,
    content: (Vec<FetchedPartition<F>>, Vec<NodeAddress>),
    failed: &[FailedPartitions],
) -> Result<PartedAnswer<F>, EncodeError> {
    encode_with(context, 0, error, session_id, content, failed)
}

/// Encodes a response without partitions and with a throttle time, which tells the client that the records come later. A quota may
/// raise that time afterwards.
pub(crate) fn encode_throttled<F: File>(
    context: &RequestContext,
    session_id: i32,
) -> Result<PartedAnswer<F>, EncodeError> {
    encode_with(context, 1, None, session_id, (Vec::new(), Vec::new()), &[])
}

fn encode_with<F: File>(
    context: &RequestContext,
    throttle_time_ms: i32,
    error: Option<ErrorCode>,
    session_id: i32,
    (fetched, leaders): (Vec<FetchedPartition<F>>, Vec<NodeAddress>),
    failed: &[FailedPartitions],
) -> Result<PartedAnswer<F>, EncodeError> {
    let version = context.version;
    let flexible = version >= FLEXIBLE;
    let mut writer = FetchResponseWriter::<F> {
        encoder: Envelope::new(ApiKey::Fetch, context).begin()?,
        files: Vec::new(),
        version,
        flexible,
    };
    let e = &mut writer.encoder;
    e.enter("FetchResponse", version);
    e.put_i32(throttle_time_ms);
    if version >= 7 {
        e.put_i16(error.map_or(0, ErrorCode::code));
        e.put_i32(session_id);
    }
    let same_topic = |a: &FetchedPartition<F>, b: &FetchedPartition<F>| {
        a.topic_id == b.topic_id && a.topic == b.topic
    };
    let topics = fetched.chunk_by(same_topic).count() + failed.len();
    e.length("FetchResponse.Responses", topics, flexible)?;
    for topic in fetched.chunk_by(same_topic) {
        writer.topic(topic)?;
    }
    for topic in failed {
        writer.failed_topic(topic)?;
    }
    writer.end(&leaders)?;
    Ok(writer.finish())
}

/// A response that is being encoded, and the ranges of files that belong into it.
struct FetchResponseWriter<F> {
    encoder: Encoder,
    /// Each range with the number of encoded bytes before it, in order.
    files: Vec<(usize, FileRange<F>)>,
    version: i16,
    flexible: bool,
}

impl<F: File> FetchResponseWriter<F> {
    fn topic(&mut self, partitions: &[FetchedPartition<F>]) -> Result<(), EncodeError> {
        self.begin_topic(&partitions[0], partitions.len())?;
        for partition in partitions {
            self.partition(partition)?;
        }
        no_tags(&mut self.encoder, self.flexible);
        Ok(())
    }

    fn failed_topic(&mut self, failed: &FailedPartitions) -> Result<(), EncodeError> {
        let mut fetched = FetchedPartition::<F> {
            error: Some(failed.error),
            aborted: Some(Vec::new()),
            ..FetchedPartition::empty(&failed.key)
        };
        self.begin_topic(&fetched, failed.indexes.len())?;
        for index in &failed.indexes {
            fetched.partition = *index;
            self.partition(&fetched)?;
        }
        no_tags(&mut self.encoder, self.flexible);
        Ok(())
    }

    fn begin_topic(
        &mut self,
        first: &FetchedPartition<F>,
        count: usize,
    ) -> Result<(), EncodeError> {
        let e = &mut self.encoder;
        if self.version >= 13 {
            e.put_uuid(first.topic_id);
        } else {
            e.string("FetchResponse.Topic", first.topic.as_bytes(), self.flexible)?;
        }
        e.length("FetchResponse.Partitions", count, self.flexible)?;
        Ok(())
    }

    fn partition(&mut self, fetched: &FetchedPartition<F>) -> Result<(), EncodeError> {
        let e = &mut self.encoder;
        let flexible = self.flexible;
        e.put_i32(fetched.partition);
        e.put_i16(fetched.error_code());
        e.put_i64(fetched.high_watermark);
        e.put_i64(fetched.last_stable_offset);
        if self.version >= 5 {
            e.put_i64(fetched.log_start_offset);
        }
        encode_aborted(e, fetched.aborted.as_deref(), flexible)?;
        if self.version >= 11 {
            e.put_i32(fetched.preferred_replica);
        }
        e.length("FetchResponse.Records", fetched.bytes, flexible)?;
        match &fetched.records {
            FetchedBytes::Memory(chunks) => {
                let mut rest = fetched.bytes;
                for chunk in chunks {
                    rest -= chunk.len();
                    e.put_bytes(chunk);
                }
                assert_eq!(rest, 0, "the records have the encoded length");
            }
            FetchedBytes::File(range) => {
                assert_eq!(range.len(), fetched.bytes, "the range has the encoded length");
                self.files.push((e.len(), range.clone()));
            }
        }
        if flexible {
            let diverging = fetched.diverging;
            let leader = fetched.current_leader;
            let tags = [
                diverging.is_some(),
                leader.is_some(),
                !fetched.gaps.is_empty(),
                fetched.purged_end.is_some(),
            ];
            e.put_unsigned_varint(tags.into_iter().map(u32::from).sum());
            if let Some(diverging) = diverging {
                let mut tag = e.begin_tag();
                tag.put_i32(diverging.epoch);
                tag.put_i64(diverging.end_offset);
                no_tags(&mut tag, true);
                e.end_tag(0, tag);
            }
            if let Some(leader) = leader {
                let mut tag = e.begin_tag();
                tag.put_i32(leader.id);
                tag.put_i32(leader.epoch);
                no_tags(&mut tag, true);
                e.end_tag(1, tag);
            }
            if !fetched.gaps.is_empty() {
                gap_field::write(e, &fetched.gaps);
            }
            if let Some(offset) = fetched.purged_end {
                PurgedEnd::write(offset, e);
            }
        }
        Ok(())
    }

    /// Writes the tagged fields at the end of the response.
    fn end(&mut self, leaders: &[NodeAddress]) -> Result<(), EncodeError> {
        let e = &mut self.encoder;
        if leaders.is_empty() || self.version < WITH_NODES {
            no_tags(e, self.flexible);
            return Ok(());
        }
        e.put_unsigned_varint(1);
        let mut tag = e.begin_tag();
        tag.length("FetchResponse.NodeEndpoints", leaders.len(), true)?;
        for node in leaders {
            tag.put_i32(node.id);
            tag.string("NodeEndpoint.Host", node.host.as_bytes(), true)?;
            tag.put_i32(node.port);
            match &node.rack {
                Some(rack) => tag.string("NodeEndpoint.Rack", rack.as_bytes(), true)?,
                None => tag.null_length(true),
            }
            no_tags(&mut tag, true);
        }
        e.end_tag(0, tag);
        Ok(())
    }

    /// Splits the encoded bytes where ranges of files belong, and inserts the ranges.
    fn finish(self) -> PartedAnswer<F> {
        let in_files: usize = self.files.iter().map(|(_, range)| range.len()).sum();
        let length = self.encoder.len() + in_files;
        let mut parts = Vec::with_capacity(2 * self.files.len() + 4);
        let mut files = self.files.into_iter().peekable();
        let mut done = 0;
        for mut chunk in self.encoder.into_chunks() {
            while let Some((at, range)) = files.next_if(|(at, _)| *at < done + chunk.len()) {
                let before = chunk.split_to(at - done);
                done = at;
                if !before.is_empty() {
                    parts.push(ResponsePart::Bytes(before));
                }
                parts.push(ResponsePart::File(range));
            }
            done += chunk.len();
            parts.push(ResponsePart::Bytes(chunk));
        }
        parts.extend(files.map(|(_, range)| ResponsePart::File(range)));
        PartedAnswer { parts, length }
    }
}

fn encode_aborted(
    e: &mut Encoder,
    aborted: Option<&[(i64, i64)]>,
    flexible: bool,
) -> Result<(), EncodeError> {
    let Some(aborted) = aborted else {
        e.null_length(flexible);
        return Ok(());
    };
    e.length("FetchResponse.AbortedTransactions", aborted.len(), flexible)?;
    for (producer_id, first_offset) in aborted {
        e.put_i64(*producer_id);
        e.put_i64(*first_offset);
        no_tags(e, flexible);
    }
    Ok(())
}

fn no_tags(e: &mut Encoder, flexible: bool) {
    if flexible {
        e.put_unsigned_varint(0);
    }
}

#[cfg(test)]
mod tests;
