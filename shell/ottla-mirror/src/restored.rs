//! Finds the records of a restored source topic that the target has already (ADR 63).
//!
//! A restored topic has a new id and other offsets, so the mirror reads it from its beginning. Its records are those of the deleted
//! topic, and the target would get them twice. So each record is looked up among the former copies, by its timestamp and its
//! fingerprint. Copying begins with the first record that is not there. For a topic that was merely created again, that is the first.

use std::ops::Range;

use ottla_client::copying::description::{TOPICS, compared_keys, describe};
use ottla_client::copying::walk::{RecordWalk, offset};
use ottla_client::{Client, Isolation, OffsetSpec, Result, TopicPartition};
use ottla_env::Env;
use ottla_protocol::records::Record;

use crate::context::MirrorContext;
use crate::offset_map::OffsetRun;
use crate::repack::FormerCopies;
use crate::route::CopyRoute;

pub(crate) enum MatchOutcome {
    /// The records below `next` need no copy. Without `former`, all later ones do.
    Decided { runs: Vec<OffsetRun>, next: i64, former: Option<FormerCopies> },
    /// The source, which ends at this offset, lacks the target's oldest record. A restore may still be on its way to it.
    Undecided { source_end: i64 },
}

/// Looks up the records at these offsets of the source.
pub(crate) async fn match_records<E: Env>(
    context: &MirrorContext<E>,
    route: &CopyRoute,
    offsets: Range<i64>,
    mut former: FormerCopies,
) -> Result<MatchOutcome> {
    // A compacted topic is copied again. That sets each key back to its restored value, and the cleaner removes the former copies.
    if !former.has_matched && is_compacted(&context.target, &route.target).await? {
        return Ok(copy_from(offsets.start));
    }
    let mut originals = RecordWalk::new(&context.source, &route.source, offsets);
    let mut copies = RecordWalk::new(&context.target, &route.target, former.start..former.end);
    let mut runs = Vec::<OffsetRun>::new();
    while let Some(record) = originals.next().await? {
        if runs.is_empty() {
            copies.skip_older_than(record.timestamp).await?;
            if copies.rest.is_empty() {
                return Ok(copy_from(record.offset));
            }
        }
        let Some(target) = find(&mut copies, &record).await? else {
            if former.has_matched {
                return Ok(MatchOutcome::Decided { runs, next: record.offset, former: None });
            }
            return skip_expired(context, route, &record, former).await;
        };
        let run = OffsetRun { source: record.offset, target, count: 1 };
        if !runs.last_mut().is_some_and(|last| last.absorb(run)) {
            runs.push(run);
        }
        former.start = target + 1;
        former.has_matched = true;
    }
    let next = originals.rest.start.min(originals.rest.end);
    Ok(MatchOutcome::Decided { runs, next, former: Some(former) })
}

pub(crate) fn copy_from(next: i64) -> MatchOutcome {
    MatchOutcome::Decided { runs: Vec::new(), next, former: None }
}

pub(crate) async fn is_compacted<E: Env>(client: &Client<E>, of: &TopicPartition) -> Result<bool> {
    let name = std::slice::from_ref(&of.topic);
    let settings =
        describe(client, TOPICS, name, Some(&compared_keys())).await?.pop().transpose()?;
    Ok(settings.is_some_and(|settings| settings.has_policy("compact")))
}

/// The target lacks the source's `first` record. But a restore point may have records that the target's retention has removed since,
/// so this looks for the target's oldest copy in the source.
async fn skip_expired<E: Env>(
    context: &MirrorContext<E>,
    route: &CopyRoute,
    first: &Record,
    former: FormerCopies,
) -> Result<MatchOutcome> {
    let mut copies = RecordWalk::new(&context.target, &route.target, former.start..former.end);
    let Some(oldest) = copies.next().await? else { return Ok(copy_from(first.offset)) };
    let source = &route.source;
    let source_end =
        offset(&context.source, source, OffsetSpec::Latest, Isolation::ReadCommitted).await?;
    let mut originals = RecordWalk::new(&context.source, source, first.offset + 1..source_end);
    originals.skip_older_than(oldest.timestamp).await?;
    Ok(match find(&mut originals, &oldest).await? {
        Some(next) => {
            tracing::warn!(
                "{source} was restored with older records than its copy has, and those below offset {next} are left out; to get \
                 them too, delete the topic in the target"
            );
            MatchOutcome::Decided { runs: Vec::new(), next, former: Some(former) }
        }
        None if copies.has_skipped && source_end < former.source_end => {
            MatchOutcome::Undecided { source_end }
        }
        None => copy_from(first.offset),
    })
}

async fn find<E: Env>(walk: &mut RecordWalk<'_, E>, wanted: &Record) -> Result<Option<i64>> {
    let limit = walk.fetched_bytes + SEARCH_BYTES_MAX;
    let fingerprint = wanted.fingerprint();
    while walk.fetched_bytes < limit
        && let Some(record) = walk.next().await?
    {
        if record.timestamp == wanted.timestamp
            && record.fingerprint() == fingerprint
            && record.value == wanted.value
        {
            return Ok(Some(record.offset));
        }
    }
    Ok(None)
}

/// A record that is not found within so many bytes is copied. A wrong guess then doubles records, and loses none.
const SEARCH_BYTES_MAX: usize = 64 << 20;
