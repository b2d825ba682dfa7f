//! Dates and times as the text of RFC 3339, for the years 1 to 9999.

use time::{Date, Month};

const NANOS_PER_SECOND: i128 = 1_000_000_000;
const NANOS_PER_DAY: i128 = 86_400 * NANOS_PER_SECOND;
/// The Julian day of 1970-01-01.
const EPOCH_DAY: i128 = 2_440_588;

/// Reads a time that a user or a program has written, as nanoseconds since 1970. Flags and filters share it.
///
/// It takes `2026-11-22`, `2026-11-22T18:00Z`, `2026-11-22 18:00:00.5+01:00` and `2026-11-22 18:00:00 UTC`. A time
/// without a zone is in UTC.
pub fn nanos_of(text: &str) -> Option<i128> {
    let (date, time) = text.split_once(['T', 't', ' ']).unwrap_or((text, "00:00"));
    let time = time.strip_suffix("UTC").or(time.strip_suffix("GMT")).unwrap_or(time);
    let (clock, zone) = time.split_at(time.find(['Z', 'z', '+', '-']).unwrap_or(time.len()));
    let (year, rest) = date.split_once('-')?;
    let (month, day) = rest.split_once('-')?;
    let date = date_nanos(&format!("{year}-{month:0>2}-{day:0>2}"))?;
    let (hour, rest) = clock.trim_end().split_once(':').filter(|(hour, _)| !hour.is_empty())?;
    Some(date + time_nanos(&format!("{hour:0>2}:{rest}"))? - zone_nanos(zone)?)
}

/// Like [`nanos_of`], rounded down to milliseconds.
pub fn millis_of(text: &str) -> Option<i64> {
    nanos_of(text)?.div_euclid(1_000_000).try_into().ok()
}

/// The meaning of a count of nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeKind {
    Date,
    TimeOfDay,
    /// The nanoseconds count from 1970 in UTC.
    Instant,
    /// The nanoseconds count from 1970 in local time, without a time zone.
    LocalInstant,
}

impl TimeKind {
    /// `None` for a number that the text cannot express.
    pub fn text(self, nanos: i128) -> Option<String> {
        let days = nanos.div_euclid(NANOS_PER_DAY);
        let of_day = nanos.rem_euclid(NANOS_PER_DAY);
        match self {
            Self::Date => date_text(days),
            Self::TimeOfDay => (days == 0).then(|| time_text(of_day)),
            Self::Instant => Some(format!("{}T{}Z", date_text(days)?, time_text(of_day))),
            Self::LocalInstant => Some(format!("{}T{}", date_text(days)?, time_text(of_day))),
        }
    }

    /// Parses a text into nanoseconds. An instant must have a time zone and a local instant must not, because guessing would store
    /// a different time.
    pub fn nanos(self, text: &str) -> Option<i128> {
        match self {
            Self::Date => date_nanos(text),
            Self::TimeOfDay => time_nanos(text),
            Self::LocalInstant => {
                let (date, time) = text.split_once(['T', 't', ' '])?;
                Some(date_nanos(date)? + time_nanos(time)?)
            }
            Self::Instant => {
                let (local, zone) = text.split_at(text.rfind(['Z', 'z', '+', '-'])?);
                Some(Self::LocalInstant.nanos(local)? - zone_nanos(zone)?)
            }
        }
    }

    /// A text that [`Self::nanos`] takes.
    pub fn example(self) -> &'static str {
        match self {
            Self::Date => "2026-12-13",
            Self::TimeOfDay => "10:00:00",
            Self::Instant => "2026-12-13T10:00:00Z",
            Self::LocalInstant => "2026-12-13T10:00:00",
        }
    }
}

/// Formats a fraction of a second as a point and 3, 6 or 9 digits. A whole second gives an empty text.
pub(crate) fn fraction_text(nanos: u32) -> String {
    let digits = format!(".{nanos:09}");
    digits.trim_end_matches("000").trim_end_matches('.').to_owned()
}

fn date_text(days: i128) -> Option<String> {
    let date = Date::from_julian_day((days + EPOCH_DAY).try_into().ok()?).ok()?;
    let (year, month, day) = date.to_calendar_date();
    (1..=9999).contains(&year).then(|| format!("{year:04}-{:02}-{day:02}", u8::from(month)))
}

fn time_text(nanos: i128) -> String {
    let seconds = nanos / NANOS_PER_SECOND;
    let fraction = (nanos % NANOS_PER_SECOND) as u32;
    let hour = seconds / 3600;
    let minute = seconds / 60 % 60;
    let second = seconds % 60;
    format!("{hour:02}:{minute:02}:{second:02}{}", fraction_text(fraction))
}

fn date_nanos(text: &str) -> Option<i128> {
    let (year, rest) = text.split_once('-')?;
    let (month, day) = rest.split_once('-')?;
    let month = Month::try_from(number(month, 2, 12)? as u8).ok()?;
    let date =
        Date::from_calendar_date(number(year, 4, 9999)? as i32, month, number(day, 2, 31)? as u8);
    Some((i128::from(date.ok()?.to_julian_day()) - EPOCH_DAY) * NANOS_PER_DAY)
}

/// Parses a time of day. The seconds are optional, because Java leaves them out if they are zero.
fn time_nanos(text: &str) -> Option<i128> {
    let (hour, rest) = text.split_once(':')?;
    let (minute, rest) = rest.split_once(':').unwrap_or((rest, "00"));
    let (second, fraction) = rest.split_once('.').unwrap_or((rest, "0"));
    let seconds =
        number(hour, 2, 23)? * 3600 + number(minute, 2, 59)? * 60 + number(second, 2, 59)?;
    Some(seconds * NANOS_PER_SECOND + number(&format!("{fraction:0<9}"), 9, NANOS_PER_SECOND)?)
}

/// The time by which a zone is ahead of UTC.
fn zone_nanos(zone: &str) -> Option<i128> {
    match zone.split_at_checked(1) {
        None => zone.is_empty().then_some(0),
        Some(("+", offset)) => offset_nanos(offset),
        Some(("-", offset)) => Some(-offset_nanos(offset)?),
        Some((_, rest)) => rest.is_empty().then_some(0),
    }
}

/// Parses a zone offset without its sign: `02:00`, `0200` or `02`.
fn offset_nanos(text: &str) -> Option<i128> {
    let (hours, rest) = text.split_at_checked(2)?;
    let minutes = if rest.is_empty() { "00" } else { rest.strip_prefix(':').unwrap_or(rest) };
    Some((number(hours, 2, 23)? * 3600 + number(minutes, 2, 59)? * 60) * NANOS_PER_SECOND)
}

fn number(text: &str, digits: usize, most: i128) -> Option<i128> {
    let is_plain = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|number| is_plain && *number <= most)
}
