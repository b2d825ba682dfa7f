//! The columns of a table, in the JSON form of Iceberg's specification. All are optional, except for the keys of maps.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename = "struct", rename_all = "kebab-case")]
pub struct TableSchema {
    pub schema_id: i32,
    pub(crate) fields: Vec<Column>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Column {
    pub(crate) id: i32,
    pub(crate) name: String,
    pub(crate) required: bool,
    #[serde(rename = "type")]
    pub(crate) of: ColumnType,
    /// The source of the values, unless that is simply the field with the column's name. A field finds its column by this text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) doc: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", rename_all_fields = "kebab-case")]
pub(crate) enum ColumnType {
    Struct {
        fields: Vec<Column>,
    },
    List {
        element_id: i32,
        element: Box<ColumnType>,
        element_required: bool,
    },
    Map {
        key_id: i32,
        key: Primitive,
        value_id: i32,
        value: Box<ColumnType>,
        value_required: bool,
    },
    #[serde(untagged)]
    Primitive(Primitive),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) enum Primitive {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Decimal { scale: u8 },
    Date,
    Time,
    Timestamp,
    Timestamptz,
    String,
    Binary,
}

/// The leaves of the columns that every table begins with, in their order.
#[derive(Clone, Copy)]
pub(crate) enum KafkaLeaf {
    Partition,
    Offset,
    Timestamp,
    Key,
    KeyBytes,
    Value,
    ValueBytes,
    Tombstone,
    Error,
    HeaderKey,
    HeaderValue,
}

pub(crate) const KAFKA_LEAVES: usize = KafkaLeaf::HeaderValue as usize + 1;
pub(crate) const DECIMAL_DIGITS: u8 = 38;
/// Nested columns count too.
pub(crate) const COLUMNS_MAX: usize = 10_000;
/// The years 1 to 9999, which all engines can show.
pub(crate) const TIMESTAMPS_MS: std::ops::Range<i64> = -62_135_596_800_000..253_402_300_800_000;

pub(crate) fn too_many_columns() -> String {
    format!("the table would have more than {COLUMNS_MAX} columns")
}

impl Default for TableSchema {
    fn default() -> TableSchema {
        let column = |id, name: &str, of, doc: &str| Column {
            id,
            name: name.to_owned(),
            required: false,
            of,
            doc: Some(doc.to_owned()),
        };
        let plain = |id, name, of, doc| column(id, name, ColumnType::Primitive(of), doc);
        let header = vec![
            plain(12, "key", Primitive::String, "The header's name"),
            plain(13, "value", Primitive::Binary, "The header's value"),
        ];
        let headers = ColumnType::List {
            element_id: 11,
            element: Box::new(ColumnType::Struct { fields: header }),
            element_required: false,
        };
        let fields = vec![
            plain(1, "kafka_partition", Primitive::Int, "The record's partition"),
            plain(2, "kafka_offset", Primitive::Long, "The record's offset"),
            plain(3, "kafka_timestamp", Primitive::Timestamptz, "The record's timestamp"),
            plain(4, "kafka_key", Primitive::String, "The key as text or JSON"),
            plain(5, "kafka_key_bytes", Primitive::Binary, "A key that is not text"),
            plain(6, "kafka_value", Primitive::String, "A value that is text or JSON"),
            plain(7, "kafka_value_bytes", Primitive::Binary, "A value that no other column has"),
            plain(8, "kafka_tombstone", Primitive::Boolean, "Whether the value is null"),
            plain(9, "kafka_error", Primitive::String, "Why the record is not decoded"),
            column(10, "kafka_headers", headers, "The record's headers"),
        ];
        TableSchema { schema_id: 0, fields }
    }
}

impl TableSchema {
    /// No column is ever dropped, so this is the highest id that the table has had.
    pub(crate) fn last_column_id(&self) -> i32 {
        last_id(&self.fields)
    }

    /// The number of Parquet's columns before the column with this index.
    pub(crate) fn first_leaf(&self, column: usize) -> usize {
        self.fields[..column].iter().map(|column| column.of.leaf_count()).sum()
    }
}

impl Column {
    /// The highest id of this column and of those in it.
    pub(crate) fn last_id(&self) -> i32 {
        last_id(std::slice::from_ref(self))
    }
}

impl ColumnType {
    /// The number of Parquet's columns for this type.
    pub(crate) fn leaf_count(&self) -> usize {
        match self {
            Self::Struct { fields } => fields.iter().map(|field| field.of.leaf_count()).sum(),
            Self::List { element, .. } => element.leaf_count(),
            Self::Map { value, .. } => 1 + value.leaf_count(),
            Self::Primitive(_) => 1,
        }
    }

    fn last_id(&self) -> i32 {
        match self {
            Self::Struct { fields } => last_id(fields),
            Self::List { element_id: id, element: inner, .. }
            | Self::Map { value_id: id, value: inner, .. } => inner.last_id().max(*id),
            Self::Primitive(_) => 0,
        }
    }
}

fn last_id(columns: &[Column]) -> i32 {
    columns.iter().map(|column| column.id.max(column.of.last_id())).max().unwrap_or(0)
}

impl From<Primitive> for String {
    fn from(of: Primitive) -> String {
        match of {
            Primitive::Decimal { scale } => format!("decimal({DECIMAL_DIGITS}, {scale})"),
            _ => NAMES.iter().filter(|(named, _)| *named == of).map(|(_, name)| *name).collect(),
        }
    }
}

impl TryFrom<String> for Primitive {
    type Error = String;

    fn try_from(name: String) -> Result<Primitive, String> {
        let decimals = (0..=DECIMAL_DIGITS).map(|scale| Primitive::Decimal { scale });
        let mut all = NAMES.iter().map(|(of, _)| *of).chain(decimals);
        all.find(|of| String::from(*of) == name)
            .ok_or_else(|| format!("the type {name} is unknown"))
    }
}

const NAMES: [(Primitive, &str); 11] = [
    (Primitive::String, "string"),
    (Primitive::Long, "long"),
    (Primitive::Boolean, "boolean"),
    (Primitive::Int, "int"),
    (Primitive::Float, "float"),
    (Primitive::Double, "double"),
    (Primitive::Date, "date"),
    (Primitive::Time, "time"),
    (Primitive::Timestamp, "timestamp"),
    (Primitive::Timestamptz, "timestamptz"),
    (Primitive::Binary, "binary"),
];
