//! The user's options for loading a CSV or JSON file as records. Each option is parsed from the text of its flag.

use std::str::FromStr;

use crate::text::TextEncoding;

#[derive(Debug, Clone, Default)]
pub struct LoadOptions {
    pub format: TableFormat,
    pub encoding: Option<TextEncoding>,
    /// The column or the field that is also the key.
    pub key_field: Option<String>,
    /// The number of the first row to load. Earlier rows are skipped.
    pub first_row: u64,
    pub delimiter: Option<CellDelimiter>,
    pub header_row: Option<u64>,
    /// The names of the columns. They replace those of `header_row`; without it the file has no header.
    pub columns: Vec<String>,
    /// Columns whose cells never become numbers.
    pub text_fields: Vec<String>,
    /// Whether a row may lack its last cells.
    pub allows_short_rows: bool,
    pub decimal: Option<DecimalMark>,
    pub dates: Option<DateOrder>,
    pub utc_offset: Option<UtcOffset>,
    pub quoting: Option<CellQuoting>,
    pub layout: Option<FileLayout>,
    /// This field and the next two name a column as the file spells it.
    pub types: Vec<ColumnChoice<ColumnType>>,
    pub renamed: Vec<ColumnChoice<String>>,
    pub dropped: Vec<String>,
    /// `WORD` for all columns, or `COLUMN=WORD`.
    pub null_words: Vec<String>,
    /// Whether the rows of an export give their records a partition, and a timestamp.
    pub keeps_partition: bool,
    pub keeps_timestamp: bool,
    /// Whether a row of an export is a tombstone if all cells of its value are empty.
    pub sends_empty_as_null: bool,
}

/// An option for one column, written as `COLUMN=CHOICE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnChoice<T>(pub String, pub T);

impl<T: FromStr<Err: ToString>> FromStr for ColumnChoice<T> {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.rsplit_once('=').filter(|(_, choice)| !choice.is_empty());
        let (column, choice) =
            parts.ok_or("write the name of the column, then = and the choice for it")?;
        Ok(Self(column.to_owned(), choice.parse().map_err(|error: T::Err| error.to_string())?))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnType {
    /// The type is inferred for each cell separately.
    Auto,
    Text,
    Number,
    Integer,
    Boolean,
    Date,
    Timestamp,
    Json,
}

impl ColumnType {
    const ALL: [ColumnType; 8] = [
        Self::Auto,
        Self::Text,
        Self::Number,
        Self::Integer,
        Self::Boolean,
        Self::Date,
        Self::Timestamp,
        Self::Json,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Text => "text",
            Self::Number => "number",
            Self::Integer => "integer",
            Self::Boolean => "boolean",
            Self::Date => "date",
            Self::Timestamp => "timestamp",
            Self::Json => "json",
        }
    }
}

impl FromStr for ColumnType {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|one| one.name() == text);
        found.ok_or_else(|| format!("a type is one of {}", Self::ALL.map(Self::name).join(", ")))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CellQuoting {
    Double,
    None,
    /// No quotes, but escapes such as `\n`, as PostgreSQL's COPY and jq's `@tsv` write them.
    Backslash,
}

impl FromStr for CellQuoting {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "double" => Ok(Self::Double),
            "none" => Ok(Self::None),
            "backslash" => Ok(Self::Backslash),
            _ => Err("the quotes are double, none or backslash".to_owned()),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileLayout {
    /// Each column is a field of the value.
    Table,
    /// The columns are the parts of records, as an export writes them.
    Export,
}

impl FromStr for FileLayout {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "table" => Ok(Self::Table),
            "export" => Ok(Self::Export),
            _ => Err("the layout is table or export".to_owned()),
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TableFormat {
    #[default]
    Csv,
    Json,
}

impl TableFormat {
    /// The word for a part of the input in messages.
    pub fn unit(self) -> &'static str {
        if self == TableFormat::Csv { "row" } else { "document" }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CellDelimiter(pub(super) u8);

impl FromStr for CellDelimiter {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.as_bytes() {
            b"tab" | b"\\t" => Ok(Self(b'\t')),
            [one] if !b"\"\r\n".contains(one) => Ok(Self(*one)),
            _ => Err("a delimiter is one sign of ASCII, or the word tab".to_owned()),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DecimalMark {
    Point,
    Comma,
}

impl FromStr for DecimalMark {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "point" | "." => Ok(Self::Point),
            "comma" | "," => Ok(Self::Comma),
            _ => Err("the decimal mark is point or comma".to_owned()),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DateOrder {
    DayFirst,
    MonthFirst,
}

impl FromStr for DateOrder {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "dmy" => Ok(Self::DayFirst),
            "mdy" => Ok(Self::MonthFirst),
            _ => Err("the order of a date is dmy or mdy".to_owned()),
        }
    }
}

/// A time zone offset, written as `Z` or `+01:00`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UtcOffset(pub(super) String);

impl FromStr for UtcOffset {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.as_bytes() {
            b"Z" | b"0" | b"UTC" => Ok(Self("Z".to_owned())),
            [b'+' | b'-', b'0' | b'1', b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9'] => {
                Ok(Self(text.to_owned()))
            }
            _ => Err("an offset from UTC is Z, +01:00 or -05:00".to_owned()),
        }
    }
}
