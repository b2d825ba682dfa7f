//! Logs the problems of one fetcher: once when a problem begins, and once when it ends.

use std::fmt::Display;

/// A leader that is silent for a shorter time is not logged, because that is normal when a leader restarts and another takes over.
const LOG_AFTER_MS: i64 = 2_000;
/// A partition that fails again within this time has not recovered. Its retries pause for up to
/// `replica.fetch.backoff.ms`, and the responses in between have only the other partitions.
const RECOVERED_AFTER_MS: i64 = 10_000;

/// The current problems of one fetcher.
#[derive(Debug, Default)]
pub(super) struct FetchProblems {
    /// Time of the first fetch without a response.
    silent_since_ms: Option<i64>,
    is_silence_logged: bool,
    /// Time of the last response that a partition failed to apply. `None` if replication works.
    failed_at_ms: Option<i64>,
}

impl FetchProblems {
    /// Notes a missing response. Returns whether to log it now.
    fn must_log_silence(&mut self, now_ms: i64) -> bool {
        let since_ms = *self.silent_since_ms.get_or_insert(now_ms);
        let is_due = now_ms - since_ms >= LOG_AFTER_MS && !self.is_silence_logged;
        self.is_silence_logged |= is_due;
        is_due
    }

    /// Notes a missing response, and logs it if the leader is silent for too long.
    pub(super) fn no_answer(&mut self, leader: i32, error: &impl Display, now_ms: i64) {
        if self.must_log_silence(now_ms) {
            tracing::warn!("cannot fetch from broker {leader}, retrying: {error}");
        }
    }

    /// Notes a response.
    pub(super) fn answer(&mut self, leader: i32) {
        self.silent_since_ms = None;
        if std::mem::take(&mut self.is_silence_logged) {
            tracing::info!("broker {leader} answers again: its partitions are replicated");
        }
    }

    /// Clears all problems: this fetcher has no partitions.
    pub(super) fn forget(&mut self) {
        *self = Self::default();
    }

    /// Notes that a partition failed to apply a response. Returns whether to log it.
    fn must_log_failure(&mut self, now_ms: i64) -> bool {
        self.failed_at_ms.replace(now_ms).is_none()
    }

    /// Notes that a partition failed to apply the response. If several do, only the first is logged.
    pub(super) fn partition_failed(
        &mut self,
        partition: &impl Display,
        problem: &str,
        error: &impl Display,
        now_ms: i64,
    ) {
        if self.must_log_failure(now_ms) {
            tracing::warn!(%partition, %error, "{problem}; retrying");
        }
    }

    /// Notes the end of a response. Returns whether partitions failed before and have recovered.
    fn has_recovered(&mut self, now_ms: i64) -> bool {
        let is_over = |failed_at_ms: &mut i64| now_ms - *failed_at_ms >= RECOVERED_AFTER_MS;
        self.failed_at_ms.take_if(is_over).is_some()
    }

    /// Notes the end of a response.
    pub(super) fn response_applied(&mut self, now_ms: i64) {
        if self.has_recovered(now_ms) {
            tracing::info!(
                "replication works again: no partition failed to apply its leader's response for \
                 {} s",
                RECOVERED_AFTER_MS / 1000
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_silence_is_logged_once() {
        let mut problems = FetchProblems::default();
        assert!(!problems.must_log_silence(1_000));
        assert!(!problems.must_log_silence(2_900));
        assert!(problems.must_log_silence(3_000));
        assert!(!problems.must_log_silence(9_000));
        problems.answer(1);
        assert!(!problems.must_log_silence(10_000));
        assert!(problems.must_log_silence(12_000));
    }

    /// Goal: a partition that fails with each retry is logged once, although the responses in between succeed.
    #[test]
    fn a_partition_that_keeps_failing_is_logged_once() {
        let mut problems = FetchProblems::default();
        assert!(problems.must_log_failure(1_000));
        for now_ms in (1_000..20_000).step_by(100) {
            assert!(!problems.has_recovered(now_ms));
            assert!(now_ms % 1_000 != 0 || !problems.must_log_failure(now_ms));
        }
        assert!(problems.has_recovered(29_000));
        assert!(!problems.has_recovered(29_100));
        assert!(problems.must_log_failure(30_000));
    }
}
