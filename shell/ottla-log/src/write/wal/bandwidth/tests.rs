//! Tests the changes between the two ways of writing against a model of a disk.

use std::ops::Range;

use super::*;

const LATENCY: Duration = Duration::from_millis(1);
const STEP: Duration = Duration::from_millis(20);

/// Runs phases of (seconds, MB/s of the load, MB/s of the disk). Returns the seconds in which the way of writing has changed.
fn changes(phases: &[(u64, u64, u64)]) -> Vec<u64> {
    Model::default().changes(phases)
}

#[derive(Default)]
struct Model {
    /// The log needs this many zeroes until it can live on recycled files.
    missing_zeroes: u64,
    /// The disk saves up its rate for this many steps.
    burst_steps: u64,
    saved_bytes: u64,
    /// The second writes that the flusher has put off for the zeroes.
    unflushed_bytes: u64,
    /// The seconds in which background I/O runs.
    background_seconds: Range<u64>,
}

impl Model {
    fn growing() -> Model {
        Model { missing_zeroes: 256_000_000, ..Model::default() }
    }

    fn changes(mut self, phases: &[(u64, u64, u64)]) -> Vec<u64> {
        let mut watch = BandwidthWatch::default();
        let mut now = MonoTime::default();
        let mut lsn = 0;
        let mut changes = Vec::new();
        for &(seconds, load, disk) in phases {
            for _ in 0..seconds * 50 {
                let was_scarce = watch.is_scarce();
                lsn += self.step(&mut watch, now, load * 20_000, disk * 20_000);
                now = now + STEP;
                watch.note_step(now, lsn, if load > disk { 5 * STEP } else { STEP });
                if watch.is_scarce() != was_scarce {
                    changes.push(now.since(MonoTime::default()).as_secs());
                }
            }
        }
        changes
    }

    /// Writes as much of the `offered` bytes as fits into the disk's `step_bytes`, and returns that amount.
    fn step(
        &mut self,
        watch: &mut BandwidthWatch,
        began: MonoTime,
        offered: u64,
        step_bytes: u64,
    ) -> u64 {
        let now = began + STEP;
        let is_scarce = watch.is_scarce();
        let copies = if is_scarce { 1 } else { 2 + u64::from(self.missing_zeroes > 0) };
        let room = step_bytes + self.saved_bytes;
        let bytes = offered.min(room / copies);
        let flushed = self.unflushed_bytes.min(room - copies * bytes);
        self.unflushed_bytes -= flushed;
        self.saved_bytes = (room - copies * bytes - flushed).min(self.burst_steps * step_bytes);
        if copies == 3 {
            self.missing_zeroes = self.missing_zeroes.saturating_sub(bytes);
            self.unflushed_bytes = 32 << 20;
            watch.note_zeroes(began, now, bytes);
        }
        if is_scarce {
            // The zeroes of an unfinished file still take at most 3 s.
            self.missing_zeroes = self.missing_zeroes.saturating_sub((64 << 20) / 150);
        }
        let time = if is_scarce || bytes == offered { LATENCY } else { STEP };
        let write = LogWrite {
            began: began + STEP.saturating_sub(time),
            bytes: if is_scarce { 4096 } else { bytes },
            segment_bytes: bytes + flushed,
            has_background_io: self.background_seconds.contains(&(began.as_millis() / 1000)),
        };
        watch.note_write(now, write, LATENCY);
        bytes
    }
}

#[test]
fn the_zeroes_of_a_new_log_keep_no_load_from_two_writes_that_the_disk_bears() {
    for (load, disk) in [(50, 130), (75, 200), (90, 260)] {
        let changes = Model::growing().changes(&[(600, load, disk)]);
        assert!(!changes.is_empty(), "the zeroes fill the disk at {load} MB/s");
        assert!(
            changes.len().is_multiple_of(2) && changes.last() < Some(&20),
            "{load}: {changes:?}"
        );
    }
}

#[test]
fn the_zeroes_of_a_new_log_give_at_most_one_more_attempt_to_a_load_that_is_too_high() {
    assert_eq!(Model::growing().changes(&[(3000, 90, 130)]), [0, 62, 62]);
    assert_eq!(Model::growing().changes(&[(3000, 160, 260)]), [0, 2, 2, 64, 64]);
}

#[test]
fn the_ways_come_to_rest_on_a_volume_that_saves_up_its_rate_for_a_second() {
    for load in (70..=100).step_by(5) {
        let phases = [(2, 0, 130), (1, 200, 130), (3000, load, 130)];
        let changes = Model { burst_steps: 50, ..Model::growing() }.changes(&phases);
        assert!(changes.last() < Some(&120), "{load} MB/s: {changes:?}");
    }
}

#[test]
fn two_writes_return_soon_after_a_replay_has_ended() {
    let phases = [(10, 80, 260), (100, 80, 120), (3000, 80, 260)];
    let changes = Model { background_seconds: 10..110, ..Model::default() }.changes(&phases);
    assert_eq!(changes, [10, 10, 10, 112]);
}

#[test]
fn two_writes_return_after_a_backlog_has_drained() {
    assert_eq!(changes(&[(10, 72, 180), (10, 137, 180), (3000, 72, 180)]), [10, 12, 12, 24]);
}

#[test]
fn two_writes_return_within_a_second_after_a_stall() {
    assert_eq!(changes(&[(10, 40, 130), (1, 40, 30), (60, 40, 130)]), [10, 11]);
    assert_eq!(changes(&[(10, 70, 260), (1, 70, 30), (60, 70, 260)]), [10, 11]);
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
fn two_writes_return_after_a_peak() {
    assert_eq!(changes(&[(10, 40, 130), (10, 90, 130), (60, 40, 130)]), [10, 24]);
}

#[test]
fn a_disk_that_stays_slower_is_tried_once() {
    assert_eq!(changes(&[(10, 90, 250), (300, 90, 130)]), [10, 10, 10]);
    assert_eq!(changes(&[(10, 110, 250), (300, 110, 130)]), [12, 12, 14]);
}

#[test]
fn two_writes_return_for_any_load_that_began_with_a_stall() {
    assert_eq!(changes(&[(1, 30, 30), (90, 30, 130)]), [0, 0, 0, 1]);
    assert_eq!(changes(&[(1, 80, 30), (90, 80, 1000)]), [0, 62]);
    assert_eq!(changes(&[(1, 150, 30), (90, 150, 1000)]), [0, 4]);
}

#[test]
fn two_writes_are_tried_ever_more_rarely_on_a_slow_disk() {
    let expected = [0, 0, 0, 1, 1, 1, 1, 2, 2, 18, 18, 82, 82, 338, 338];
    assert_eq!(changes(&[(1000, 25, 30)]), expected);
}

#[test]
fn repeated_stalls_keep_no_light_load_from_two_writes() {
    let phases = [(9, 40, 130), (1, 40, 30)].repeat(8);
    let changes = changes(&phases);
    assert_eq!(changes.len(), 15, "{changes:?}");
    assert!(changes.as_chunks().0.iter().all(|[first, second]| second - first <= 5), "{changes:?}");
}

#[test]
fn a_quick_disk_keeps_its_threshold_under_a_flood_and_through_a_stall() {
    assert!(changes(&[(10, 900, 1000)]).is_empty());
    assert!(changes(&[(10, 150, 1000), (1, 150, 30), (10, 150, 1000)]).is_empty());
}
