//! Keeps all digits of integers beyond 64 bits, which `serde_json` would round. In a [`Value`], such an integer is a string that begins
//! with a noncharacter. Its feature `arbitrary_precision` is no way out, because it would change the numbers of every other crate.

use std::cmp::Ordering;

use serde_json::{Number, Value};

use super::writer::whole;
use crate::json_text::JsonText;

const MARK: char = '\u{FDD0}';
/// Each integer beyond 64 bits has at least this many digits.
const DIGITS_MIN: usize = 19;

pub(super) fn parse(json: &[u8]) -> serde_json::Result<Value> {
    // A string that could pass for an integer has such digits too, unless they are escaped.
    let is_suspect = json.split(|byte| !byte.is_ascii_digit()).any(|run| run.len() >= DIGITS_MIN)
        || json.contains(&b'\\') && json.array_windows().any(|bytes| bytes == b"\\u003");
    match str::from_utf8(json) {
        Ok(text) if is_suspect => Ok(value_of(JsonText::parse(text)?)),
        Ok(text) => serde_json::from_str(text),
        Err(_) => serde_json::from_slice(json),
    }
}

fn value_of(text: JsonText) -> Value {
    match text {
        JsonText::Null => Value::Null,
        JsonText::Bool(value) => value.into(),
        JsonText::Number(literal) => match literal.parse::<Number>() {
            Ok(number) if number.is_f64() && is_wide(&literal) => format!("{MARK}{literal}").into(),
            number => number.ok().into(),
        },
        JsonText::String(text) => match text.strip_prefix(MARK).filter(|rest| is_wide(rest)) {
            Some(rest) => format!("{}{rest}", char::REPLACEMENT_CHARACTER).into(),
            None => text.into(),
        },
        JsonText::Array(items) => items.into_iter().map(value_of).collect(),
        JsonText::Object(members) => {
            members.into_iter().map(|(name, one)| (name, value_of(one))).collect()
        }
    }
}

fn is_wide(literal: &str) -> bool {
    let digits = literal.strip_prefix('-').unwrap_or(literal);
    digits.len() >= DIGITS_MIN && digits.bytes().all(|byte| byte.is_ascii_digit())
}

/// The sign and the digits of an integer beyond 64 bits.
pub(super) fn literal(value: &Value) -> Option<&str> {
    value.as_str()?.strip_prefix(MARK).filter(|rest| is_wide(rest))
}

/// The sign and the digits of any whole number.
pub(super) fn digits(value: &Value) -> Option<String> {
    literal(value).map(str::to_owned).or_else(|| Some(whole(value.as_number()?)?.to_string()))
}

/// Any number, rounded if need be.
pub(super) fn rounded(value: &Value) -> Option<Number> {
    value.as_number().cloned().or_else(|| literal(value)?.parse().ok())
}

/// Orders two whole numbers, of which at least one is beyond 64 bits.
pub(super) fn order(a: &Value, b: &Value) -> Option<Ordering> {
    literal(a).or(literal(b))?;
    let [a, b] = [digits(a)?, digits(b)?];
    Some(match (a.starts_with('-'), b.starts_with('-')) {
        (false, false) => (a.len(), a).cmp(&(b.len(), b)),
        (true, true) => (b.len(), b).cmp(&(a.len(), a)),
        (is_negative, _) => (!is_negative).cmp(&is_negative),
    })
}

#[cfg(test)]
mod tests {
    use super::super::JsonSchema;

    #[test]
    fn integers_are_judged_with_all_their_digits() {
        let [big, next] = ["100000000000000000000", "100000000000000000001"];
        for (rule, value, fits) in [
            (format!(r#"{{"maximum":{big}}}"#), next.to_owned(), false),
            (
                format!(r#"{{"maximum":{next},"type":"integer","maxLength":1}}"#),
                next.to_owned(),
                true,
            ),
            (format!(r#"{{"minimum":-{big}}}"#), format!("-{next}"), false),
            (format!(r#"{{"const":{next}}}"#), big.to_owned(), false),
            (r#"{"const":1e20}"#.to_owned(), big.to_owned(), true),
            (r#"{"uniqueItems":true}"#.to_owned(), format!("[{big},{next}]"), true),
            (r#"{"multipleOf":2}"#.to_owned(), next.to_owned(), false),
            (r#"{"type":"number"}"#.to_owned(), format!("\"\u{FDD0}{big}\""), false),
        ] {
            let (schema, _) = JsonSchema::parse(&rule, &[]).unwrap();
            assert_eq!(
                schema.validate(value.as_bytes(), &mut 1000).is_ok(),
                fits,
                "{rule}: {value}"
            );
        }
    }
}
