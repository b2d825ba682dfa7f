//! Finds the exact target offset for a source offset by reading records in both clusters. This is needed in a gap of the offset
//! map, where the map has dropped old entries to stay small.
//!
//! Copied records keep their timestamps, so the search bisects by time. Then it looks for the group's next record, and counts the
//! equal records before it. ListOffsets would not do: it also finds transaction markers, whose timestamp is the time of copying.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_client::copying::walk::{RecordWalk, digest};
use ottla_client::{Client, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::records::Record;

use crate::context::MirrorContext;
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::offset_map::ForgottenRuns;
use crate::route::CopyRoute;

/// The offset in the target for `at` in the source. `None` if the records do not determine it.
pub(crate) async fn refine<E: Env>(
    context: &MirrorContext<E>,
    route: &CopyRoute,
    at: i64,
    gap: &ForgottenRuns,
) -> MirrorResult<Option<i64>> {
    // The record after the gap counts too, because `at` may be a marker at its end.
    let mut ahead = RecordWalk::new(&context.source, &route.source, at..gap.source.end + 1);
    let next = ahead.next().await.map_err(Source)?;
    let Some(next) = next.filter(|_| !ahead.has_skipped) else { return Ok(None) };
    for disorder_ms in DISORDERS_MS {
        let times =
            next.timestamp.saturating_sub(disorder_ms)..next.timestamp.saturating_add(disorder_ms);
        let read = count_read(&context.source, &route.source, gap.source.start..at, times.start);
        let Some(read) = read.await.map_err(Source)? else { break };
        let offsets = gap.target.start..gap.target.end + 1;
        let found = find_copy(&context.target, (&route.target, offsets), times, (&next, read));
        if let Some(offset) = found.await.map_err(Target)? {
            return Ok(Some(offset));
        }
    }
    Ok(None)
}

/// Counts how often each record (by its hash) occurs among the last of these offsets. `None` if there are too many.
async fn count_read<E: Env>(
    source: &Client<E>,
    of: &TopicPartition,
    offsets: Range<i64>,
    since_ms: i64,
) -> Result<Option<BTreeMap<u64, usize>>> {
    let mut walk = RecordWalk::new(source, of, skip_older(source, of, offsets, since_ms).await?);
    let mut read = BTreeMap::<u64, usize>::new();
    while let Some(record) = walk.next().await? {
        *read.entry(digest(&record)).or_default() += 1;
        if walk.fetched_bytes > SEARCHED_BYTES_MAX || read.len() > SEARCHED_RECORDS_MAX {
            return Ok(None);
        }
    }
    Ok(Some(read))
}

/// The target offset after the last copy that the group has read and that comes before the copy of `next`.
async fn find_copy<E: Env>(
    target: &Client<E>,
    (of, offsets): (&TopicPartition, Range<i64>),
    times: Range<i64>,
    (next, mut read): (&Record, BTreeMap<u64, usize>),
) -> Result<Option<i64>> {
    let offsets = skip_older(target, of, offsets, times.start).await?;
    let mut reached = offsets.start;
    let wanted = digest(next);
    let mut is_older = true;
    let mut copies = RecordWalk::new(target, of, offsets);
    while let Some(record) = copies.next().await? {
        let found = digest(&record);
        is_older &= record.timestamp < next.timestamp;
        match read.get_mut(&found) {
            Some(count @ 1..) => (*count, reached) = (*count - 1, record.offset + 1),
            _ if found == wanted => return Ok(Some(reached)),
            _ if is_older => reached = record.offset + 1,
            _ => {}
        }
        if record.timestamp > times.end || copies.fetched_bytes > SEARCHED_BYTES_MAX {
            break;
        }
    }
    Ok(None)
}

/// Narrows an offset range by bisection, skipping most of its leading records that are older than `ms`.
async fn skip_older<E: Env>(
    client: &Client<E>,
    of: &TopicPartition,
    offsets: Range<i64>,
    ms: i64,
) -> Result<Range<i64>> {
    let Range { mut start, mut end } = offsets;
    while end - start > READ_OFFSETS && ms > 0 {
        let middle = start + (end - start) / 2;
        match RecordWalk::new(client, of, middle..end).next().await? {
            Some(record) if record.timestamp < ms => start = record.offset + 1,
            _ => end = middle,
        }
    }
    Ok(start..offsets.end)
}

/// How far each attempt allows the times of the records to be out of order.
const DISORDERS_MS: [i64; 3] = [100, 10_000, i64::MAX];
/// A range with at most this many offsets is cheaper to read than to bisect.
const READ_OFFSETS: i64 = 256;
/// The maximum number of bytes that a search reads. It is reached only if the records' timestamps are all the same, or far out of
/// order.
const SEARCHED_BYTES_MAX: usize = 64 << 20;
const SEARCHED_RECORDS_MAX: usize = 1 << 19;
