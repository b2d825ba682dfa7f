//! Turns the HTTP response of the webhook receiver into the outcome of a job.

use std::time::Duration;

use hyper::StatusCode;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

use crate::commands::queue::worker::JobOutcome;

/// Only a status that blames the request's body makes the worker reject the record. A wrong API key, a missing route or a redirect
/// to a login page would affect every record, so they pause the worker until somebody has fixed the cause.
pub(super) fn outcome(
    receiver: &str,
    status: StatusCode,
    retry_after: Option<Duration>,
) -> JobOutcome {
    let cause = |advice: &str| {
        let reason = status.canonical_reason().map(|text| format!(" {text}")).unwrap_or_default();
        format!("{receiver} answers {}{reason}{advice}", status.as_u16())
    };
    let unavailable = |advice: &str| JobOutcome::Unavailable { cause: cause(advice), retry_after };
    match status.as_u16() {
        200..=299 => JobOutcome::Accept,
        400 | 413 | 415 | 422 => JobOutcome::Reject(cause("")),
        500 => JobOutcome::Release(cause("")),
        300..=399 => unavailable(" (redirects are not followed, so give the final URL)"),
        401 | 403 => unavailable(" (check --secret-file and -H)"),
        404 | 405 | 410 => unavailable(" (check the URL)"),
        _ => unavailable(""),
    }
}

/// The wait that a `Retry-After` header asks for, in seconds or as a date (RFC 9110, 10.2.3). `None` if it is neither.
pub(super) fn retry_after(value: &str, now_ms: i64) -> Option<Duration> {
    let value = value.trim();
    if !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_digit()) {
        return Some(Duration::from_secs(value.parse().unwrap_or(u64::MAX)));
    }
    let date_ms = OffsetDateTime::parse(value, &Rfc2822).ok()?.unix_timestamp() * 1000;
    Some(Duration::from_millis(u64::try_from(date_ms - now_ms).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_five_statuses_cost_a_record_anything() {
        let mut accepted = Vec::new();
        let mut rejected = Vec::new();
        let mut released = Vec::new();
        for code in 100..1000 {
            match outcome("http://a", StatusCode::from_u16(code).unwrap(), None) {
                JobOutcome::Accept => accepted.push(code),
                JobOutcome::Reject(_) => rejected.push(code),
                JobOutcome::Release(_) => released.push(code),
                other => assert!(matches!(other, JobOutcome::Unavailable { .. }), "{code}"),
            }
        }
        assert_eq!(accepted, Vec::from_iter(200..300));
        assert_eq!(rejected, [400, 413, 415, 422]);
        assert_eq!(released, [500]);
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now_ms = 1_700_000_000_000;
        for (value, seconds) in [
            (" 120 ", Some(120)),
            ("99999999999999999999999", Some(u64::MAX)),
            ("Tue, 14 Nov 2023 22:13:50 GMT", Some(30)),
            ("Tue, 14 Nov 2023 22:00:00 GMT", Some(0)),
            ("-5", None),
            ("soon", None),
            ("", None),
        ] {
            assert_eq!(retry_after(value, now_ms), seconds.map(Duration::from_secs), "{value}");
        }
    }
}
