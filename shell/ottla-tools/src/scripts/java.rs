//! Emulates the Java formatting and ordering that show in the output of Kafka's tools.

use std::fmt::{Debug, UpperExp};

use ottla_client::Error;
use ottla_protocol::ErrorCode;
use ottla_trees::IndirectSort;
use time::OffsetDateTime;

/// The error as `getMessage` of Kafka's exception gives it. Scripts search for the texts of the common ones.
pub(crate) fn message(error: &Error) -> String {
    let text = match error {
        Error::Answer { message: Some(message), .. } => message,
        Error::Answer { code, .. } => match code {
            ErrorCode::NonEmptyGroup => "The group is not empty.",
            ErrorCode::GroupIdNotFound => "The group id does not exist.",
            ErrorCode::GroupSubscribedToTopic => {
                "Deleting offsets of a topic is forbidden while the consumer group is actively subscribed to it."
            }
            ErrorCode::OffsetOutOfRange => {
                "The requested offset is not within the range of offsets maintained by the server."
            }
            _ => return error.to_string(),
        },
        _ => return error.to_string(),
    };
    text.to_owned()
}

/// The error with the name of Kafka's exception before it.
pub(crate) fn exception(error: &Error) -> String {
    let name = match error.code() {
        Some(ErrorCode::NonEmptyGroup) => "GroupNotEmpty".to_owned(),
        Some(ErrorCode::TopicAlreadyExists) => "TopicExists".to_owned(),
        Some(ErrorCode::InvalidConfig) => "InvalidConfiguration".to_owned(),
        Some(ErrorCode::MessageTooLarge) => "RecordTooLarge".to_owned(),
        Some(ErrorCode::RequestTimedOut) => "Timeout".to_owned(),
        Some(code) => format!("{code:?}"),
        None => return error.to_string(),
    };
    let name = name.trim_end_matches("Failed").trim_end_matches("Exception");
    format!("org.apache.kafka.common.errors.{name}Exception: {}", message(error))
}

/// A number as `Double.toString` writes it.
pub(crate) fn double<N: Copy + Into<f64> + Debug + UpperExp>(number: N) -> String {
    let size = number.into().abs();
    if size == 0.0 || !size.is_finite() || (1e-3..1e7).contains(&size) {
        return format!("{number:?}").replace("inf", "Infinity");
    }
    let text = format!("{number:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}

/// A byte as `toString` of Kafka's class `Bytes` writes it.
pub(crate) fn printable(byte: u8) -> Vec<u8> {
    if (b' '..=b'~').contains(&byte) && byte != b'\\' {
        vec![byte]
    } else {
        format!("\\x{byte:02X}").into_bytes()
    }
}

/// Orders items as a `HashMap` of these keys does, if it began with `buckets` buckets.
pub(crate) fn hash_order<T>(items: &mut [T], buckets: usize, key: impl Fn(&T) -> &str) {
    let buckets = (items.len() * 4).div_ceil(3).max(buckets).next_power_of_two();
    items.indirect_sort_by_key(|item| {
        let units = key(item).encode_utf16();
        let hash = units.fold(0u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
        (hash ^ hash >> 16) as usize % buckets
    });
}

/// Milliseconds of an ISO 8601 duration with days, hours, minutes and seconds: `P1DT2H3M4.5S`.
pub(crate) fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let part = |mut rest: &str, units: &[(char, f64)]| {
        let mut ms = 0.0;
        for (letter, unit) in units {
            if let Some((count, after)) = rest.split_once(*letter) {
                ms +=
                    unit * count.parse::<f64>().ok().filter(|count| (0.0..1e10).contains(count))?;
                rest = after;
            }
        }
        rest.is_empty().then_some(ms as i64)
    };
    Some(part(date, &[('D', 864e5)])? + part(time, &[('H', 36e5), ('M', 6e4), ('S', 1e3)])?)
}

/// A time in UTC, by a pattern of `SimpleDateFormat` that has only numbers.
pub(crate) fn date(pattern: &str, ms: i64) -> Result<String, String> {
    let time = OffsetDateTime::from_unix_timestamp(ms / 1000).map_err(|error| error.to_string())?;
    let year = i64::from(time.year());
    let mut text = String::new();
    let mut is_quoted = false;
    for run in Vec::from_iter(pattern.chars()).chunk_by(|a, b| a == b) {
        let number = match run[0] {
            '\'' => {
                is_quoted ^= run.len() % 2 == 1;
                text.extend(&run[..run.len() / 2]);
                continue;
            }
            other if is_quoted || !other.is_ascii_alphabetic() => {
                text.extend(run);
                continue;
            }
            'y' if run.len() == 2 => year % 100,
            'y' => year,
            'M' => u8::from(time.month()).into(),
            'd' => time.day().into(),
            'H' => time.hour().into(),
            'm' => time.minute().into(),
            's' => time.second().into(),
            'S' => ms % 1000,
            other => {
                return Err(format!(
                    "a date format may have y, M, d, H, m, s and S, but not {other}"
                ));
            }
        };
        text += &format!("{number:0width$}", width = run.len().min(20));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_moment_of_a_leap_day_is_formatted() {
        assert_eq!(
            date("yyyy-MM-dd'T'HH:mm:ss:SSS yy", 1_709_251_199_007).unwrap(),
            "2024-02-29T23:59:59:007 24"
        );
    }

    #[test]
    fn numbers_are_written_as_in_java() {
        let written = [0.0, 1024.0, 9_999_999.0, 1e7, 1.5e-4, f64::NEG_INFINITY].map(double);
        assert_eq!(written, ["0.0", "1024.0", "9999999.0", "1.0E7", "1.5E-4", "-Infinity"]);
    }

    #[test]
    fn durations_have_no_months() {
        assert_eq!(duration_ms("P1DT2H3M4.5S"), Some(93_784_500));
        assert_eq!(duration_ms("pt5m"), Some(300_000));
        assert_eq!(["P", "PT", "P1M", "1H", "PT1S2M", "PTinfS"].map(duration_ms), [None; 6]);
    }
}
