//! Loads a file as records: one record for each row of a CSV file, or for each document of a JSON file. The file arrives in pieces.
//! Its first rows decide the "plan", which says how the columns are read; after that only the current piece and row are kept in
//! memory. Error messages name the flags of `ottla produce`.

use ottla_schema::{ParsedSchema, SchemaFields};

use crate::text::{TextDecoder, TextEncoding};

mod options;

mod cells;
mod documents;
mod rows;

mod layout;

mod column;
mod objects;
mod records;
mod sheet;

use documents::JsonDocuments;
pub use options::{
    CellDelimiter, CellQuoting, ColumnChoice, ColumnType, DateOrder, DecimalMark, FileLayout,
    LoadOptions, TableFormat, UtcOffset,
};
use sheet::CsvSheet;

pub struct TableLoader {
    decoder: TextDecoder,
    input: PendingText,
    source: RowSource,
    first_row: u64,
    has_failed: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoadedRow {
    /// The row's number as a spreadsheet shows it, or the document's position in the file, counted from 1.
    pub number: u64,
    /// JSON if the key has a schema, otherwise the text of the field.
    pub key: Option<Vec<u8>>,
    /// The record's value. Only a file that Ottla has exported can give a tombstone (`None`) or a value that is not JSON, or set
    /// the fields below.
    pub value: Option<Vec<u8>>,
    pub headers: Vec<LoadedHeader>,
    pub partition: Option<i32>,
    pub timestamp: Option<i64>,
}

pub type LoadedHeader = (String, Option<Vec<u8>>);

/// The schemas for which the JSON is made.
#[derive(Clone, Copy, Default)]
pub struct LoadSchemas<'a> {
    pub key: Option<TargetSchema<'a>>,
    pub value: Option<TargetSchema<'a>>,
}

/// A schema, with the path of its Protobuf message.
#[derive(Clone, Copy)]
pub struct TargetSchema<'a>(pub &'a ParsedSchema, pub &'a [i32]);

enum RowSource {
    Csv(Box<CsvSheet>),
    Json(JsonDocuments),
}

/// The text that has arrived and is not part of an earlier row.
#[derive(Default)]
struct PendingText {
    text: String,
    start: usize,
    has_ended: bool,
    /// The error that has ended the input, such as bytes that are not valid text.
    fault: Option<String>,
}

/// Limits a row, so that a missing closing quote cannot fill the memory. It is far above the usual limit for a record.
const ROW_BYTES_MAX: usize = 100 << 20;

impl TableLoader {
    pub fn new(options: LoadOptions) -> TableLoader {
        let (encoding, first_row): (Option<TextEncoding>, _) =
            (options.encoding, options.first_row);
        let source = match options.format {
            TableFormat::Csv => RowSource::Csv(Box::new(CsvSheet::new(options))),
            TableFormat::Json => RowSource::Json(JsonDocuments::new(options.key_field)),
        };
        let decoder = TextDecoder::new(encoding);
        TableLoader { decoder, input: PendingText::default(), source, first_row, has_failed: false }
    }

    /// Takes the next piece of the file. An empty one marks the end.
    pub fn push(&mut self, piece: &[u8]) {
        let input = &mut self.input;
        if input.has_ended || input.fault.is_some() {
            return;
        }
        input.text.drain(..std::mem::take(&mut input.start));
        input.fault = self.decoder.push(piece, piece.is_empty(), &mut input.text).err();
        input.has_ended = piece.is_empty() && input.fault.is_none();
    }

    /// The next complete row of the input so far. An error names its row, and ends the load.
    pub fn next_row(&mut self, schemas: LoadSchemas<'_>) -> Option<Result<LoadedRow, String>> {
        if self.has_failed {
            return None;
        }
        let row = match &mut self.source {
            RowSource::Csv(sheet) => sheet.next(&mut self.input, schemas, self.first_row),
            RowSource::Json(documents) => documents.next(&mut self.input, schemas, self.first_row),
        };
        self.has_failed = row.is_err();
        row.transpose()
    }

    /// Tells the loader that the input arrives slowly. It then plans with only the rows that decide the delimiter and the header.
    pub fn stop_sampling(&mut self) {
        if let RowSource::Csv(sheet) = &mut self.source {
            sheet.is_sampling_stopped = true;
        }
    }

    /// The lines of the plan for a CSV file, once [`Self::next_row`] has made it. JSON needs none.
    pub fn plan(&self) -> Option<Vec<String>> {
        if let RowSource::Csv(sheet) = &self.source { sheet.plan() } else { Some(Vec::new()) }
    }

    /// A likely fix for a record that its schema rejects.
    pub fn advice(&self) -> Option<String> {
        if let RowSource::Csv(sheet) = &self.source { sheet.advice() } else { None }
    }

    /// Sentences about all that was guessed, skipped, or left as text.
    pub fn notes(&self) -> Vec<String> {
        let guess =
            "the input is not UTF-8, so it was read as Windows-1252; --encoding names another one";
        let mut notes = Vec::from_iter(self.decoder.is_guessed().then(|| guess.to_owned()));
        if let RowSource::Csv(sheet) = &self.source {
            notes.extend(sheet.notes());
        }
        notes
    }
}

impl LoadedRow {
    fn new(number: u64, key: Option<String>, value: String) -> LoadedRow {
        let key = key.map(String::into_bytes);
        LoadedRow { number, key, value: Some(value.into_bytes()), ..LoadedRow::default() }
    }
}

impl<'a> TargetSchema<'a> {
    fn fields(self) -> SchemaFields<'a> {
        self.0.fields(self.1)
    }
}

impl PendingText {
    fn rest(&self) -> &str {
        &self.text[self.start..]
    }

    /// Fails if the unfinished row can never be completed, because the input has an error or the row is too large.
    fn check_open(&self) -> Result<(), String> {
        match &self.fault {
            Some(fault) => Err(fault.clone()),
            None if self.rest().len() > ROW_BYTES_MAX => Err(format!(
                "it has more than {} MiB; a closing quote or bracket may be missing",
                ROW_BYTES_MAX >> 20
            )),
            None => Ok(()),
        }
    }
}

/// Quotes a part of the input for an error message.
fn quoted(text: &str) -> String {
    const SHOWN_MAX: usize = 60;
    let part = &text[..text.floor_char_boundary(SHOWN_MAX)];
    format!("{part:?}{}", if part.len() < text.len() { "…" } else { "" })
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod pair_tests;
