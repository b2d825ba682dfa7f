//! A replica's list of one partition's objects in tiered storage, built from a listing of the bucket. The bucket is the only record
//! of which objects exist.
//!
//! A *hole* is a range of offsets that have left the local disk and that no object has. A *start marker* is an empty object that
//! records the log start offset. A *generation* is a number in object names that tells a restored or cloned cluster from its
//! original.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::claim::TierTrust;
use crate::log::TieredLog;
use crate::object::TierObject;

/// The objects of one partition. They may overlap, and after an unclean election some have records that this replica never had. So
/// each query takes the log, and returns only objects that match it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TierCatalogue {
    /// Sorted by end offset, then by leader epoch and first offset.
    pub(crate) objects: Vec<TierObject>,
    /// The log start offsets that leaders have written to the bucket, as marker objects, before they deleted objects.
    pub(crate) starts: BTreeSet<i64>,
    pub trust: TierTrust,
    /// The ranges of offsets that each generation has uploaded, in ascending order. A generation usually has one.
    uploaded: BTreeMap<u32, Vec<Range<i64>>>,
}

impl TierCatalogue {
    /// Replaces the objects that end after offset `from` with those of a listing that began at [`TierObject::before`]. `listed` has
    /// each object's name and size. Unknown names are ignored, and so is an object that is shorter than its name says.
    pub fn replace_from<'a>(&mut self, from: i64, listed: impl Iterator<Item = (&'a str, u64)>) {
        self.objects.truncate(self.first_ending_after(from));
        self.starts.clear();
        for (name, size) in listed {
            let is_new = |one: &TierObject| one.offsets.end > from && size > one.bytes;
            self.objects.extend(TierObject::parse(name).filter(is_new));
            self.starts.extend(TierObject::parse_start(name));
        }
        // Do not rely on the order of the listing. With a live object among the expired ones, retention would delete it.
        self.objects.sort_by_key(|one| (one.offsets.end, one.epoch, one.offsets.start));
        self.uploaded.clear();
        for object in &self.objects {
            let ranges = self.uploaded.entry(object.generation).or_default();
            let mut range = object.offsets.clone();
            while let Some(joined) = ranges.pop_if(|last| last.end >= range.start) {
                range.start = range.start.min(joined.start);
            }
            ranges.push(range);
        }
    }

    /// Whether the object has this log's records, judged by its leader epoch and its generation.
    ///
    /// If this cluster is a copy, the original (an earlier generation) may have continued with the same offsets and epochs but
    /// other records. Its objects are shared with this cluster only if their records had already left the local disk when the copy
    /// was made. The next generation has uploaded all later records again, so that generation's first offset is the boundary.
    fn counts(&self, log: &TieredLog, object: &TierObject) -> bool {
        self.is_trusted(object, log.whole_start) && log.owns(object)
    }

    /// Whether this cluster may use the object, judged only by its generation; see [`TierCatalogue::counts`]. The records below
    /// `evicted_end` are only in the tier.
    fn is_trusted(&self, object: &TierObject, evicted_end: i64) -> bool {
        let generations = &self.trust.generations;
        if object.generation != 0 && !generations.contains(&object.generation) {
            return false;
        }
        let later = generations.iter().filter(|later| **later > object.generation);
        let ranges = later.filter_map(|later| self.uploaded.get(later)).flatten();
        let starts = ranges.clone().map(|range| range.start);
        let Some(first) = starts.clone().min() else {
            let is_current = self.trust.owns_bucket && object.generation == self.trust.generation();
            return is_current || object.offsets.end <= evicted_end;
        };
        // A replica may have evicted more than the leader that has begun the later generation. If it leads before those records are
        // uploaded again, they stay in the earlier generation, and the later one goes on at the end of one of its objects.
        let is_boundary = |offset: i64| {
            !ranges.clone().any(|range| range.contains(&(offset - 1)))
                && self.ending_at(offset).any(|one| one.generation == object.generation)
        };
        object.offsets.end <= first
            || starts.chain([evicted_end]).any(|at| object.offsets.end <= at && is_boundary(at))
    }

    fn ending_at(&self, end: i64) -> impl Iterator<Item = &TierObject> {
        let later = self.objects[self.first_ending_after(end - 1)..].iter();
        later.take_while(move |one| one.offsets.end == end)
    }

    pub fn forget(&mut self, object: &TierObject) {
        self.objects.retain(|one| one != object);
    }

    /// The object with this last offset and leader epoch, for a caller that knows that the local records begin right after it.
    pub fn ending_with(&self, last_offset: i64, epoch: i32) -> Option<&TierObject> {
        let end = last_offset.saturating_add(1);
        self.ending_at(end).find(|one| one.epoch == epoch && self.is_trusted(one, end))
    }

    /// The object of this log that contains `offset`. If several do, the one that ends first is returned.
    pub fn holding(&self, log: &TieredLog, offset: i64) -> Option<&TierObject> {
        let mut later = self.objects[self.first_ending_after(offset)..].iter();
        let found = later.find(|one| one.offsets.start <= offset && self.counts(log, one))?;
        // Callers continue at the object's end, so they would otherwise loop forever.
        assert!(offset < found.offsets.end, "the catalogue is sorted by end offset");
        Some(found)
    }

    /// The consecutive objects of this log, from the one that contains `offset` up to the first offset that no object has.
    pub fn chain<'a, 'b>(
        &'a self,
        log: &'b TieredLog,
        offset: i64,
    ) -> impl Iterator<Item = &'a TierObject> + use<'a, 'b> {
        std::iter::successors(self.holding(log, offset), |one| self.holding(log, one.offsets.end))
    }

    /// The log's object with the highest offsets.
    pub fn newest(&self, log: &TieredLog) -> Option<&TierObject> {
        let below = || self.only_tiered(log).filter_map(Result::ok).last();
        self.chain(log, log.whole_start).last().or_else(below)
    }

    /// The first offset that is not uploaded yet.
    pub fn end(&self, log: &TieredLog) -> i64 {
        self.chain(log, log.whole_start).last().map_or(log.whole_start, |last| last.offsets.end)
    }

    /// The objects with the records that are no longer on the local disk. An `Err` is a range of offsets that no object has.
    pub fn only_tiered<'a, 'b>(
        &'a self,
        log: &'b TieredLog,
    ) -> impl Iterator<Item = Result<&'a TierObject, Range<i64>>> + use<'a, 'b> {
        let mut offset = log.log_start_offset;
        std::iter::from_fn(move || {
            let from = Some(offset).filter(|from| *from < log.whole_start)?;
            if let Some(object) = self.holding(log, from) {
                offset = object.offsets.end;
                return Some(Ok(object));
            }
            let later = self.objects[self.first_ending_after(from)..]
                .iter()
                .filter(|one| self.counts(log, one));
            offset = later.map(|one| one.offsets.start).fold(log.whole_start, i64::min);
            Some(Err(from..offset))
        })
    }

    /// Finds the log start offset in the bucket, for a log that does not know it yet. Also returns the object whose index has the
    /// leader epochs up to the local records. Objects before a hole still count, because only a start marker proves that records
    /// were deleted.
    pub fn front(&self, log: &TieredLog) -> Option<(i64, &TierObject)> {
        let first_epoch = log.epochs.entries().first().map_or(i32::MAX, |first| first.epoch);
        let is_earlier =
            |one: &TierObject| one.offsets.end <= log.local_log_start && one.epoch <= first_epoch;
        let fitting = || {
            let below = self.objects.iter().filter(|one| one.offsets.start < log.local_log_start);
            let trusted = below.filter(|one| self.is_trusted(one, log.local_log_start));
            trusted.filter(|one| is_earlier(one) || log.owns(one))
        };
        let last =
            fitting().max_by_key(|one| (one.offsets.end.min(log.local_log_start), one.epoch))?;
        let first = fitting().map(|one| one.offsets.start).min()?;
        let start = self.starts.last().map_or(first, |written| *written);
        (start < log.local_log_start).then_some((start, last))
    }

    /// Whether the listing can be trusted to give the log start offset. A misconfigured or unmounted store lists nothing, and a log
    /// that concluded that its tier is empty would delete its objects once the store is back. A start marker below the local
    /// records proves nothing without objects either, because it may have been written to such a store.
    pub fn proves_start(&self, log: &TieredLog) -> bool {
        let written = self.starts.last().copied().unwrap_or(0);
        !self.objects.is_empty() || written >= log.whole_start
    }

    /// The index of the first object that ends after `offset`.
    pub(crate) fn first_ending_after(&self, offset: i64) -> usize {
        self.objects.partition_point(|one| one.offsets.end <= offset)
    }
}
