//! Decides how quickly a new file of the write-ahead log gets its zeroes. It does no I/O.
//!
//! The zeroes are a third write of each byte, and a load that a cloud volume bears twice would queue up behind them. So they keep
//! ahead of the log only while the disk can write the load three times. Otherwise they get only the bandwidth that is unused.
//!
//! Until the disk has been full, its rate is unknown, and the zeroes keep ahead of any load. Without that rule, a quick volume would
//! be taken for the cheapest one, and its load would write to reserved files for no reason.

use ottla_env::MonoTime;

#[derive(Debug)]
pub(super) struct ZeroingPace {
    /// A token bucket. It fills at a share of the disk's rate, and both writes of the log's entries draw on it too.
    unused_bytes: f64,
    /// The zeroes that are needed to keep ahead of the log.
    lead_bytes: u64,
    /// The log's recent rate, in bytes per second.
    load: f64,
    last: ZeroingFacts,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct ZeroingFacts {
    pub(super) now: MonoTime,
    /// The bytes that the log has written since its start.
    pub(super) log_bytes: u64,
    /// In bytes per second.
    pub(super) disk_rate: u64,
    pub(super) has_been_full: bool,
}

impl ZeroingPace {
    /// The load counts as heavy until it has been measured.
    pub(super) fn new(facts: ZeroingFacts) -> ZeroingPace {
        let load = facts.disk_rate as f64 / 2.0;
        ZeroingPace { unused_bytes: 0.0, lead_bytes: 0, load, last: facts }
    }

    /// Returns how many zeroes are due, and counts them as written.
    pub(super) fn take(&mut self, facts: ZeroingFacts) -> u64 {
        let last = std::mem::replace(&mut self.last, facts);
        let seconds = facts.now.since(last.now).as_secs_f64();
        let logged = facts.log_bytes.saturating_sub(last.log_bytes);
        self.load = (self.load * LOAD_SECONDS + logged as f64) / (LOAD_SECONDS + seconds);
        let rate = DISK_SHARE * facts.disk_rate as f64;
        let unused_bytes = self.unused_bytes + rate * seconds - 2.0 * logged as f64;
        self.unused_bytes = unused_bytes.clamp(-rate * DEBT_SECONDS_MAX, rate * SAVED_SECONDS_MAX);
        let keeps_ahead = !facts.has_been_full || 3.0 * self.load <= facts.disk_rate as f64;
        self.lead_bytes = if keeps_ahead { self.lead_bytes + LEAD_FACTOR * logged } else { 0 };
        let bytes = whole_pieces(self.lead_bytes.max(self.unused_bytes as u64));
        self.unused_bytes -= bytes as f64;
        self.lead_bytes = self.lead_bytes.saturating_sub(bytes);
        bytes
    }
}

pub(super) fn whole_pieces(bytes: u64) -> u64 {
    bytes / PIECE_BYTES * PIECE_BYTES
}

pub(super) const PIECE_BYTES: u64 = 1 << 20;
/// A spare is begun when half of a file is left, so zeroes at this multiple of the log's rate are ready in time.
const LEAD_FACTOR: u64 = 3;
/// Bandwidth counts as unused up to this share of the disk's rate.
const DISK_SHARE: f64 = 0.75;
/// A larger burst would use up a cloud volume's allowance, on which the flusher's next pass depends.
const SAVED_SECONDS_MAX: f64 = 0.06;
/// A short pause of a heavy load lets no zeroes in.
const DEBT_SECONDS_MAX: f64 = 0.25;
/// The load is an average over about this time.
const LOAD_SECONDS: f64 = 0.2;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_zeroes_keep_ahead_of_the_loads_that_the_disk_can_write_three_times() {
        // Each row: the MB/s of the log and of the disk, whether the disk has been full, and the MB/s of the zeroes.
        let table = [
            (0, 120, true, 90),
            (10, 120, true, 70),
            (30, 120, true, 90),
            (45, 120, true, 0),
            (55, 120, true, 0),
            (55, 120, false, 165),
            (55, 240, true, 165),
            (85, 240, true, 10),
        ];
        for (load, disk, has_been_full, expected) in table {
            let facts = |tick: u64| ZeroingFacts {
                now: MonoTime::default() + Duration::from_millis(50 * tick),
                log_bytes: tick * load * 50_000,
                disk_rate: disk * 1_000_000,
                has_been_full,
            };
            let mut pace = ZeroingPace::new(facts(0));
            let zeroes: u64 = (1..=2000).map(|tick| pace.take(facts(tick))).sum();
            assert_eq!(zeroes.div_ceil(100_000_000), expected, "{load} of {disk} MB/s");
        }
    }
}
