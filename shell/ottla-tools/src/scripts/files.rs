//! Files that a command line names, in the encodings that editors and shells write.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read};
use std::path::Path;

use ottla_client::TopicPartition;
use ottla_config::parse::text::{Unmarked, decode};
use ottla_env::os::{open_input, read_input};
use serde_json::Value;

use crate::outside;
use crate::scripts::error::{ScriptOutcome, fail};

/// Largest list of partitions, offsets or payloads.
const FILE_BYTES_MAX: u64 = 256 << 20;

pub(crate) fn open(path: &str) -> ScriptOutcome<impl Read + use<>> {
    open_input(Path::new(path)).or_else(|error| fail(format!("cannot open {path}: {error}")))
}

pub(crate) fn bytes(path: &str, limit: u64) -> ScriptOutcome<Vec<u8>> {
    read_input(Path::new(path), limit).or_else(|error| unreadable(path, &error))
}

pub(crate) fn text(path: &str) -> ScriptOutcome<String> {
    decoded(path, &bytes(path, FILE_BYTES_MAX)?)
}

/// The text of a file with settings or keys. Several flags may name the same pipe.
pub(crate) fn settings(path: &str) -> ScriptOutcome<String> {
    decoded(
        path,
        &outside::read_settings(Path::new(path)).or_else(|error| unreadable(path, &error))?,
    )
}

fn decoded(path: &str, bytes: &[u8]) -> ScriptOutcome<String> {
    decode(path, bytes, Unmarked::Latin1).or_else(|error| fail(error.to_string()))
}

fn unreadable<T>(path: &str, error: &std::io::Error) -> ScriptOutcome<T> {
    let is_closed = matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied);
    fail(format!("cannot {} {path}: {error}", if is_closed { "open" } else { "read" }))
}

/// The entries of a JSON file of the form `{"version": 1, "LIST": [...]}`.
pub(crate) fn entries(path: &str, list: &str) -> ScriptOutcome<Vec<Value>> {
    // Kafka accepts a comma after the JSON document, which is left over if the document was copied out of a list.
    let document: Value = serde_json::from_str(text(path)?.trim_end().trim_end_matches(','))
        .map_err(|error| format!("{path} is not valid JSON: {error}"))?;
    if let Some(version) = document.get("version").filter(|version| **version != 1) {
        return fail(format!("{path} has version {version}, but only version 1 is known"));
    }
    let entries = document[list].as_array().filter(|entries| !entries.is_empty());
    Ok(entries
        .cloned()
        .ok_or_else(|| format!("{path} needs a list \"{list}\" with at least one entry"))?)
}

/// The list `partitions` of a JSON file. `rest` reads the other fields of an entry, which `shape` shows to the user.
pub(crate) fn partitions<T>(
    path: &str,
    shape: &str,
    rest: impl Fn(&Value) -> Option<T>,
) -> ScriptOutcome<BTreeMap<TopicPartition, T>> {
    let read = |entry: &Value| {
        Some((
            TopicPartition::new(entry["topic"].as_str()?.to_owned(), integer(&entry["partition"])?),
            rest(entry)?,
        ))
    };
    let mut found = BTreeMap::new();
    for entry in entries(path, "partitions")? {
        let Some((partition, rest)) = read(&entry) else {
            return fail(format!(
                r#"{path}: {entry} must have the form {{"topic":"t","partition":0{shape}}}"#
            ));
        };
        if found.insert(partition.clone(), rest).is_some() {
            return fail(format!("{path} lists {partition} more than once"));
        }
    }
    Ok(found)
}

pub(crate) fn integer(value: &Value) -> Option<i32> {
    value.as_i64()?.try_into().ok()
}
