//! The limit for the bytes that floods have in flight. It keeps small appends quick, unless that would leave the disk idle
//! (ADR 70). It does no I/O.
//!
//! Writes are also slow for reasons that a shorter queue does not fix, such as busy processors. A limit that went by time alone
//! would then fall to its minimum, and a flood would get a third of the disk. So the target time is multiplied by a *slack*, which
//! grows while a flood that is held back stays well below the disk's rate.
//!
//! A flood that is held back never shows that rate. So a *probe* gives it a larger window at first and then now and again, as
//! TCP BBR does.
//!
//! On a quick disk the processors limit a flood, and short steps would cost it more than they save small appends. So the window has a
//! floor that rises with the disk's rate, and a disk that takes about 300 MB/s has no limit.
//!
//! A burst is no flood. Holding it back would delay it by several steps, and small appends would gain little. So the time in which
//! the disk is idle earns a *burst allowance*, which bulk appends may use beyond the window.

use std::time::Duration;

use ottla_env::MonoTime;

use super::rate_probe::{ProbeOutcome, RateProbe};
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
    probe: Option<RunningProbe>,
    /// `None` before the first probe.
    next_probe: Option<MonoTime>,
    probe_pause: Duration,
    burst_allowance: u64,
    last_step_end: MonoTime,
}

/// A probe, and the state to which it returns if the disk has no more to give.
#[derive(Debug)]
struct RunningProbe {
    judge: RateProbe,
    window: InFlightWindow,
    slack: f64,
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

impl RateInterval {
    fn new(now: MonoTime) -> RateInterval {
        RateInterval { began: now, noted_at: now, ..RateInterval::default() }
    }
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
            next_probe: None,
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
        let surplus = (self.disk_rate - CHEAP_VOLUME_RATE as f64) * SURPLUS_TIME.as_secs_f64();
        self.window.widen(1.0, self.disk_bytes(target).max(surplus as u64));
    }

    /// Notes that the disk has taken `bytes` of any partition. `is_held_back` says that a flood has more.
    pub(crate) fn note_progress(&mut self, now: MonoTime, bytes: u64, is_held_back: bool) {
        if let Some(mut probe) = self.probe.take() {
            match probe.judge.note_progress(now, bytes) {
                Some(outcome) => self.end_probe(&probe, now, &outcome),
                None => self.probe = Some(probe),
            }
        } else if is_held_back && self.next_probe.is_none() {
            self.begin_probe(now, self.disk_rate, 0);
        } else {
            self.note_usual_progress(now, bytes, is_held_back);
        }
    }

    fn note_usual_progress(&mut self, now: MonoTime, bytes: u64, is_held_back: bool) {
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
        *interval = RateInterval::new(now);
        let [last, second_last] = self.last_rates;
        self.last_rates = [rate, last];
        // An allowance for bursts can raise the rates of two intervals, and a checkpoint can lower that of one.
        self.disk_rate = self.disk_rate.max(rate.min(last).min(second_last));
        if is_limited && Some(now) >= self.next_probe {
            self.begin_probe(now, self.disk_rate.max(rate), write_bytes);
        } else if is_limited && rate.max(last) < RATE_SHARE * self.disk_rate {
            self.raise_slack(now, rate.max(last));
        } else {
            self.slack = (self.slack * SLACK_DECAY).max(1.0);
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
        self.probe_pause = PROBE_PAUSE_AFTER_LOSS;
        self.next_probe = Some(now + self.probe_pause);
    }

    /// One batch is always admitted, so the average `write_bytes` may exceed the window.
    fn begin_probe(&mut self, now: MonoTime, known_rate: f64, write_bytes: u64) {
        let judge = RateProbe::new(now, known_rate / RATE_SHARE, self.next_probe.is_none());
        self.probe = Some(RunningProbe { judge, window: self.window, slack: self.slack });
        self.widen(PROBE_FACTOR, write_bytes);
        self.slack = self.slack.max(PROBE_SLACK_MIN);
        self.window.widen(1.0, PROBE_BYTES_MIN);
    }

    fn end_probe(&mut self, probe: &RunningProbe, now: MonoTime, outcome: &ProbeOutcome) {
        tracing::debug!(
            has_gained = outcome.has_gained,
            proven_rate = outcome.proven_rate,
            window = self.window.limit(),
            "a probe of the disk's rate has ended"
        );
        self.disk_rate = self.disk_rate.max(outcome.proven_rate);
        self.interval = RateInterval::new(now);
        if outcome.has_gained {
            self.next_probe = Some(now);
            self.probe_pause = PROBE_PAUSE_MIN;
            if self.window.limit().is_some() {
                self.begin_probe(now, self.disk_rate, 0);
            }
            return;
        }
        self.window = probe.window;
        self.slack = probe.slack;
        self.next_probe = Some(now + self.probe_pause);
        self.probe_pause = (PROBE_PAUSE_FACTOR * self.probe_pause).min(PROBE_PAUSE_MAX);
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
/// The window holds at least what the disk writes in this time beyond a cheap volume.
const SURPLUS_TIME: Duration = Duration::from_millis(50);
const SLACK_MAX: f64 = 8.0;
const SLACK_DECAY: f64 = 0.875;
const PROBE_FACTOR: f64 = 2.5;
/// With less than a few large batches in flight, a quick volume is hardly quicker than a cheap one.
const PROBE_BYTES_MIN: u64 = 4 << 20;
const PROBE_SLACK_MIN: f64 = 5.0;
const PROBE_PAUSE_MIN: Duration = Duration::from_millis(250);
const PROBE_PAUSE_AFTER_LOSS: Duration = Duration::from_secs(8);
/// Hiccups may spoil several probes, and a flood on a quick disk then loses at most this multiple of the time that they lasted.
const PROBE_PAUSE_FACTOR: u32 = 4;
const PROBE_PAUSE_MAX: Duration = Duration::from_secs(600);
const INTERVAL: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use super::*;

    /// The MB/s of a flood and the longest write in ms, once they have settled between two probes. Each write also takes `overhead_ms`.
    fn settled(mb_per_second: u64, overhead_ms: u64) -> (u64, u128) {
        let mut flood = FloodWindow::new(16 << 20);
        let mut elapsed = Duration::ZERO;
        let mut total = 0;
        let mut longest = Duration::ZERO;
        while elapsed.as_secs() < 35 {
            let bytes = flood.window.limit().unwrap_or(8 << 20);
            let time = Duration::from_micros(1000 * overhead_ms + bytes / mb_per_second);
            elapsed += time;
            flood.adjust_to_step(bytes, time, Duration::from_millis(8));
            flood.note_progress(MonoTime(0) + elapsed, bytes, true);
            if elapsed.as_secs() >= 25 {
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

    /// The duration of each step in which a node writes its first 600 batches of 1 MB. A step takes 6 ms and the time of the
    /// processor, or what the volume needs. The volume saves up its rate for 100 ms. The step that begins after `hiccup_at` takes
    /// 80 ms longer.
    fn first_flood(mb_per_second: u64, hiccup_at: Option<Duration>) -> Vec<Duration> {
        flood_steps(&mut FloodWindow::new(16 << 20), mb_per_second, hiccup_at, Duration::ZERO)
    }

    /// As [`first_flood`], but until `busy_until` the processors take only 125 MB/s.
    fn flood_steps(
        flood: &mut FloodWindow,
        mb_per_second: u64,
        hiccup_at: Option<Duration>,
        busy_until: Duration,
    ) -> Vec<Duration> {
        let start = flood.interval.noted_at;
        let mut hiccup_at = hiccup_at;
        let mut elapsed = Duration::ZERO;
        let mut paid_until = Duration::ZERO;
        let mut total = 0;
        let mut steps = Vec::new();
        while total < 600_000_000 {
            let bytes = (flood.window.limit().unwrap_or(8 << 20) / 1_000_000).max(1) * 1_000_000;
            paid_until = paid_until.max(elapsed) + Duration::from_micros(bytes / mb_per_second);
            let of_volume = paid_until.saturating_sub(elapsed + Duration::from_millis(100));
            let of_processor = if elapsed < busy_until { bytes / 125 } else { 6000 + bytes / 500 };
            let mut time = of_volume.max(Duration::from_micros(of_processor));
            if hiccup_at.take_if(|at| *at < elapsed).is_some() {
                time += Duration::from_millis(80);
            }
            elapsed += time;
            flood.note_progress(start + elapsed, bytes, true);
            flood.adjust_to_step(bytes, time, Duration::from_millis(6));
            total += bytes;
            steps.push(time);
        }
        steps
    }

    #[test]
    fn the_first_flood_on_a_quick_volume_has_its_rate_from_the_start() {
        let time: Duration = first_flood(1000, None).iter().sum();
        assert!(time.as_millis() < 1900, "{time:?}; without a limit it takes 1.6 s");
    }

    #[test]
    fn a_probe_that_a_hiccup_has_spoiled_is_repeated_soon() {
        for at_ms in (0..1000).step_by(50) {
            let time: Duration = first_flood(1000, Some(Duration::from_millis(at_ms))).iter().sum();
            assert!(time.as_millis() < 3000, "{time:?} with a hiccup at {at_ms} ms");
        }
    }

    #[test]
    fn processors_that_are_busy_at_first_do_not_make_a_quick_volume_slow() {
        let mut flood = FloodWindow::new(16 << 20);
        let steps = flood_steps(&mut flood, 1000, None, Duration::from_millis(700));
        let time: Duration = steps.iter().sum();
        assert!(time.as_millis() < 2400, "{time:?}; without a limit it takes 2.1 s");
    }

    #[test]
    fn a_quick_volume_needs_no_limit() {
        let mut flood = FloodWindow::new(16 << 20);
        for _ in 0..10 {
            flood_steps(&mut flood, 1000, None, Duration::ZERO);
            assert_eq!(flood.append_limit(), None);
        }
    }

    #[test]
    fn probes_cost_small_appends_little_on_a_cheap_volume() {
        let mut flood = FloodWindow::new(16 << 20);
        let first = flood_steps(&mut flood, 131, None, Duration::ZERO);
        assert!(first.iter().all(|time| time.as_millis() < 40), "{first:?}");
        let steps = flood_steps(&mut flood, 131, None, Duration::ZERO);
        let slow: Duration = steps.iter().filter(|time| time.as_millis() >= 12).sum();
        assert!(slow.as_millis() < 300, "{slow:?}");
    }

    #[test]
    fn the_target_holds_on_a_disk_that_is_merely_slow() {
        assert_eq!([40, 125].map(|rate| settled(rate, 0).1), [8; 2]);
        assert_eq!(settled(500, 0).1, 16, "a quick disk has no limit");
    }
}
