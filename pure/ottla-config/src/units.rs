//! Times and sizes with units, such as `7d` and `1MB`.

use std::time::Duration;

const SECOND: u64 = 1000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;

/// Units of time in milliseconds.
const TIMES: &[(&str, u64)] =
    &[("ms", 1), ("s", SECOND), ("m", MINUTE), ("h", HOUR), ("d", 24 * HOUR), ("w", 7 * 24 * HOUR)];

/// The units of size. A bare `M`, as in `1M`, is missing on purpose, because tools disagree on its meaning.
const SIZES: &[(&str, u64)] = &[
    ("B", 1),
    ("KB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];

/// A time; a plain number counts milliseconds.
pub fn millis(text: &str) -> Result<Duration, String> {
    time(text, 1)
}

/// A time; a plain number counts seconds.
pub fn seconds(text: &str) -> Result<Duration, String> {
    time(text, SECOND)
}

/// A time; a plain number counts minutes.
pub fn minutes(text: &str) -> Result<Duration, String> {
    time(text, MINUTE)
}

/// A size; a plain number counts bytes.
pub fn bytes(text: &str) -> Result<u64, String> {
    amount(text, 1, SIZES, str::eq_ignore_ascii_case)
}

/// Converts a value with a unit, such as `7d`, into the plain number that Kafka expects. The key's name tells whether it is a time
/// or a size, and in which unit. All other values stay as they are.
pub fn setting(key: &str, value: &str) -> Result<String, String> {
    let has_unit =
        value.starts_with(|c: char| c.is_ascii_digit()) && value.ends_with(char::is_alphabetic);
    let is_size = ["bytes", "byte_rate", "throttled.rate", "buffer.size"]
        .iter()
        .any(|word| key.contains(word));
    let (unit, name) = match key.rsplit('.').next() {
        _ if !has_unit => return Ok(value.to_owned()),
        Some("ms") => (1, "milliseconds"),
        Some("seconds" | "secs") => (SECOND, "seconds"),
        Some("minutes") => (MINUTE, "minutes"),
        Some("hours") => (HOUR, "hours"),
        _ if is_size => return bytes(value).map(|bytes| bytes.to_string()),
        _ => return Ok(value.to_owned()),
    };
    let ms = amount(value, 1, TIMES, str::eq)?;
    match ms % unit {
        0 => Ok((ms / unit).to_string()),
        _ => Err(format!("{key} counts whole {name}, and {value} is not a number of them")),
    }
}

/// Parses a time. Its unit must be in lower case, because `1M` may mean a month.
fn time(text: &str, plain: u64) -> Result<Duration, String> {
    amount(text, plain, TIMES, str::eq).map(Duration::from_millis)
}

/// Parses a number with one of `units`; a number without a unit is multiplied by `plain`. The result must be a whole number that
/// fits into an `i64`.
fn amount(
    text: &str,
    plain: u64,
    units: &[(&str, u64)],
    is_same: fn(&str, &str) -> bool,
) -> Result<u64, String> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit = match &text[number.len()..] {
        "" => Some(plain),
        name => units.iter().find(|(known, _)| is_same(known, name)).map(|(_, unit)| *unit),
    };
    let (whole, fraction) = number.trim_end().split_once('.').unwrap_or((number.trim_end(), ""));
    let (Some(unit), Ok(digits)) = (unit, format!("{whole}{fraction}").parse::<u64>()) else {
        let names: Vec<&str> = units.iter().map(|(name, _)| *name).collect();
        return Err(format!(
            "\"{text}\" is not a number with one of the units {}",
            names.join(", ")
        ));
    };
    let scaled = u128::from(digits) * u128::from(unit);
    let divisor = u32::try_from(fraction.len()).ok().and_then(|places| 10u128.checked_pow(places));
    let Some(divisor) = divisor.filter(|divisor| scaled % divisor == 0) else {
        return Err(format!("\"{text}\" is not a whole number of {}", units[0].0));
    };
    let fitting = i64::try_from(scaled / divisor).map(i64::unsigned_abs);
    fitting.map_err(|_| format!("\"{text}\" is too large"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_gets_the_unit_of_its_key() {
        for (key, value, expected) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "1.5h", "5400000"),
            ("retention.ms", "-1", "-1"),
            ("log.retention.hours", "1w", "168"),
            ("offsets.retention.minutes", "2h", "120"),
            ("max.message.bytes", "1MB", "1000000"),
            ("segment.bytes", "0.5 gib", "536870912"),
            ("producer_byte_rate", "10KiB", "10240"),
            ("log.cleaner.io.max.bytes.per.second", "1.5E8", "1.5E8"),
            ("ssl.key.password", "7d", "7d"),
        ] {
            assert_eq!(setting(key, value).as_deref(), Ok(expected), "{key}={value}");
        }
    }

    #[test]
    fn doubtful_values_are_refused() {
        for value in ["1M", "1MB", "1y", "0.5ms", "1h30m", "1..5s", "99999999999999d"] {
            assert!(setting("retention.ms", value).is_err(), "{value}");
        }
        assert!(setting("log.retention.hours", "90m").is_err());
        assert!(["1M", "7d", "-1", "", "MB"].iter().all(|text| bytes(text).is_err()));
    }
}
