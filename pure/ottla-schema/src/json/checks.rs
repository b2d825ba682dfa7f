//! The JSON Schema keywords that have no subschemas, compiled for validating payloads.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt::Write as _;

use ottla_trees::{CollectTree, IndirectSort};
use serde_json::{Map, Number, Value};

use super::rules::order;
use super::wide;
use super::writer::whole;
use crate::error::SchemaError;
use crate::json_text::Quoted;

pub(super) enum KeywordCheck {
    /// The value of `type`, and its names as bits.
    Types(Value, u8),
    /// The `enum` keyword. It holds the canonical text (see `fingerprint`) of each allowed value.
    Among(BTreeSet<String>),
    /// A numeric limit, a test for the allowed results of comparing a number with it, and the words for a violation.
    Bound(Value, fn(Ordering) -> bool, &'static str),
    MultipleOf(Number),
    /// A limit on a length or a count. It holds the bit of the JSON type that it applies to, the limit, and the result of comparing
    /// a size with the limit that means a violation.
    Size(u8, u64, Ordering),
    Unique,
    /// The properties that an object must have. If the `Option` is set, they are required only when the object has that property.
    Required(Option<String>, Vec<String>),
}

const TYPE_NAMES: [&str; 7] = ["null", "boolean", "string", "array", "object", "number", "integer"];
const STRING: u8 = 1 << 2;
const ARRAY: u8 = 1 << 3;
const OBJECT: u8 = 1 << 4;

impl KeywordCheck {
    /// Compiles the keywords of one subschema into checks. `pattern` and the limits of `contains` are not handled here.
    pub(super) fn read_all(keywords: &Map<String, Value>) -> Result<Vec<Self>, SchemaError> {
        let mut checks = Vec::new();
        for (keyword, value) in keywords {
            Self::read(keyword, value, &mut checks).map_err(|wanted| {
                SchemaError::new(format_args!("invalid {keyword:?}: {value} is not {wanted}"))
            })?;
        }
        // Check the type first, because a wrong type makes the most useful error message.
        checks.indirect_sort_by_key(|check| !matches!(check, Self::Types(..)));
        checks.shrink_to_fit();
        Ok(checks)
    }

    fn read(keyword: &str, value: &Value, checks: &mut Vec<Self>) -> Result<(), &'static str> {
        let count = || count_of(value).ok_or("a whole number from 0 up");
        let size = |kind| {
            let refused =
                if keyword.starts_with("min") { Ordering::Less } else { Ordering::Greater };
            count().map(|limit| Self::Size(kind, limit, refused))
        };
        let bound = |allows, words| {
            wide::rounded(value)
                .map(|_| Self::Bound(value.clone(), allows, words))
                .ok_or("a number")
        };
        let check = match keyword {
            "type" => Self::Types(
                value.clone(),
                type_bits(value).ok_or("a type of JSON, or a list of them")?,
            ),
            "enum" => Self::Among(
                value.as_array().ok_or("an array")?.iter().map(fingerprint).collect_set(),
            ),
            "minimum" => bound(Ordering::is_ge, "less than the minimum of")?,
            "maximum" => bound(Ordering::is_le, "greater than the maximum of")?,
            "exclusiveMinimum" => bound(Ordering::is_gt, "less than or equal to the minimum of")?,
            "exclusiveMaximum" => {
                bound(Ordering::is_lt, "greater than or equal to the maximum of")?
            }
            "multipleOf" => {
                let step = wide::rounded(value).filter(|step| step.as_f64() > Some(0.0));
                Self::MultipleOf(step.ok_or("a number above 0")?)
            }
            "minLength" | "maxLength" => size(STRING)?,
            "minItems" | "maxItems" => size(ARRAY)?,
            "minProperties" | "maxProperties" => size(OBJECT)?,
            "minContains" | "maxContains" => return count().map(drop),
            "pattern" => return value.as_str().map(drop).ok_or("a string"),
            "uniqueItems" if value.as_bool().ok_or("true or false")? => Self::Unique,
            "required" => Self::Required(None, names(value)?),
            "dependentRequired" => {
                for (name, needed) in value.as_object().ok_or("an object")? {
                    checks.push(Self::Required(Some(name.clone()), names(needed)?));
                }
                return Ok(());
            }
            _ => return Ok(()),
        };
        checks.push(check);
        Ok(())
    }

    /// Returns whether the value passes this check, and the number of additional steps to charge against the work limit.
    pub(super) fn judge(&self, value: &Value) -> (bool, usize) {
        match (self, value) {
            (Self::Types(_, allowed), _) => (allowed & bits_of(value) != 0, 0),
            (Self::Among(allowed), _) => {
                let own = fingerprint(value);
                (allowed.contains(&own), own.len() / 8)
            }
            (Self::Bound(limit, allows, _), _) if bits_of(value) & 1 << 5 != 0 => {
                (order(value, limit).is_some_and(allows), 0)
            }
            (Self::MultipleOf(step), Value::Number(number)) => (divides(step, number), 8),
            (Self::MultipleOf(step), _) if let Some(digits) = wide::literal(value) => {
                let fits = match step.as_u64().map(u128::from) {
                    Some(step) => {
                        let digits = digits.chars().filter_map(|digit| digit.to_digit(10));
                        digits.fold(0, |rest, digit| (rest * 10 + u128::from(digit)) % step) == 0
                    }
                    None => wide::rounded(value).is_some_and(|number| divides(step, &number)),
                };
                (fits, digits.len())
            }
            (Self::Size(kind, limit, refused), _) if kind & bits_of(value) != 0 => {
                let (size, steps) = match value {
                    Value::String(text) => (text.chars().count(), text.len() / 64),
                    Value::Array(items) => (items.len(), 0),
                    _ => (value.as_object().map_or(0, Map::len), 0),
                };
                ((size as u64).cmp(limit) != *refused, steps)
            }
            (Self::Unique, Value::Array(items)) => {
                let mut steps = 0;
                let each = items.iter().map(fingerprint).inspect(|one| steps += 1 + one.len() / 8);
                (each.collect_set().len() == items.len(), steps)
            }
            (Self::Required(_, needed), _) => (self.missing(value).is_none(), needed.len() / 2),
            _ => (true, 0),
        }
    }

    /// Builds the error message for a value that fails this check. It never quotes the value, because the message may be logged.
    pub(super) fn refusal(&self, value: &Value) -> String {
        match self {
            Self::Types(names, _) => format!("the value is not of type {names}"),
            Self::Among(allowed) if allowed.is_empty() => "the schema allows no value here".into(),
            Self::Among(allowed) => {
                let some: Vec<_> = allowed.iter().take(20).map(String::as_str).collect();
                let more = if allowed.len() > some.len() { ", ..." } else { "" };
                format!("the value is not one of {}{more}", some.join(", "))
            }
            Self::Bound(limit, _, words) => format!("the value is {words} {}", fingerprint(limit)),
            Self::MultipleOf(step) => format!("the value is not a multiple of {step}"),
            Self::Size(kind, limit, refused) => {
                let parts = match *kind {
                    STRING => "characters",
                    ARRAY => "items",
                    _ => "properties",
                };
                let side = if refused.is_lt() { "fewer" } else { "more" };
                format!("the value has {side} than {limit} {parts}")
            }
            Self::Unique => "the value has an item twice".into(),
            Self::Required(..) => {
                format!(
                    "{} is a required property",
                    Quoted(self.missing(value).unwrap_or_default())
                )
            }
        }
    }

    fn missing(&self, value: &Value) -> Option<&str> {
        let (Self::Required(cause, needed), Value::Object(members)) = (self, value) else {
            return None;
        };
        let applies = cause.as_ref().is_none_or(|cause| members.contains_key(cause));
        needed
            .iter()
            .filter(|_| applies)
            .map(String::as_str)
            .find(|name| !members.contains_key(*name))
    }
}

pub(super) fn count_of(value: &Value) -> Option<u64> {
    let count = whole(&wide::rounded(value)?).filter(|count| *count >= 0)?;
    Some(count.try_into().unwrap_or(u64::MAX))
}

fn names(value: &Value) -> Result<Vec<String>, &'static str> {
    let each =
        |names: &Vec<Value>| names.iter().map(|name| name.as_str().map(str::to_owned)).collect();
    value.as_array().and_then(each).ok_or("an array of names")
}

fn type_bits(names: &Value) -> Option<u8> {
    let bit = |name: &Value| TYPE_NAMES.iter().position(|known| name == known).map(|at| 1 << at);
    match names {
        Value::Array(names) if !names.is_empty() => {
            names.iter().try_fold(0, |bits, name| Some(bits | bit(name)?))
        }
        name => bit(name),
    }
}

fn bits_of(value: &Value) -> u8 {
    match value {
        Value::Null => 1,
        Value::Bool(_) => 1 << 1,
        Value::String(_) if wide::literal(value).is_some() => 1 << 5 | 1 << 6,
        Value::String(_) => STRING,
        Value::Array(_) => ARRAY,
        Value::Object(_) => OBJECT,
        Value::Number(number) if number.as_f64().is_some_and(|real| real.fract() != 0.0) => 1 << 5,
        Value::Number(_) => 1 << 5 | 1 << 6,
    }
}

/// JSON text that is the same for equal values, such as `[1]` and `[1.0]`.
fn fingerprint(value: &Value) -> String {
    fn put(value: &Value, text: &mut String) -> std::fmt::Result {
        match value {
            Value::Array(items) => {
                text.push('[');
                for (index, item) in items.iter().enumerate() {
                    text.push_str(if index > 0 { "," } else { "" });
                    put(item, text)?;
                }
                text.write_char(']')
            }
            Value::Object(members) => {
                let mut members: Vec<_> = members.iter().collect();
                members.sort_by_key(|(name, _)| *name);
                text.push('{');
                for (index, (name, member)) in members.into_iter().enumerate() {
                    write!(text, "{}{}:", if index > 0 { "," } else { "" }, Quoted(name))?;
                    put(member, text)?;
                }
                text.write_char('}')
            }
            _ => match wide::digits(value) {
                Some(number) => write!(text, "{number}"),
                None => write!(text, "{value}"),
            },
        }
    }
    let mut text = String::new();
    let _infallible = put(value, &mut text);
    text
}

/// Divides the decimal digits, because steps such as 0.01 are not exact in binary.
fn divides(step: &Number, number: &Number) -> bool {
    let digits = |number: &Number| {
        if let Some(exact) = number.as_i128() {
            return Some((exact.unsigned_abs(), 0));
        }
        let text = format!("{:e}", number.as_f64()?.abs());
        let (digits, exponent) = text.split_once('e')?;
        let digits = digits.replace('.', "");
        Some((digits.parse().ok()?, exponent.parse::<i32>().ok()? + 1 - digits.len() as i32))
    };
    let Some(((step, low), (number, high))) = digits(step).zip(digits(number)) else {
        return false;
    };
    if high >= low {
        // A 64-bit divisor has at most 64 factors of 2 or 5, so more powers of ten cannot change the result.
        return (0..(high - low).min(64)).fold(number % step, |rest, _| rest * 10 % step) == 0;
    }
    let scaled = 10_u128.checked_pow(high.abs_diff(low)).and_then(|scale| scale.checked_mul(step));
    scaled.map_or(number == 0, |step| number % step == 0)
}
