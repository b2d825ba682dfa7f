//! Cuts CSV into rows and cells. `csv-core` takes any input, so this file checks the quotes.

use csv_core::{ReadRecordResult, Reader, ReaderBuilder};

pub(super) struct CsvRows {
    reader: Reader,
    delimiter: u8,
    /// The cells of the current row without their quotes, and their ends.
    bytes: Vec<u8>,
    ends: Vec<usize>,
    /// The parts of the input, of `bytes` and of `ends` that belong to an unfinished row.
    read: usize,
    written: usize,
    cells: usize,
    is_behind_return: bool,
    /// The rows that were passed, empty lines included.
    pub(super) count: u64,
}

pub(super) struct CsvRow<'a> {
    pub(super) number: u64,
    text: &'a str,
    ends: &'a [usize],
    pub(super) has_sound_quotes: bool,
}

/// More than any spreadsheet has.
const CELLS_MAX: usize = 1 << 16;

impl CsvRows {
    pub(super) fn new(delimiter: u8) -> CsvRows {
        CsvRows {
            reader: ReaderBuilder::new().delimiter(delimiter).build(),
            delimiter,
            bytes: vec![0; 1024],
            ends: vec![0; 64],
            read: 0,
            written: 0,
            cells: 0,
            is_behind_return: false,
            count: 0,
        }
    }

    /// The row at `start` of the text, once it is complete. `start` then moves behind it. The text may grow between calls.
    pub(super) fn next(
        &mut self,
        text: &str,
        start: &mut usize,
        has_ended: bool,
    ) -> Result<Option<CsvRow<'_>>, String> {
        let text = text.as_bytes();
        while let (0, Some(&end @ (b'\r' | b'\n'))) = (self.read, text.get(*start)) {
            self.count += u64::from(end == b'\r' || !self.is_behind_return);
            (self.is_behind_return, *start) = (end == b'\r', *start + 1);
        }
        loop {
            let input = &text[*start + self.read..];
            if input.is_empty() && (!has_ended || self.read == 0) {
                return Ok(None);
            }
            let (result, read, written, cells) = self.reader.read_record(
                input,
                &mut self.bytes[self.written..],
                &mut self.ends[self.cells..],
            );
            (self.read, self.written, self.cells) =
                (self.read + read, self.written + written, self.cells + cells);
            match result {
                ReadRecordResult::InputEmpty => {}
                ReadRecordResult::OutputFull => self.bytes.resize(2 * self.bytes.len(), 0),
                ReadRecordResult::OutputEndsFull if self.cells >= CELLS_MAX => {
                    return Err(format!("it has more than {CELLS_MAX} cells"));
                }
                ReadRecordResult::OutputEndsFull => self.ends.resize(2 * self.ends.len(), 0),
                ReadRecordResult::Record => break,
                ReadRecordResult::End => return Ok(None),
            }
        }
        let raw = &text[*start..*start + self.read];
        let (written, cells) = (self.written, self.cells);
        (self.read, self.written, self.cells) = (0, 0, 0);
        (self.is_behind_return, self.count) = (raw.ends_with(b"\r"), self.count + 1);
        *start += raw.len();
        // Only signs of ASCII were removed from a text.
        let text =
            std::str::from_utf8(&self.bytes[..written]).map_err(|error| error.to_string())?;
        let mut row =
            CsvRow { number: self.count, text, ends: &self.ends[..cells], has_sound_quotes: true };
        row.has_sound_quotes = !raw.contains(&b'"') || row.is_written_as(raw, self.delimiter);
        Ok(Some(row))
    }
}

impl<'a> CsvRow<'a> {
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// Empty beyond the last one.
    pub(super) fn cell(&self, at: usize) -> &'a str {
        let Some(&end) = self.ends.get(at) else { return "" };
        &self.text[at.checked_sub(1).map_or(0, |before| self.ends[before])..end]
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = &'a str> {
        (0..self.len()).map(|at| self.cell(at))
    }

    /// Some old programs end a file with the sign SUB.
    pub(super) fn is_blank(&self) -> bool {
        self.text.trim_start().is_empty() || self.text == "\x1a"
    }

    /// Whether each cell that begins with a quote ends with one, and doubles those between.
    fn is_written_as(&self, mut raw: &[u8], delimiter: u8) -> bool {
        self.cells().all(|cell| {
            let is_quoted = raw.starts_with(b"\"");
            let quotes =
                if is_quoted { 2 + cell.bytes().filter(|byte| *byte == b'"').count() } else { 0 };
            let Some((own, rest)) = raw.split_at_checked(cell.len() + quotes) else { return false };
            raw = rest.get(1..).unwrap_or_default();
            (!is_quoted || own.ends_with(b"\""))
                && rest.first().is_none_or(|next| [delimiter, b'\r', b'\n'].contains(next))
        })
    }
}
