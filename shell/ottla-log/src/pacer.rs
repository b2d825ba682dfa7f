//! Decides how long background work pauses between its pieces, so that acknowledgements stay quick (ADR 47). Pure.
//!
//! Writes of the write-ahead log that are much slower than usual put the background work in debt, and pauses pay it off.
//! Without such writes it runs at full speed. It always keeps a quarter of the time, and stays faster than the appends.

use std::time::Duration;

use ottla_env::MonoTime;

/// The pauses of one data directory.
#[derive(Debug, Default)]
pub(crate) struct Pacer {
    seen: WriteTotals,
    /// The time of a write without background work. `None` before the first write.
    usual: Option<Duration>,
    /// Pauses that are still due.
    debt: Duration,
    /// Writes before this time may have suffered from background work.
    calm_from: MonoTime,
    /// The beginning of the current measurement of `bytes_per_second`, and the bytes at that time.
    measured_from: Option<(MonoTime, u64)>,
    bytes_per_second: u64,
    paused: Duration,
}

/// The work of a write-ahead log so far.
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
    /// The piece has dealt with as much as appends of this size bring.
    pub bytes: u64,
}

impl Pacer {
    /// Takes in the writes since the last call.
    pub(crate) fn observe(&mut self, now: MonoTime, totals: WriteTotals) {
        self.measure_rate(now, totals.bytes);
        let is_calm = now >= self.calm_from;
        if is_calm {
            self.debt = Duration::ZERO;
        }
        let writes = u32::try_from(totals.writes.saturating_sub(self.seen.writes));
        let (writes, time) =
            (writes.unwrap_or(u32::MAX), totals.time.saturating_sub(self.seen.time));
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

    /// The longest pause after a piece that does not starve its work.
    pub(crate) fn longest_pause(&self, now: MonoTime, piece: WorkPiece) -> Duration {
        let worked = now.since(piece.began);
        let least_rate = self.bytes_per_second.saturating_mul(LEAD_FACTOR);
        let allowed = piece.bytes.saturating_mul(1_000_000).checked_div(least_rate);
        let allowed = allowed.map_or(Duration::MAX, Duration::from_micros);
        (worked * PAUSE_FACTOR).min(allowed.saturating_sub(worked))
    }

    /// The pause after a piece, which the caller must make.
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

/// Writes may take this many times their usual time.
const TOLERANCE: u32 = 2;
/// Each further millisecond costs so many of pause. One stall thus slows many pieces down, and the disk can recover.
const DEBT_FACTOR: u32 = 8;
const DEBT_MAX: Duration = Duration::from_secs(1);
/// A pause is at most this many times as long as its piece.
const PAUSE_FACTOR: u32 = 3;
/// Timers cannot make a shorter pause.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// No pause makes the work slower than this many times the appends. Otherwise it might never end, or the disk would fill.
const LEAD_FACTOR: u64 = 2;
/// The rate of the appends is measured over at least this time.
const RATE_TIME: Duration = Duration::from_millis(500);
/// A piece may disturb writes for so long after its pause.
const AFTERMATH: Duration = Duration::from_secs(1);
/// The usual time weighs as much as this many new writes.
const CALM_MEMORY: u32 = 64;
/// The same beside background work. That may last for hours, while the load and the usual time change.
const BUSY_MEMORY: u32 = 4096;

#[cfg(test)]
mod tests;
