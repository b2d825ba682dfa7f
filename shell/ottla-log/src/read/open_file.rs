//! An open segment file. It remembers which bytes this process has checked or written, and where readers stopped.
//!
//! Checked bytes may be sent from the page cache without a copy. All others are read and their checksums verified
//! first. This knowledge is lost when the file is closed.

use std::io;
use std::ops::{Deref, Range};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use ottla_env::{Disk, Env, File};
use parking_lot::Mutex;
use smallvec::SmallVec;

/// The maximum number of verified byte ranges that a file remembers. Bytes outside of them are verified again.
const RANGES_MAX: usize = 16;
/// The maximum number of reader positions that a file remembers.
const PLACES_MAX: usize = 8;

/// An open file of a partition.
#[derive(Debug)]
pub(crate) struct OpenFile<F> {
    file: F,
    known: Mutex<CheckedRanges>,
    /// End of the bytes that a reader of old records has pulled into the page cache. They may be evicted once the reader has passed
    /// them.
    ahead: AtomicU64,
    /// Held during a sync of this file and until a failure is recorded, so that no concurrent sync can report success for lost
    /// bytes.
    pub(crate) sync_turn: Mutex<()>,
}

/// An open file on the disk of an environment.
pub(crate) type OpenOf<E> = Arc<OpenFile<<<E as Env>::Disk as Disk>::File>>;

#[derive(Debug, Default)]
struct CheckedRanges {
    /// The byte ranges whose CRCs are verified, in ascending order. They neither overlap nor touch.
    checked: SmallVec<Range<u64>, 2>,
    /// Positions at which readers stopped, the newest last: the next offset and the position of its batch.
    places: SmallVec<(i64, u64), 2>,
    /// The byte ranges in which offsets are verified to rise, in ascending order. If two ranges touch, the order across their
    /// border is still unknown.
    ordered: SmallVec<OrderedBatches, 1>,
    /// The ranges that were returned to readers. A range that is still referenced is waiting to be sent.
    queued: Vec<Weak<Range<u64>>>,
}

/// Adjacent batches of a file whose offsets are verified to rise. Offsets that are skipped among them were removed by compaction or
/// truncation, not by damage.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct OrderedBatches {
    /// The file position of the first batch.
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// The offset after the last batch.
    pub(crate) next_offset: i64,
}

impl<F> Deref for OpenFile<F> {
    type Target = F;

    fn deref(&self) -> &F {
        &self.file
    }
}

impl<F> OpenFile<F> {
    pub(crate) fn new(file: F) -> OpenFile<F> {
        OpenFile {
            file,
            known: Mutex::default(),
            ahead: AtomicU64::new(0),
            sync_turn: Mutex::new(()),
        }
    }

    /// Marks a range as checked: its batches have valid checksums, or this process wrote them.
    pub(crate) fn mark_checked(&self, range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        let checked = &mut self.known.lock().checked;
        let first = checked.partition_point(|known| known.end < range.start);
        let after = checked.partition_point(|known| known.start <= range.end);
        let mut merged = range;
        if first < after {
            merged.start = merged.start.min(checked[first].start);
            merged.end = merged.end.max(checked[after - 1].end);
            checked.drain(first..after);
        }
        if checked.len() >= RANGES_MAX {
            let shortest =
                (0..checked.len()).min_by_key(|at| checked[*at].end - checked[*at].start);
            checked.remove(shortest.unwrap_or(0));
        }
        let at = checked.partition_point(|known| known.start < merged.start);
        checked.insert(at, merged);
    }

    /// Whether all bytes of a range are checked.
    pub(crate) fn is_checked(&self, range: &Range<u64>) -> bool {
        let known = self.known.lock();
        let after = known.checked.partition_point(|known| known.start <= range.start);
        after > 0 && known.checked[after - 1].end >= range.end
    }

    /// Forgets that a range is checked, because its bytes may come from the disk again.
    pub(crate) fn forget_checked(&self, range: Range<u64>) {
        let checked = &mut self.known.lock().checked;
        let outside = |known: &Range<u64>| {
            [known.start..known.end.min(range.start), known.start.max(range.end)..known.end]
        };
        let kept = checked.iter().flat_map(outside).filter(|part| !part.is_empty());
        *checked = kept.take(RANGES_MAX).collect();
    }

    /// Forgets everything about the bytes from `position` on, because the file is truncated there.
    pub(crate) fn forget_from(&self, position: u64) {
        let mut known = self.known.lock();
        known.checked.retain_mut(|range| {
            range.end = range.end.min(position);
            !range.is_empty()
        });
        known.places.retain(|place| place.1 < position);
        known.ordered.retain(|ordered| ordered.end <= position);
    }

    /// Notes that a reader stopped at `offset`, whose batch begins at `position`.
    pub(crate) fn mark_place(&self, offset: i64, position: u64) {
        let places = &mut self.known.lock().places;
        places.retain(|place| place.0 != offset);
        if places.len() >= PLACES_MAX {
            places.remove(0);
        }
        places.push((offset, position));
    }

    /// The position of the batch that holds `offset`. `None` unless a reader stopped exactly there.
    pub(crate) fn place(&self, offset: i64) -> Option<u64> {
        let known = self.known.lock();
        known.places.iter().rev().find(|place| place.0 == offset).map(|place| place.1)
    }

    /// Notes batches whose offsets rise.
    pub(crate) fn mark_ordered(&self, mut new: OrderedBatches) {
        let ordered = &mut self.known.lock().ordered;
        ordered.retain(|known| {
            let overlaps = known.start < new.end && new.start < known.end;
            if overlaps {
                new.start = new.start.min(known.start);
                if known.end > new.end {
                    (new.end, new.next_offset) = (known.end, known.next_offset);
                }
            }
            !overlaps
        });
        if ordered.len() >= RANGES_MAX {
            let shortest =
                (0..ordered.len()).min_by_key(|at| ordered[*at].end - ordered[*at].start);
            ordered.remove(shortest.unwrap_or(0));
        }
        let at = ordered.partition_point(|known| known.start < new.start);
        ordered.insert(at, new);
    }

    /// The verified range of batches with rising offsets that contains `position` or ends there.
    pub(crate) fn ordered_at(&self, position: u64) -> Option<OrderedBatches> {
        let known = self.known.lock();
        let around = |one: &&OrderedBatches| (one.start..=one.end).contains(&position);
        known.ordered.iter().rfind(around).copied()
    }

    /// Whether offsets that are skipped before the batch at `position` are known to come from compaction or truncation, not from
    /// damage.
    pub(crate) fn explains_gap(&self, position: u64) -> bool {
        let explains =
            |one: &OrderedBatches| position < one.end && (position > one.start || one.start == 0);
        self.known.lock().ordered.iter().any(explains)
    }

    /// Whether a part of `range` waits to be sent.
    pub(crate) fn is_queued(&self, range: &Range<u64>) -> bool {
        let known = self.known.lock();
        let mut queued = known.queued.iter().filter_map(Weak::upgrade);
        queued.any(|one| one.start < range.end && range.start < one.end)
    }

    /// Counts `range` as waiting to be sent until the result is dropped.
    fn queue(&self, range: Range<u64>) -> Arc<Range<u64>> {
        let range = Arc::new(range);
        let queued = &mut self.known.lock().queued;
        if queued.len() == queued.capacity() {
            queued.retain(|one| one.strong_count() > 0);
            // Leave room for as many entries again, so that the cleanup above has constant amortized cost.
            queued.reserve(queued.len());
        }
        queued.push(Arc::downgrade(&range));
        range
    }

    /// Records that a reader pulls bytes up to `end` into the page cache. Returns the previous end.
    pub(crate) fn note_ahead(&self, end: u64) -> u64 {
        self.ahead.fetch_max(end, Ordering::Relaxed)
    }
}

/// A range of an open file. It stays readable after the file is removed.
pub struct FileRange<F> {
    file: Arc<OpenFile<F>>,
    position: u64,
    len: usize,
    /// Keeps other readers from dropping the bytes from the page cache.
    queued: Arc<Range<u64>>,
}

impl<F> Clone for FileRange<F> {
    fn clone(&self) -> FileRange<F> {
        let file = Arc::clone(&self.file);
        let queued = Arc::clone(&self.queued);
        FileRange { file, position: self.position, len: self.len, queued }
    }
}

impl<F> std::fmt::Debug for FileRange<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FileRange")
            .field("position", &self.position)
            .field("len", &self.len)
            .finish()
    }
}

impl<F: File> FileRange<F> {
    /// The file must have the whole range.
    pub(crate) fn new(file: Arc<OpenFile<F>>, position: u64, len: usize) -> FileRange<F> {
        let queued = file.queue(position..position + len as u64);
        FileRange { file, position, len, queued }
    }

    /// A range of a file that belongs to no partition.
    pub fn of(file: F, position: u64, len: usize) -> FileRange<F> {
        FileRange::new(Arc::new(OpenFile::new(file)), position, len)
    }

    /// The file.
    pub fn file(&self) -> &F {
        &self.file
    }

    /// The first byte's position in the file.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Number of bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the range has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Removes the first `count` bytes from the range.
    ///
    /// # Panics
    /// If the range is shorter.
    pub fn advance(&mut self, count: usize) {
        assert!(count <= self.len, "cannot advance past the end of the range");
        self.position += count as u64;
        self.len -= count;
    }

    /// Reads the bytes, from the disk if necessary.
    ///
    /// # Errors
    /// The errors of pread(2), and `UnexpectedEof` if the file was truncated.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.len];
        self.file.read_exact_at(&mut bytes, self.position)?;
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests;
