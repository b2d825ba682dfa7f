//! Finds the type of a field of a Protobuf message.

use prost_reflect::Kind;

use super::compile::ProtobufSchema;
use crate::outline::{EmptyField, FieldKind, FieldOutline};

impl ProtobufSchema {
    pub(crate) fn outline(&self, path: &[i32], names: &[&str]) -> Option<FieldOutline> {
        let (mut kind, mut is_many) =
            (Kind::Message(self.messages_at(path).into_iter().next()?), false);
        for name in names {
            let message = kind.as_message()?;
            let field = match message.is_map_entry() {
                true => message.map_entry_value_field(),
                false if is_many => return None,
                false => message
                    .get_field_by_name(name)
                    .or_else(|| message.get_field_by_json_name(name))?,
            };
            (kind, is_many) = (field.kind(), field.is_list() || field.is_map());
        }
        let kind = if is_many { FieldKind::Nested } else { kind_of(&kind) };
        Some(FieldOutline { kind, when_empty: EmptyField::Absent })
    }
}

fn kind_of(kind: &Kind) -> FieldKind {
    match kind {
        Kind::Bool => FieldKind::Boolean,
        Kind::String | Kind::Bytes => FieldKind::Text,
        // A name or a number.
        Kind::Enum(_) => FieldKind::Any,
        Kind::Message(message) => match message.full_name().strip_prefix("google.protobuf.") {
            Some("Timestamp") => FieldKind::Instant,
            Some("Value") => FieldKind::Any,
            Some("BoolValue") => FieldKind::Boolean,
            Some("StringValue" | "BytesValue" | "Duration" | "FieldMask") => FieldKind::Text,
            Some(name) if name.ends_with("Value") && name != "ListValue" => FieldKind::Number,
            _ => FieldKind::Nested,
        },
        _ => FieldKind::Number,
    }
}
