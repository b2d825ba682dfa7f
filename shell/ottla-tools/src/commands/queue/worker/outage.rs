//! Decides when a worker retries a service that is unavailable, reports the outage, and gives up. It reads no clock.

use std::time::Duration;

use ottla_env::MonoTime;

/// A period in which the service that jobs need is unavailable.
///
/// Only a probe can end it: the one job that the worker starts at `retry_at`. A job that began earlier and succeeds proves nothing,
/// because a server that limits its rate accepts some requests and refuses others. If that ended the outage, the worker would
/// ignore `Retry-After`.
#[derive(Debug)]
pub(super) struct Outage {
    began_at: MonoTime,
    pub(super) retry_at: MonoTime,
    backoff: Duration,
    reported_at: Option<MonoTime>,
    pub(super) cause: String,
}

impl Outage {
    pub(super) fn new(now: MonoTime) -> Outage {
        Outage {
            began_at: now,
            retry_at: now,
            backoff: BACKOFF_MIN,
            reported_at: None,
            cause: String::new(),
        }
    }

    /// Records that a job has found the service unavailable. Only a failed probe doubles the back-off, so that the number of jobs
    /// that were running does not matter.
    pub(super) fn note_failure(
        &mut self,
        now: MonoTime,
        cause: String,
        retry_after: Option<Duration>,
        is_probe: bool,
    ) {
        if is_probe {
            self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
        }
        let wait =
            retry_after.map_or(self.backoff, |wait| wait.clamp(BACKOFF_MIN, RETRY_AFTER_MAX));
        self.retry_at = self.retry_at.max(now + wait);
        self.cause = cause;
    }

    /// Whether the outage should be reported now: at its beginning, and then once a minute.
    pub(super) fn take_report(&mut self, now: MonoTime) -> bool {
        let is_due = self.reported_at.is_none_or(|at| now.since(at) >= REPORT_INTERVAL);
        if is_due {
            self.reported_at = Some(now);
        }
        is_due
    }

    pub(super) fn duration(&self, now: MonoTime) -> Duration {
        now.since(self.began_at)
    }

    /// Whether a worker with `--exit` has waited long enough.
    pub(super) fn is_too_long(&self, now: MonoTime) -> bool {
        self.duration(now) >= TIME_LIMIT
    }
}

const BACKOFF_MIN: Duration = Duration::from_secs(1);
const BACKOFF_MAX: Duration = Duration::from_secs(60);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(15 * 60);
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
const TIME_LIMIT: Duration = Duration::from_secs(5 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> MonoTime {
        MonoTime::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn only_probes_double_the_back_off_up_to_a_minute() {
        let mut outage = Outage::new(at(0));
        for _ in 0..8 {
            outage.note_failure(at(0), String::new(), None, false);
        }
        let mut retries = Vec::new();
        while !outage.is_too_long(outage.retry_at) {
            retries.push(outage.retry_at);
            outage.note_failure(outage.retry_at, String::new(), None, true);
        }
        assert_eq!(retries, [1, 3, 7, 15, 31, 63, 123, 183, 243].map(at));
    }

    #[test]
    fn the_longest_retry_after_counts_within_its_limits() {
        for (waits, expected) in [([0, 0], 1), ([20, 5], 20), ([5, 20], 20), ([86_400, 1], 900)] {
            let mut outage = Outage::new(at(0));
            for wait in waits {
                outage.note_failure(at(0), String::new(), Some(Duration::from_secs(wait)), false);
            }
            assert_eq!(outage.retry_at, at(expected), "{waits:?}");
        }
    }

    #[test]
    fn an_outage_is_reported_at_once_and_each_minute() {
        let mut outage = Outage::new(at(0));
        let reports = Vec::from_iter((0..130).filter(|second| outage.take_report(at(*second))));
        assert_eq!(reports, [0, 60, 120]);
    }
}
