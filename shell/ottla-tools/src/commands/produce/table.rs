//! The flags of `-i csv` and `-i json`.

use clap::Args;
use ottla_table::load::{
    CellDelimiter, CellQuoting, ColumnChoice, ColumnType, DateOrder, DecimalMark, FileLayout,
    LoadOptions, TableFormat, UtcOffset,
};
use ottla_table::text::TextEncoding;

#[derive(Debug, Args)]
pub(super) struct TableFlags {
    /// With csv or json: the column or field that is also the key.
    #[arg(long, value_name = "NAME", conflicts_with = "key")]
    key_field: Option<String>,
    /// With csv or json: begin at this row or document, as a refusal names it.
    #[arg(long, value_name = "N")]
    first_row: Option<u64>,
    /// With csv or json: the encoding, such as windows-1250. UTF-8, UTF-16 and Windows-1252 are recognized.
    #[arg(long, value_name = "NAME")]
    encoding: Option<TextEncoding>,
    /// With csv: the sign between cells, or tab. Comma, semicolon, tab and | are recognized.
    #[arg(long, value_name = "SIGN")]
    delimiter: Option<CellDelimiter>,
    /// With csv: the row of the header, counted from 1. By default the first one below a title.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    header_row: Option<u64>,
    /// With csv: the names of the columns, for a file without a header or in place of --header-row's.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    columns: Vec<String>,
    /// With csv: a column whose cells never become numbers; repeat the flag for more.
    #[arg(long, value_name = "NAME")]
    text_field: Vec<String>,
    /// With csv: the type of a column: text, number, integer, boolean, date, timestamp, json, or auto, with which each cell
    /// decides. Repeat the flag for more.
    #[arg(long = "type", value_name = "COLUMN=TYPE")]
    types: Vec<ColumnChoice<ColumnType>>,
    /// With csv: the name of the field for a column; repeat the flag for more.
    #[arg(long, value_name = "COLUMN=NAME")]
    rename: Vec<ColumnChoice<String>>,
    /// With csv: a column to leave out; repeat the flag for more.
    #[arg(long, value_name = "COLUMN")]
    drop: Vec<String>,
    /// With csv: a cell that counts as empty, in all columns or in one; repeat the flag for more.
    #[arg(long, value_name = "[COLUMN=]WORD", allow_hyphen_values = true)]
    null_word: Vec<String>,
    /// With csv: double, none if a quote is a sign like any other, or backslash for the escapes of PostgreSQL's COPY.
    #[arg(long, value_name = "KIND")]
    quotes: Option<CellQuoting>,
    /// With csv: table makes a field of each column, and export restores the records of `consume -o csv`. By default
    /// the header decides.
    #[arg(long, value_name = "KIND")]
    layout: Option<FileLayout>,
    /// With csv: take a row that lacks its last cells.
    #[arg(long)]
    short_rows: bool,
    /// With csv: the decimal mark, point (1,234.5) or comma (1.234,5).
    #[arg(long, value_name = "MARK")]
    decimal: Option<DecimalMark>,
    /// With csv: the order of a date such as 03/04/2026, dmy or mdy.
    #[arg(long, value_name = "ORDER")]
    dates: Option<DateOrder>,
    /// With csv and a schema: the zone of times that have none, Z or +01:00.
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    utc_offset: Option<UtcOffset>,
}

impl TableFlags {
    /// Returns the options for reading the input as a table. `format` is `None` if the input is read line by line.
    ///
    /// # Errors
    /// Fails if a flag would have no effect, because the records would then not be what the user wants.
    pub(super) fn options(
        &self,
        format: Option<TableFormat>,
    ) -> Result<Option<LoadOptions>, String> {
        let of_both = [
            ("--key-field", self.key_field.is_some()),
            ("--first-row", self.first_row.is_some()),
            ("--encoding", self.encoding.is_some()),
        ];
        let of_csv = [
            ("--delimiter", self.delimiter.is_some()),
            ("--header-row", self.header_row.is_some()),
            ("--columns", !self.columns.is_empty()),
            ("--text-field", !self.text_field.is_empty()),
            ("--type", !self.types.is_empty()),
            ("--rename", !self.rename.is_empty()),
            ("--drop", !self.drop.is_empty()),
            ("--null-word", !self.null_word.is_empty()),
            ("--quotes", self.quotes.is_some()),
            ("--layout", self.layout.is_some()),
            ("--short-rows", self.short_rows),
            ("--decimal", self.decimal.is_some()),
            ("--dates", self.dates.is_some()),
            ("--utc-offset", self.utc_offset.is_some()),
        ];
        if let Some((flag, _)) = of_both.iter().find(|(_, is_set)| *is_set && format.is_none()) {
            return Err(format!("{flag} needs -i csv or -i json"));
        }
        if let Some((flag, _)) =
            of_csv.iter().find(|(_, is_set)| *is_set && format != Some(TableFormat::Csv))
        {
            return Err(format!("{flag} needs -i csv"));
        }
        Ok(format.map(|format| LoadOptions {
            format,
            encoding: self.encoding,
            key_field: self.key_field.clone(),
            first_row: self.first_row.unwrap_or(0),
            delimiter: self.delimiter,
            header_row: self.header_row,
            columns: self.columns.clone(),
            text_fields: self.text_field.clone(),
            allows_short_rows: self.short_rows,
            decimal: self.decimal,
            dates: self.dates,
            utc_offset: self.utc_offset.clone(),
            quoting: self.quotes,
            layout: self.layout,
            types: self.types.clone(),
            renamed: self.rename.clone(),
            dropped: self.drop.clone(),
            null_words: self.null_word.clone(),
            ..LoadOptions::default()
        }))
    }
}
