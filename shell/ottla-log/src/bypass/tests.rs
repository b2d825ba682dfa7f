//! The choice between direct writes and the page cache, for loads, disks and readers.

use std::time::Duration;

use ottla_env::MonoTime;

use super::{Bypass, Readers};

const MB: u64 = 1_000_000;

/// A directory whose clock and position move with its load.
struct LoadedDir {
    bypass: Bypass,
    now: MonoTime,
    lsn: u64,
}

impl LoadedDir {
    fn new() -> LoadedDir {
        let (now, lsn) = (MonoTime(5), 77 * MB);
        LoadedDir { bypass: Bypass::new(now, lsn), now, lsn }
    }

    /// Writes one MB after the other. `load` and `disk` are in MB/s. Returns the percentage of direct writes.
    fn write(&mut self, seconds: u64, load: u64, disk: u64) -> u64 {
        let mut direct = 0;
        for _ in 0..seconds * load {
            self.now = self.now + Duration::from_micros(1_000_000 / load);
            self.lsn += MB;
            if self.bypass.pays(self.now, self.lsn) {
                self.bypass.note_write(self.now, MB, Duration::from_micros(1_000_000 / disk));
                direct += 1;
            }
        }
        100 * direct / (seconds * load)
    }
}

#[test]
fn only_a_heavy_load_on_a_quick_disk_bypasses_the_cache() {
    // load and disk in MB/s | percent of direct writes
    let table =
        [((1, 2000), 0), ((50, 2000), 0), ((80, 2000), 99), ((500, 600), 99), ((120, 125), 0)];
    for ((load, disk), percent) in table {
        assert_eq!(LoadedDir::new().write(600, load, disk), percent, "{load} on {disk}");
    }
}

#[test]
fn a_replay_is_a_heavy_load() {
    for (disk, percent) in [(2000, 100), (125, 11)] {
        let mut dir = LoadedDir::new();
        dir.bypass.is_replaying = true;
        assert_eq!(dir.write(20, 50, disk), percent, "{disk} MB/s");
        dir.bypass.is_replaying = false;
        assert_eq!(dir.write(20, 50, disk), 0);
    }
}

#[test]
fn the_choice_follows_changes_of_load_and_disk() {
    let mut dir = LoadedDir::new();
    assert_eq!(dir.write(10, 400, 800), 99);
    dir.bypass.note_write(dir.now, 20 * MB, Duration::from_secs(2));
    assert_eq!(dir.write(10, 400, 800), 97, "one stall costs a short pause");
    assert_eq!(dir.write(100, 10, 800), 0);
    assert_eq!(dir.write(1000, 100, 125), 0);
    assert!(dir.write(1000, 400, 800) >= 70, "a disk that got quicker is noticed");
    dir.now = dir.now + Duration::from_secs(5);
    assert!(!dir.bypass.pays(dir.now, dir.lsn + MB), "a single write after a rest is no load");
}

#[test]
fn readers_that_are_behind_keep_the_cache() {
    let at = |minutes: u64| MonoTime(1) + Duration::from_secs(60 * minutes);
    let mut readers = Readers::new();
    readers.note_write(100 * MB);
    assert!(!readers.are_behind(at(0)), "nobody reads");
    for _ in 0..10 {
        readers.has_consumed = true;
        assert!(!readers.are_behind(at(1)), "a consumer keeps up");
        readers.note_write(5 * MB);
    }
    readers.note_write(5 * MB);
    assert!(readers.are_behind(at(2)), "it pauses");
    assert!(!readers.are_behind(at(11)), "it is gone");
    readers.has_read_files = true;
    assert!(readers.are_behind(at(12)), "it has come back");
    readers.has_consumed = true;
    assert!(readers.are_behind(at(21)), "it may fall behind again");
    assert!(!readers.are_behind(at(22)), "it has kept up for long");
}
