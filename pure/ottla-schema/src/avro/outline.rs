//! Finds the type of a field of an Avro schema.

use super::model::{AvroSchema, AvroShape, AvroType};
use crate::outline::{EmptyField, FieldKind, FieldOutline};

impl AvroSchema {
    pub(crate) fn outline(&self, names: &[&str]) -> Option<FieldOutline> {
        let mut of = self.root;
        for name in names {
            of = self.branches(of).into_iter().find_map(|branch| match &branch.shape {
                AvroShape::Record { fields, positions, .. } => {
                    Some(fields[*positions.get(*name)?].of)
                }
                AvroShape::Map(values) => Some(*values),
                _ => None,
            })?;
        }
        let (nulls, others): (Vec<_>, Vec<_>) =
            self.branches(of).into_iter().partition(|one| matches!(one.shape, AvroShape::Null));
        let when_empty = match others.first().map(|first| &first.shape) {
            _ if !nulls.is_empty() => EmptyField::Null,
            Some(AvroShape::String | AvroShape::Record { .. } | AvroShape::Map(_)) => {
                EmptyField::Empty
            }
            _ => EmptyField::Absent,
        };
        let mut kinds = others.into_iter().map(kind_of);
        let kind = kinds.next().filter(|first| kinds.all(|kind| kind == *first));
        Some(FieldOutline { kind: kind.unwrap_or(FieldKind::Any), when_empty })
    }

    fn branches(&self, of: usize) -> Vec<&AvroType> {
        match &self.types[of].shape {
            AvroShape::Union(branches) => branches.iter().map(|of| &self.types[*of]).collect(),
            _ => vec![&self.types[of]],
        }
    }
}

fn kind_of(this: &AvroType) -> FieldKind {
    match (&this.shape, this.time) {
        (_, Some(time)) => time.field_kind(),
        _ if this.decimal.is_some() => FieldKind::Number,
        (AvroShape::Boolean, _) => FieldKind::Boolean,
        (AvroShape::Int | AvroShape::Long | AvroShape::Float | AvroShape::Double, _) => {
            FieldKind::Number
        }
        (AvroShape::Array(_) | AvroShape::Map(_) | AvroShape::Record { .. }, _) => {
            FieldKind::Nested
        }
        _ => FieldKind::Text,
    }
}
