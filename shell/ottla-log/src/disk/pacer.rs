//! Throttles background work, such as cleaning and scrubbing, so that acknowledgements stay fast (ADR 47). It does no I/O.
//!
//! Background work runs in pieces. When writes of the write-ahead log are much slower than usual, the extra time is added to a
//! *debt*, which the work pays off by pausing between its pieces. Without slow writes it runs at full speed. It always gets at
//! least a quarter of the time, and stays faster than the appends.

use std::time::Duration;

use ottla_env::MonoTime;

/// Computes the pauses of background work for one data directory.
#[derive(Debug, Default)]
pub(crate) struct Pacer {
    seen: WriteTotals,
    /// The time of a write without background work. `None` before the first write.
    usual: Option<Duration>,
    /// The total time for which background work still has to pause.
    debt: Duration,
    /// Writes before this time may have been slowed down by background work.
    calm_from: MonoTime,
    /// The time at which the current measurement of `bytes_per_second` began, and the total of appended bytes at that time.
    measured_from: Option<(MonoTime, u64)>,
    bytes_per_second: u64,
    paused: Duration,
}

/// Cumulative counters of the writes of a write-ahead log.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct WriteTotals {
    pub(crate) writes: u64,
    pub(crate) time: Duration,
    pub(crate) bytes: u64,
}

/// A piece of background work that has just ended.
#[derive(Debug, Clone, Copy)]
pub struct WorkPiece {
    pub began: MonoTime,
    /// How many bytes of appended records the piece has processed.
    pub bytes: u64,
}

impl Pacer {
    /// Updates the debt and the usual write time from the writes since the last call.
    pub(crate) fn observe(&mut self, now: MonoTime, totals: WriteTotals) {
        self.measure_rate(now, totals.bytes);
        let is_calm = now >= self.calm_from;
        if is_calm {
            self.debt = Duration::ZERO;
        }
        let writes = u32::try_from(totals.writes.saturating_sub(self.seen.writes));
        let writes = writes.unwrap_or(u32::MAX);
        let time = totals.time.saturating_sub(self.seen.time);
        if writes == 0 {
            return;
        }
        self.seen = totals;
        let usual = self.usual.unwrap_or(time / writes);
        if !is_calm {
            let excess = time.saturating_sub(usual * TOLERANCE * writes);
            self.debt = (self.debt + excess * DEBT_FACTOR).min(DEBT_MAX);
        }
        let memory = if is_calm { CALM_MEMORY } else { BUSY_MEMORY };
        self.usual = Some((usual * memory + time) / memory.saturating_add(writes));
    }

    /// The longest pause after a piece that does not starve the background work.
    pub(crate) fn longest_pause(&self, now: MonoTime, piece: WorkPiece) -> Duration {
        let worked = now.since(piece.began);
        let least_rate = self.bytes_per_second.saturating_mul(LEAD_FACTOR);
        let allowed = piece.bytes.saturating_mul(1_000_000).checked_div(least_rate);
        let allowed = allowed.map_or(Duration::MAX, Duration::from_micros);
        (worked * PAUSE_FACTOR).min(allowed.saturating_sub(worked))
    }

    /// Returns the pause that the caller must make after a piece, and subtracts it from the debt.
    pub(crate) fn take_pause(&mut self, now: MonoTime, longest: Duration) -> Duration {
        let pause = Some(self.debt.min(longest)).filter(|pause| *pause >= PAUSE_MIN);
        let pause = pause.unwrap_or_default();
        self.debt -= pause;
        self.paused += pause;
        self.calm_from = self.calm_from.max(now + pause + AFTERMATH);
        pause
    }

    /// The sum of all pauses.
    pub(crate) fn paused(&self) -> Duration {
        self.paused
    }

    fn measure_rate(&mut self, now: MonoTime, bytes: u64) {
        let (began, before) = *self.measured_from.get_or_insert((now, bytes));
        let time = now.since(began);
        if time >= RATE_TIME {
            let rate = u128::from(bytes.saturating_sub(before)) * 1000 / time.as_millis();
            self.bytes_per_second = u64::try_from(rate).unwrap_or(u64::MAX);
            self.measured_from = Some((now, bytes));
        }
    }
}

/// Writes may take this many times their usual time before they add to the debt.
const TOLERANCE: u32 = 2;
/// Each millisecond beyond the tolerance adds this many milliseconds of pause. One stall thus slows down many pieces, and the disk
/// can recover.
const DEBT_FACTOR: u32 = 8;
const DEBT_MAX: Duration = Duration::from_secs(1);
/// A pause is at most this many times as long as the piece of work before it.
const PAUSE_FACTOR: u32 = 3;
/// Timers cannot make a shorter pause.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// Background work always stays this many times as fast as the appends. Otherwise it might never finish, or the disk would fill up.
const LEAD_FACTOR: u64 = 2;
/// The rate of the appends is measured over at least this time.
const RATE_TIME: Duration = Duration::from_millis(500);
/// Background work may still slow down writes for this long after its last piece and pause. Those writes do not count as
/// undisturbed.
const AFTERMATH: Duration = Duration::from_secs(1);
/// In the moving average of the write time, the old average weighs as much as this many new writes.
const CALM_MEMORY: u32 = 64;
/// Replaces [`CALM_MEMORY`] while background work runs. The average must still adapt slowly, because such work may last for hours
/// while the load changes.
const BUSY_MEMORY: u32 = 4096;

#[cfg(test)]
mod tests;
