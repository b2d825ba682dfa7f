//! Decides whether the disk's bandwidth is too scarce to write records twice (ADR 15). It does no I/O.
//!
//! Slow writes of the write-ahead log begin the scarcity. Quick writes must not end it, because writing once makes them quick, and
//! the two ways would alternate. It ends when the load has fallen to a rate that the disk is known to bear twice.
//!
//! A stall of the disk begins a scarcity too, and shows a rate that is far too low. The load would then wait for large steps for
//! ever. Only a new attempt tells a stall from a limit, and an attempt that fails makes appends slow for a second. So two writes are
//! tried again after a minute, and each hour after a relapse. Two kinds of load are tried sooner: one that the cheapest cloud volume
//! bears twice, and one that nearly fills that volume, and so has little latency to lose.
//!
//! A light load has the most to lose, and few disks are too slow for it. Its scarcities are mostly due to stalls, or to the new files
//! that the log needs at first. So only several quick relapses in a row make its attempts rarer.

use std::time::Duration;

use ottla_env::MonoTime;

use crate::disk::flood_window::CHEAP_VOLUME_RATE;

/// What the WAL writer has learned about its disk. Rates are bytes of entries in a second.
#[derive(Debug, Default)]
pub(super) struct BandwidthWatch {
    is_scarce: bool,
    /// The number of the last large writes that were all slow, their bytes and their total time.
    slow_writes: u32,
    slow_bytes: u64,
    slow_time: Duration,
    /// The rate up to which the disk can write each byte twice.
    bearable_rate: u64,
    /// The time and the position at which the current interval began.
    interval_start: Option<(MonoTime, u64)>,
    /// The bytes that the write-ahead log itself has got in this interval.
    logged_bytes: u64,
    /// The intervals in a row whose load was bearable.
    calm_intervals: u32,
    /// When two writes are tried again, whatever the load.
    retry_at: MonoTime,
    /// A scarcity that begins before this time is a relapse.
    relapse_until: MonoTime,
    /// The relapses in a row.
    relapses: u32,
    /// See [`crate::DataDirOptions::scarcity_period_bytes`].
    period_bytes: Option<u64>,
}

impl BandwidthWatch {
    pub(super) fn new(period_bytes: Option<u64>) -> BandwidthWatch {
        BandwidthWatch { period_bytes, ..BandwidthWatch::default() }
    }

    #[inline]
    pub(super) fn is_scarce(&self) -> bool {
        self.is_scarce
    }

    /// Notes a write of the write-ahead log. `latency` is the time of a small write to the idle disk.
    pub(super) fn note_write(
        &mut self,
        now: MonoTime,
        bytes: u64,
        time: Duration,
        latency: Duration,
    ) {
        self.logged_bytes += bytes;
        if self.is_scarce {
            return;
        }
        if time < SLOW_LATENCIES * latency || rate(bytes, time) > SLOW_RATE_MAX {
            self.forget_slow_writes();
        } else if bytes >= LARGE_WRITE_BYTES {
            self.slow_writes += 1;
            self.slow_bytes += bytes;
            self.slow_time += time;
        }
        // A disk that has proven to be quick has more likely stalled than lost its rate.
        let is_proven_quick = self.bearable_rate > HEAVY_RATE;
        let slow_time_min = if is_proven_quick { INTERVAL } else { SLOW_TIME_MIN };
        if self.slow_writes < SLOW_WRITES_MIN || self.slow_time < slow_time_min {
            return;
        }
        if now < self.relapse_until {
            self.bearable_rate /= 2;
            self.relapses += 1;
        } else {
            self.relapses = 0;
        }
        // If the log had the disk for itself, half of its rate is left once the segments are written too.
        self.bearable_rate = self.bearable_rate.max(rate(self.slow_bytes, self.slow_time) * 2 / 5);
        self.is_scarce = true;
        self.calm_intervals = 0;
        self.retry_at = now + if self.relapses == 0 { FIRST_RETRY_PAUSE } else { RETRY_PAUSE };
        tracing::debug!(
            self.relapses,
            "the disk's bandwidth is scarce, so more appends are written once"
        );
        self.forget_slow_writes();
    }

    /// Notes the durable position after a step.
    #[inline]
    pub(super) fn note_position(&mut self, now: MonoTime, lsn: u64) {
        if let Some(period_bytes) = self.period_bytes {
            self.is_scarce = lsn / period_bytes % 2 == 1;
            return;
        }
        let (began, start_lsn) = *self.interval_start.get_or_insert((now, lsn));
        let time = now.since(began);
        if time < INTERVAL {
            return;
        }
        self.interval_start = Some((now, lsn));
        let logged_rate = rate(std::mem::take(&mut self.logged_bytes), time);
        let load = rate(lsn - start_lsn, time);
        let is_light = load <= LIGHT_RATE;
        let relapse_until = now + if is_light { LIGHT_RELAPSE_TIME } else { RELAPSE_TIME };
        if !self.is_scarce {
            // With the margin, a steady load returns to two writes after a mere stall of the disk.
            self.bearable_rate = self.bearable_rate.max(logged_rate + logged_rate / 16);
        } else if now >= self.retry_at || self.relapses == 0 && load > HEAVY_RATE {
            self.is_scarce = false;
            self.relapse_until = relapse_until;
        } else if load > self.bearable_rate.max(CHEAP_VOLUME_RATE / 2) {
            self.calm_intervals = 0;
        } else {
            self.calm_intervals += 1;
            let relapses = if load > self.bearable_rate { self.relapses } else { 0 };
            let relapses = relapses.saturating_sub(if is_light { LIGHT_RELAPSES } else { 0 });
            if self.calm_intervals >= CALM_INTERVALS.saturating_mul(4u32.saturating_pow(relapses)) {
                self.is_scarce = false;
                self.relapse_until =
                    if load > self.bearable_rate / 2 { relapse_until } else { now };
            }
        }
    }

    fn forget_slow_writes(&mut self) {
        self.slow_writes = 0;
        self.slow_bytes = 0;
        self.slow_time = Duration::ZERO;
    }
}

fn rate(bytes: u64, time: Duration) -> u64 {
    bytes.saturating_mul(1_000_000) / u64::try_from(time.as_micros()).unwrap_or(u64::MAX).max(1)
}

/// A smaller write is slow because of other work, which writing once would not relieve.
const LARGE_WRITE_BYTES: u64 = 256 << 10;
/// A write is slow if it takes this many times the disk's latency, and stays below [`SLOW_RATE_MAX`].
const SLOW_LATENCIES: u32 = 2;
/// On a quicker disk, the sync of a segment costs more than a second write of 48 KiB.
const SLOW_RATE_MAX: u64 = 200_000_000;
/// Only a quick disk writes this load twice.
const HEAVY_RATE: u64 = SLOW_RATE_MAX / 2;
const SLOW_WRITES_MIN: u32 = 4;
/// This is longer than the burst of a flush on a disk that just bears its load.
const SLOW_TIME_MIN: Duration = Duration::from_millis(120);
/// Rates are measured over this time, which is much longer than the bursts of the flusher.
const INTERVAL: Duration = Duration::from_secs(2);
const CALM_INTERVALS: u32 = 2;
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_secs(3600);
/// A scarcity that returns within this time shows that the bearable rate was too high.
const RELAPSE_TIME: Duration = Duration::from_secs(30);
/// The cheapest cloud volume bears this load twice, with room to spare.
const LIGHT_RATE: u64 = 55_000_000;
const LIGHT_RELAPSE_TIME: Duration = Duration::from_secs(2);
/// This many relapses in a row do not delay the next attempt of a light load.
const LIGHT_RELAPSES: u32 = 3;

#[cfg(test)]
mod tests;
