//! Waits between retries. They double each time, vary randomly by 20 % and end at a deadline.

use std::time::Duration;

use ottla_env::{Env, MonoTime};
use ottla_protocol::ErrorCode;

use crate::error::{Error, Result};
use crate::options::ClientOptions;

/// The backoff while the coordinator completes a producer's previous transaction, which takes only milliseconds.
pub(crate) const MARKERS_PAUSE: Duration = Duration::from_millis(20);

/// State of the retries of one call.
pub(crate) struct Backoff<'a, E> {
    env: &'a E,
    next: Duration,
    longest: Duration,
    deadline: MonoTime,
}

impl<'a, E: Env> Backoff<'a, E> {
    /// Allows retries for as long as `limit`.
    pub(crate) fn new(env: &'a E, options: &ClientOptions, limit: Duration) -> Backoff<'a, E> {
        Backoff {
            env,
            next: options.retry_backoff,
            longest: options.retry_backoff_max,
            deadline: env.now() + limit,
        }
    }

    /// Waits before the next attempt, if `error` is retriable and time is left.
    ///
    /// # Errors
    /// `error` itself if there must be no further attempt.
    pub(crate) async fn wait(&mut self, error: Error) -> Result<()> {
        if !error.is_retriable() {
            return Err(error);
        }
        self.wait_anyway(error).await
    }

    /// Like `wait`, for an error that is not retriable in general but that the caller can resolve.
    ///
    /// # Errors
    /// `error` itself if no time is left.
    pub(crate) async fn wait_anyway(&mut self, error: Error) -> Result<()> {
        let left = self.deadline - self.env.now();
        if left.is_zero() {
            return Err(error);
        }
        if error.code() == Some(ErrorCode::ConcurrentTransactions) {
            self.env.sleep(MARKERS_PAUSE.min(left)).await;
            return Ok(());
        }
        let jittered = self.next.mul_f64(0.8 + 0.4 * unit(self.env.random_u64()));
        self.env.sleep(jittered.min(left)).await;
        self.next = (self.next * 2).min(self.longest);
        Ok(())
    }
}

/// Converts random bits to a number from 0 up to, but not including, 1.
fn unit(random: u64) -> f64 {
    (random >> 11) as f64 / (1u64 << 53) as f64
}
