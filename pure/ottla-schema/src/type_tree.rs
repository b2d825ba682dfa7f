//! The types of a schema, in terms that do not depend on its format.

use std::collections::BTreeMap;

use crate::calendar::TimeKind;
use crate::outline::{EmptyField, FieldKind, FieldOutline};

/// The type of a payload and of all values in it. A type names others by their position, because it may contain itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypeTree {
    pub types: Vec<ValueType>,
    pub root: usize,
    /// Whether a record must have a value for each field. That is true in Avro, while Protobuf may leave any field out.
    pub has_required_fields: bool,
}

/// Plain `usize` fields are positions in [`TypeTree::types`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ValueType {
    Null,
    Boolean,
    Integer {
        bits: u8,
        is_signed: bool,
    },
    Float,
    Double,
    Decimal {
        precision: usize,
        scale: usize,
    },
    Text,
    Uuid,
    Bytes,
    /// An open enum also takes numbers that have no symbol.
    Enum {
        symbols: Vec<String>,
        is_open: bool,
    },
    Time(TimeKind),
    Duration,
    List(usize),
    /// A map with text keys. The number is the index of the values' type.
    Map(usize),
    Record(RecordType),
    Union(Vec<usize>),
    /// An object or an array whose content the schema does not describe.
    Document,
    /// Any value of JSON.
    Json,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RecordType {
    /// The full name. It is empty in JSON Schema.
    pub name: String,
    /// The name and the type of each field, in the order of the schema.
    pub fields: Vec<(String, usize)>,
    /// The index of the field's type for each name that JSON may use. A Protobuf field has two names: its declared name and its
    /// JSON name.
    pub by_name: BTreeMap<String, usize>,
    /// One for each of `fields`.
    pub identities: Vec<FieldIdentity>,
}

/// How a format recognizes a field that has another name in another version of its record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum FieldIdentity {
    /// The field has only its name.
    #[default]
    Name,
    /// Protobuf's field number.
    Number(u32),
    /// Avro's former names of the field. There is at least one.
    Aliases(Vec<String>),
}

impl TypeTree {
    /// The type to which `names` lead from the root. `None` if the schema lacks the field.
    pub fn find(&self, names: &[&str]) -> Option<usize> {
        names.iter().try_fold(self.root, |of, name| {
            self.branches(of).into_iter().find_map(|branch| match branch {
                ValueType::Record(record) => record.by_name.get(*name).copied(),
                ValueType::Map(values) => Some(*values),
                _ => None,
            })
        })
    }

    /// The branches of a union, or else the type itself.
    pub fn branches(&self, of: usize) -> Vec<&ValueType> {
        match &self.types[of] {
            ValueType::Union(branches) => branches.iter().map(|of| &self.types[*of]).collect(),
            only => vec![only],
        }
    }

    pub(crate) fn field_names(&self, names: &[&str]) -> Vec<&str> {
        let branches = self.find(names).map(|of| self.branches(of)).unwrap_or_default();
        let fields = branches.into_iter().flat_map(|branch| match branch {
            ValueType::Record(record) => &record.fields[..],
            _ => &[],
        });
        fields.map(|(name, _)| name.as_str()).collect()
    }

    pub(crate) fn outline(&self, names: &[&str]) -> Option<FieldOutline> {
        let mut branches = self.branches(self.find(names)?);
        let is_nullable = branches.contains(&&ValueType::Null);
        branches.retain(|branch| **branch != ValueType::Null);
        let when_empty = match branches.first() {
            _ if !self.has_required_fields => EmptyField::Absent,
            _ if is_nullable => EmptyField::Null,
            Some(ValueType::Text | ValueType::Uuid | ValueType::Record(_) | ValueType::Map(_)) => {
                EmptyField::Empty
            }
            _ => EmptyField::Absent,
        };
        let is_free_text = branches.contains(&&ValueType::Text);
        let kind = branches.into_iter().map(ValueType::kind).reduce(FieldKind::or);
        Some(FieldOutline { kind: kind.unwrap_or(FieldKind::Any), when_empty, is_free_text })
    }
}

impl ValueType {
    fn kind(&self) -> FieldKind {
        match self {
            Self::Boolean => FieldKind::Boolean,
            Self::Integer { .. } => FieldKind::Integer,
            Self::Float | Self::Double | Self::Decimal { .. } => FieldKind::Number,
            Self::Time(TimeKind::Date) => FieldKind::Date,
            Self::Time(TimeKind::Instant) => FieldKind::Instant,
            Self::Time(TimeKind::LocalInstant) => FieldKind::LocalInstant,
            Self::List(_) | Self::Map(_) | Self::Record(_) | Self::Document => FieldKind::Nested,
            Self::Null | Self::Union(_) | Self::Json | Self::Enum { is_open: true, .. } => {
                FieldKind::Any
            }
            Self::Text
            | Self::Uuid
            | Self::Bytes
            | Self::Duration
            | Self::Enum { .. }
            | Self::Time(TimeKind::TimeOfDay) => FieldKind::Text,
        }
    }
}
