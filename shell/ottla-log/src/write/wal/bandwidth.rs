//! Decides whether the disk's bandwidth is too scarce to write records twice (ADR 15). It does no I/O.
//!
//! Slow writes of the write-ahead log begin the scarcity. Quick writes must not end it, because writing once makes them quick, and
//! the two ways would alternate. It ends when the load has fallen to a rate that the disk is known to bear twice.
//!
//! A stall of the disk begins a scarcity too, and shows a rate that is far too low. The load would then wait for large steps for
//! ever. Only a new attempt tells a stall from a limit, and an attempt that fails makes appends slow for a second. So two writes are
//! tried again after a minute, and each hour after a relapse. Two kinds of load are tried sooner: one that the disk should
//! bear twice, and one that nearly fills the cheapest cloud volume, and so has little latency to lose.
//!
//! A light load has the most to lose, and few disks are too slow for it. Its scarcities are mostly due to stalls, or to the new files
//! that the log needs at first. So a new scarcity ends as soon as the disk has caught up with such a load, and only several quick
//! relapses in a row make the attempts rarer.
//!
//! While the log grows, its new files cost the disk more: either their zeroes, or a commit of the journal for each write
//! (`spare.rs`). If the disk's rate suffices for two writes, a scarcity that begins meanwhile is no relapse. These attempts come to
//! rest, because the log stops growing.
//!
//! A replay or the cleaner can fill the disk too. The attempts that fail meanwhile say nothing about the load alone, so they are
//! forgotten once that background I/O has ended.

use std::time::Duration;

use ottla_env::MonoTime;

use crate::disk::flood_window::CHEAP_VOLUME_RATE;
use crate::disk::proven_rate::ProvenRate;

/// What the WAL writer has learned about its disk. Rates are bytes of entries in a second.
#[derive(Debug, Default)]
pub(super) struct BandwidthWatch {
    is_scarce: bool,
    has_been_scarce: bool,
    /// The number of the last large writes that were all slow, their bytes and their total time.
    slow_writes: u32,
    slow_bytes: u64,
    slow_time: Duration,
    /// The beginning of the first of those writes, and the bytes that the log and the segments have got since then.
    slow_since: MonoTime,
    slow_disk_bytes: u64,
    /// The rate up to which the disk can write each byte twice.
    bearable_rate: u64,
    /// Counts all writes: those of the log, of its zeroes, and of segments.
    proven_rate: ProvenRate,
    /// The time at which the last write of the log began.
    last_write_began: MonoTime,
    /// Until then, slow writes may be due to a new file.
    zeroing_until: MonoTime,
    /// Background I/O was running during the last write.
    has_background_io: bool,
    /// If the last scarcities have all begun during background I/O, the bearable rate before the first of them.
    undisturbed_rate: Option<u64>,
    /// The time at which the scarcity began.
    scarce_since: MonoTime,
    /// The time and the position from which all steps have been quick.
    quick_since: Option<(MonoTime, u64)>,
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
    /// The time and the load at which the last scarcity has ended.
    attempted_at: MonoTime,
    attempted_load: u64,
    /// The relapses in a row.
    relapses: u32,
    /// See [`crate::DataDirOptions::scarcity_period_bytes`].
    period_bytes: Option<u64>,
}

/// A write of the write-ahead log.
#[derive(Debug, Clone, Copy)]
pub(super) struct LogWrite {
    pub(super) began: MonoTime,
    pub(super) bytes: u64,
    /// The bytes that were sent to segments between the last write's beginning and this one's. They were ahead of this write in the
    /// disk's queue, so they count as written. On a system that cannot start a writeback this overstates the disk's rate, which
    /// costs a few more attempts at two writes.
    pub(super) segment_bytes: u64,
    pub(super) has_background_io: bool,
}

impl BandwidthWatch {
    pub(super) fn new(period_bytes: Option<u64>) -> BandwidthWatch {
        BandwidthWatch { period_bytes, ..BandwidthWatch::default() }
    }

    #[inline]
    pub(super) fn is_scarce(&self) -> bool {
        self.is_scarce
    }

    /// Whether the disk has ever been full. Until then, it may be much quicker than [`BandwidthWatch::assumed_rate`].
    pub(super) fn has_been_scarce(&self) -> bool {
        self.has_been_scarce
    }

    /// Notes a write of the write-ahead log that has ended `now`. `latency` is the time of a small write to the idle disk.
    pub(super) fn note_write(&mut self, now: MonoTime, write: LogWrite, latency: Duration) {
        let LogWrite { began, bytes, segment_bytes, has_background_io } = write;
        self.has_background_io = has_background_io;
        let time = now.since(began);
        let last_began = std::mem::replace(&mut self.last_write_began, began);
        self.proven_rate.note(last_began, now, segment_bytes + bytes);
        self.logged_bytes += bytes;
        if self.is_scarce {
            return;
        }
        if self.slow_writes == 0 {
            self.slow_since = began;
            self.slow_disk_bytes = 0;
        }
        self.slow_disk_bytes += segment_bytes + bytes;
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
        self.begin_scarcity(now);
    }

    fn begin_scarcity(&mut self, now: MonoTime) {
        let is_zeroing = now < self.zeroing_until;
        let is_due_to_zeroes = is_zeroing && self.suffices_for(self.attempted_load);
        let is_refuted = !is_zeroing && !self.has_background_io && self.is_proven_rate_refuted(now);
        let undisturbed_rate = self.undisturbed_rate.unwrap_or(self.bearable_rate);
        self.undisturbed_rate = self.has_background_io.then_some(undisturbed_rate);
        if is_refuted {
            self.proven_rate = ProvenRate::default();
        }
        if now >= self.relapse_until && !is_refuted {
            self.relapses = 0;
        } else if !is_due_to_zeroes {
            // The failure of a higher load, such as a backlog that drains, says nothing about the bearable rate.
            if self.attempted_load <= self.bearable_rate {
                self.bearable_rate /= 2;
            }
            self.relapses += 1;
        }
        // If the log had the disk for itself, half of its rate is left once the segments are written too.
        self.bearable_rate = self.bearable_rate.max(rate(self.slow_bytes, self.slow_time) * 2 / 5);
        self.is_scarce = true;
        self.has_been_scarce = true;
        self.scarce_since = now;
        self.quick_since = None;
        self.calm_intervals = 0;
        let is_certain = self.relapses > 0 && !is_zeroing;
        self.retry_at = now + if is_certain { RETRY_PAUSE } else { FIRST_RETRY_PAUSE };
        tracing::debug!(
            self.relapses,
            proven_rate = self.proven_rate.bytes_per_second(),
            "the disk's bandwidth is scarce, so more appends are written once"
        );
        self.forget_slow_writes();
    }

    /// Whether the slow writes show a limit that is too low for an attempt for which the proven rate should have sufficed.
    ///
    /// Some volumes save up their rate for a whole second, and so prove a rate that they cannot keep up. Each attempt would then
    /// last for a few seconds and count as a success, and the two ways would alternate for ever. But while writes are slow, a
    /// volume has nothing saved up, so it shows its true limit. During a stall it writes much less than any volume's limit.
    fn is_proven_rate_refuted(&self, now: MonoTime) -> bool {
        let limit = rate(self.slow_disk_bytes, now.since(self.slow_since));
        now < self.attempted_at + RELAPSE_TIME
            && self.suffices_for(self.attempted_load)
            && (STALL_RATE_MAX..2 * self.attempted_load).contains(&limit)
    }

    /// Notes that a new file lacks zeroes, of which the disk has written `bytes` between `began` and `now`.
    pub(super) fn note_zeroes(&mut self, began: MonoTime, now: MonoTime, bytes: u64) {
        self.zeroing_until = now + ZEROING_AFTERMATH;
        self.proven_rate.note(began, now, bytes);
    }

    /// Notes the durable position after a step that has taken `step_time`.
    #[inline]
    pub(super) fn note_step(&mut self, now: MonoTime, lsn: u64, step_time: Duration) {
        if let Some(period_bytes) = self.period_bytes {
            self.is_scarce = lsn / period_bytes % 2 == 1;
            self.has_been_scarce |= self.is_scarce;
            return;
        }
        if self.is_scarce && now < self.scarce_since + CALM_INTERVALS * INTERVAL {
            self.check_catch_up(now, lsn, step_time);
        }
        let (began, start_lsn) = *self.interval_start.get_or_insert((now, lsn));
        let time = now.since(began);
        if time >= INTERVAL {
            self.interval_start = Some((now, lsn));
            self.end_interval(now, lsn - start_lsn, time);
        }
    }

    /// Ends a new scarcity if the disk has caught up with a load that it bears twice. Slow steps hold the load back, so only a
    /// stretch of quick steps shows how high the load is.
    fn check_catch_up(&mut self, now: MonoTime, lsn: u64, step_time: Duration) {
        if step_time > QUICK_STEP_MAX {
            self.quick_since = None;
        }
        let (began, start_lsn) = *self.quick_since.get_or_insert((now, lsn));
        let time = now.since(began);
        if time < CATCH_UP_TIME {
            return;
        }
        self.quick_since = Some((now, lsn));
        let load = rate(lsn - start_lsn, time);
        if self.is_light(load) && self.relapses <= LIGHT_RELAPSES || load <= self.bearable_rate {
            self.end_scarcity(now, load);
        }
    }

    fn end_interval(&mut self, now: MonoTime, bytes: u64, time: Duration) {
        let logged_rate = rate(std::mem::take(&mut self.logged_bytes), time);
        let load = rate(bytes, time);
        if !self.has_background_io
            && let Some(undisturbed_rate) = self.undisturbed_rate.take()
        {
            self.bearable_rate = self.bearable_rate.max(undisturbed_rate);
            self.relapses = 0;
            self.retry_at = self.retry_at.min(now + FIRST_RETRY_PAUSE);
        }
        if !self.is_scarce {
            // With the margin, a steady load returns to two writes after a mere stall of the disk.
            self.bearable_rate = self.bearable_rate.max(logged_rate + logged_rate / 16);
        } else if now >= self.retry_at || self.relapses == 0 && load > HEAVY_RATE {
            self.end_scarcity(now, load);
        } else if load > self.bearable_rate && !self.suffices_for(load) {
            self.calm_intervals = 0;
        } else {
            self.calm_intervals += 1;
            let relapses = if load > self.bearable_rate { self.relapses } else { 0 };
            let free_relapses = if self.is_light(load) { LIGHT_RELAPSES } else { 0 };
            let factor = 4u32.saturating_pow(relapses.saturating_sub(free_relapses));
            if self.calm_intervals >= CALM_INTERVALS.saturating_mul(factor) {
                self.end_scarcity(now, load);
            }
        }
    }

    fn end_scarcity(&mut self, now: MonoTime, load: u64) {
        self.is_scarce = false;
        self.attempted_at = now;
        self.attempted_load = load;
        // If the load is far below the bearable rate, the next scarcity is due to a new peak.
        self.relapse_until = match load {
            _ if load <= self.bearable_rate / 2 => now,
            _ if self.is_light(load) => now + LIGHT_RELAPSE_TIME,
            _ => now + RELAPSE_TIME,
        };
        tracing::debug!(load, self.bearable_rate, "small appends are written twice again");
    }

    /// Few disks are slower than the cheapest cloud volume.
    pub(super) fn assumed_rate(&self) -> u64 {
        self.proven_rate.bytes_per_second().max(CHEAP_VOLUME_RATE)
    }

    /// Whether the disk should bear this load twice.
    fn suffices_for(&self, load: u64) -> bool {
        load <= self.assumed_rate() / 2
    }

    /// Whether the disk should bear this load twice, with room to spare.
    fn is_light(&self, load: u64) -> bool {
        load <= self.assumed_rate() / 100 * LIGHT_PERCENT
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
/// A light load has at most this share of the disk's rate, which is 55 MB/s on the cheapest cloud volume.
const LIGHT_PERCENT: u64 = 44;
const LIGHT_RELAPSE_TIME: Duration = Duration::from_secs(2);
/// This many relapses in a row do not delay the next attempt of a light load.
const LIGHT_RELAPSES: u32 = 3;
/// A disk that writes less than this while its writes are slow has probably stalled.
const STALL_RATE_MAX: u64 = CHEAP_VOLUME_RATE / 4 * 3;
/// The flusher writes no records while it writes zeroes, and needs about this time to make up for that.
const ZEROING_AFTERMATH: Duration = Duration::from_secs(1);
/// The disk has caught up once no step has taken longer than [`QUICK_STEP_MAX`] for this time.
const CATCH_UP_TIME: Duration = Duration::from_millis(500);
const QUICK_STEP_MAX: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests;
