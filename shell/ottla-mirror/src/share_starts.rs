//! Finds the first unfinished job of a share group. The start offset that a cluster reports trails by the last
//! acknowledgement, so those jobs would run again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use ottla_client::{Admin, Client, Isolation, OffsetSpec, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::messages::{ShareSnapshotKey, ShareSnapshotValue, ShareUpdateValue};
use ottla_protocol::{Decoder, Message, Str, Uuid};

use crate::context::offsets;
use crate::walk::RecordWalk;

/// The progress of a share group in the source.
#[derive(Default)]
pub(crate) struct ShareStarts {
    pub(crate) starts: BTreeMap<TopicPartition, i64>,
    /// The finished offsets behind the starts. A group of the target cannot be told of them.
    pub(crate) finished: u64,
}

/// Finished offsets by the id of the topic and the partition: the end of each range by its start.
type FinishedRanges = BTreeMap<(Uuid, i32), BTreeMap<i64, i64>>;

impl ShareStarts {
    pub(crate) async fn find<E: Env>(
        source: &Client<E>,
        group: &Str,
        partitions: &[TopicPartition],
    ) -> Result<ShareStarts> {
        // In this order, new records do not count as finished.
        let ends =
            offsets(source, partitions, OffsetSpec::Latest, Isolation::ReadCommitted).await?;
        let states = Admin::new(source.clone()).share_group_offsets(group).await?;
        let (mut found, mut doubtful) = (ShareStarts::default(), Vec::new());
        let cluster = source.cluster();
        for (at, end) in ends {
            let Some((start, lag)) = states.get(&at).and_then(|one| Some((one.start?, one.lag)))
            else {
                continue;
            };
            let finished = lag.map_or(0, |lag| end - start - lag);
            match cluster.topic(&at.topic).map(|topic| topic.id) {
                Some(id) if finished > 0 && lag != Some(0) => {
                    doubtful.push((at, id, start, finished))
                }
                _ => drop(found.starts.insert(at, start + finished.max(0))),
            }
        }
        let keys = Vec::from_iter(doubtful.iter().map(|(at, id, ..)| (*id, at.partition)));
        let ranges = match read_states(source, group, &keys).await {
            // Few users may read that topic. The caller warns of the jobs that run again.
            Err(error) if !error.is_retriable() => FinishedRanges::new(),
            read => read?,
        };
        for (at, id, start, finished) in doubtful {
            let own = ranges.get(&(id, at.partition)).into_iter().flatten();
            let first_open = own
                .fold(start, |open, (from, to)| if *from <= open { open.max(*to) } else { open });
            found.finished += (finished - (first_open - start)).max(0).unsigned_abs();
            found.starts.insert(at, first_open);
        }
        Ok(found)
    }
}

/// Reads the partitions of the coordinators' topic that have these keys.
async fn read_states<E: Env>(
    source: &Client<E>,
    group: &Str,
    keys: &[(Uuid, i32)],
) -> Result<FinishedRanges> {
    let (name, mut ranges) = (Str::from(STATES), FinishedRanges::new());
    if keys.is_empty() {
        return Ok(ranges);
    }
    let cluster = source.topics(std::slice::from_ref(&name), false).await?;
    let count = cluster.topic(&name).map_or(1, |topic| topic.partitions.len().max(1));
    let shard = |(id, partition): &(Uuid, i32)| {
        // Java's hash of a string.
        let units = Vec::from_iter(format!("{group}:{id}:{partition}").encode_utf16());
        let hash = units
            .iter()
            .fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add((*unit).into()));
        TopicPartition::new(&name, hash.checked_abs().unwrap_or(0) % count as i32)
    };
    let shards = Vec::from_iter(keys.iter().map(shard).collect::<BTreeSet<_>>());
    for (shard, end) in
        offsets(source, &shards, OffsetSpec::Latest, Isolation::ReadCommitted).await?
    {
        let mut walk = RecordWalk::new(source, &shard, 0..end);
        while let Some(record) = walk.next().await? {
            let Some((kind, key)) =
                record.key.and_then(read_key).filter(|(_, key)| key.group_id == *group)
            else {
                continue;
            };
            let own = ranges.entry((key.topic_id, key.partition)).or_default();
            let value = record.value.and_then(|value| read_value(kind, value));
            if kind == SNAPSHOT || value.is_none() {
                own.clear();
            }
            for range in value.into_iter().flatten() {
                let end = own.entry(range.start).or_insert(range.end);
                *end = range.end.max(*end);
            }
        }
    }
    Ok(ranges)
}

/// Both kinds of keys have the same fields.
fn read_key(bytes: Bytes) -> Option<(i16, ShareSnapshotKey)> {
    let mut decoder = Decoder::new(bytes);
    let kind = decoder.i16("type").ok().filter(|kind| [SNAPSHOT, UPDATE].contains(kind))?;
    Some((kind, ShareSnapshotKey::decode(&mut decoder, 0).ok()?))
}

/// The finished offsets. `None` for a version that this release does not know.
fn read_value(kind: i16, bytes: Bytes) -> Option<Vec<Range<i64>>> {
    let mut decoder = Decoder::new(bytes);
    decoder.i16("version").ok().filter(|version| *version == 0)?;
    let batches: Vec<_> = if kind == SNAPSHOT {
        let batches = ShareSnapshotValue::decode(&mut decoder, 0).ok()?.state_batches.into_iter();
        batches.map(|one| (one.first_offset, one.last_offset, one.delivery_state)).collect()
    } else {
        let batches = ShareUpdateValue::decode(&mut decoder, 0).ok()?.state_batches.into_iter();
        batches.map(|one| (one.first_offset, one.last_offset, one.delivery_state)).collect()
    };
    let finished = batches.into_iter().filter(|(.., state)| FINISHED.contains(state));
    Some(finished.map(|(first, last, _)| first..last.saturating_add(1)).collect())
}

const STATES: &str = "__share_group_state";
const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
/// Acknowledged, and archived (KIP-932).
const FINISHED: [i8; 2] = [2, 4];
