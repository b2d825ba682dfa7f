//! Files that a command line names, in the encodings that editors and shells write.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use ottla_client::TopicPartition;
use ottla_config::parse::text::{Unmarked, decode};
use ottla_env::os::open_input;
use serde_json::Value;

use crate::scripts::error::{ScriptOutcome, fail};

/// Largest file that is read.
pub(crate) const FILE_BYTES_MAX: u64 = 256 << 20;

pub(crate) fn open(path: &str) -> ScriptOutcome<impl Read + use<>> {
    open_input(Path::new(path)).or_else(|error| fail(format!("cannot open {path}: {error}")))
}

pub(crate) fn bytes(path: &str) -> ScriptOutcome<Vec<u8>> {
    let mut bytes = Vec::new();
    match open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes) {
        Ok(count) if count as u64 <= FILE_BYTES_MAX => Ok(bytes),
        Ok(_) => fail(format!("{path} is larger than {} MiB", FILE_BYTES_MAX >> 20)),
        Err(error) => fail(format!("cannot read {path}: {error}")),
    }
}

pub(crate) fn text(path: &str) -> ScriptOutcome<String> {
    decode(path, &bytes(path)?, Unmarked::Latin1).or_else(|error| fail(error.to_string()))
}

/// The entries of a JSON file of the form `{"version": 1, "LIST": [...]}`.
pub(crate) fn entries(path: &str, list: &str) -> ScriptOutcome<Vec<Value>> {
    // Kafka takes a comma after the document, as one that was copied out of a list has it.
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
