//! Tracks the bytes that a read from the disk brings into the page cache: they need a new check, and are evicted once the reader
//! has passed them (ADR 8).

use std::ops::Range;

use ottla_env::{Advice, File};

use super::open_file::OpenFile;

/// Call this before reading `len` bytes at `position`. If the read may go to the disk, the kernel also reads ahead. So the bytes
/// after the read must have their CRC verified again, even if it was verified before they left the page cache.
pub(crate) fn note_read_ahead<F: File>(file: &OpenFile<F>, position: u64, len: usize, size: u64) {
    let read = position..position.saturating_add(len.max(1) as u64).min(size);
    let ahead = read.end.saturating_add(AHEAD_BYTES).min(size);
    let is_missing = |range: Range<u64>| !file.is_cached(range.start, range.end - range.start);
    if ranges_to_probe(file, read, ahead).any(is_missing) {
        file.note_ahead(ahead);
        file.forget_checked(position..ahead);
    }
}

/// The ranges up to `ahead` that must be in the page cache, or else `read` counts as a read from the disk.
///
/// The kernel takes time for each cached page that it is asked about. If each read asked about all bytes up to `ahead`, a replay
/// would pay for each page many times. So these are only the read itself, the bytes whose check could become stale, and the bytes
/// that the reader's previous read did not have ahead of it.
fn ranges_to_probe<F>(
    file: &OpenFile<F>,
    read: Range<u64>,
    ahead: u64,
) -> impl Iterator<Item = Range<u64>> {
    let farthest = ahead.saturating_sub(read.end.saturating_sub(read.start)).max(read.end)..ahead;
    let checked = file.checked_within(&(read.end..farthest.start));
    [read, farthest].into_iter().chain(checked).filter(|range| !range.is_empty())
}

/// Evicts bytes from the page cache once a reader of old records has passed them. They would push new records out, and the kernel's
/// read-ahead can reuse the pages. Bytes that were cached anyway are left alone. So are bytes that are not sent yet: the range that
/// was just `read`, and the ranges of slower readers.
///
/// Read-ahead is left to the kernel. An explicit request for it uses single pages, which costs three times as much.
pub(crate) fn evict_passed_bytes<F: File>(file: &OpenFile<F>, read: &Range<u64>) {
    let [to, next] = [read.start, read.end].map(|position| position - position % DROPPED_BYTES);
    // Go back twice the size of this read, because the reader's previous read may have been larger.
    let from = to.saturating_sub(2 * (next - to));
    if from < to && read.start < file.note_ahead(0) && !file.is_queued(&(from..to)) {
        file.forget_checked(from..to);
        file.advise(from, to - from, Advice::DontNeed);
    }
}

/// The kernel's usual read-ahead is smaller than this. So a reader of old records finds missing pages at this distance.
const AHEAD_BYTES: u64 = 8 << 20;
/// Bytes are evicted in units of this size, the largest folio of the page cache. The kernel keeps a folio that a request covers
/// only in part.
const DROPPED_BYTES: u64 = 2 << 20;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::{OpenFile, ranges_to_probe};

    proptest! {
        /// Goal: no checked byte ahead of a read can come from the disk unnoticed, and the other bytes between the two ends cost
        /// nothing.
        #[test]
        fn the_probes_cover_both_ends_and_each_checked_byte_once(
            checked in vec((0_u64..100, 1_u64..12), 0..6),
            start in 0_u64..30,
            len in 1_u64..20,
            distance in 0_u64..60,
        ) {
            let file = OpenFile::new(());
            checked.into_iter().for_each(|(start, len)| file.mark_checked(start..start + len));
            let ahead = start + len + distance;
            let mut probed: Vec<u64> =
                ranges_to_probe(&file, start..start + len, ahead).flatten().collect();
            probed.sort_unstable();
            let is_due = |at: &u64| {
                *at < start + len || at + len >= ahead || file.is_checked(&(*at..at + 1))
            };
            prop_assert_eq!(probed, (start..ahead).filter(is_due).collect::<Vec<_>>());
        }
    }
}
