//! Goal: background work pauses only while it slows down writes, and is never starved.

use std::time::Duration;

use ottla_env::MonoTime;

use super::{Pacer, WorkPiece, WriteTotals};

/// A directory whose writes usually take 500 us.
struct PacedDisk {
    pacer: Pacer,
    now: MonoTime,
    totals: WriteTotals,
}

/// The simulated appends to a directory: 100 writes per second that each take `write_us`, or none if `write_us` is 0.
#[derive(Debug, Clone, Copy)]
struct Appends {
    write_us: u64,
    mb_per_second: u64,
}

impl PacedDisk {
    fn new() -> PacedDisk {
        let pacer = Pacer::default();
        let totals = WriteTotals::default();
        let mut disk = PacedDisk { pacer, now: MonoTime(0), totals };
        disk.pass(Duration::from_secs(5), small(500));
        disk
    }

    fn pass(&mut self, time: Duration, appends: Appends) {
        let before = self.now.as_millis() / 10;
        self.now = self.now + time;
        let writes = if appends.write_us == 0 { 0 } else { self.now.as_millis() / 10 - before };
        self.totals.writes += writes;
        self.totals.time += Duration::from_micros(writes * appends.write_us);
        self.totals.bytes += writes * appends.mb_per_second * 10_000;
        self.pacer.observe(self.now, self.totals);
    }

    /// Works for some seconds in pieces of 1 MB and 2 ms, so at most with 500 MB/s. Returns the MB/s, rounded to tens.
    fn work(&mut self, seconds: u64, appends: Appends) -> u64 {
        let end = self.now + Duration::from_secs(seconds);
        let mut pieces = 0;
        while self.now < end {
            let piece = WorkPiece { began: self.now, bytes: 1_000_000 };
            self.pass(Duration::from_millis(2), appends);
            let longest = self.pacer.longest_pause(self.now, piece);
            let pause = self.pacer.take_pause(self.now, longest);
            self.pass(pause, appends);
            pieces += 1;
        }
        (pieces / seconds + 5) / 10 * 10
    }
}

fn small(write_us: u64) -> Appends {
    Appends { write_us, mb_per_second: 0 }
}

#[test]
fn the_pauses_grow_with_the_harm_and_have_two_limits() {
    // Each row: (microseconds per write, MB/s of the appends), then the expected MB/s of the background work.
    let table = [
        ((0, 0), 500),
        ((500, 0), 500),
        ((1_000, 0), 500),
        ((1_250, 0), 420),
        ((1_500, 0), 330),
        ((50_000, 0), 130),
        ((50_000, 10), 130),
        ((50_000, 100), 200),
        ((50_000, 300), 500),
    ];
    let found = table.map(|((write_us, mb_per_second), _)| {
        let mut disk = PacedDisk::new();
        disk.pass(Duration::from_secs(1), Appends { write_us: 500, mb_per_second });
        ((write_us, mb_per_second), disk.work(3, Appends { write_us, mb_per_second }))
    });
    assert_eq!(found, table);
}

#[test]
fn a_stall_costs_at_most_a_second() {
    let mut disk = PacedDisk::new();
    disk.work(1, small(500));
    disk.pass(Duration::from_millis(10), small(60_000_000));
    disk.work(5, small(0));
    assert_eq!(disk.pacer.paused(), Duration::from_secs(1));
}

#[test]
fn work_owes_nothing_for_earlier_work_or_a_disk_that_is_always_slow() {
    let mut disk = PacedDisk::new();
    disk.work(1, small(20_000));
    (0..5).for_each(|_| disk.pass(Duration::from_secs(1), small(20_000)));
    assert_eq!(disk.work(1, small(20_000)), 500);
}

#[test]
fn endless_work_learns_that_the_load_has_changed() {
    let mut disk = PacedDisk::new();
    assert_eq!(disk.work(5, small(5_000)), 130);
    disk.work(25, small(5_000));
    assert_eq!(disk.work(5, small(5_000)), 500);
}
