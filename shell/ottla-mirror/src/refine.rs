//! Finds the exact translation of an offset where the map has forgotten it, by reading records on both sides.
//!
//! The result passes only records that equal one which the group has read.

use std::collections::BTreeMap;

use ottla_client::{Client, Isolation, OffsetSpec, Result, TopicPartition};
use ottla_env::Env;

use crate::context::{MirrorContext, offset};
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::offset_map::ForgottenRuns;
use crate::route::CopyRoute;
use crate::walk::{RecordWalk, digest};

/// The offset in the target for `at` in the source. `None` if the records do not tell.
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
    // Copies keep their times. So no record like `next` stands before the first one that is as new.
    let from =
        first_as_new(&context.source, &route.source, next.timestamp).await.map_err(Source)?;
    let mut behind =
        RecordWalk::new(&context.source, &route.source, from.max(gap.source.start)..at);
    let mut read = BTreeMap::<u64, usize>::new();
    while let Some(record) = behind.next().await.map_err(Source)? {
        *read.entry(digest(&record)).or_default() += 1;
        if behind.fetched_bytes > SEARCHED_BYTES_MAX || read.len() > SEARCHED_RECORDS_MAX {
            return Ok(None);
        }
    }
    let from =
        first_as_new(&context.target, &route.target, next.timestamp).await.map_err(Target)?;
    let (mut reached, wanted) = (from.max(gap.target.start), digest(&next));
    let mut copies = RecordWalk::new(&context.target, &route.target, reached..gap.target.end + 1);
    while let Some(record) = copies.next().await.map_err(Target)? {
        let found = digest(&record);
        match read.get_mut(&found) {
            Some(count @ 1..) => (*count, reached) = (*count - 1, record.offset + 1),
            _ if found == wanted => return Ok(Some(reached)),
            _ if copies.fetched_bytes > 2 * SEARCHED_BYTES_MAX => break,
            _ => {}
        }
    }
    Ok(None)
}

/// -1 for a record without a time.
async fn first_as_new<E: Env>(client: &Client<E>, of: &TopicPartition, ms: i64) -> Result<i64> {
    match ms {
        0.. => offset(client, of, OffsetSpec::Timestamp(ms), Isolation::ReadUncommitted).await,
        _ => Ok(-1),
    }
}

/// The search is long only if the times of the records are all the same, or far out of order.
const SEARCHED_BYTES_MAX: usize = 64 << 20;
const SEARCHED_RECORDS_MAX: usize = 1 << 19;
