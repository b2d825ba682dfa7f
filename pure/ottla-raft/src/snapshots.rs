//! Decides which snapshots a replica takes and keeps, and whether its log continues them (KIP-630).
//!
//! The log must begin at or before the end of the latest snapshot, because together they are the only copy of the metadata on this
//! disk. Otherwise the next startup would build a metadata image that lacks the records in between.

use crate::log_view::LogView;
use crate::offset::OffsetAndEpoch;

/// How the log relates to the latest snapshot at startup: it continues the snapshot, it must be restarted, or records are missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotFit {
    Continued,
    /// The previous process died after it copied the snapshot and before it restarted the log at this offset.
    Restart(i64),
    /// The records from this offset to the start of the log are missing.
    Gap(i64),
}

/// Checks at startup whether the log continues the latest snapshot. `committed` is the high watermark that is stored on the disk.
pub fn fit(log: &LogView, committed: i64) -> SnapshotFit {
    let end = log.latest_snapshot.map_or(0, |latest| latest.offset);
    // A former leader's log may be longer than the snapshot, with records that were never committed.
    let is_foreign = |latest| end > committed && !log.contains(latest);
    if end < log.start {
        SnapshotFit::Gap(end)
    } else if end > log.end || log.latest_snapshot.is_some_and(is_foreign) {
        SnapshotFit::Restart(end)
    } else {
        SnapshotFit::Continued
    }
}

/// Whether to write a snapshot that ends at `end`. That offset must be committed, and above the end of the latest snapshot. With
/// `replaces_all`, which is used to replace damaged files, it may also equal the end of the latest snapshot.
pub fn is_due(log: &LogView, committed: i64, end: i64, replaces_all: bool) -> bool {
    let known = log.latest_snapshot.map_or(0, |latest| latest.offset);
    (end > known || replaces_all && end == known) && end <= committed.max(known)
}

/// The offset below which records and snapshots are deleted once the snapshot that ends at `end` is durable. It is the end of the
/// previous snapshot, or `end` itself if the new one `replaces_all`. `on_disk` has all snapshots, oldest first.
pub fn kept_from(on_disk: &[OffsetAndEpoch], end: i64, replaces_all: bool, log_start: i64) -> i64 {
    let before = on_disk.iter().rev().find(|known| known.offset < end + i64::from(replaces_all));
    let kept_from = before.map_or(log_start, |before| before.offset).max(log_start);
    assert!(kept_from <= end.max(log_start), "only records in the snapshot are deleted");
    kept_from
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offsets 10 to 30 of epoch 2.
    fn log(snapshot: Option<(i64, i32)>) -> LogView {
        let latest_snapshot = snapshot.map(|(offset, epoch)| OffsetAndEpoch::new(offset, epoch));
        LogView { start: 10, end: 30, epochs: vec![(2, 10)], latest_snapshot, ..LogView::default() }
    }

    #[test]
    fn a_log_continues_its_snapshot_or_begins_anew() {
        for (snapshot, committed, expected, why) in [
            (None, 0, SnapshotFit::Gap(0), "no snapshot"),
            (Some((9, 2)), 0, SnapshotFit::Gap(9), "an old one"),
            (Some((10, 1)), 0, SnapshotFit::Continued, "it ends where the log begins"),
            (Some((30, 2)), 0, SnapshotFit::Continued, "it is of this log"),
            (Some((31, 2)), 40, SnapshotFit::Restart(31), "it ends after the log"),
            (Some((20, 3)), 19, SnapshotFit::Restart(20), "it is of a later leader"),
            (Some((20, 3)), 20, SnapshotFit::Continued, "committed records stay"),
        ] {
            assert_eq!(fit(&log(snapshot), committed), expected, "{why}");
        }
    }

    #[test]
    fn a_snapshot_is_committed_and_new() {
        let due = |end, replaces_all| is_due(&log(Some((20, 2))), 25, end, replaces_all);
        assert_eq!(
            [19, 20, 21, 25, 26].map(|end| due(end, false)),
            [false, false, true, true, false]
        );
        assert_eq!([19, 20, 26].map(|end| due(end, true)), [false, true, false]);
    }

    #[test]
    fn the_log_is_kept_from_the_snapshot_before() {
        let on_disk = [10, 20, 30].map(|offset| OffsetAndEpoch::new(offset, 1));
        assert_eq!(kept_from(&on_disk, 30, false, 10), 20);
        assert_eq!(kept_from(&on_disk, 30, true, 10), 30);
        assert_eq!(kept_from(&on_disk, 10, false, 0), 0);
        assert_eq!(kept_from(&on_disk, 20, false, 30), 30, "the leader's snapshot came meanwhile");
    }
}
