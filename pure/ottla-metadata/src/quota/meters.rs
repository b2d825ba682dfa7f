//! Meters that tell how long a client must wait. Limits are amounts per second, and times are milliseconds.

use std::collections::VecDeque;

/// The time over which a meter measures.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaWindow {
    pub samples: u64,
    pub sample_ms: u64,
}

impl QuotaWindow {
    /// From settings such as `quota.window.num` and `quota.window.size.seconds`.
    pub const fn new(samples: i32, seconds: i32) -> QuotaWindow {
        let samples = samples.unsigned_abs() as u64;
        let seconds = seconds.unsigned_abs() as u64;
        QuotaWindow { samples, sample_ms: seconds * 1000 }
    }

    pub const fn whole_ms(self) -> u64 {
        self.samples.saturating_mul(self.sample_ms)
    }

    /// The least time over which a rate is averaged.
    pub const fn least_ms(self) -> u64 {
        self.whole_ms().saturating_sub(self.sample_ms)
    }
}

/// A rate over a sliding window, measured as Kafka does so that clients see the same throttle times.
#[derive(Debug, Default)]
pub struct RateMeter {
    /// The samples, oldest first. There is at most one more than the window's number of samples.
    samples: VecDeque<RateSample>,
}

#[derive(Debug)]
struct RateSample {
    began_ms: u64,
    last_ms: u64,
    sum: f64,
}

impl RateMeter {
    pub fn add(&mut self, window: QuotaWindow, now_ms: u64, amount: f64) {
        self.expire(window, now_ms);
        match self.samples.back_mut() {
            Some(newest) if now_ms < newest.began_ms + window.sample_ms => {
                newest.sum += amount;
                newest.last_ms = newest.last_ms.max(now_ms);
            }
            _ => self.samples.push_back(RateSample {
                began_ms: now_ms,
                last_ms: now_ms,
                sum: amount,
            }),
        }
    }

    /// The pause that would bring the rate down to `limit` if `more` were added.
    pub fn wait_ms(&mut self, window: QuotaWindow, now_ms: u64, limit: f64, more: f64) -> u64 {
        self.expire(window, now_ms);
        let sum = more + self.samples.iter().map(|sample| sample.sum).sum::<f64>();
        let age = self.samples.front().map_or(0, |oldest| now_ms.saturating_sub(oldest.began_ms));
        let measured_ms = age.max(window.least_ms().saturating_add(age % window.sample_ms));
        (sum / limit * 1000.0 - measured_ms as f64).round() as u64
    }

    /// Whether the meter has no samples left, so that it can be dropped.
    pub fn is_idle(&mut self, window: QuotaWindow, now_ms: u64) -> bool {
        self.expire(window, now_ms);
        self.samples.is_empty()
    }

    fn expire(&mut self, window: QuotaWindow, now_ms: u64) {
        let is_old =
            |sample: &RateSample| now_ms.saturating_sub(sample.last_ms) >= window.whole_ms();
        while self.samples.front().is_some_and(is_old) {
            self.samples.pop_front();
        }
    }
}

/// A token bucket (KIP-599) that holds as many tokens as the limit allows in one quota window. It may be overdrawn, so that a
/// single request of any size can pass.
#[derive(Debug, Default)]
pub struct TokenBucket {
    /// Tokens missing from the full bucket at `at_ms`.
    taken: f64,
    at_ms: u64,
    /// The limit of the last call.
    limit: f64,
}

impl TokenBucket {
    /// A negative amount gives tokens back.
    pub fn take(&mut self, now_ms: u64, limit: f64, amount: f64) {
        let refilled = now_ms.saturating_sub(self.at_ms) as f64 / 1000.0 * limit;
        self.taken = ((self.taken - refilled).max(0.0) + amount).max(0.0);
        (self.at_ms, self.limit) = (self.at_ms.max(now_ms), limit);
    }

    /// The time until the bucket is not overdrawn.
    pub fn wait_ms(&mut self, window: QuotaWindow, now_ms: u64, limit: f64) -> u64 {
        self.take(now_ms, limit, 0.0);
        (self.taken / limit * 1000.0 - window.whole_ms() as f64).round() as u64
    }

    /// Whether the bucket is full.
    pub fn is_idle(&mut self, now_ms: u64) -> bool {
        self.take(now_ms, self.limit, 0.0);
        self.taken == 0.0
    }
}
