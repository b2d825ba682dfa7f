//! JSON that keeps the order of members and the digits of numbers. `serde_json` parses it, to at most 127 levels.

use std::collections::BTreeMap;
use std::fmt::{self, Write};

use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::error::PayloadError;
use crate::limits::{MAX_JSON_OBJECTS, MAX_JSON_VALUES};

/// A JSON value as it was written.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum JsonText {
    Null,
    Bool(bool),
    Number(String),
    String(String),
    Array(Vec<JsonText>),
    Object(JsonMembers),
}

pub(crate) type JsonMembers = Vec<(String, JsonText)>;

impl JsonText {
    pub(crate) fn parse(text: &str) -> Result<Self, serde_json::Error> {
        let mut deserializer = serde_json::Deserializer::from_str(text);
        let value = Literals { rest: text }.deserialize(&mut deserializer)?;
        deserializer.end().map(|()| value)
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Self> {
        let Self::Object(members) = self else { return None };
        members.iter().find(|(key, _)| key == name).map(|(_, value)| value)
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    /// The same value with the members of every object in the order of their names.
    pub(crate) fn sorted(&self) -> Self {
        match self {
            Self::Array(items) => Self::Array(items.iter().map(Self::sorted).collect()),
            Self::Object(members) => {
                let mut members: JsonMembers =
                    members.iter().map(|(key, value)| (key.clone(), value.sorted())).collect();
                members.sort_by(|a, b| a.0.cmp(&b.0));
                Self::Object(members)
            }
            scalar => scalar.clone(),
        }
    }

    /// Appends the value with one member a line. An array of scalars stays in one line.
    pub(crate) fn write_indented(&self, out: &mut String, level: usize) {
        let (lines, [open, close]): (Vec<_>, _) = match self {
            Self::Object(members) if !members.is_empty() => (
                members.iter().map(|(key, value)| (format!("{}: ", Quoted(key)), value)).collect(),
                ['{', '}'],
            ),
            Self::Array(items)
                if items.iter().any(|item| matches!(item, Self::Array(_) | Self::Object(_))) =>
            {
                (items.iter().map(|item| (String::new(), item)).collect(), ['[', ']'])
            }
            flat => return out.push_str(&flat.to_string()),
        };
        for (index, (label, value)) in lines.into_iter().enumerate() {
            out.push_str(&format!(
                "{}\n{}{label}",
                if index == 0 { open } else { ',' },
                "  ".repeat(level + 1)
            ));
            value.write_indented(out, level + 1);
        }
        out.push_str(&format!("\n{}{close}", "  ".repeat(level)));
    }

    /// The kind of value, for messages.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "a boolean",
            Self::Number(_) => "a number",
            Self::String(_) => "a string",
            Self::Array(_) => "an array",
            Self::Object(_) => "an object",
        }
    }
}

impl From<&str> for JsonText {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

/// Prints without white space.
impl fmt::Display for JsonText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |index| if index == 0 { "" } else { "," };
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Number(digits) => f.write_str(digits),
            Self::String(text) => Quoted(text).fmt(f),
            Self::Array(items) => {
                f.write_char('[')?;
                items
                    .iter()
                    .enumerate()
                    .try_for_each(|(index, item)| write!(f, "{}{item}", comma(index)))?;
                f.write_char(']')
            }
            Self::Object(members) => {
                f.write_char('{')?;
                for (index, (key, value)) in members.iter().enumerate() {
                    write!(f, "{}{}:{value}", comma(index), Quoted(key))?;
                }
                f.write_char('}')
            }
        }
    }
}

/// Displays a text as a JSON string.
pub(crate) struct Quoted<'a>(pub(crate) &'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self.0).map_err(|_| fmt::Error)?)
    }
}

/// Length of the string at the start of `text`, with both quotes.
pub(crate) fn string_length(text: &[u8]) -> usize {
    let mut at = 1;
    while at < text.len() && text[at] != text[0] {
        at += if text[at] == b'\\' { 2 } else { 1 };
    }
    text.len().min(at + 1)
}

/// Length of the `//` or `/*` comment at the start of `text`, if there is one.
pub(crate) fn comment_length(text: &[u8]) -> Option<usize> {
    match text {
        [b'/', b'/', ..] => Some(text.iter().position(|byte| *byte == b'\n').unwrap_or(text.len())),
        [b'/', b'*', rest @ ..] => {
            Some(rest.windows(2).position(|pair| pair == b"*/").map_or(text.len(), |at| at + 4))
        }
        _ => None,
    }
}

/// Scans the text alongside the JSON parser to get the exact digits of each number, which the parser would round.
struct Literals<'a> {
    rest: &'a str,
}

impl Literals<'_> {
    fn next_number(&mut self) -> JsonText {
        let bytes = self.rest.as_bytes();
        let mut start = 0;
        while start < bytes.len() && !matches!(bytes[start], b'-' | b'0'..=b'9') {
            start += if bytes[start] == b'"' { string_length(&bytes[start..]) } else { 1 };
        }
        let length = bytes[start..]
            .iter()
            .take_while(|byte| byte.is_ascii_digit() || b"+-.eE".contains(byte))
            .count();
        let digits = self.rest[start..start + length].to_owned();
        self.rest = &self.rest[start + length..];
        JsonText::Number(digits)
    }
}

impl<'de> DeserializeSeed<'de> for &mut Literals<'_> {
    type Value = JsonText;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<JsonText, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Literals<'_> {
    type Value = JsonText;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<JsonText, E> {
        Ok(JsonText::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<JsonText, E> {
        Ok(JsonText::Bool(value))
    }

    fn visit_i64<E>(self, _: i64) -> Result<JsonText, E> {
        Ok(self.next_number())
    }

    fn visit_u64<E>(self, _: u64) -> Result<JsonText, E> {
        Ok(self.next_number())
    }

    fn visit_f64<E>(self, _: f64) -> Result<JsonText, E> {
        Ok(self.next_number())
    }

    fn visit_str<E>(self, text: &str) -> Result<JsonText, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut source: A) -> Result<JsonText, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = source.next_element_seed(&mut *self)? {
            items.push(item);
        }
        Ok(JsonText::Array(items))
    }

    /// If an object has two members with the same name, the last one counts, as in the parsers of clients.
    fn visit_map<A: MapAccess<'de>>(self, mut source: A) -> Result<JsonText, A::Error> {
        let mut members = JsonMembers::new();
        let mut places = BTreeMap::new();
        while let Some(key) = source.next_key::<String>()? {
            let value = source.next_value_seed(&mut *self)?;
            let place = *places.entry(key.clone()).or_insert(members.len());
            match members.get_mut(place) {
                Some(member) => member.1 = value,
                None => members.push((key, value)),
            }
        }
        Ok(JsonText::Object(members))
    }
}

/// Checks the number of values and objects in a payload before it is parsed, because parsed JSON can take a hundred times the
/// memory of its text.
pub(crate) fn check_counts(payload: &[u8]) -> Result<(), PayloadError> {
    if payload.len() <= MAX_JSON_OBJECTS {
        return Ok(());
    }
    let mut values = 0;
    let mut objects = 0;
    let mut at = 0;
    while let Some(byte) = payload.get(at) {
        values += usize::from(matches!(byte, b',' | b'[' | b'{'));
        objects += usize::from(*byte == b'{');
        if values > MAX_JSON_VALUES || objects > MAX_JSON_OBJECTS {
            return Err(PayloadError::new(format_args!(
                "the JSON has over {MAX_JSON_VALUES} values or {MAX_JSON_OBJECTS} objects"
            )));
        }
        at += if *byte == b'"' { string_length(&payload[at..]) } else { 1 };
    }
    Ok(())
}

/// The parser's complaint with its line and column, and with the cause where the parser does not name it.
pub fn syntax_fault(text: &str, error: &serde_json::Error) -> String {
    let line = error.line();
    let column = error.column();
    let rest = text.split('\n').nth(line.saturating_sub(1)).unwrap_or_default().as_bytes();
    let cause = match rest.get(column.saturating_sub(1)..).unwrap_or_default() {
        _ if error.to_string().starts_with("recursion") => "; the limit is 127 levels",
        [b'/', b'/' | b'*', ..] | [b'#', ..] => "; JSON has no comments",
        [b'\'', ..] => "; JSON has strings only in double quotes",
        _ => "",
    };
    format!("{error}{cause}")
}
