//! Decides when a worker retries a service that is unavailable, reports the outage, and gives up. It reads no clock.

use std::time::Duration;

use ottla_env::MonoTime;

use crate::outcome::{ServiceFailure, ServiceFailureKind};

/// A period in which the service that jobs need seems to be unavailable.
///
/// Only a probe can end it: a job that the worker starts during the outage, one at a time. A job that began earlier and succeeds
/// proves nothing, because a server that limits its rate accepts some requests and refuses others. If that ended the outage, the
/// worker would ignore `Retry-After`.
///
/// Probes come in rounds. A round retries one failed record at `retry_at`. Then it tries later records, because a run of bad
/// records looks like an outage.
#[derive(Debug)]
pub struct Outage {
    began_at: MonoTime,
    pub(crate) retry_at: MonoTime,
    /// No probe starts before this time.
    pub(crate) silent_until: MonoTime,
    /// The number of later records that may still fail in this round.
    pub later_records: u64,
    /// Whether this round has tried a later record. If not, one goes before the next retry, so that `Retry-After` cannot keep
    /// them all from being tried.
    pub(crate) has_tried_later: bool,
    backoff: Duration,
    reported_at: Option<MonoTime>,
    pub cause: String,
    is_gone: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeKind {
    FirstOfRound,
    LaterRecord,
}

impl Outage {
    pub(crate) fn new(now: MonoTime) -> Outage {
        Outage {
            began_at: now,
            retry_at: now,
            silent_until: now,
            later_records: 0,
            has_tried_later: false,
            backoff: BACKOFF_MIN,
            reported_at: None,
            cause: String::new(),
            is_gone: false,
        }
    }

    /// Records a failed job. Only a new round doubles the back-off, so that the number of jobs that were running does not matter.
    /// `random` shortens the back-off by up to a fifth, so that many workers do not retry at the same moment.
    pub(crate) fn note_failure(
        &mut self,
        now: MonoTime,
        failure: &ServiceFailure,
        probe: Option<ProbeKind>,
        random: u64,
    ) {
        match probe {
            Some(ProbeKind::FirstOfRound) => {
                self.backoff = (self.backoff * 2).min(BACKOFF_MAX);
                self.allow_later_records();
            }
            Some(ProbeKind::LaterRecord) => {
                self.later_records = self.later_records.saturating_sub(1);
                self.has_tried_later = true;
            }
            None => {}
        }
        let backoff = self.backoff - self.backoff / 1000 * u32::try_from(random % 200).unwrap_or(0);
        let silence = match (failure.retry_after, failure.kind) {
            (Some(wait), _) => Some(wait.clamp(BACKOFF_MIN, RETRY_AFTER_MAX)),
            (None, ServiceFailureKind::Gone) if self.duration(now) >= GONE_AFTER => {
                Some(RETRY_AFTER_MAX)
            }
            (None, ServiceFailureKind::Throttled | ServiceFailureKind::Gone) => Some(backoff),
            (None, _) => None,
        };
        if let Some(silence) = silence {
            self.stay_silent(now + silence);
        } else if probe != Some(ProbeKind::LaterRecord) {
            self.retry_at = self.retry_at.max(now + backoff);
        }
        if failure.kind == ServiceFailureKind::Unreachable {
            self.later_records = 0;
        }
        self.is_gone = failure.kind == ServiceFailureKind::Gone;
        self.cause.clone_from(&failure.cause);
    }

    /// Lets this round try later records. Their number grows with the back-off, so the rate of probes stays the same.
    pub(crate) fn allow_later_records(&mut self) {
        self.later_records = self.backoff.as_secs() * LATER_RECORDS_PER_SECOND;
        self.has_tried_later = false;
    }

    pub fn stay_silent(&mut self, until: MonoTime) {
        self.silent_until = self.silent_until.max(until);
        self.retry_at = self.retry_at.max(until);
    }

    /// Whether the outage should be reported now: at its beginning, and then once a minute.
    pub fn take_report(&mut self, now: MonoTime) -> bool {
        let is_due = self.reported_at.is_none_or(|at| now.since(at) >= REPORT_INTERVAL);
        if is_due {
            self.reported_at = Some(now);
        }
        is_due
    }

    pub fn duration(&self, now: MonoTime) -> Duration {
        now.since(self.began_at)
    }

    /// Whether a worker with `--exit` has waited long enough.
    pub fn is_too_long(&self, now: MonoTime) -> bool {
        self.is_gone || self.duration(now) >= TIME_LIMIT
    }
}

/// The pause before the next attempt of a single record that has already been retried this often.
pub(crate) fn backoff(retries: usize) -> Duration {
    (BACKOFF_MIN * (1 << retries.min(6))).min(BACKOFF_MAX)
}

const LATER_RECORDS_PER_SECOND: u64 = 8;
const BACKOFF_MIN: Duration = Duration::from_secs(1);
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(60);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(15 * 60);
/// A service that calls itself gone for a shorter time may only be in a deployment.
const GONE_AFTER: Duration = Duration::from_secs(30);
pub const REPORT_INTERVAL: Duration = Duration::from_secs(60);
const TIME_LIMIT: Duration = Duration::from_secs(5 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> MonoTime {
        MonoTime::default() + Duration::from_secs(seconds)
    }

    fn failure(retry_after: Option<Duration>) -> ServiceFailure {
        ServiceFailure { kind: ServiceFailureKind::Other, cause: String::new(), retry_after }
    }

    #[test]
    fn jitter_shortens_the_back_off_but_not_retry_after() {
        for (retry_after, expected_ms) in [(None, 850), (Some(Duration::from_secs(2)), 2000)] {
            let mut outage = Outage::new(at(0));
            outage.note_failure(at(0), &failure(retry_after), None, 150);
            assert_eq!(outage.retry_at, at(0) + Duration::from_millis(expected_ms));
        }
    }

    #[test]
    fn only_probes_double_the_back_off_up_to_a_minute() {
        let mut outage = Outage::new(at(0));
        for _ in 0..8 {
            outage.note_failure(at(0), &failure(None), None, 0);
        }
        let mut retries = Vec::new();
        while !outage.is_too_long(outage.retry_at) {
            retries.push(outage.retry_at);
            outage.note_failure(outage.retry_at, &failure(None), Some(ProbeKind::FirstOfRound), 0);
        }
        assert_eq!(retries, [1, 3, 7, 15, 31, 63, 123, 183, 243].map(at));
    }

    #[test]
    fn the_longest_retry_after_counts_within_its_limits() {
        for (waits, expected) in [([0, 0], 1), ([20, 5], 20), ([5, 20], 20), ([86_400, 1], 900)] {
            let mut outage = Outage::new(at(0));
            for wait in waits {
                outage.note_failure(at(0), &failure(Some(Duration::from_secs(wait))), None, 0);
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
