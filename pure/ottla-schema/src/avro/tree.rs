//! The types of an Avro schema as a [`TypeTree`].

use ottla_trees::CollectTree;

use super::model::{AvroField, AvroSchema, AvroShape, AvroType, DecimalDigits};
use crate::type_tree::{FieldIdentity, RecordType, TypeTree, ValueType};

impl AvroSchema {
    pub(crate) fn type_tree(&self) -> TypeTree {
        let types = self.types.iter().map(type_of).collect();
        TypeTree { types, root: self.root, has_required_fields: true }
    }
}

fn type_of(this: &AvroType) -> ValueType {
    if let Some(time) = this.time {
        return ValueType::Time(time.kind);
    }
    if let Some(DecimalDigits { precision, scale }) = this.decimal {
        return ValueType::Decimal { precision, scale };
    }
    match &this.shape {
        AvroShape::Null => ValueType::Null,
        AvroShape::Boolean => ValueType::Boolean,
        AvroShape::Int => ValueType::Integer { bits: 32, is_signed: true },
        AvroShape::Long => ValueType::Integer { bits: 64, is_signed: true },
        AvroShape::Float => ValueType::Float,
        AvroShape::Double => ValueType::Double,
        AvroShape::Bytes | AvroShape::Fixed(_) => ValueType::Bytes,
        AvroShape::String
            if this
                .properties
                .iter()
                .any(|(name, value)| name == "logicalType" && value.as_str() == Some("uuid")) =>
        {
            ValueType::Uuid
        }
        AvroShape::String => ValueType::Text,
        AvroShape::Enum { symbols, .. } => {
            ValueType::Enum { symbols: symbols.clone(), is_open: false }
        }
        AvroShape::Array(items) => ValueType::List(*items),
        AvroShape::Map(values) => ValueType::Map(*values),
        AvroShape::Union(branches) => ValueType::Union(branches.clone()),
        AvroShape::Record { fields, .. } => {
            let identities = fields.iter().map(identity_of).collect();
            let fields = Vec::from_iter(fields.iter().map(|field| (field.name.clone(), field.of)));
            let by_name = fields.iter().cloned().collect_map();
            let name = this.label().to_owned();
            ValueType::Record(RecordType { name, fields, by_name, identities })
        }
    }
}

fn identity_of(field: &AvroField) -> FieldIdentity {
    if field.aliases.is_empty() {
        FieldIdentity::Name
    } else {
        FieldIdentity::Aliases(field.aliases.clone())
    }
}
