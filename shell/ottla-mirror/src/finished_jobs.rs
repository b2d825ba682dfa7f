//! Marks in the target the records ("jobs") that a share group has finished after its first unfinished record.

use std::ops::Range;
use std::sync::Arc;

use ottla_client::TopicPartition;
use ottla_client::copying::queues::{finish_jobs, joined};
use ottla_client::copying::walk::{RecordWalk, first_record};
use ottla_env::Env;
use ottla_trees::IndirectSort;

use crate::context::MirrorContext;
use crate::error::MirrorError::Target;
use crate::error::MirrorResult;
use crate::group_offsets::SourceGroup;
use crate::offset_map::OffsetMap;
use crate::refine::refine;
use crate::route::CopyRoute;
use crate::share_starts::ShareStarts;

/// Marks the copies of finished records as finished. The group must already have its start offsets. Returns a warning if some will
/// be delivered again.
pub(crate) async fn copy<E: Env>(
    context: &MirrorContext<E>,
    group: &SourceGroup,
    progress: &ShareStarts,
) -> MirrorResult<Option<String>> {
    let mut left = progress.finished;
    let mut cause = String::new();
    for (source, ranges) in progress.ranges.iter().filter(|(_, ranges)| !ranges.is_empty()) {
        match copy_partition(context, group, source, ranges).await {
            Ok(count) => left = left.saturating_sub(count),
            Err(fault) if fault.cause().is_some_and(|error| error.is_retriable()) => {
                return Err(fault);
            }
            Err(fault) => cause = format!(" ({fault})"),
        }
    }
    Ok((left > 0).then(|| format!("will run up to {left} finished jobs again{cause}")))
}

/// Returns the number of the source's offsets whose copies will not be delivered again.
async fn copy_partition<E: Env>(
    context: &MirrorContext<E>,
    group: &SourceGroup,
    source: &TopicPartition,
    ranges: &[Range<i64>],
) -> MirrorResult<u64> {
    let known = context
        .progress
        .lock()
        .partitions
        .get(source)
        .map(|one| (Arc::clone(&one.route), one.copy.map.clone(), one.copy.foreign.clone()));
    let Some((route, map, foreign)) = known else { return Ok(0) };
    let starts = group.offsets(&context.target).await.map_err(Target)?;
    let Some(start) = starts.get(&route.target).map(|one| one.offset) else { return Ok(0) };
    let mut copies = Vec::new();
    let mut count = 0;
    'ranges: for range in ranges {
        let first = translate_exactly(context, (&route, &map), range.start).await?;
        let end = translate_exactly(context, (&route, &map), range.end).await?;
        let (Some(first), Some(end)) = (first, end) else { continue };
        // A record that another producer wrote to the target has not been processed, so leave it unfinished.
        for part in foreign.within(&(first..end)) {
            if first_record(&context.target, &route.target, part).await.map_err(Target)?.is_some() {
                continue 'ranges;
            }
        }
        copies.push(first.max(start)..end);
        count += range.end.abs_diff(range.start);
    }
    // The markers of the mirror's own transactions are no jobs, but would count in the queue's backlog.
    for offset in map.target_ends() {
        let mut walk = RecordWalk::new(&context.target, &route.target, offset..offset + 1);
        if offset >= start && walk.next().await.map_err(Target)?.is_none() && walk.rest.is_empty() {
            copies.push(offset..offset + 1);
        }
    }
    copies.indirect_sort_by_key(|range| range.start);
    let copies = joined(copies.into_iter());
    if !copies.is_empty() {
        let name = std::slice::from_ref(&route.target.topic);
        let cluster = context.target.metadata(Some(name)).await.map_err(Target)?;
        let topic = cluster.topic(&route.target.topic).filter(|topic| topic.id == route.target_id);
        let Some(topic) = topic else { return Ok(0) };
        let place = (topic, route.target.partition);
        finish_jobs(&context.target, &group.name, place, &copies).await.map_err(Target)?;
    }
    Ok(count)
}

/// Translates an offset only if the result is exact. A result that is too low would mark an unfinished record as finished.
async fn translate_exactly<E: Env>(
    context: &MirrorContext<E>,
    (route, map): (&Arc<CopyRoute>, &OffsetMap),
    offset: i64,
) -> MirrorResult<Option<i64>> {
    match map.forgotten_at(offset) {
        Some(gap) => refine(context, route, offset, &gap).await,
        None => Ok(map.translate(offset)),
    }
}
