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
        let one_attempt: &[u64] = match load {
            ..=65 => &[],
            66..=100 => &[0, 62, 62],
            _ => &[0, 2, 2],
        };
        assert_eq!(changes(&[(3000, load, 130)]), one_attempt, "{load} MB/s");
    }
}

#[test]
fn two_writes_return_after_a_peak_and_after_a_stall() {
    assert_eq!(changes(&[(10, 40, 130), (10, 90, 130), (60, 40, 130)]), [10, 24]);
    assert_eq!(changes(&[(10, 40, 130), (1, 40, 30), (60, 40, 130)]), [10, 14]);
}

#[test]
fn a_disk_that_stays_slower_is_tried_once() {
    assert_eq!(changes(&[(10, 90, 250), (300, 90, 130)]), [10, 14, 14]);
    assert_eq!(changes(&[(10, 110, 250), (300, 110, 130)]), [12, 14, 16]);
}

#[test]
fn two_writes_return_for_any_load_that_began_with_a_stall() {
    assert_eq!(changes(&[(1, 30, 30), (90, 30, 130)]), [0, 4]);
    assert_eq!(changes(&[(1, 80, 30), (90, 80, 1000)]), [0, 62]);
    assert_eq!(changes(&[(1, 150, 30), (90, 150, 1000)]), [0, 4]);
}

#[test]
fn two_writes_are_tried_ever_more_rarely_on_a_slow_disk() {
    let expected = [0, 4, 4, 8, 8, 12, 12, 16, 16, 32, 32, 96, 96, 352, 352];
    assert_eq!(changes(&[(1000, 25, 30)]), expected);
}

#[test]
fn repeated_stalls_keep_no_light_load_from_two_writes() {
    let phases = [(9, 40, 130), (1, 40, 30)].repeat(8);
    let changes = changes(&phases);
    assert_eq!(changes.len(), 15, "{changes:?}");
    assert!(changes.chunks_exact(2).all(|pair| pair[1] - pair[0] <= 5), "{changes:?}");
}

#[test]
fn a_quick_disk_keeps_its_threshold_under_a_flood_and_through_a_stall() {
    assert!(changes(&[(10, 900, 1000)]).is_empty());
    assert!(changes(&[(10, 150, 1000), (1, 150, 30), (10, 150, 1000)]).is_empty());
}
