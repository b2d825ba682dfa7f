//! Tests the changes between the two ways of writing against a model of a disk.

use super::*;

const LATENCY: Duration = Duration::from_millis(1);
const STEP: Duration = Duration::from_millis(20);

/// Runs phases of (seconds, MB/s of the load, MB/s of the disk). Returns the seconds in which the way of writing has changed.
fn changes(phases: &[(u64, u64, u64)]) -> Vec<u64> {
    let mut watch = BandwidthWatch::default();
    let mut now = MonoTime::default();
    let mut lsn = 0;
    let mut changes = Vec::new();
    for &(seconds, load, disk) in phases {
        for _ in 0..seconds * 50 {
            let was_scarce = watch.is_scarce();
            let bytes = load.min(if was_scarce { disk } else { disk / 2 }) * 20_000;
            let time = if was_scarce || 2 * load <= disk { LATENCY } else { STEP };
            now = now + STEP;
            lsn += bytes;
            watch.note_write(now, if was_scarce { 4096 } else { bytes }, time, LATENCY);
            watch.note_position(now, lsn);
            if watch.is_scarce() != was_scarce {
                changes.push(now.since(MonoTime::default()).as_secs());
            }
        }
    }
    changes
}

#[test]
fn no_steady_load_makes_the_ways_alternate() {
    for load in (5..200).step_by(5) {
        let attempts: &[u64] = if load > 65 { &[0, 1, 1, 65, 65] } else { &[] };
        assert_eq!(changes(&[(900, load, 130)]), attempts, "{load} MB/s");
    }
}

#[test]
fn two_writes_return_after_a_peak_and_the_next_peak_needs_no_attempt() {
    let peaks = [(10, 10, 130), (10, 90, 130), (60, 10, 130), (10, 90, 130), (60, 10, 130)];
    assert_eq!(changes(&peaks), [10, 11, 11, 24, 80, 94]);
}

#[test]
fn two_writes_return_for_any_load_after_a_stall() {
    assert_eq!(changes(&[(10, 40, 130), (1, 40, 30), (60, 40, 130)]), [10, 11]);
    assert_eq!(changes(&[(1, 30, 30), (60, 30, 130)]), [0, 1]);
    assert_eq!(changes(&[(1, 150, 30), (60, 150, 1000)]), [0, 1]);
}

#[test]
fn a_disk_that_stays_slower_is_tried_ever_more_rarely() {
    assert_eq!(changes(&[(10, 90, 250), (300, 90, 130)]), [10, 11, 11, 75, 75]);
    assert_eq!(changes(&[(10, 110, 250), (300, 110, 130)]), [12, 13, 15, 79, 79]);
    assert_eq!(changes(&[(1000, 25, 30)]), [0, 1, 1, 16, 16, 80, 80, 336, 336]);
}

#[test]
fn a_quick_disk_keeps_its_threshold_under_a_flood_and_through_a_stall() {
    assert!(changes(&[(10, 900, 1000)]).is_empty());
    assert!(changes(&[(10, 150, 1000), (1, 150, 30), (10, 150, 1000)]).is_empty());
}
