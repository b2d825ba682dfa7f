//! Turns the HTTP response of the webhook receiver into the outcome of a job.

use std::time::Duration;

use hyper::StatusCode;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc2822;

use crate::outcome::{JobOutcome, ServiceFailure, ServiceFailureKind};

/// Only 2xx accepts a record. A redirect may lead to a login page, which would answer 200 to anything.
pub(crate) fn outcome(
    receiver: &str,
    status: StatusCode,
    retry_after: Option<Duration>,
) -> JobOutcome {
    let (kind, advice) = match status.as_u16() {
        200..=299 => return JobOutcome::Accept,
        400 | 415 => (ServiceFailureKind::BadRequest, ""),
        500 => (ServiceFailureKind::Internal, ""),
        503 => (ServiceFailureKind::Unavailable, ""),
        429 => (ServiceFailureKind::Throttled, ""),
        410 => (ServiceFailureKind::Gone, " (it wants no more records at this URL)"),
        300..=399 => {
            (ServiceFailureKind::Other, " (redirects are not followed, so give the final URL)")
        }
        401 | 403 => (ServiceFailureKind::Other, " (check --secret-file and -H)"),
        404 => (ServiceFailureKind::Other, " (check the URL)"),
        405 => (ServiceFailureKind::Other, " (check the URL and --method)"),
        _ => (ServiceFailureKind::Other, ""),
    };
    let reason = status.canonical_reason().map(|text| format!(" {text}")).unwrap_or_default();
    let cause = format!("{receiver} answers {}{reason}{advice}", status.as_u16());
    match status.as_u16() {
        // With `Retry-After`, the condition is temporary (RFC 9110, 15.5.14).
        413 | 422 if retry_after.is_none() => JobOutcome::Invalid(cause),
        _ => JobOutcome::Failed(ServiceFailure { kind, cause, retry_after }),
    }
}

/// The wait that a `Retry-After` header asks for, in seconds or as a date (RFC 9110, 10.2.3). `None` if it is neither.
pub(crate) fn retry_after(value: &str, now_ms: i64) -> Option<Duration> {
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
    fn only_2xx_accepts_and_every_failure_keeps_its_retry_after() {
        let wait = Some(Duration::from_secs(3));
        let mut accepted = Vec::new();
        for code in 100..1000 {
            match outcome("http://a", StatusCode::from_u16(code).unwrap(), wait) {
                JobOutcome::Accept => accepted.push(code),
                JobOutcome::Failed(failure) => assert_eq!(failure.retry_after, wait),
                other => panic!("{code}: {other:?}"),
            }
        }
        assert_eq!(accepted, Vec::from_iter(200..300));
    }

    #[test]
    fn only_413_and_422_reject_a_record_without_a_comparison() {
        let is_invalid = |code: &u16| {
            let status = StatusCode::from_u16(*code).unwrap();
            matches!(outcome("http://a", status, None), JobOutcome::Invalid(_))
        };
        assert_eq!(Vec::from_iter((100..1000).filter(is_invalid)), [413, 422]);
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
