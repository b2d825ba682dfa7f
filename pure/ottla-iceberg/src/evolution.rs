//! Finds the column for each field of a record's schema, and adds the columns that the table lacks.
//!
//! A column belongs to one field, and its type can only change from float to double. So a field with another new type gets a further column, `NAME_2`. So does a
//! field whose name differs from another only in case, because SQL engines would show one column's values for both.

use std::collections::{BTreeMap, BTreeSet};

use ottla_schema::calendar::TimeKind;
use ottla_schema::{TypeTree, ValueType};

use crate::schema::{Column, ColumnType, DECIMAL_DIGITS, Primitive, TableSchema};

/// The fields of one schema of records, with their columns.
pub(crate) struct ValueMapping {
    pub(crate) fields: Vec<MappedField>,
    /// If not, the whole value is the only field.
    pub(crate) is_record: bool,
}

pub(crate) struct MappedField {
    pub(crate) name: String,
    pub(crate) of: FieldType,
    /// The column's index in its struct.
    pub(crate) column: usize,
}

pub(crate) enum FieldType {
    Primitive(Primitive),
    /// The value has no type in Iceberg, and becomes JSON text.
    Json,
    Struct(Vec<MappedField>),
    List(Box<FieldType>),
    Map(Box<FieldType>),
}

impl ValueMapping {
    /// Adds the missing columns to `schema`, and a sentence to `notes` for each whose name is not its field's. After an error both are unchanged.
    pub(crate) fn new(
        tree: &TypeTree,
        schema: &mut TableSchema,
        notes: &mut Vec<String>,
    ) -> Result<ValueMapping, String> {
        let too_wide = || format!("the table would have more than {COLUMNS_MAX} columns");
        let root = without_null(tree, tree.root);
        let whole = [("value".to_owned(), root)];
        let (named, is_record) = match &tree.types[root] {
            ValueType::Record(record) if !record.fields.is_empty() => (&record.fields[..], true),
            _ => (&whole[..], false),
        };
        let mut columns_left = COLUMNS_MAX;
        let mut fields = Vec::new();
        for (name, of) in named {
            let mut expansion =
                TypeExpansion { tree, path: Vec::from_iter(is_record.then_some(root)), columns: 0 };
            let expanded = expansion.expand(*of);
            let columns = if expanded.is_some() { expansion.columns } else { 1 };
            columns_left = columns_left.checked_sub(columns).ok_or_else(too_wide)?;
            fields.push(MappedField {
                name: name.clone(),
                of: expanded.unwrap_or(FieldType::Json),
                column: 0,
            });
        }
        let mut columns = schema.fields.clone();
        let mut update = SchemaUpdate {
            last_id: schema.last_column_id(),
            path: String::new(),
            notes: Vec::new(),
        };
        update.place(&mut fields, &mut columns);
        if update.last_id as usize > COLUMNS_MAX {
            return Err(too_wide());
        }
        schema.fields = columns;
        notes.append(&mut update.notes);
        Ok(ValueMapping { fields, is_record })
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
                let fields = record.fields.iter().map(|(name, of)| {
                    Some(MappedField { name: name.clone(), of: self.expand(*of)?, column: 0 })
                });
                FieldType::Struct(fields.collect::<Option<_>>()?)
            }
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
        ValueType::Time(TimeKind::TimeOfDay) => Primitive::Time,
        ValueType::Time(TimeKind::Instant) => Primitive::Timestamptz,
        ValueType::Time(TimeKind::LocalInstant) => Primitive::Timestamp,
        _ => return None,
    })
}

struct SchemaUpdate {
    last_id: i32,
    /// The names of the enclosing columns, each with a dot.
    path: String,
    notes: Vec<String>,
}

impl SchemaUpdate {
    fn place(&mut self, fields: &mut [MappedField], columns: &mut Vec<Column>) {
        let plain_source = |name: &str| format!("The field {name}");
        let mut by_source = BTreeMap::<_, Vec<_>>::new();
        for (index, column) in columns.iter().enumerate() {
            by_source
                .entry(column.doc.clone().unwrap_or_else(|| plain_source(&column.name)))
                .or_default()
                .push(index);
        }
        let mut taken =
            BTreeSet::from_iter(columns.iter().map(|column| column.name.to_lowercase()));
        let field_names = BTreeSet::from_iter(fields.iter().map(|field| field.name.to_lowercase()));
        for field in fields {
            let source = if field.of.is_json() {
                format!("JSON of the field {}", field.name)
            } else {
                plain_source(&field.name)
            };
            let candidates = by_source.remove(&source).unwrap_or_default();
            field.column = candidates
                .into_iter()
                .find(|index| field.of.fits(&columns[*index].of))
                .unwrap_or(columns.len());
            if field.column == columns.len() {
                // Iceberg joins the names of nested columns with dots.
                let wanted = field.name.replace('.', "_");
                let numbered = (2..=u32::MAX)
                    .map(|number| format!("{wanted}_{number}"))
                    .filter(|name| !field_names.contains(&name.to_lowercase()));
                let name = [wanted.clone()]
                    .into_iter()
                    .chain(numbered)
                    .find(|name| !name.is_empty() && taken.insert(name.to_lowercase()))
                    .unwrap_or_default();
                if name != wanted {
                    self.notes.push(format!("the field {path}{} goes to the new column {path}{name}, because the column with its name has another type or another field", field.name, path = self.path));
                }
                let doc = (source != plain_source(&name)).then_some(source);
                columns.push(Column {
                    id: self.next_id(),
                    name,
                    required: false,
                    of: self.new_type(&field.of),
                    doc,
                });
            }
            let column = &mut columns[field.column];
            let length = self.path.len();
            self.path.extend([&column.name, "."]);
            self.place_inside(&mut field.of, &mut column.of);
            self.path.truncate(length);
        }
    }

    fn place_inside(&mut self, field: &mut FieldType, column: &mut ColumnType) {
        match (field, column) {
            (FieldType::Primitive(Primitive::Double), ColumnType::Primitive(of)) => {
                *of = Primitive::Double
            }
            (FieldType::Struct(fields), ColumnType::Struct { fields: columns }) => {
                self.place(fields, columns)
            }
            (FieldType::List(field), ColumnType::List { element: column, .. })
            | (FieldType::Map(field), ColumnType::Map { value: column, .. }) => {
                self.place_inside(field, column)
            }
            _ => {}
        }
    }

    /// A struct is still empty.
    fn new_type(&mut self, field: &FieldType) -> ColumnType {
        match field {
            FieldType::Primitive(of) => ColumnType::Primitive(*of),
            FieldType::Json => ColumnType::Primitive(Primitive::String),
            FieldType::Struct(_) => ColumnType::Struct { fields: Vec::new() },
            FieldType::List(element) => ColumnType::List {
                element_id: self.next_id(),
                element: Box::new(self.new_type(element)),
                element_required: false,
            },
            FieldType::Map(value) => ColumnType::Map {
                key_id: self.next_id(),
                key: Primitive::String,
                value_id: self.next_id(),
                value: Box::new(self.new_type(value)),
                value_required: false,
            },
        }
    }

    fn next_id(&mut self) -> i32 {
        self.last_id += 1;
        self.last_id
    }
}

impl FieldType {
    fn fits(&self, column: &ColumnType) -> bool {
        match (self, column) {
            (Self::Primitive(own), ColumnType::Primitive(of)) => {
                own == of
                    || [own, of]
                        .iter()
                        .all(|one| matches!(one, Primitive::Float | Primitive::Double))
            }
            (Self::Json, ColumnType::Primitive(Primitive::String))
            | (Self::Struct(_), ColumnType::Struct { .. }) => true,
            (Self::List(own), ColumnType::List { element: of, .. })
            | (Self::Map(own), ColumnType::Map { value: of, .. }) => own.fits(of),
            _ => false,
        }
    }

    fn is_json(&self) -> bool {
        match self {
            Self::List(inner) | Self::Map(inner) => inner.is_json(),
            other => matches!(other, Self::Json),
        }
    }
}

/// Nested columns count too.
const COLUMNS_MAX: usize = 10_000;
const FIELD_COLUMNS_MAX: usize = 2000;
const DEPTH_MAX: usize = 16;
/// This leaves 20 digits before the point.
const WIDE_DECIMAL_SCALE_MAX: usize = 18;
