//! Makes a JSON value of each row of a CSV file, or of each document of a JSON file. The file comes in pieces, and only
//! the current piece and row are kept. Refusals name the flags of `ottla produce`.

use ottla_schema::{FieldOutline, ParsedSchema};

use crate::text::{TextDecoder, TextEncoding};

mod options;

mod cells;
mod documents;
mod rows;

mod layout;
mod objects;
mod sheet;

use documents::JsonDocuments;
pub use options::{CellDelimiter, DateOrder, DecimalMark, LoadOptions, TableFormat, UtcOffset};
use sheet::CsvSheet;

pub struct TableLoader {
    decoder: TextDecoder,
    input: PendingText,
    source: RowSource,
    first_row: u64,
    has_failed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoadedRow {
    /// The row as a spreadsheet counts it, or the position of the document, from 1.
    pub number: u64,
    /// JSON if the key has a schema, otherwise the text of the field.
    pub key: Option<String>,
    pub value: String,
}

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
    /// The reason why no more text follows.
    fault: Option<String>,
}

/// Far above the largest record of a usual broker. A missing quote must not fill the memory.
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

    /// The next row of the pieces so far. A refusal names its row, and nothing follows it.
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

impl TargetSchema<'_> {
    fn outline(self, names: &[&str]) -> Option<FieldOutline> {
        self.0.outline(self.1, names)
    }
}

impl PendingText {
    fn rest(&self) -> &str {
        &self.text[self.start..]
    }

    /// The reason why an unfinished row will never be complete.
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

/// A text of the input in a message.
fn quoted(text: &str) -> String {
    const SHOWN_MAX: usize = 60;
    let part = &text[..text.floor_char_boundary(SHOWN_MAX)];
    format!("{part:?}{}", if part.len() < text.len() { "…" } else { "" })
}

#[cfg(test)]
mod tests;
