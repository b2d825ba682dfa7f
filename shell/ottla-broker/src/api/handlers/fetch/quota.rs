//! Applies the quota `consumer_byte_rate` to a fetch. A consumer over its quota gets an empty response, which is not charged.

use ottla_env::MonoTime;
use ottla_replica_manager::FetchIsolation;

use super::params::FetchParams;
use crate::api::throttle::RequestThrottle;
use crate::security::quotas::throttle_time;

/// A response has at most the bytes that the quota allows in this many seconds. Larger responses would leave quota unused.
const ANSWER_SECONDS: f64 = 0.25;

/// Exempts a follower from quotas, and limits the size of a consumer's response.
pub(super) fn limit(throttle: &mut RequestThrottle, params: &mut FetchParams) {
    if matches!(params.isolation(), FetchIsolation::LogEnd) {
        *throttle = RequestThrottle { is_exempt: true, ..RequestThrottle::default() };
    }
    if let Some(allowance) = &throttle.fetch {
        params.max_bytes = params.max_bytes.min((allowance.limit * ANSWER_SECONDS).ceil() as usize);
    }
}

/// Charges `bytes` of records to the consumer's quota. Returns false if the quota does not allow them.
pub(super) fn admits(throttle: &mut RequestThrottle, bytes: usize, now: MonoTime) -> bool {
    if bytes == 0 {
        return true;
    }
    let Some(allowance) = &throttle.fetch else { return true };
    let spent = allowance.try_spend(now, bytes as f64);
    let (Ok(wait_ms) | Err(wait_ms)) = spent;
    throttle.wait_ms = throttle.wait_ms.max(throttle_time(wait_ms));
    spent.is_ok()
}
