//! The names that the record name strategies use for the records of a schema.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use serde_json::Value;

use crate::{ParsedSchema, SchemaFormat};

/// Full names by Protobuf's message path. The other formats have at most one, with an empty path.
pub(super) type RecordNames = BTreeMap<Vec<i32>, String>;

pub(super) fn record_names(schema: &ParsedSchema) -> RecordNames {
    let json = || serde_json::from_str::<Value>(schema.canonical()).unwrap_or_default();
    let name = match schema.format() {
        SchemaFormat::Avro => avro_name(&json()),
        SchemaFormat::Json => json()["title"].as_str().map(str::to_owned),
        SchemaFormat::Protobuf => {
            let bytes = schema.serialized().and_then(|text| STANDARD.decode(text).ok());
            let file = bytes.and_then(|bytes| FileDescriptorProto::decode(&bytes[..]).ok());
            let (file, mut names) = (file.unwrap_or_default(), RecordNames::new());
            add_messages(&mut names, &[], file.package(), &file.message_type);
            return names;
        }
    };
    name.map(|name| (Vec::new(), name)).into_iter().collect()
}

fn avro_name(schema: &Value) -> Option<String> {
    let name = schema["name"].as_str().or(schema.as_str())?;
    let namespace = schema["namespace"].as_str().filter(|_| !name.contains('.'));
    Some(joined(namespace.unwrap_or_default(), name))
}

fn add_messages(names: &mut RecordNames, path: &[i32], scope: &str, messages: &[DescriptorProto]) {
    for (index, message) in (0..).zip(messages) {
        let (path, name) = ([path, &[index]].concat(), joined(scope, message.name()));
        add_messages(names, &path, &name, &message.nested_type);
        names.insert(path, name);
    }
}

fn joined(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}
