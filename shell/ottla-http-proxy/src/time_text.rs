//! Times as text (RFC 3339), from and to milliseconds since 1970.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const NANOS_PER_MILLI: i128 = 1_000_000;

pub(crate) fn read(text: &str) -> Result<i64, String> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok();
    let millis = time.and_then(|time| {
        i64::try_from(time.unix_timestamp_nanos().div_euclid(NANOS_PER_MILLI)).ok()
    });
    millis
        .filter(|millis| *millis >= 0)
        .ok_or_else(|| format!("{text:?} is not a time since 1970 like 2026-01-31T12:00:00Z"))
}

/// `None` beyond the year 9999.
pub(crate) fn write(millis: i64) -> Option<String> {
    OffsetDateTime::from_unix_timestamp_nanos(i128::from(millis) * NANOS_PER_MILLI)
        .ok()?
        .format(&Rfc3339)
        .ok()
}
