//! The fields of one schema of records, in the types that a table can hold.

use ottla_schema::calendar::TimeKind;
use ottla_schema::{FieldIdentity, RecordType, TypeTree, ValueType};

use crate::schema::{COLUMNS_MAX, ColumnType, DECIMAL_DIGITS, Primitive, too_many_columns};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ValueFields {
    pub(crate) fields: Vec<ValueField>,
    /// If not, the whole value is the only field.
    pub(crate) is_record: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ValueField {
    pub(crate) name: String,
    pub(crate) of: FieldType,
    /// The name of the field's record, within which `identity` holds.
    pub(crate) record_name: String,
    pub(crate) identity: FieldIdentity,
    /// The column's index in its struct, once the field has been placed.
    pub(crate) column: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FieldType {
    Primitive(Primitive),
    /// It becomes text, because Spark refuses a table that has Iceberg's type `time`.
    TimeOfDay,
    /// A JSON number that counts the milliseconds since 1970.
    EpochMillis,
    /// The value has no type in Iceberg, and becomes JSON text.
    Json,
    Struct(Vec<ValueField>),
    List(Box<FieldType>),
    Map(Box<FieldType>),
}

impl ValueFields {
    pub(crate) fn new(tree: &TypeTree) -> Result<ValueFields, String> {
        let root = without_null(tree, tree.root);
        let whole = RecordType {
            fields: vec![("value".to_owned(), root)],
            identities: vec![FieldIdentity::Name],
            ..RecordType::default()
        };
        let (record, is_record) = match &tree.types[root] {
            ValueType::Record(record) if !record.fields.is_empty() => (record, true),
            _ => (&whole, false),
        };
        let mut columns_left = COLUMNS_MAX;
        let mut fields = Vec::new();
        for (index, (_, of)) in record.fields.iter().enumerate() {
            let mut expansion =
                TypeExpansion { tree, path: Vec::from_iter(is_record.then_some(root)), columns: 0 };
            let expanded = expansion.expand(*of);
            let columns = if expanded.is_some() { expansion.columns } else { 1 };
            columns_left = columns_left.checked_sub(columns).ok_or_else(too_many_columns)?;
            fields.push(ValueField::of_record(record, index, expanded.unwrap_or(FieldType::Json)));
        }
        Ok(ValueFields { fields, is_record })
    }

    /// Whether the only column would have the whole value as JSON text.
    pub(crate) fn is_only_json(&self) -> bool {
        !self.is_record && self.fields[0].of == FieldType::Json
    }
}

impl ValueField {
    pub(crate) fn named(name: String, of: FieldType) -> ValueField {
        ValueField {
            name,
            of,
            record_name: String::new(),
            identity: FieldIdentity::Name,
            column: 0,
        }
    }

    fn of_record(record: &RecordType, index: usize, of: FieldType) -> ValueField {
        ValueField {
            record_name: record.name.clone(),
            identity: record.identities[index].clone(),
            ..ValueField::named(record.fields[index].0.clone(), of)
        }
    }
}

impl FieldType {
    pub(crate) fn fits(&self, column: &ColumnType) -> bool {
        use Primitive::{Double, Float};
        match (self, column) {
            (Self::Primitive(Float | Double), ColumnType::Primitive(Float | Double))
            // Release 0.6.0 has made such columns.
            | (Self::TimeOfDay, ColumnType::Primitive(Primitive::Time))
            | (Self::Struct(_), ColumnType::Struct { .. }) => true,
            (Self::List(own), ColumnType::List { element: of, .. })
            | (Self::Map(own), ColumnType::Map { value: of, .. }) => own.fits(of),
            (_, ColumnType::Primitive(of)) => self.primitive() == Some(*of),
            _ => false,
        }
    }

    /// The type of a new column. `None` for a nested type.
    pub(crate) fn primitive(&self) -> Option<Primitive> {
        match self {
            Self::Primitive(of) => Some(*of),
            Self::TimeOfDay | Self::Json => Some(Primitive::String),
            Self::EpochMillis => Some(Primitive::Timestamptz),
            Self::Struct(_) | Self::List(_) | Self::Map(_) => None,
        }
    }

    pub(crate) fn is_json(&self) -> bool {
        match self {
            Self::List(inner) | Self::Map(inner) => inner.is_json(),
            other => matches!(other, Self::Json),
        }
    }
}

/// Writes out the named types of one field at the top level.
struct TypeExpansion<'a> {
    tree: &'a TypeTree,
    /// The enclosing types.
    path: Vec<usize>,
    columns: usize,
}

impl TypeExpansion<'_> {
    /// `None` if the field needs too many columns. A few types that name each other can expand to millions.
    fn expand(&mut self, of: usize) -> Option<FieldType> {
        let of = without_null(self.tree, of);
        self.columns += 1;
        if self.columns > FIELD_COLUMNS_MAX {
            return None;
        }
        let may_nest = self.path.len() < DEPTH_MAX && !self.path.contains(&of);
        self.path.push(of);
        let expanded = match &self.tree.types[of] {
            ValueType::List(element) if may_nest => {
                FieldType::List(Box::new(self.expand(*element)?))
            }
            ValueType::Map(value) if may_nest => FieldType::Map(Box::new(self.expand(*value)?)),
            ValueType::Record(record) if may_nest && !record.fields.is_empty() => {
                let fields = record.fields.iter().enumerate().map(|(index, (_, of))| {
                    Some(ValueField::of_record(record, index, self.expand(*of)?))
                });
                FieldType::Struct(fields.collect::<Option<_>>()?)
            }
            ValueType::Time(TimeKind::TimeOfDay) => FieldType::TimeOfDay,
            other => primitive(other).map_or(FieldType::Json, FieldType::Primitive),
        };
        self.path.pop();
        Some(expanded)
    }
}

/// The only branch of a union beside null, or else the type itself.
fn without_null(tree: &TypeTree, of: usize) -> usize {
    let ValueType::Union(branches) = &tree.types[of] else { return of };
    let mut others = branches.iter().filter(|branch| tree.types[**branch] != ValueType::Null);
    match (others.next(), others.next()) {
        (Some(only), None) => *only,
        _ => of,
    }
}

fn primitive(of: &ValueType) -> Option<Primitive> {
    Some(match *of {
        ValueType::Boolean => Primitive::Boolean,
        ValueType::Integer { bits: 64, is_signed: false } => Primitive::Decimal { scale: 0 },
        ValueType::Integer { .. } => Primitive::Long,
        ValueType::Float => Primitive::Float,
        ValueType::Double => Primitive::Double,
        // Kafka Connect declares 64 digits for every decimal without a precision, so only the values show whether they fit.
        ValueType::Decimal { precision, scale }
            if precision.max(scale) <= DECIMAL_DIGITS.into() || scale <= WIDE_DECIMAL_SCALE_MAX =>
        {
            Primitive::Decimal { scale: scale as u8 }
        }
        ValueType::Duration => Primitive::Decimal { scale: 9 },
        ValueType::Text | ValueType::Uuid | ValueType::Enum { .. } | ValueType::Decimal { .. } => {
            Primitive::String
        }
        ValueType::Bytes => Primitive::Binary,
        ValueType::Time(TimeKind::Date) => Primitive::Date,
        ValueType::Time(TimeKind::Instant) => Primitive::Timestamptz,
        ValueType::Time(TimeKind::LocalInstant) => Primitive::Timestamp,
        _ => return None,
    })
}

const FIELD_COLUMNS_MAX: usize = 2000;
pub(crate) const DEPTH_MAX: usize = 16;
/// This leaves 20 digits before the point.
const WIDE_DECIMAL_SCALE_MAX: usize = 18;
