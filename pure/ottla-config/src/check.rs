//! Valid values of a key, beyond its type. Rules for several keys are in `snapshot::rules`.

use crate::invalid::Invalid;
use crate::list;

/// A constraint on the value of one key. It is an enum and not a function, so that it can also be described to users.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Check {
    Any,
    AtLeast(i64),
    Between(i64, i64),
    DoubleBetween(f64, f64),
    OneOf(&'static [&'static str]),
    OneOfIgnoringCase(&'static [&'static str]),
    /// Each element must be one of these.
    ListOf(&'static [&'static str]),
    NonEmptyList,
    NonEmpty,
    NonNull,
    /// 1 to 9, or -1 for the codec's default.
    GzipLevel,
    /// `*`, or a list of partition:broker pairs.
    ThrottledReplicas,
    /// `latest`, `earliest`, or `by_duration:` with an ISO 8601 duration.
    AutoOffsetReset,
    /// An address that [`listen_address`] accepts, or `off`.
    ListenAddress,
}

/// The host and port of an address to listen on. An empty host means all IPv4 addresses, and port 0 a free port.
pub fn listen_address(text: &str) -> Option<(String, u16)> {
    if let Ok(address) = text.trim().parse::<std::net::SocketAddr>() {
        return Some((address.ip().to_string(), address.port()));
    }
    let (host, port) = text.trim().split_once(':')?;
    let host = if host.is_empty() { "0.0.0.0" } else { host };
    let is_name = host.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    is_name.then_some((host.to_owned(), port.parse().ok()?))
}

/// One entry of `ottla.http.listen`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpAddress {
    pub host: String,
    pub port: u16,
    pub has_tls: bool,
}

/// The entries of `ottla.http.listen`: none for `off`. `None` if one is not `[http://|https://]host:port`.
pub fn http_addresses(text: &str) -> Option<Vec<HttpAddress>> {
    if text.trim().eq_ignore_ascii_case("off") {
        return Some(Vec::new());
    }
    let entry = |entry: &str| {
        let (scheme, rest) = entry.trim().split_once("://").unwrap_or(("http", entry.trim()));
        let has_tls = scheme.eq_ignore_ascii_case("https");
        let (host, port) = listen_address(rest.trim_end_matches('/'))?;
        (has_tls || scheme.eq_ignore_ascii_case("http")).then_some(HttpAddress {
            host,
            port,
            has_tls,
        })
    };
    text.split(',').map(entry).collect()
}

pub(crate) const fn at_least(least: i64) -> Check {
    Check::AtLeast(least)
}

/// A check for a number from `least` to `most`, both included.
pub(crate) const fn between(least: i64, most: i64) -> Check {
    Check::Between(least, most)
}

impl Check {
    /// Valid values in Kafka's notation. Empty if all values of the type are valid.
    pub fn describe(&self) -> String {
        match self {
            Check::Any => String::new(),
            Check::AtLeast(least) => format!("[{least},...]"),
            Check::Between(least, most) => format!("[{least},...,{most}]"),
            Check::DoubleBetween(least, most) => format!("[{least},...,{most}]"),
            Check::OneOf(words) | Check::ListOf(words) => format!("[{}]", words.join(", ")),
            Check::OneOfIgnoringCase(words) => {
                format!("(case insensitive) [{}]", words.join(", "))
            }
            Check::NonEmptyList => "non-empty list".into(),
            Check::NonEmpty => "non-empty string".into(),
            Check::NonNull => "non-null string".into(),
            Check::GzipLevel => "[1,...,9] or -1".into(),
            Check::ThrottledReplicas => {
                "[partitionId]:[brokerId],[partitionId]:[brokerId],...".into()
            }
            Check::ListenAddress => "off, or [https://]host:port with commas between".into(),
            Check::AutoOffsetReset => "[latest, earliest, by_duration:PnDTnHnMn.nS]".into(),
        }
    }

    /// Values that shell completion can offer.
    pub fn words(&self) -> &'static [&'static str] {
        match self {
            Check::OneOf(words) | Check::OneOfIgnoringCase(words) | Check::ListOf(words) => words,
            Check::AutoOffsetReset => &["latest", "earliest"],
            _ => &[],
        }
    }

    /// Checks a value that already has the right type. `key` is the key as the user wrote it.
    pub(crate) fn verify(&self, key: &str, text: &str) -> Result<(), Invalid> {
        let rejected = |reason: String| Err(Invalid::new(key, Some(text), reason));
        match self {
            Check::Any | Check::NonNull => Ok(()),
            Check::AtLeast(least) => out_of_range(text, *least, i64::MAX).map_or(Ok(()), rejected),
            Check::Between(least, most) => {
                out_of_range(text, *least, *most).map_or(Ok(()), rejected)
            }
            Check::DoubleBetween(least, most) => double_between(key, text, *least, *most),
            Check::OneOf(words) if words.contains(&text) => Ok(()),
            Check::OneOf(words) => rejected(one_of(words, "String must be one of")),
            Check::OneOfIgnoringCase(words) => {
                let known = words.iter().any(|word| word.eq_ignore_ascii_case(text));
                let reason = || one_of(words, "String must be one of (case insensitive)");
                if known { Ok(()) } else { rejected(reason()) }
            }
            Check::ListOf(words) => list_of(key, text, words),
            Check::NonEmptyList => no_blanks(key, text),
            Check::NonEmpty if text.is_empty() => rejected("String must be non-empty".into()),
            Check::NonEmpty => Ok(()),
            Check::GzipLevel if text == "-1" || out_of_range(text, 1, 9).is_none() => Ok(()),
            Check::GzipLevel => rejected("Value must be between 1 and 9 or equal to -1".into()),
            Check::ThrottledReplicas => throttled_replicas(key, text),
            Check::ListenAddress if http_addresses(text).is_some() => Ok(()),
            Check::ListenAddress => rejected(format!(
                "Invalid value `{text}` for configuration {key}. Write host:port, for example \
                 0.0.0.0:9404 or https://[::]:9443, several with commas, or off."
            )),
            Check::AutoOffsetReset if is_offset_reset(text) => Ok(()),
            Check::AutoOffsetReset => rejected(format!(
                "Invalid value `{text}` for configuration {key}. The value must be either \
                 'earliest', 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'."
            )),
        }
    }
}

fn one_of(words: &[&str], phrase: &str) -> String {
    format!("{phrase}: {}", words.join(", "))
}

fn out_of_range(text: &str, least: i64, most: i64) -> Option<String> {
    let number = text.parse::<i64>().ok()?;
    if number < least {
        return Some(format!("Value must be at least {least}"));
    }
    (number > most).then(|| format!("Value must be no more than {most}"))
}

fn double_between(key: &str, text: &str, least: f64, most: f64) -> Result<(), Invalid> {
    let Ok(number) = text.parse::<f64>() else { return Ok(()) };
    let rejected = |reason: String| Err(Invalid::new(key, Some(&format!("{number:?}")), reason));
    if number < least {
        return rejected(format!("Value must be at least {least}"));
    }
    // This comparison also rejects NaN.
    if number <= most { Ok(()) } else { rejected(format!("Value must be no more than {most}")) }
}

fn list_of(key: &str, text: &str, words: &[&str]) -> Result<(), Invalid> {
    no_blanks(key, text)?;
    let unknown = list::elements(text).into_iter().find(|element| !words.contains(element));
    let rejected =
        |element| Invalid::new(key, Some(element), one_of(words, "String must be one of"));
    unknown.map_or(Ok(()), |element| Err(rejected(element)))
}

fn no_blanks(key: &str, text: &str) -> Result<(), Invalid> {
    if list::elements(text).iter().any(|element| element.is_empty()) {
        let message = format!("Configuration '{key}' values must not be empty.");
        return Err(Invalid::whole(key, message));
    }
    Ok(())
}

fn throttled_replicas(key: &str, text: &str) -> Result<(), Invalid> {
    let number =
        |part: &str| part.bytes().all(|b| b.is_ascii_digit()) && part.parse::<i32>().is_ok();
    let is_pair = |element: &str| {
        element
            .split_once(':')
            .is_some_and(|(partition, broker)| number(partition) && number(broker))
    };
    if text == "*" || list::elements(text).into_iter().all(is_pair) {
        return Ok(());
    }
    let shown = format!("[{}]", list::elements(text).join(", "));
    let reason = format!(
        "{key} must be the literal '*' or a list of replicas in the following format: \
         [partitionId]:[brokerId],[partitionId]:[brokerId],..."
    );
    Err(Invalid::new(key, Some(&shown), reason))
}

fn is_offset_reset(text: &str) -> bool {
    let duration = text.strip_prefix("by_duration:").map(str::to_ascii_lowercase);
    matches!(text, "latest" | "earliest") || duration.as_deref().is_some_and(is_iso_duration)
}

/// Whether the text is an ISO 8601 duration in days, hours, minutes and seconds. It cannot be negative.
fn is_iso_duration(text: &str) -> bool {
    let Some(rest) = text.strip_prefix('p') else { return false };
    let (days, time) = match rest.split_once('t') {
        Some((days, time)) => (days, Some(time)),
        None => (rest, None),
    };
    let days_fit = days.is_empty() || has_units(days, "d");
    let time_fits = time.is_none_or(|time| has_units(time, "hms"));
    days_fit && time_fits && !(days.is_empty() && time.is_none())
}

/// Whether the text is a sequence of numbers, each followed by one of `units` in this order. It needs at least one.
fn has_units(text: &str, units: &str) -> bool {
    let mut rest = text;
    let mut after = 0;
    let mut found = false;
    while !rest.is_empty() {
        let digits = rest.bytes().take_while(|b| b.is_ascii_digit() || *b == b'.').count();
        let unit = rest[digits..].chars().next();
        let Some(place) = unit.and_then(|unit| units[after..].find(unit)) else { return false };
        if digits == 0 || rest[..digits].parse::<f64>().is_err() {
            return false;
        }
        (after, found) = (after + place + 1, true);
        rest = &rest[digits + 1..];
    }
    found
}

#[cfg(test)]
mod tests;
