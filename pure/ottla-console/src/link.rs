//! The paths of pages. A name that a client has chosen is always escaped.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Percent-encodes a text for use as one segment of a path, or as a value in a query.
pub fn escaped(text: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}

pub fn topic(name: &str) -> String {
    format!("/console/topics/{}", escaped(name))
}

pub fn record(name: &str, partition: i32, offset: i64) -> String {
    format!("{}/records/{partition}/{offset}", topic(name))
}

/// Returns the path of a group's page. The id is in the query, because a browser removes the segments `.` and `..` from a path.
pub fn group(id: &str) -> String {
    format!("/console/group?id={}", escaped(id))
}

pub fn broker(id: impl std::fmt::Display) -> String {
    format!("/console/brokers/{id}")
}

pub fn subject(name: &str) -> String {
    format!("/console/schema?subject={}", escaped(name))
}

/// A path with a query. Empty values are left out.
pub fn with_query<'a>(path: &str, pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut link = path.to_owned();
    for (name, value) in pairs.into_iter().filter(|(_, value)| !value.is_empty()) {
        let separator = if link.contains('?') { "&" } else { "?" };
        link.extend([separator, &escaped(name), "=", &escaped(value)]);
    }
    link
}
