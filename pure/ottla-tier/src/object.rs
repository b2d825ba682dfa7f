//! The name of an object in tiered storage. It has all that a replica needs to know about the object without reading it.

use std::fmt;
use std::ops::Range;

/// Records of one partition in the bucket. An object never changes: a second upload under its name has the same records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TierObject {
    /// The object has every record that the log had at these offsets.
    pub offsets: Range<i64>,
    /// The leader epoch of the last offset. Within one generation, that offset and this epoch identify all records up to there.
    pub epoch: i32,
    /// No record in the object has a later timestamp. Time-based retention is measured from this time.
    pub newest_ms: i64,
    /// The size of the batches. They come first in the object, followed by the index.
    pub bytes: u64,
    /// The generation of the cluster that has uploaded it; see [`crate::TierClaim`]. Names leave out generation 0.
    pub generation: u32,
}

impl TierObject {
    /// Parses the name of an object, given without its folder.
    pub fn parse(name: &str) -> Option<TierObject> {
        let fields = name.strip_suffix(".tier")?.split('-').map(|field| field.parse().ok());
        let fields: Vec<i64> = fields.collect::<Option<_>>()?;
        let (&[last, epoch, first, newest_ms, bytes], generation) = fields.split_first_chunk()?;
        let object = TierObject {
            offsets: first..last.checked_add(1)?,
            epoch: epoch.try_into().ok()?,
            newest_ms,
            bytes: bytes.try_into().ok()?,
            generation: generation.first().copied().unwrap_or(0).try_into().ok()?,
        };
        (first <= last && object.to_string() == name).then_some(object)
    }

    /// The name at which to start a listing, to get exactly the objects that end after `offset`.
    pub fn before(offset: i64) -> String {
        format!("{offset:020}")
    }

    /// The name of a start marker: an empty object that says that the records below `offset` are deleted. It sorts after all other
    /// objects.
    pub fn start_name(offset: i64) -> String {
        format!("start-{offset:020}")
    }

    pub(crate) fn parse_start(name: &str) -> Option<i64> {
        let offset = name.strip_prefix("start-")?.parse().ok()?;
        (offset >= 0 && TierObject::start_name(offset) == name).then_some(offset)
    }
}

impl fmt::Display for TierObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TierObject { offsets, epoch, newest_ms, bytes, generation } = self;
        let first = offsets.start;
        let last = offsets.end - 1;
        write!(f, "{last:020}-{epoch:010}-{first:020}-{newest_ms}-{bytes}")?;
        if *generation > 0 {
            write!(f, "-{generation}")?;
        }
        f.write_str(".tier")
    }
}
