//! Reads a schema from a user's file, and guesses its type.

use std::io::Read;
use std::path::Path;

use ottla_config::parse::text::{Unmarked, decode};
use ottla_env::os::open_input;
use ottla_schema::SchemaFormat;
use ottla_schema::limits::MAX_SCHEMA_BYTES;
use serde_json::Value;

use crate::{CommandResult, Failure};

pub fn read_text(path: &Path) -> CommandResult<String> {
    let name = path.display().to_string();
    let mut bytes = Vec::new();
    let unreadable =
        |fault: &dyn std::fmt::Display| Failure::Input(format!("cannot read {name}: {fault}"));
    let file = open_input(if name == "-" { Path::new("/dev/stdin") } else { path });
    file.and_then(|file| file.take(MAX_SCHEMA_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| unreadable(&error))?;
    if bytes.len() > MAX_SCHEMA_BYTES {
        return Err(unreadable(&format_args!("a schema has at most {MAX_SCHEMA_BYTES} bytes")));
    }
    let text =
        decode(&name, &bytes, Unmarked::Utf8).map_err(|error| Failure::Input(error.to_string()))?;
    // With carriage returns alone as line ends, the first comment would extend over the rest of the file.
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Guesses the schema format from the file's name and content. The extension is not enough: Avro schemas are stored in `.json`
/// files too, and some texts are valid both as Avro and as JSON Schema.
pub fn guessed_format(path: &Path, text: &str) -> Option<SchemaFormat> {
    match path
        .extension()
        .and_then(|extension| extension.to_str())
        .map(str::to_ascii_lowercase)
        .as_deref()
    {
        Some("avsc" | "avro") => return Some(SchemaFormat::Avro),
        Some("proto") => return Some(SchemaFormat::Protobuf),
        _ => {}
    }
    let Ok(json) = serde_json::from_str::<Value>(text) else {
        // Choose the most likely format, so that its parser reports the syntax error with its line and column.
        let begins = |word| text.lines().any(|line| line.trim_start().starts_with(word));
        return match () {
            () if ["syntax", "edition", "message "].into_iter().any(begins) => {
                Some(SchemaFormat::Protobuf)
            }
            () if ["fields", "symbols"].iter().any(|key| text.contains(key))
                && !text.contains("$schema") =>
            {
                Some(SchemaFormat::Avro)
            }
            () => text.contains(['{', '[']).then_some(SchemaFormat::Json),
        };
    };
    let has = |keywords: &[&str]| keywords.iter().any(|keyword| json.get(keyword).is_some());
    if json.is_array()
        || json.is_string()
        || has(&["fields", "symbols", "size", "values", "logicalType"])
    {
        return Some(SchemaFormat::Avro);
    }
    let is_json = json["type"] == "object"
        || has(&["$schema", "$id", "$ref", "properties", "oneOf", "anyOf", "allOf"]);
    is_json.then_some(SchemaFormat::Json)
}
