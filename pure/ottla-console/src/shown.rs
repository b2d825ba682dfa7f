//! Numbers with their units. People get rounded text, JSON and CSV get the number. An unknown value is a dash.

use std::fmt::{self, Display, Formatter};

use askama::filters::HtmlSafe;
use serde::Serialize;
use time::OffsetDateTime;

macro_rules! shown {
    ($(#[$doc:meta])* $name:ident, $number:ty, $text:expr) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, Default, PartialEq, PartialOrd, Serialize)]
        pub struct $name(pub Option<$number>);

        impl $name {
            /// Whether the value is zero or unknown. Tables show such cells in grey.
            pub fn is_zero(&self) -> bool {
                self.0.is_none_or(|number| number == <$number>::default())
            }
        }

        impl From<$number> for $name {
            fn from(number: $number) -> Self {
                Self(Some(number))
            }
        }

        impl From<Option<$number>> for $name {
            fn from(number: Option<$number>) -> Self {
                Self(number)
            }
        }

        impl Display for $name {
            fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
                out.write_str(&self.0.map_or_else(|| "–".to_owned(), $text))
            }
        }
    };
}

shown!(
    /// A count that is shown with all its digits, such as `1,234,567`.
    DisplayCount,
    i64,
    grouped
);
shown!(DisplayBytes, u64, |count| bytes(count as f64));
shown!(
    /// A rate per second.
    DisplayRate,
    f64,
    |rate| format!("{}/s", short(rate))
);
shown!(DisplayByteRate, f64, |rate| format!("{}/s", bytes(rate)));
shown!(
    /// A length of time in milliseconds.
    DisplayDuration,
    i64,
    |millis| span(millis as f64)
);
shown!(
    /// Milliseconds since 1970, as an element that the page's script puts into the chosen zone.
    DisplayTime,
    i64,
    |millis| match utc(millis) {
        Some(text) => format!(r#"<time data-ms="{millis}">{text} UTC</time>"#),
        None => format!("{millis} ms"),
    }
);

impl HtmlSafe for DisplayTime {}

impl DisplayCount {
    pub fn of(count: usize) -> DisplayCount {
        DisplayCount(i64::try_from(count).ok())
    }
}

/// Formats a count with its noun, such as `1 topic` or `1,200 topics`.
pub fn counted(count: usize, thing: &str) -> String {
    format!("{} {thing}{}", DisplayCount::of(count), if count == 1 { "" } else { "s" })
}

/// `2026-01-31 12:00:00.000`; `None` before 1970 and after 9999.
pub fn utc(millis: i64) -> Option<String> {
    let time = OffsetDateTime::from_unix_timestamp(millis / 1000).ok().filter(|_| millis >= 0)?;
    let (hour, minute, second) = time.to_hms();
    Some(format!("{} {hour:02}:{minute:02}:{second:02}.{:03}", time.date(), millis % 1000))
}

fn grouped(number: i64) -> String {
    let digits = number.unsigned_abs().to_string();
    let mut text = String::new();
    text.extend((number < 0).then_some('-'));
    for (at, digit) in digits.chars().enumerate() {
        text.extend((at > 0 && (digits.len() - at).is_multiple_of(3)).then_some(','));
        text.push(digit);
    }
    text
}

/// Abbreviates a number, for example as `12.3k`.
pub(crate) fn short(number: f64) -> String {
    scaled(number, &["", "k", "M", "G", "T"])
}

pub(crate) fn bytes(count: f64) -> String {
    scaled(count, &[" B", " kB", " MB", " GB", " TB", " PB"])
}

pub(crate) fn span(millis: f64) -> String {
    let units =
        [(172_800e3, 86_400e3, "d"), (7200e3, 3600e3, "h"), (120e3, 60e3, "min"), (1e3, 1e3, "s")];
    match units.into_iter().find(|(from, ..)| millis.abs() >= *from) {
        Some((_, unit, name)) => format!("{} {name}", rounded(millis / unit)),
        None if millis == 0.0 => "0 s".to_owned(),
        None => format!("{} ms", rounded(millis)),
    }
}

fn scaled(mut number: f64, units: &[&str]) -> String {
    let mut unit = 0;
    while number.abs() >= 999.5 && unit + 1 < units.len() {
        (number, unit) = (number / 1e3, unit + 1);
    }
    rounded(number) + units[unit]
}

fn rounded(number: f64) -> String {
    let decimals = match number.abs() {
        100.0.. => return format!("{number:.0}"),
        1.0.. => 1,
        _ => 2,
    };
    format!("{number:.decimals$}").trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_get_their_units() {
        assert_eq!(DisplayCount::from(i64::MIN).to_string(), "-9,223,372,036,854,775,808");
        assert_eq!(DisplayCount(None).to_string(), "–");
        assert_eq!(
            [0.0, 999.0, 999_999.0, 1.25e10].map(bytes),
            ["0 B", "999 B", "1 MB", "12.5 GB"]
        );
        assert_eq!(
            [0.0, 0.25, 90e3, 3e5, 6048e5].map(span),
            ["0 s", "0.25 ms", "90 s", "5 min", "7 d"]
        );
    }

    #[test]
    fn a_time_is_a_date_only_if_it_can_be_one() {
        let shown = |millis: i64| DisplayTime::from(millis).to_string();
        assert_eq!(shown(900_007), r#"<time data-ms="900007">1970-01-01 00:15:00.007 UTC</time>"#);
        assert_eq!([-1, i64::MAX].map(shown), ["-1 ms", "9223372036854775807 ms"]);
    }
}
