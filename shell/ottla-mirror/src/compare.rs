//! Compares the committed records of a partition with those of its copy.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_env::Env;
use ottla_protocol::records::Record;

use crate::context::MirrorContext;
use crate::error::MirrorError::{Source, Target};
use crate::error::MirrorResult;
use crate::route::CopyRoute;
use crate::walk::{RecordWalk, digest, digest_of};

/// The offsets to compare.
pub(crate) struct ComparedOffsets {
    pub(crate) source: Range<i64>,
    /// The source's end when the comparison began. The target must have all below it, and may have later records.
    pub(crate) due: i64,
    pub(crate) target: Range<i64>,
}

/// The number of equal records or keys, or the first difference.
pub(crate) type ComparedRecords = Result<u64, String>;

/// Each record of the source must be in the target, once and in order. The target may begin with older ones.
pub(crate) async fn in_order<E: Env>(
    context: &MirrorContext<E>,
    route: &CopyRoute,
    offsets: ComparedOffsets,
) -> MirrorResult<ComparedRecords> {
    let (source, target) = (&route.source, &route.target);
    // The target may have older copies until the first record that is not just like the first one.
    let mut may_skip = offsets.source.start > 0;
    let mut originals = RecordWalk::new(&context.source, source, offsets.source);
    let mut copies = RecordWalk::new(&context.target, target, offsets.target);
    let (mut count, mut first) = (0, None);
    while let Some(original) = originals.next().await.map_err(Source)? {
        let mut copy = copies.next().await.map_err(Target)?;
        while may_skip && copy.as_ref().is_some_and(|copy| difference(&original, copy).is_some()) {
            copy = copies.next().await.map_err(Target)?;
        }
        let at = original.offset;
        let Some(copy) = copy else {
            let lack = format!("the target lacks the record at offset {at} of {source}");
            return Ok(if at < offsets.due { Err(lack) } else { Ok(count) });
        };
        if let Some(field) = difference(&original, &copy) {
            return Ok(Err(format!(
                "offset {at} of {source} and offset {} of its copy differ in their {field}",
                copy.offset
            )));
        }
        may_skip = may_skip && *first.get_or_insert(digest(&original)) == digest(&original);
        count += 1;
    }
    if let Some(fault) = unreadable(&originals, route, offsets.due) {
        return Ok(Err(fault));
    }
    Ok(match copies.next().await.map_err(Target)? {
        Some(extra) if !may_skip || first.is_some_and(|first| first != digest(&extra)) => {
            Err(format!(
                "the source lacks the record at offset {} of the copy of {source}",
                extra.offset
            ))
        }
        _ => Ok(count),
    })
}

/// Each side compacts at its own time, so only the last record of each key must be equal. With `may_have_more`, the
/// source has deleted old keys, and the target may still have them.
pub(crate) async fn by_key<E: Env>(
    context: &MirrorContext<E>,
    route: &CopyRoute,
    offsets: ComparedOffsets,
    may_have_more: bool,
) -> MirrorResult<ComparedRecords> {
    let source = &route.source;
    let mut copies = RecordWalk::new(&context.target, &route.target, offsets.target);
    let mut found = BTreeMap::new();
    while let Some(copy) = copies.next().await.map_err(Target)? {
        found.insert(digest_of(&copy.key), (state(&copy), copy.offset));
    }
    // The keys whose last record differs so far. The source may have gone on, so a later record may mend that, or else
    // must not count.
    let (mut wrong, mut right) = (BTreeMap::new(), BTreeMap::new());
    let mut originals = RecordWalk::new(&context.source, source, offsets.source);
    while let Some(original) = originals.next().await.map_err(Source)? {
        let key = digest_of(&original.key);
        if found.get(&key).and_then(|(state, _)| *state) == state(&original) {
            wrong.remove(&key);
            right.insert(key, original.value.is_some());
        } else if original.offset < offsets.due {
            wrong.insert(key, original.offset);
        }
    }
    if let Some(fault) = unreadable(&originals, route, offsets.due) {
        return Ok(Err(fault));
    }
    if let Some(at) = wrong.values().min() {
        return Ok(Err(format!(
            "the target lacks the record at offset {at} of {source}, or has a later one for its key"
        )));
    }
    let extra =
        found.iter().filter(|(key, (state, _))| state.is_some() && !right.contains_key(key));
    Ok(match extra.map(|(_, (_, at))| at).min().filter(|_| !may_have_more) {
        Some(at) => {
            Err(format!("the source lacks the record at offset {at} of the copy of {source}"))
        }
        None => Ok(right.values().filter(|has_value| **has_value).count() as u64),
    })
}

/// A deleted key equals one that was never there.
fn state(record: &Record) -> Option<u64> {
    record.value.is_some().then(|| digest(record))
}

fn unreadable<E: Env>(
    originals: &RecordWalk<'_, E>,
    route: &CopyRoute,
    due: i64,
) -> Option<String> {
    let at = originals.rest.start;
    (at < due).then(|| {
        format!(
            "a transaction is open at offset {at} of {}, and the records from there on wait",
            route.source
        )
    })
}

fn difference(one: &Record, other: &Record) -> Option<&'static str> {
    let fields = [
        (one.key != other.key, "key"),
        (one.value != other.value, "value"),
        (one.headers != other.headers, "headers"),
        (one.timestamp != other.timestamp, "time"),
    ];
    fields.into_iter().find(|(differs, _)| *differs).map(|(_, field)| field)
}
