//! Cuts CSV into rows and cells, and remembers which cells had quotes.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CsvDialect {
    pub(super) delimiter: u8,
    /// If false, a quote is an ordinary character, as in the files of many databases.
    pub(super) has_quotes: bool,
    /// Whether a backslash begins an escape.
    pub(super) has_escapes: bool,
    /// Whether a space follows each delimiter, as people type it. Spaces around a cell are then no part of it.
    pub(super) has_padding: bool,
}

pub(super) struct CsvRows {
    dialect: CsvDialect,
    /// The text of all cells of the current row, without their quotes. `ends` has the end of each cell, and whether it was quoted.
    text: String,
    ends: Vec<(usize, bool)>,
    /// The bytes of the input that belong to an unfinished row, and the parser's state after them.
    read: usize,
    place: CellState,
    is_quoted: bool,
    has_balanced_quotes: bool,
    is_behind_return: bool,
    /// The number of rows read so far, including empty lines.
    pub(super) count: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CellState {
    Start,
    Plain,
    InQuotes,
    /// The parser has just read a quote inside a quoted cell. That ends the cell, unless a second quote follows.
    AfterQuote,
    /// In the padding after a closing quote.
    AfterCell,
}

pub(super) struct CsvRow<'a> {
    pub(super) number: u64,
    /// The row's text as it is in the file, without its line end.
    pub(super) raw: &'a str,
    text: &'a str,
    ends: &'a [(usize, bool)],
    /// Whether each cell that begins with a quote ends with one, and doubles those between.
    pub(super) has_balanced_quotes: bool,
}

/// The maximum number of cells in a row. No spreadsheet has this many columns.
const CELLS_MAX: usize = 1 << 16;

impl CsvRows {
    pub(super) fn new(dialect: CsvDialect) -> CsvRows {
        CsvRows {
            dialect,
            text: String::new(),
            ends: Vec::new(),
            read: 0,
            place: CellState::Start,
            is_quoted: false,
            has_balanced_quotes: true,
            is_behind_return: false,
            count: 0,
        }
    }

    /// The row at `start` of the text, once it is complete. `start` then moves past it. The text may grow between calls.
    pub(super) fn next<'a>(
        &'a mut self,
        text: &'a str,
        start: &mut usize,
        has_ended: bool,
    ) -> Result<Option<CsvRow<'a>>, String> {
        if self.read == 0 {
            while let Some(&end @ (b'\r' | b'\n')) = text.as_bytes().get(*start) {
                self.count += u64::from(end == b'\r' || !self.is_behind_return);
                self.is_behind_return = end == b'\r';
                *start += 1;
            }
            self.text.clear();
            self.ends.clear();
            self.has_balanced_quotes = true;
        }
        let input = &text[*start..];
        self.scan(input)?;
        let line_end = input.as_bytes().get(self.read);
        if line_end.is_none() && (!has_ended || self.read == 0) {
            return Ok(None);
        }
        self.has_balanced_quotes &= self.place != CellState::InQuotes;
        self.end_cell();
        let raw = &input[..std::mem::take(&mut self.read)];
        self.is_behind_return = line_end == Some(&b'\r');
        self.count += 1;
        *start += raw.len() + usize::from(line_end.is_some());
        let has_balanced_quotes = self.has_balanced_quotes;
        Ok(Some(CsvRow {
            number: self.count,
            raw,
            text: &self.text,
            ends: &self.ends,
            has_balanced_quotes,
        }))
    }

    /// The text so far of a quoted cell that has not ended.
    pub(super) fn open_cell(&self) -> Option<&str> {
        (self.place == CellState::InQuotes).then(|| &self.text[self.cell_start()..])
    }

    /// Reads up to the end of the row, or else of the input.
    fn scan(&mut self, input: &str) -> Result<(), String> {
        let CsvDialect { delimiter, has_quotes, has_padding, .. } = self.dialect;
        let bytes = input.as_bytes();
        let length = bytes.len();
        let mut at = self.read;
        while at < length {
            let begin = at;
            at += 1;
            match (self.place, bytes[begin]) {
                (CellState::InQuotes, b'"') => self.place = CellState::AfterQuote,
                (CellState::InQuotes, _) => {
                    while at < length && bytes[at] != b'"' {
                        at += 1;
                    }
                    self.text.push_str(&input[begin..at]);
                }
                (CellState::AfterQuote, b'"') => {
                    self.text.push('"');
                    self.place = CellState::InQuotes;
                }
                (_, b'\r' | b'\n') => {
                    at = begin;
                    break;
                }
                (_, byte) if byte == delimiter && self.ends.len() >= CELLS_MAX => {
                    return Err(format!("it has more than {CELLS_MAX} cells"));
                }
                (_, byte) if byte == delimiter => self.end_cell(),
                (CellState::Start, b' ') if has_padding => {}
                (CellState::AfterQuote | CellState::AfterCell, b' ') if has_padding => {
                    self.place = CellState::AfterCell;
                }
                (CellState::Start, b'"') if has_quotes => {
                    self.is_quoted = true;
                    self.place = CellState::InQuotes;
                }
                _ => {
                    while at < length
                        && bytes[at] != delimiter
                        && !matches!(bytes[at], b'\r' | b'\n')
                    {
                        at += 1;
                    }
                    self.text.push_str(&input[begin..at]);
                    self.has_balanced_quotes &= !self.is_quoted;
                    self.place = CellState::Plain;
                }
            }
        }
        self.read = at;
        Ok(())
    }

    fn cell_start(&self) -> usize {
        self.ends.last().map_or(0, |(end, _)| *end)
    }

    fn end_cell(&mut self) {
        if self.dialect.has_padding && !self.is_quoted {
            let start = self.cell_start();
            self.text.truncate(start + self.text[start..].trim_end_matches(' ').len());
        }
        let start = self.cell_start();
        if self.dialect.has_escapes
            && self.text[start..].contains('\\')
            && self.text[start..] != *r"\N"
        {
            let cell = self.text.split_off(start);
            push_unescaped(&mut self.text, &cell);
            // The text \N must not count as null.
            self.is_quoted = true;
        }
        self.ends.push((self.text.len(), self.is_quoted));
        self.is_quoted = false;
        self.place = CellState::Start;
    }
}

fn push_unescaped(out: &mut String, cell: &str) {
    let mut letters = cell.chars().peekable();
    while let Some(letter) = letters.next() {
        let escaped =
            if letter == '\\' { letters.peek().copied().and_then(escaped_letter) } else { None };
        if escaped.is_some() {
            letters.next();
        }
        out.push(escaped.unwrap_or(letter));
    }
}

/// The meaning of a letter after a backslash.
fn escaped_letter(letter: char) -> Option<char> {
    Some(match letter {
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'b' => '\x08',
        'f' => '\x0c',
        'v' => '\x0b',
        '\\' => letter,
        _ => return None,
    })
}

impl<'a> CsvRow<'a> {
    /// Whether a cell without quotes has a backslash that may begin an escape.
    pub(super) fn may_have_escapes(&self) -> bool {
        let has_escape = |cell: &str| {
            cell.chars()
                .zip(cell.chars().skip(1))
                .any(|(first, next)| first == '\\' && escaped_letter(next).is_some())
        };
        self.raw.contains('\\')
            && (0..self.len()).any(|at| !self.is_quoted(at) && has_escape(self.cell(at)))
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// The cell at this index, or an empty text if the row is shorter.
    pub(super) fn cell(&self, at: usize) -> &'a str {
        let Some(&(end, _)) = self.ends.get(at) else { return "" };
        let start = if at == 0 { 0 } else { self.ends[at - 1].0 };
        &self.text[start..end]
    }

    pub(super) fn is_quoted(&self, at: usize) -> bool {
        self.ends.get(at).is_some_and(|(_, is_quoted)| *is_quoted)
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = &'a str> {
        (0..self.len()).map(|at| self.cell(at))
    }

    /// Some old programs end a file with the control character SUB.
    pub(super) fn is_blank(&self) -> bool {
        self.text.trim_start().is_empty() || self.text == "\x1a"
    }

    /// Whether the row has several lines, and each of them would be a row of this width if quotes meant nothing.
    ///
    /// A file without quoting may have a cell that begins with a quote, and a later one that ends with one. That is valid
    /// CSV too, in which all rows between them are the text of one cell. Only the widths of the lines show the mistake.
    pub(super) fn may_hide_rows(&self, delimiter: u8, width: usize) -> bool {
        let has_width =
            |line: &str| line.bytes().filter(|byte| *byte == delimiter).count() + 1 == width;
        self.ends.iter().any(|(_, is_quoted)| *is_quoted)
            && self.raw.contains('\n')
            && self.raw.lines().filter(|line| !line.is_empty()).all(has_width)
    }
}
