//! Checks the fields and parameters that a registry route does not support. If one may change the result, the request is rejected
//! and the error names it. Any other is ignored, with a `Warning` header.

use std::collections::BTreeMap;

use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use serde_json::value::RawValue;

/// The maximum number of names in a warning, and the maximum number of characters in each.
const NAMED_MAX: usize = 8;
const NAME_CHARS_MAX: usize = 64;
/// Fields of a response that tools send back along with a schema.
const ECHOED: [&str; 5] = ["subject", "guid", "ts", "deleted", "maxId"];
/// Confluent's fields and parameters for tags inside a schema's text, which Ottla does not support.
const OF_TAGS: [&str; 5] =
    ["schemaTagsToAdd", "schemaTagsToRemove", "propagateSchemaTags", "schemaTags", "findTags"];

/// The members of a body.
pub(super) type BodyMembers<'a> = BTreeMap<String, &'a RawValue>;

/// Checks the unknown fields of a request body, and returns the names of those that are ignored.
pub(super) fn check_body(members: &BodyMembers<'_>, known: &[&str]) -> HttpResult<Vec<String>> {
    let given = members.iter().map(|(name, value)| (name.as_str(), value.get()));
    let given: Vec<_> = given.filter(|(name, _)| !ECHOED.contains(name)).collect();
    let ignored = validate(&given, known, (422, "field"))?;
    match ignored.first() {
        Some(name) if !members.keys().any(|name| known.contains(&name.as_str())) => {
            Err(HttpError::new(
                422,
                format!("the field {name:?} is unknown: the fields here are {}", known.join(", ")),
            ))
        }
        _ => Ok(ignored),
    }
}

/// `rows` has the name and the type of each known parameter. Returns the names that are ignored.
pub(super) fn check_query(call: &HttpCall, rows: &[(&str, &str, &str)]) -> HttpResult<Vec<String>> {
    let pairs =
        call.head.uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    let given: Vec<_> = pairs
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
        .map(|(name, value)| (canonical_name(name), value))
        .collect();
    for (name, value) in &given {
        let is_flag = rows.iter().any(|(own, kind, _)| own == name && *kind == "boolean");
        // Python's clients write `True`, and `None` for no value.
        if is_flag && !["true", "false", "0", "none", ""].contains(&&*value.to_ascii_lowercase()) {
            return Err(HttpError::new(400, format!("the parameter {name} takes true or false")));
        }
    }
    validate(&given, &rows.iter().map(|(name, ..)| *name).collect::<Vec<_>>(), (400, "parameter"))
}

/// Confluent's client for Python spells two parameters in its own way.
fn canonical_name(name: &str) -> &str {
    match name {
        "deleted_only" => "deletedOnly",
        "reference_format" => "referenceFormat",
        other => other,
    }
}

fn validate(
    given: &[(&str, &str)],
    known: &[&str],
    (code, kind): (u32, &str),
) -> HttpResult<Vec<String>> {
    let mut ignored = Vec::new();
    for (name, value) in given.iter().filter(|(name, _)| !known.contains(name)) {
        // Empty values have no effect, and clients send them for every option that they know.
        if matches!(*value, "" | "null" | "[]" | "{}") || value.eq_ignore_ascii_case("false") {
            continue;
        }
        let name: String = name.chars().take(NAME_CHARS_MAX).collect();
        let spelled = normalize(&name);
        let is_absent = |own: &&&str| given.iter().all(|(name, _)| name != *own);
        let meant = known.iter().find(|own| normalize(own) == spelled).filter(is_absent);
        // A misspelled field with the value `"AVRO"` is harmless, because Avro is the default schema type.
        let meant = meant.filter(|_| *value != "\"AVRO\"");
        let advice = match meant {
            _ if OF_TAGS.contains(&&*name) => {
                "write tags into the schema or its metadata".to_owned()
            }
            Some(own) => format!("write {own}, or leave it out"),
            None if spelled == "dryrun" => {
                "the change would be made; /compatibility checks a schema without storing it"
                    .to_owned()
            }
            None => {
                ignored.extend((ignored.len() < NAMED_MAX).then_some(name));
                continue;
            }
        };
        return Err(HttpError::new(
            code,
            format!("the {kind} {name:?} is not supported: {advice}"),
        ));
    }
    Ok(ignored)
}

/// Normalizes a name: lower case, without punctuation and without a plural ending.
fn normalize(name: &str) -> String {
    let normalize: String = name.chars().filter(char::is_ascii_alphanumeric).collect();
    normalize.to_ascii_lowercase().trim_end_matches('s').to_owned()
}
