//! Parses a point in time from the value of a record header.

use time::format_description::well_known::{Iso8601, Rfc3339};
use time::{Date, OffsetDateTime, PrimitiveDateTime};

/// Parses a Unix timestamp, or a date and time in ISO 8601, into milliseconds since 1970. A time without a zone is UTC.
pub(crate) fn time_ms(text: &str) -> Option<i64> {
    let text = text.trim();
    let of_float = |number: f64| match SECONDS.contains(&(number as i64)) {
        true => Some((number * 1e3).ceil() as i64),
        false => of_number(number as i64).filter(|_| number.is_finite()),
    };
    let number = text.parse().map_or_else(|_| of_float(text.parse().ok()?), of_number);
    number.or_else(|| of_date(text))
}

/// The magnitude of a timestamp gives its unit. For dates from 2001 on, the ranges of the units do not overlap for thousands of
/// years. A number outside of them is no time, but something else, such as a duration. Only 0 is taken, for "at once".
const SECONDS: std::ops::Range<i64> = 1_000_000_000..100_000_000_000;
const MILLIS_FROM: i64 = 1_000_000_000_000;
const MICROS_FROM: i64 = 1_000_000_000_000_000;
const NANOS_FROM: i64 = 1_000_000_000_000_000_000;

fn of_number(number: i64) -> Option<i64> {
    match number {
        NANOS_FROM.. => Some(number / 1_000_000),
        MICROS_FROM.. => Some(number / 1000),
        MILLIS_FROM.. | 0 => Some(number),
        _ => SECONDS.contains(&number).then(|| number * 1000),
    }
}

fn of_date(text: &str) -> Option<i64> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok().or_else(|| {
        // Java's `ZonedDateTime` adds the zone's name in brackets, and SQL has a space for the T.
        let text = text.split('[').next()?.replacen(' ', "T", 1);
        let whole = OffsetDateTime::parse(&text, &Iso8601::PARSING).ok();
        let local = || PrimitiveDateTime::parse(&text, &Iso8601::PARSING).ok();
        let day =
            || if text.contains('T') { None } else { Date::parse(&text, &Iso8601::PARSING).ok() };
        whole.or_else(|| Some(local().or_else(|| Some(day()?.midnight()))?.assume_utc()))
    })?;
    i64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok()
}

#[cfg(test)]
mod tests {
    use super::time_ms;

    #[test]
    fn every_usual_form_means_the_same_time() {
        for text in [
            "1798761600000",
            " 1798761600 ",
            "1798761600.0",
            "1798761600000000",
            "1798761600000000000",
            "1.7987616E12",
            "2027-01-01",
            "2027-01-01T00:00Z",
            "2027-01-01T00:00:00.000Z",
            "2027-01-01 00:00:00",
            "2026-12-31T19:00:00-05:00",
            "2027-01-01T01:00+01:00[Europe/Paris]",
            "20270101T000000Z",
            "20270101",
        ] {
            assert_eq!(time_ms(text), Some(1_798_761_600_000), "{text}");
        }
        assert_eq!(time_ms("1798761600.25"), Some(1_798_761_600_250));
        for text in [
            "",
            "soon",
            "3600",
            "-5",
            "202701011200",
            "NaN",
            "inf",
            "2027-02-30",
            "2027-01-01T25:00:00Z",
        ] {
            assert_eq!(time_ms(text), None, "{text}");
        }
    }
}
