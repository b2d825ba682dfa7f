//! Token bucket for throttled replication traffic of a node (KIP-73). Apache Kafka counts eleven samples of one second
//! instead; the rate over time is the same.

/// Kafka's value for no limit.
const UNLIMITED: i64 = i64::MAX;
/// Delay before the next check while the rate is zero.
const RECHECK_MS: i64 = 1_000;

/// A token bucket for bytes. One response may take more than the bucket holds. No further data may then pass until it has refilled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Throttle {
    /// Bytes per second.
    rate: i64,
    /// The content of the bucket, in thousandths of a byte, so that short intervals cause no rounding loss.
    level: i128,
    filled_ms: i64,
}

impl Default for Throttle {
    fn default() -> Throttle {
        Throttle { rate: UNLIMITED, level: 0, filled_ms: 0 }
    }
}

impl Throttle {
    /// Milliseconds until data may pass at `rate` bytes per second; `None` if it may pass at once. `now_ms` must never
    /// decrease.
    pub fn wait_ms(&mut self, rate: i64, now_ms: i64) -> Option<i64> {
        self.fill(rate, now_ms);
        if rate == UNLIMITED || self.level > 0 {
            return None;
        }
        if rate <= 0 {
            return Some(RECHECK_MS);
        }
        let wait = -self.level / i128::from(rate) + 1;
        Some(i64::try_from(wait).unwrap_or(RECHECK_MS))
    }

    /// Takes `bytes` from the bucket.
    pub fn pass(&mut self, bytes: usize) {
        if self.rate != UNLIMITED {
            self.level -= i128::try_from(bytes).unwrap_or(i128::MAX / 2_000) * 1_000;
        }
    }

    /// Refills the bucket, up to one second's worth. A new limit starts with a full bucket.
    fn fill(&mut self, rate: i64, now_ms: i64) {
        let elapsed_ms = i128::from(now_ms.saturating_sub(self.filled_ms).max(0));
        self.filled_ms = now_ms;
        if rate == UNLIMITED {
            self.rate = rate;
            return;
        }
        let full = i128::from(rate) * 1_000;
        let was_unlimited = std::mem::replace(&mut self.rate, rate) == UNLIMITED;
        self.level = match was_unlimited {
            true => full,
            false => (self.level + i128::from(rate) * elapsed_ms).min(full),
        };
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn no_limit_never_closes() {
        let mut throttle = Throttle::default();
        throttle.pass(usize::MAX);
        assert_eq!(throttle.wait_ms(UNLIMITED, 0), None);
    }

    #[test]
    fn an_overdrawn_bucket_must_refill() {
        let mut throttle = Throttle::default();
        assert_eq!(throttle.wait_ms(1_000, 5), None);
        throttle.pass(3_000);
        let wait = throttle.wait_ms(1_000, 5).unwrap();
        assert!((2_000..=2_001).contains(&wait), "{wait}");
        assert_eq!(throttle.wait_ms(1_000, 5 + wait), None);
    }

    #[test]
    fn at_rate_zero_nothing_passes() {
        let mut throttle = Throttle::default();
        assert_eq!(throttle.wait_ms(0, 0), Some(RECHECK_MS));
        assert_eq!(throttle.wait_ms(0, 1 << 40), Some(RECHECK_MS));
        assert_eq!(throttle.wait_ms(UNLIMITED, 1 << 40), None);
    }

    proptest! {
        /// In any period, the bytes that pass are at most the rate times the period, plus one second's worth and one response.
        #[test]
        fn the_rate_is_kept_over_time(
            rate in 1..1_000_000_i64,
            checks in prop::collection::vec((0..500_i64, 1..100_000_usize), 1..200),
        ) {
            let mut throttle = Throttle::default();
            let mut now_ms = 0;
            let mut passed = 0_i128;
            for (pause_ms, bytes) in checks {
                now_ms += pause_ms;
                if throttle.wait_ms(rate, now_ms).is_none() {
                    let allowed = i128::from(rate) * (i128::from(now_ms) + 1_000) / 1_000;
                    prop_assert!(passed <= allowed, "{passed} of {allowed}");
                    throttle.pass(bytes);
                    passed += i128::try_from(bytes).unwrap();
                }
            }
        }

        /// The throttle lets data pass again exactly after the delay that it has returned.
        #[test]
        fn it_opens_after_the_announced_delay(rate in 1..1_000_000_i64, bytes in 1..10_000_000_usize) {
            let mut throttle = Throttle::default();
            prop_assert_eq!(throttle.wait_ms(rate, 0), None);
            throttle.pass(bytes);
            if let Some(wait) = throttle.wait_ms(rate, 0) {
                let mut early = throttle.clone();
                prop_assert!(early.wait_ms(rate, wait - 1).is_some());
                prop_assert_eq!(throttle.wait_ms(rate, wait), None);
            }
        }
    }
}
