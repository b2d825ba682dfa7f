//! An Avro schema as a table of types, in which every name is resolved.

use std::collections::BTreeMap;

use super::logical::AvroTime;
use crate::json_text::{JsonMembers, JsonText};

pub(crate) struct AvroSchema {
    pub(super) types: Vec<AvroType>,
    pub(super) root: usize,
    /// The index of the schema's first own type in the table. The types before it come from referenced schemas.
    pub(super) first_own: usize,
}

pub(super) struct AvroType {
    pub(super) shape: AvroShape,
    /// Records, enums and fixed types have a name.
    pub(super) name: Option<AvroName>,
    /// Members that the specification does not define, and those of logical types.
    pub(super) properties: JsonMembers,
    pub(super) decimal: Option<DecimalDigits>,
    pub(super) time: Option<AvroTime>,
}

/// The kind of an Avro type, with its parts. The `usize` values are indexes into the schema's table of types.
pub(super) enum AvroShape {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed(usize),
    Enum { symbols: Vec<String>, positions: BTreeMap<String, usize>, default: Option<String> },
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record { fields: Vec<AvroField>, positions: BTreeMap<String, usize>, is_error: bool },
}

pub(super) struct AvroName {
    pub(super) full: String,
    /// The aliases of the type, as full names.
    pub(super) aliases: Vec<String>,
    pub(super) doc: Option<String>,
}

pub(super) struct AvroField {
    pub(super) name: String,
    pub(super) of: usize,
    pub(super) doc: Option<String>,
    pub(super) default: Option<JsonText>,
    /// The field's sort order. `None` means ascending.
    pub(super) order: Option<String>,
    pub(super) aliases: Vec<String>,
    pub(super) properties: JsonMembers,
}

#[derive(Clone, Copy)]
pub(super) struct DecimalDigits {
    pub(super) precision: usize,
    pub(super) scale: usize,
}

impl AvroSchema {
    /// Estimates the memory of the parsed schema, without its texts.
    pub(crate) fn memory_bytes(&self) -> usize {
        let parts = self.types.iter().map(|one| match &one.shape {
            AvroShape::Record { fields, .. } => 2 + fields.len(),
            AvroShape::Enum { symbols, .. } => 2 + symbols.len() / 2,
            _ => 1,
        });
        let names = self.types.iter().flat_map(|one| &one.name);
        let names = names.map(|name| name.full.len() * (1 + name.aliases.len()));
        parts.sum::<usize>() * 320 + names.sum::<usize>()
    }

    pub(crate) fn is_list(&self) -> bool {
        let is_array = |of: &usize| matches!(self.types[*of].shape, AvroShape::Array(_));
        match &self.types[self.root].shape {
            AvroShape::Union(branches) => branches.iter().any(is_array),
            _ => is_array(&self.root),
        }
    }

    pub(crate) fn field_names(&self) -> Vec<&str> {
        let AvroShape::Record { fields, .. } = &self.types[self.root].shape else {
            return Vec::new();
        };
        fields.iter().map(|field| field.name.as_str()).collect()
    }

    /// Whether a union has at most one branch besides null, so that a value needs no label.
    #[inline]
    pub(super) fn is_optional(&self, branches: &[usize]) -> bool {
        branches.len() < 2
            || branches.len() == 2
                && branches.iter().any(|of| matches!(self.types[*of].shape, AvroShape::Null))
    }
}

impl AvroType {
    /// The full name or else the keyword. It labels a union's branch in JSON.
    #[inline]
    pub(super) fn label(&self) -> &str {
        self.name.as_ref().map_or(self.keyword(), |name| &name.full)
    }

    pub(super) fn keyword(&self) -> &'static str {
        match self.shape {
            AvroShape::Null => "null",
            AvroShape::Boolean => "boolean",
            AvroShape::Int => "int",
            AvroShape::Long => "long",
            AvroShape::Float => "float",
            AvroShape::Double => "double",
            AvroShape::Bytes => "bytes",
            AvroShape::String => "string",
            AvroShape::Fixed(_) => "fixed",
            AvroShape::Enum { .. } => "enum",
            AvroShape::Array(_) => "array",
            AvroShape::Map(_) => "map",
            AvroShape::Union(_) => "union",
            AvroShape::Record { .. } => "record",
        }
    }
}

/// The namespace, which may be empty, and the simple name.
pub(super) fn split_name(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}
