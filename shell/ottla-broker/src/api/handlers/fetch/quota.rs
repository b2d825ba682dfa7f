//! `consumer_byte_rate`. A consumer beyond it gets an empty answer, which does not count.

use ottla_env::MonoTime;

use super::pass::FetchTerms;
use crate::api::throttle::RequestThrottle;
use crate::partition::watchers::Sight;
use crate::security::quotas::throttle_time;

/// An answer has the bytes of at most this many seconds. Larger ones would leave a part of the quota unused.
const ANSWER_SECONDS: f64 = 0.25;

/// Exempts a follower, and limits the answer of a consumer.
pub(super) fn limit(throttle: &mut RequestThrottle, reader: &mut FetchTerms) {
    if matches!(reader.sight(), Sight::All) {
        *throttle = RequestThrottle { is_exempt: true, ..RequestThrottle::default() };
    }
    if let Some(allowance) = &throttle.fetch {
        reader.max_bytes = reader.max_bytes.min((allowance.limit * ANSWER_SECONDS).ceil() as usize);
    }
}

/// Whether the consumer may get so many bytes of records.
pub(super) fn admits(throttle: &mut RequestThrottle, bytes: usize, now: MonoTime) -> bool {
    let Some(allowance) = throttle.fetch.as_ref().filter(|_| bytes > 0) else { return true };
    let spent = allowance.try_spend(now, bytes as f64);
    let (Ok(wait_ms) | Err(wait_ms)) = spent;
    throttle.wait_ms = throttle.wait_ms.max(throttle_time(wait_ms));
    spent.is_ok()
}
