//! The limit for the bytes that floods have in flight. It keeps small appends quick, unless that would leave the disk idle
//! (ADR 70). It does no I/O.
//!
//! Writes are also slow for reasons that a shorter queue does not fix, such as busy processors. A limit that went by time alone
//! would then fall to its minimum, and a flood would get a third of the disk. So the target time is multiplied by a *slack*, which
//! grows while a flood that is held back stays well below the disk's rate.
//!
//! A flood that is held back never shows that rate. So now and then a *probe* gives it a larger window, as TCP BBR does.
//!
//! A burst is no flood. Holding it back would delay it by several steps, and small appends would gain little. So the time in which
//! the disk is idle earns a *burst allowance*, which bulk appends may use beyond the window.

use std::time::Duration;

use ottla_env::MonoTime;

use super::window::InFlightWindow;

/// Rates are bytes in a second.
#[derive(Debug)]
pub(crate) struct FloodWindow {
    pub(crate) window: InFlightWindow,
    slack: f64,
    /// The highest lasting rate, or the rate with the largest slack.
    disk_rate: f64,
    last_rates: [f64; 2],
    interval: RateInterval,
    probe: Option<RateProbe>,
    next_probe: MonoTime,
    probe_pause: Duration,
    burst_allowance: u64,
    last_step_end: MonoTime,
}

/// The state to which a probe returns if the disk has no more to give.
#[derive(Debug)]
struct RateProbe {
    window: InFlightWindow,
    slack: f64,
    disk_rate: f64,
    /// The first interval only uses up the allowance for bursts.
    is_first_interval: bool,
}

#[derive(Debug, Default)]
struct RateInterval {
    began: MonoTime,
    bytes: u64,
    writes: u64,
    /// The time in which a flood has waited for the limit.
    held_back: Duration,
    noted_at: MonoTime,
}

impl FloodWindow {
    pub(crate) fn new(bytes_max: u64) -> FloodWindow {
        FloodWindow {
            window: InFlightWindow::new(bytes_max),
            slack: 1.0,
            disk_rate: CHEAP_VOLUME_RATE as f64,
            last_rates: [0.0; 2],
            interval: RateInterval::default(),
            probe: None,
            next_probe: MonoTime::default(),
            probe_pause: PROBE_PAUSE_MIN,
            burst_allowance: 0,
            last_step_end: MonoTime::default(),
        }
    }

    /// The bytes that bulk appends may have staged. `None` if they need no limit.
    pub(crate) fn append_limit(&self) -> Option<u64> {
        Some(self.window.limit()?.max(self.burst_allowance))
    }

    /// Notes a step that has taken `time` and ends `now`. Returns whether its bulk appends have exceeded the burst allowance.
    pub(crate) fn spend_allowance(
        &mut self,
        now: MonoTime,
        time: Duration,
        bulk_bytes: u64,
    ) -> bool {
        let idle = now.since(std::mem::replace(&mut self.last_step_end, now)).saturating_sub(time);
        let allowance = self.burst_allowance.saturating_add(self.disk_bytes(idle));
        let left = allowance.min(BURST_BYTES_MAX).checked_sub(bulk_bytes);
        self.burst_allowance = left.unwrap_or(0);
        left.is_none()
    }

    /// See [`InFlightWindow::adjust`].
    pub(crate) fn adjust(&mut self, bulk_bytes: u64, waited: Duration, target: Duration) {
        self.window.adjust(bulk_bytes, waited, self.stretched(target));
    }

    /// Adjusts the window to a step that has written `bytes` at once. It grows no further than what such steps write within the
    /// target, because each attempt with one more large batch would double the wait of some small appends.
    ///
    /// On a disk with a long latency, no step may meet the target. A tiny window would hardly shorten the steps there, and would
    /// cost the flood its rate. So the window keeps what the disk writes within the target.
    pub(crate) fn adjust_to_step(&mut self, bytes: u64, time: Duration, target: Duration) {
        let within_target = bytes as f64 * self.stretched(target).div_duration_f64(time);
        let may_grow = self.window.limit().is_none_or(|limit| (limit as f64) < within_target);
        self.adjust(if may_grow { bytes } else { 0 }, time, target);
        self.window.widen(1.0, self.disk_bytes(target));
    }

    /// Notes that the disk has taken `bytes` of any partition. `is_held_back` says that a flood has more.
    pub(crate) fn note_progress(&mut self, now: MonoTime, bytes: u64, is_held_back: bool) {
        let interval = &mut self.interval;
        interval.bytes += bytes;
        interval.writes += 1;
        let since_last = now.since(std::mem::replace(&mut interval.noted_at, now));
        if is_held_back && since_last < INTERVAL {
            interval.held_back += since_last;
        }
        let time = now.since(interval.began);
        if time < INTERVAL {
            return;
        }
        let rate = interval.bytes as f64 / time.as_secs_f64();
        let is_limited = interval.held_back >= time / 2;
        let write_bytes = interval.bytes / interval.writes;
        *interval = RateInterval { began: now, noted_at: now, ..RateInterval::default() };
        let [last, second_last] = self.last_rates;
        self.last_rates = [rate, last];
        // An allowance for bursts can raise the rates of two intervals, and a checkpoint can lower that of one.
        self.disk_rate = self.disk_rate.max(rate.min(last).min(second_last));
        match self.probe.take() {
            Some(probe) if probe.is_first_interval => {
                self.probe = Some(RateProbe { is_first_interval: false, ..probe });
            }
            Some(probe) => self.end_probe(&probe, now, rate),
            None if is_limited && rate.max(last) < RATE_SHARE * self.disk_rate => {
                self.raise_slack(now, rate.max(last));
            }
            None if is_limited && now >= self.next_probe => self.begin_probe(write_bytes),
            None => self.slack = (self.slack * SLACK_DECAY).max(1.0),
        }
    }

    fn disk_bytes(&self, time: Duration) -> u64 {
        (self.disk_rate * time.as_secs_f64()) as u64
    }

    fn stretched(&self, target: Duration) -> Duration {
        target.mul_f64(self.slack)
    }

    fn raise_slack(&mut self, now: MonoTime, rate: f64) {
        if self.slack < SLACK_MAX {
            return self.widen((self.disk_rate / rate).min(2.0), 0);
        }
        // Other work may have taken a part of the disk, and give it back soon.
        self.disk_rate = rate;
        self.probe_pause = PROBE_PAUSE_MIN;
        self.next_probe = now + PROBE_PAUSE_MIN;
    }

    /// One batch is always admitted, so the average `write_bytes` may exceed the window.
    fn begin_probe(&mut self, write_bytes: u64) {
        let FloodWindow { window, slack, disk_rate, .. } = *self;
        self.probe = Some(RateProbe { window, slack, disk_rate, is_first_interval: true });
        self.widen(PROBE_FACTOR, write_bytes);
    }

    /// After a gain, the next probe may follow at once.
    fn end_probe(&mut self, probe: &RateProbe, now: MonoTime, rate: f64) {
        if RATE_SHARE * rate > probe.disk_rate {
            self.disk_rate = rate;
            self.probe_pause = PROBE_PAUSE_MIN;
            return;
        }
        self.window = probe.window;
        self.slack = probe.slack;
        self.next_probe = now + self.probe_pause;
        self.probe_pause = (4 * self.probe_pause).min(PROBE_PAUSE_MAX);
    }

    fn widen(&mut self, factor: f64, bytes_min: u64) {
        self.slack = (self.slack * factor).min(SLACK_MAX);
        self.window.widen(factor, bytes_min);
    }
}

/// The rate of the cheapest cloud volumes. On a slower disk, the first flood reaches the largest slack once.
pub(crate) const CHEAP_VOLUME_RATE: u64 = 125_000_000;
/// A cheap cloud volume writes this much in about 100 ms, or sooner if it has an allowance for bursts of its own.
const BURST_BYTES_MAX: u64 = 12 << 20;
/// A flood should get this share of the disk's rate. Second writes of small appends take some of the rest.
const RATE_SHARE: f64 = 0.85;
const SLACK_MAX: f64 = 8.0;
const SLACK_DECAY: f64 = 0.875;
const PROBE_FACTOR: f64 = 2.5;
const PROBE_PAUSE_MIN: Duration = Duration::from_secs(10);
const PROBE_PAUSE_MAX: Duration = Duration::from_secs(600);
const INTERVAL: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use super::*;

    /// The MB/s of a flood and the longest write in ms, once they have settled. Each write also takes `overhead_ms`.
    fn settled(mb_per_second: u64, overhead_ms: u64) -> (u64, u128) {
        let mut flood = FloodWindow::new(16 << 20);
        let mut elapsed = Duration::ZERO;
        let mut total = 0;
        let mut longest = Duration::ZERO;
        while elapsed.as_secs() < 40 {
            let bytes = flood.window.limit().unwrap_or(8 << 20);
            let time = Duration::from_micros(1000 * overhead_ms + bytes / mb_per_second);
            elapsed += time;
            flood.adjust_to_step(bytes, time, Duration::from_millis(8));
            flood.note_progress(MonoTime(0) + elapsed, bytes, true);
            if elapsed.as_secs() >= 30 {
                total += bytes;
                longest = longest.max(time);
            }
        }
        (total / 10_000_000, longest.as_millis())
    }

    #[test]
    fn a_flood_keeps_most_of_the_disk_although_no_write_meets_the_target() {
        let (mb_per_second, _) = settled(125, 8);
        assert!(mb_per_second >= 83, "{mb_per_second} MB/s; the windows give 26 to 104");
    }

    #[test]
    fn a_flood_finds_the_rate_of_a_quicker_disk() {
        let (mb_per_second, _) = settled(250, 4);
        assert!(mb_per_second >= 165, "{mb_per_second} MB/s; the target alone gives 125");
    }

    #[test]
    fn the_target_holds_on_a_disk_that_is_merely_slow() {
        assert_eq!([40, 125, 500].map(|rate| settled(rate, 0).1), [8; 3]);
    }
}
