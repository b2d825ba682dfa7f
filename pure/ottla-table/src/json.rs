//! Reads and writes JSON as text, so that numbers keep their digits and members their order.

use std::borrow::Cow;
use std::fmt::{self, Write as _};

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

/// Calls `each` with the name and the JSON of each member. Returns false unless the text is one valid object; `each` may
/// have had some members by then.
pub(crate) fn members<'a>(json: &'a str, each: impl FnMut(Cow<'a, str>, &'a str)) -> bool {
    let mut from = serde_json::Deserializer::from_str(json);
    is_object(json) && from.deserialize_map(EachMember(each)).and_then(|()| from.end()).is_ok()
}

/// The last member of this name.
pub(crate) fn member<'a>(json: &'a str, name: &str) -> Option<&'a str> {
    let mut found = None;
    members(json, |own, value| found = if own == name { Some(value) } else { found })
        .then_some(found)?
}

/// Whether the JSON is an object. It checks only the first character.
pub(crate) fn is_object(json: &str) -> bool {
    json.trim_ascii_start().starts_with('{')
}

pub(crate) fn is_valid(json: &str) -> bool {
    serde_json::from_str::<serde::de::IgnoredAny>(json).is_ok()
}

pub(crate) fn is_number(text: &str) -> bool {
    text.starts_with(|first: char| first == '-' || first.is_ascii_digit())
        && text.ends_with(|last: char| last.is_ascii_digit())
        && is_valid(text)
}

/// The text of a JSON string.
pub(crate) fn string(json: &str) -> Option<Cow<'_, str>> {
    serde_json::from_str::<BorrowedText<'_>>(json).ok().map(|text| text.0)
}

pub(crate) fn push_string(out: &mut String, text: &str) {
    out.push('"');
    let mut rest = text;
    while let Some(at) = rest.bytes().position(|byte| byte < b' ' || byte == b'"' || byte == b'\\')
    {
        out.push_str(&rest[..at]);
        match rest.as_bytes()[at] {
            b'\n' => out.push_str("\\n"),
            b'\r' => out.push_str("\\r"),
            b'\t' => out.push_str("\\t"),
            sign @ (b'"' | b'\\') => out.extend(['\\', char::from(sign)]),
            control => drop(write!(out, "\\u{control:04x}")),
        }
        rest = &rest[at + 1..];
    }
    out.push_str(rest);
    out.push('"');
}

pub(crate) fn quoted(text: &str) -> String {
    let mut json = String::with_capacity(text.len() + 2);
    push_string(&mut json, text);
    json
}

/// Valid JSON without spaces and needless escapes. Members keep their order, and numbers their digits.
pub fn normalized_json(json: &str) -> String {
    let compact = compact(json);
    let mut normalized = String::with_capacity(compact.len());
    let mut rest = compact.as_str();
    while !rest.is_empty() {
        let (literal, behind) = split_literal(rest);
        normalized += &rest[..rest.len() - literal.len() - behind.len()];
        let text = literal.contains('\\').then(|| string(literal)).flatten();
        normalized +=
            &text.map_or(literal.into(), |text| Cow::from(serde_json::json!(text).to_string()));
        rest = behind;
    }
    normalized
}

pub(crate) fn compact(json: &str) -> String {
    let mut compact = String::with_capacity(json.len());
    push_compact(&mut compact, json);
    compact
}

/// Whether an object can be written again from its content: it has one member, and neither spaces nor escapes.
pub(crate) fn has_one_spelling(json: &str) -> bool {
    !json.contains(|one: char| matches!(one, ',' | '\\') || one.is_ascii_whitespace())
}

/// Valid JSON without the spaces between its tokens.
pub(crate) fn push_compact(out: &mut String, json: &str) {
    let mut strings = StringTracker::default();
    let mut start = 0;
    for (at, byte) in json.bytes().enumerate() {
        if !strings.takes(byte) && byte.is_ascii_whitespace() {
            out.push_str(&json[start..at]);
            start = at + 1;
        }
    }
    out.push_str(&json[start..]);
}

/// The first string or number in JSON, and the text after it.
pub(crate) fn split_literal(json: &str) -> (&str, &str) {
    let bytes = json.as_bytes();
    let mut start = 0;
    while start < bytes.len() && !matches!(bytes[start], b'"' | b'-' | b'0'..=b'9') {
        start += 1;
    }
    let mut end = start + 1;
    if bytes.get(start) == Some(&b'"') {
        while end < bytes.len() && bytes[end] != b'"' {
            end += if bytes[end] == b'\\' { 2 } else { 1 };
        }
        end += 1;
    } else {
        while matches!(bytes.get(end), Some(b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-')) {
            end += 1;
        }
    }
    json[start..].split_at(end.min(json.len()) - start)
}

/// Tracks, byte by byte, whether a position in a JSON text is inside a string.
#[derive(Debug, Default)]
pub(crate) struct StringTracker {
    pub(crate) is_inside: bool,
    is_escaped: bool,
}

impl StringTracker {
    /// Advances by one byte, and returns whether that byte belongs to a string. The quotes count as part of the string.
    pub(crate) fn takes(&mut self, byte: u8) -> bool {
        let was_inside = self.is_inside;
        match byte {
            _ if std::mem::take(&mut self.is_escaped) => {}
            b'\\' => self.is_escaped = self.is_inside,
            b'"' => self.is_inside = !self.is_inside,
            _ => {}
        }
        was_inside || self.is_inside
    }
}

#[derive(serde::Deserialize)]
struct BorrowedText<'a>(#[serde(borrow)] Cow<'a, str>);

struct EachMember<F>(F);

impl<'a, F: FnMut(Cow<'a, str>, &'a str)> Visitor<'a> for EachMember<F> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(mut self, mut map: M) -> Result<(), M::Error> {
        while let Some((name, value)) = map.next_entry::<BorrowedText<'a>, &'a RawValue>()? {
            (self.0)(name.0, value.get());
        }
        Ok(())
    }
}

/// The items of an array.
pub(crate) fn items(json: &str) -> Option<Vec<&str>> {
    let items =
        Vec::<&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(json)).ok()?;
    Some(items.into_iter().map(RawValue::get).collect())
}
