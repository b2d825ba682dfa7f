//! The types of a Protobuf message as a [`TypeTree`].

use std::collections::BTreeMap;

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::compile::ProtobufSchema;
use crate::calendar::TimeKind;
use crate::type_tree::{FieldIdentity, RecordType, TypeTree, ValueType};

impl ProtobufSchema {
    pub(crate) fn type_tree(&self, path: &[i32]) -> Option<TypeTree> {
        let mut builder = TypeTreeBuilder::default();
        let root = builder.single(Kind::Message(self.messages_at(path).into_iter().next()?));
        while let Some((at, message)) = builder.pending.pop() {
            let name = message.full_name().to_owned();
            let mut record = RecordType { name, ..RecordType::default() };
            for field in message.fields() {
                let of = builder.field(&field);
                record.fields.push((field.name().to_owned(), of));
                record.identities.push(FieldIdentity::Number(field.number()));
                record.by_name.entry(field.json_name().to_owned()).or_insert(of);
                record.by_name.insert(field.name().to_owned(), of);
            }
            builder.types[at] = ValueType::Record(record);
        }
        Some(TypeTree { types: builder.types, root, has_required_fields: false })
    }
}

#[derive(Default)]
struct TypeTreeBuilder {
    types: Vec<ValueType>,
    /// The index of each message and enum in the tree's table of types, by its full name.
    named: BTreeMap<String, usize>,
    /// Messages that have an index in the table, but whose fields are not added yet. This list avoids recursion, because a chain of
    /// messages may be very long.
    pending: Vec<(usize, MessageDescriptor)>,
}

impl TypeTreeBuilder {
    fn field(&mut self, field: &FieldDescriptor) -> usize {
        let many = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                ValueType::Map(self.single(entry.map_entry_value_field().kind()))
            }
            kind if field.is_list() => ValueType::List(self.single(kind)),
            kind => return self.single(kind),
        };
        self.types.push(many);
        self.types.len() - 1
    }

    fn single(&mut self, kind: Kind) -> usize {
        let new = self.types.len();
        let name = match &kind {
            Kind::Message(message) => Some(message.full_name()),
            Kind::Enum(of) => Some(of.full_name()),
            _ => None,
        };
        let at = name.map_or(new, |name| *self.named.entry(name.to_owned()).or_insert(new));
        if at == new {
            let of = type_of(&kind);
            if let (Kind::Message(message), ValueType::Record(_)) = (kind, &of) {
                self.pending.push((at, message));
            }
            self.types.push(of);
        }
        at
    }
}

/// Maps a Protobuf type to a value type. For an ordinary message it returns a record type whose fields are still empty.
fn type_of(kind: &Kind) -> ValueType {
    let integer = |bits, is_signed| ValueType::Integer { bits, is_signed };
    match kind {
        Kind::Bool => ValueType::Boolean,
        Kind::String => ValueType::Text,
        Kind::Bytes => ValueType::Bytes,
        Kind::Float => ValueType::Float,
        Kind::Double => ValueType::Double,
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => integer(32, true),
        Kind::Uint32 | Kind::Fixed32 => integer(32, false),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => integer(64, true),
        Kind::Uint64 | Kind::Fixed64 => integer(64, false),
        Kind::Enum(of) => {
            let symbols = of.values().map(|value| value.name().to_owned()).collect();
            ValueType::Enum { symbols, is_open: true }
        }
        Kind::Message(message) => match message.full_name().strip_prefix("google.protobuf.") {
            Some("Timestamp") => ValueType::Time(TimeKind::Instant),
            Some("Duration") => ValueType::Duration,
            Some("Value") => ValueType::Json,
            Some("Struct" | "ListValue" | "Any") => ValueType::Document,
            Some("BoolValue") => ValueType::Boolean,
            Some("StringValue" | "FieldMask") => ValueType::Text,
            Some("BytesValue") => ValueType::Bytes,
            Some("FloatValue") => ValueType::Float,
            Some("DoubleValue") => ValueType::Double,
            Some("Int32Value") => integer(32, true),
            Some("UInt32Value") => integer(32, false),
            Some("Int64Value") => integer(64, true),
            Some("UInt64Value") => integer(64, false),
            _ => ValueType::Record(RecordType::default()),
        },
    }
}
