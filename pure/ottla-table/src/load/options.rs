//! The choices of a user about a file. Each parses from the text of its flag.

use std::str::FromStr;

use crate::text::TextEncoding;

#[derive(Debug, Clone, Default)]
pub struct LoadOptions {
    pub format: TableFormat,
    pub encoding: Option<TextEncoding>,
    /// The column or the field that is also the key.
    pub key_field: Option<String>,
    /// Earlier rows are not loaded.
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

/// `Z` or `+01:00`.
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
