//! The name that the strategies RECORD_NAME and TOPIC_RECORD_NAME put into a subject.

use ottla_schema::{ParsedSchema, SchemaFormat};
use serde::Deserialize;

#[derive(Deserialize, Default)]
struct SchemaHead {
    name: Option<String>,
    namespace: Option<String>,
    title: Option<String>,
}

/// The full name of an Avro type, the title of a JSON Schema, or the full name of the first Protobuf message.
pub(super) fn record_name(schema: &ParsedSchema) -> Option<String> {
    let text = schema.canonical();
    let head = || serde_json::from_str::<SchemaHead>(text).unwrap_or_default();
    // In Protobuf's canonical text, only top-level statements are not indented.
    let statement = |keyword: &str| {
        let rest = text.lines().find_map(|line| line.strip_prefix(keyword))?;
        rest.split([' ', ';']).next().map(str::to_owned)
    };
    let (scope, name) = match schema.format() {
        SchemaFormat::Json => return head().title,
        SchemaFormat::Protobuf => (statement("package "), statement("message ")?),
        SchemaFormat::Avro => {
            let SchemaHead { name, namespace, .. } = head();
            (namespace, name.or_else(|| serde_json::from_str(text).ok())?)
        }
    };
    let scope = scope.filter(|scope| !scope.is_empty() && !name.contains('.'));
    Some(scope.map_or(name.clone(), |scope| format!("{scope}.{name}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_format_names_its_record_as_the_serializers_do() {
        use SchemaFormat::{Avro, Json, Protobuf};
        for (format, text, expected) in [
            (Avro, r#"{"type":"record","name":"a.b.R","fields":[]}"#, Some("a.b.R")),
            (Avro, r#"{"type":"fixed","name":"F","size":1}"#, Some("F")),
            (Avro, r#""int""#, Some("int")),
            (Json, r#"{"title":"Order"}"#, Some("Order")),
            (Json, "true", None),
            (Protobuf, "package a.b; enum E { X = 0; } message M { message N {} }", Some("a.b.M")),
            (Protobuf, "message M {} message A {}", Some("M")),
        ] {
            let schema = ParsedSchema::parse(format, text, &[]).unwrap();
            assert_eq!(record_name(&schema).as_deref(), expected, "{text}");
        }
    }
}
