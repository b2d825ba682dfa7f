//! The compatibility rules of JSON Schema, and the comparison of limits.

use std::cmp::Ordering;

use serde_json::Value;

use super::keywords::Subschema;
use super::wide;
use super::writer::{ARRAY, INTEGER, NUMBER, OBJECT, STRING, WrittenValues, whole};
use crate::incompatibility::Rule;

/// The keywords of `reader` that limit a number, a length or a count more than the writer does.
pub(super) fn narrower_limits(reader: &Subschema, written: &WrittenValues<'_>) -> Vec<String> {
    let narrower =
        reader.checks.iter().filter(|(keyword, limit)| !keeps_limit(keyword, limit, written));
    narrower.map(|(keyword, limit)| format!("{keyword:?}: {limit}")).collect()
}

fn keeps_limit(keyword: &str, limit: &Value, written: &WrittenValues<'_>) -> bool {
    let kind = match keyword {
        "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf" => NUMBER,
        "minLength" | "maxLength" | "pattern" => STRING,
        "minItems" | "maxItems" | "minContains" | "maxContains" | "uniqueItems" => ARRAY,
        "minProperties" | "maxProperties" => OBJECT,
        _ => return true,
    };
    let some = |keyword, fits: fn(Ordering) -> bool| {
        written.checks(keyword).any(|theirs| order(theirs, limit).is_some_and(fits))
    };
    written.kinds & kind == 0
        || match keyword {
            "minimum" => {
                some("minimum", Ordering::is_ge) || some("exclusiveMinimum", Ordering::is_ge)
            }
            "maximum" => {
                some("maximum", Ordering::is_le) || some("exclusiveMaximum", Ordering::is_le)
            }
            "exclusiveMinimum" => {
                some("minimum", Ordering::is_gt) || some(keyword, Ordering::is_ge)
            }
            "exclusiveMaximum" => {
                some("maximum", Ordering::is_lt) || some(keyword, Ordering::is_le)
            }
            "multipleOf" => {
                written.checks(keyword).any(|theirs| is_multiple(theirs, limit))
                    || written.kinds & NUMBER == INTEGER && is_multiple(&1.into(), limit)
            }
            "pattern" | "uniqueItems" => {
                limit == false || written.checks(keyword).any(|theirs| theirs == limit)
            }
            _ if keyword.starts_with("min") => limit == 0 || some(keyword, Ordering::is_ge),
            _ => some(keyword, Ordering::is_le),
        }
}

pub(super) fn order(a: &Value, b: &Value) -> Option<Ordering> {
    if let Some(order) = wide::order(a, b) {
        return Some(order);
    }
    let [a, b] = [wide::rounded(a)?, wide::rounded(b)?];
    match (whole(&a), whole(&b)) {
        (Some(a), Some(b)) => Some(a.cmp(&b)),
        _ => a.as_f64()?.partial_cmp(&b.as_f64()?),
    }
}

fn is_multiple(number: &Value, of: &Value) -> bool {
    if let (Some(number), Some(of)) = (number.as_u64(), of.as_u64()) {
        return number.is_multiple_of(of);
    }
    // Allow a rounding error, because `multipleOf` values such as 0.1 are not exact in binary.
    let real = |value| wide::rounded(value)?.as_f64();
    let ratio = real(number).zip(real(of)).map_or(0.5, |(number, of)| number / of);
    (ratio - ratio.round()).abs() <= ratio * 4.0 * f64::EPSILON
}

pub(super) const TYPE_NARROWED: Rule = Rule {
    name: "TYPE_NARROWED",
    for_new_reader: "Keep the old type among the allowed ones",
    for_new_writer: "Keep the type as it was, and use a new property for the new type",
};
pub(super) const ENUM_NARROWED: Rule = Rule {
    name: "ENUM_ARRAY_NARROWED",
    for_new_reader: "Keep every value that was allowed",
    for_new_writer: "Allow no new value, or use the level BACKWARD",
};
pub(super) const LIMIT_NARROWED: Rule = Rule {
    name: "LIMIT_NARROWED",
    for_new_reader: "Keep the limit as it was, or loosen it",
    for_new_writer: "Keep the limit, or tighten it",
};
pub(super) const REQUIRED_ADDED: Rule = Rule {
    name: "REQUIRED_ATTRIBUTE_ADDED",
    for_new_reader: "Leave the property out of \"required\", or give it a \"default\"",
    for_new_writer: "Keep the property required, or first register a version that gives it a \"default\"",
};
pub(super) const DEPENDENCY_ADDED: Rule = Rule {
    name: "DEPENDENCY_ADDED",
    for_new_reader: "Leave the dependency out",
    for_new_writer: "Keep the dependency",
};
pub(super) const ADDED_TO_OPEN: Rule = Rule {
    name: "PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
    for_new_reader: "Objects can only grow if they have \"additionalProperties\": false. Register a version with that and the new \
        property under the level NONE once, or use the level FORWARD",
    for_new_writer: "Keep the property, or set \"additionalProperties\": false",
};
pub(super) const REMOVED_FROM_CLOSED: Rule = Rule {
    name: "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
    for_new_reader: "Keep the property, or allow additional properties",
    for_new_writer: "Leave the property out, or use the level BACKWARD",
};
pub(super) const CLOSED: Rule = Rule {
    name: "ADDITIONAL_PROPERTIES_REMOVED",
    for_new_reader: "Keep additional properties allowed, or register this change under the level NONE",
    for_new_writer: "Keep \"additionalProperties\": false",
};
pub(super) const SUM_NARROWED: Rule = Rule {
    name: "SUM_TYPE_NARROWED",
    for_new_reader: "Keep every branch of oneOf and anyOf, and do not narrow one",
    for_new_writer: "Add no branch to oneOf or anyOf, and do not widen one",
};
pub(super) const CONDITION_CHANGED: Rule =
    Rule::symmetric("CONDITION_CHANGED", "Keep that keyword as it was");
