//! Judges whether a flood gains from a wider window (ADR 70). It does no I/O.
//!
//! Small appends wait longer during a probe, so it ends with the first sample that shows no gain. A probe that fails is then cheap
//! enough to be repeated soon. Only the first probe of a disk is patient. The processors are often busy as a flood begins, and a
//! quick disk would then be taken for a slow one.

use std::time::Duration;

use ottla_env::MonoTime;

/// Rates are bytes in a second.
#[derive(Debug)]
pub(super) struct RateProbe {
    /// Only a higher rate counts as a gain.
    rate_to_beat: f64,
    /// The further samples without a gain that the probe outlasts.
    patience: u32,
    /// The beginning of the samples that have all shown a gain, and their bytes.
    began: MonoTime,
    bytes: u64,
    sample_began: MonoTime,
    sample_bytes: u64,
}

pub(super) struct ProbeOutcome {
    pub(super) has_gained: bool,
    /// The disk has at least this rate, even if it has spent an allowance for bursts on the probe.
    pub(super) proven_rate: f64,
}

impl RateProbe {
    pub(super) fn new(now: MonoTime, rate_to_beat: f64, is_first: bool) -> RateProbe {
        let patience = if is_first { FIRST_PATIENCE } else { 0 };
        RateProbe {
            rate_to_beat,
            patience,
            began: now,
            bytes: 0,
            sample_began: now,
            sample_bytes: 0,
        }
    }

    /// Notes that the disk has taken `bytes`. Returns the outcome once the probe is over.
    pub(super) fn note_progress(&mut self, now: MonoTime, bytes: u64) -> Option<ProbeOutcome> {
        self.bytes += bytes;
        self.sample_bytes += bytes;
        let sample_time = now.since(self.sample_began);
        if sample_time < SAMPLE_TIME {
            return None;
        }
        let is_gaining = self.sample_bytes as f64 > self.rate_to_beat * sample_time.as_secs_f64();
        (self.sample_began, self.sample_bytes) = (now, 0);
        let time = now.since(self.began);
        let proven_rate = self.bytes as f64 / (time + VOLUME_BURST_TIME).as_secs_f64();
        let has_gained = proven_rate > self.rate_to_beat || is_gaining && time >= PROBE_TIME;
        if has_gained || !is_gaining && self.patience == 0 {
            return Some(ProbeOutcome { has_gained, proven_rate });
        }
        if !is_gaining {
            self.patience -= 1;
            (self.began, self.bytes) = (now, 0);
        }
        None
    }
}

const SAMPLE_TIME: Duration = Duration::from_millis(60);
/// With the steps of a cheap volume, these samples take about a second.
const FIRST_PATIENCE: u32 = 14;
const PROBE_TIME: Duration = Duration::from_millis(500);
/// A cloud volume is assumed to save up its rate for this long.
pub(super) const VOLUME_BURST_TIME: Duration = Duration::from_millis(100);
