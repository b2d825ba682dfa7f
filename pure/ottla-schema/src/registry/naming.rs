//! The names that the record name strategies use for the records of a schema.

use serde_json::Value;

use super::stored::StoredSchema;
use crate::{ParsedSchema, SchemaFormat};

/// Returns the record names that a payload can have. There can be several only in Protobuf, where a message path may be ambiguous.
pub(super) fn record_names(
    stored: &StoredSchema,
    parsed: &ParsedSchema,
    path: &[i32],
) -> Vec<String> {
    match parsed.format() {
        SchemaFormat::Protobuf => parsed.message_names(path),
        _ => stored.name.get_or_init(|| first_record_name(parsed)).iter().cloned().collect(),
    }
}

/// The full name of an Avro type, the title of a JSON Schema, or the full name of the first Protobuf message.
pub fn first_record_name(schema: &ParsedSchema) -> Option<String> {
    let json = || serde_json::from_str::<Value>(schema.canonical()).unwrap_or_default();
    match schema.format() {
        SchemaFormat::Avro => avro_name(&json()),
        SchemaFormat::Json => json()["title"].as_str().map(str::to_owned),
        SchemaFormat::Protobuf => schema.message_names(&[]).into_iter().next(),
    }
}

fn avro_name(schema: &Value) -> Option<String> {
    let name = schema["name"].as_str().or(schema.as_str())?;
    let namespace =
        schema["namespace"].as_str().filter(|own| !own.is_empty() && !name.contains('.'));
    Some(namespace.map_or(name.to_owned(), |namespace| format!("{namespace}.{name}")))
}
