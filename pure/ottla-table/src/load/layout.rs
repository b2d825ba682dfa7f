//! Finds the dialect and the header of a CSV file in its first rows.

use super::cells;
use super::cells::is_null_word;
use super::options::{CellQuoting, LoadOptions};
use super::quoted;
use super::rows::{CsvDialect, CsvRows};

pub(super) struct SheetLayout {
    pub(super) dialect: CsvDialect,
    /// The row number of the header, or 0 if the file has no header.
    pub(super) header_row: u64,
    /// The first text above the header row, if the header's position was guessed.
    pub(super) title: Option<String>,
}

/// The number of rows from which the delimiter and the header are detected.
const SAMPLE_ROWS: usize = 40;
pub(super) const SAMPLE_BYTES_MAX: usize = 1 << 20;
/// The candidate delimiters. If several fit equally well, the one that is rarest in ordinary text wins.
const DELIMITERS: [u8; 4] = *b"\t;,|";
/// The delimiter of a table with one column: a byte that never occurs in text.
pub(super) const NO_DELIMITER: u8 = 0;

/// A row of the sample that is not blank.
pub(super) struct SampleRow {
    pub(super) number: u64,
    pub(super) cells: Vec<String>,
    pub(super) quoted: Vec<bool>,
    /// Whether the row's quotes are balanced and, in a tab-separated file, do not enclose other rows.
    is_well_formed: bool,
    /// A space follows each of its delimiters.
    is_padded: bool,
}

/// The first rows of the file, parsed with one candidate CSV dialect.
struct ParsedSample {
    dialect: CsvDialect,
    rows: Vec<SampleRow>,
    /// The position of the header among the rows.
    header: usize,
}

/// `None` until enough text has arrived. `is_all` says that no more will.
pub(super) fn find(
    text: &str,
    is_all: bool,
    options: &LoadOptions,
) -> Result<Option<SheetLayout>, String> {
    let declared = declared_delimiter(text);
    let is_export = text.trim_start_matches("topic,").starts_with("partition,offset,timestamp,");
    let delimiter =
        options.delimiter.map(|given| given.0).or(declared).or(is_export.then_some(b','));
    let headerless = (!options.columns.is_empty()).then_some(u64::from(declared.is_some()));
    let header_row = options.header_row.or(headerless).or(is_export.then_some(1));
    let is_told = delimiter.is_some() && header_row.is_some();
    let may_wait = !is_all && !is_told && text.len() < SAMPLE_BYTES_MAX;
    let skipped = header_row.map_or(u64::from(declared.is_some()), |row| row.saturating_sub(1));
    let is_whole = is_all && text.len() <= SAMPLE_BYTES_MAX;
    let text = &text[..text.floor_char_boundary(SAMPLE_BYTES_MAX)];
    let read = |dialect| {
        let rows = sample(text, is_whole, dialect, skipped, SAMPLE_ROWS);
        let header = if header_row.is_some() { 0 } else { header_among(&rows) };
        ParsedSample { dialect, rows, header }
    };
    let candidates = delimiter.as_ref().map_or(&DELIMITERS[..], std::slice::from_ref);
    let readings = Vec::from_iter(candidates.iter().map(|one| best_parse(*one, options, read)));
    if may_wait && readings.iter().any(|reading| reading.rows.len() < SAMPLE_ROWS) {
        return Ok(None);
    }
    if !is_told && looks_like_json(text) {
        return Err("the input looks like JSON; read it with -i json".to_owned());
    }
    let ParsedSample { dialect, rows, header: at } = chosen(readings, delimiter.is_some())
        .unwrap_or_else(|| ParsedSample {
            header: 0,
            ..read(usual_dialect(NO_DELIMITER, options))
        });
    let Some(header) = rows.get(at) else {
        if header_row.is_none() && !is_whole {
            return Err(
                "the first MiB has no whole row; add --delimiter and --header-row".to_owned()
            );
        }
        return Ok(Some(SheetLayout {
            dialect,
            header_row: header_row.unwrap_or(skipped),
            title: None,
        }));
    };
    if header_row.is_none() {
        check_header(&rows, at, options)?;
    }
    Ok(Some(SheetLayout {
        dialect,
        header_row: header_row.unwrap_or(header.number),
        title: rows[..at].first().and_then(|row| row.filled().next()).map(str::to_owned),
    }))
}

fn usual_dialect(delimiter: u8, options: &LoadOptions) -> CsvDialect {
    let has_quotes = matches!(options.quoting, None | Some(CellQuoting::Double));
    let has_escapes = options.quoting == Some(CellQuoting::Backslash);
    CsvDialect { delimiter, has_quotes, has_escapes, has_padding: false }
}

/// Decides about padding and quotes for one delimiter.
fn best_parse(
    delimiter: u8,
    options: &LoadOptions,
    read: impl Fn(CsvDialect) -> ParsedSample,
) -> ParsedSample {
    let usual = read(usual_dialect(delimiter, options));
    if usual.rows.iter().any(|row| row.is_padded) {
        let padded = read(CsvDialect { has_padding: true, ..usual.dialect });
        if padded.rows.get(padded.header).is_some_and(|header| header.is_padded) {
            return padded;
        }
    }
    if delimiter == b'\t'
        && options.quoting.is_none()
        && usual.rows.iter().any(|row| !row.is_well_formed)
    {
        let bare = read(CsvDialect { has_quotes: false, ..usual.dialect });
        if bare.matching_rows() == Some(bare.rows.len() - bare.header) {
            return bare;
        }
    }
    usual
}

/// Chooses the parse in which the most rows match the header. `None` means that the table has only one column.
fn chosen(mut readings: Vec<ParsedSample>, is_given: bool) -> Option<ParsedSample> {
    if !is_given && readings.iter().all(|reading| reading.matching_rows().is_none()) {
        // A first row with several cells is a header, even if no row fits it. Those rows are then rejected.
        readings.iter_mut().for_each(|reading| reading.header = 0);
        readings.retain(|reading| reading.matching_rows().is_some());
    }
    readings.into_iter().rev().max_by_key(ParsedSample::matching_rows)
}

/// Returns the delimiter that a first line such as `sep=;` declares, which is a convention of Excel.
fn declared_delimiter(text: &str) -> Option<u8> {
    match text.as_bytes() {
        [b's', b'e', b'p', b'=', delimiter, b'\r' | b'\n', ..] if delimiter.is_ascii() => {
            Some(*delimiter)
        }
        _ => None,
    }
}

fn looks_like_json(text: &str) -> bool {
    let mut signs = text.bytes().filter(|byte| !byte.is_ascii_whitespace());
    matches!((signs.next(), signs.next()), (Some(b'{'), Some(b'"')) | (Some(b'['), Some(b'{')))
}

/// Up to `count` rows after the first `skipped` ones.
pub(super) fn sample(
    text: &str,
    has_ended: bool,
    dialect: CsvDialect,
    skipped: u64,
    count: usize,
) -> Vec<SampleRow> {
    let delimiter = dialect.delimiter;
    let mut reader = CsvRows::new(dialect);
    let mut start = 0;
    let mut rows = Vec::new();
    while rows.len() < count
        && let Ok(Some(row)) = reader.next(text, &mut start, has_ended)
    {
        if row.number > skipped && !row.is_blank() {
            let mut later_pieces = row.raw.split(char::from(delimiter)).skip(1);
            rows.push(SampleRow {
                number: row.number,
                cells: row.cells().map(str::to_owned).collect(),
                quoted: (0..row.len()).map(|at| row.is_quoted(at)).collect(),
                is_well_formed: row.has_balanced_quotes
                    && !(delimiter == b'\t' && row.may_hide_rows(delimiter, row.len())),
                is_padded: row.len() > 1 && later_pieces.all(|piece| piece.starts_with(' ')),
            });
        }
    }
    rows
}

/// The first row that is as wide as most rows below it, and is no remark.
fn header_among(rows: &[SampleRow]) -> usize {
    let is_header = |at: &usize| {
        let mut below: Vec<usize> = rows[at + 1..].iter().map(SampleRow::width).collect();
        below.sort_unstable();
        let row = &rows[*at];
        let usual = below.get(below.len() / 2).copied().unwrap_or(0);
        // pandas writes its index as a first column without a name.
        let has_index = row.cells[0].is_empty() && row.width() == 2 && usual == 2;
        let is_alone = row.filled().count() == 1 && below.iter().any(|width| *width > 1);
        let is_remark = row
            .filled()
            .next()
            .is_some_and(|first| first.ends_with(':') || first.starts_with("# "));
        row.width() >= usual
            && (has_index || !is_alone)
            && !(is_remark && row.filled().count() <= 2)
    };
    (0..rows.len().saturating_sub(1)).find(is_header).unwrap_or(0)
}

impl ParsedSample {
    /// The number of rows that have as many cells as the header. `None` if the delimiter makes no table.
    fn matching_rows(&self) -> Option<usize> {
        let width = self.rows.get(self.header)?.cells.len();
        let table = &self.rows[self.header..];
        let fitting =
            table.iter().filter(|row| row.is_well_formed && row.cells.len() == width).count();
        // If the header is not the first row, most rows must match it. Otherwise it may just be a text with a comma in a file that
        // has one column.
        (width > 1 && (self.header == 0 || 2 * fitting > table.len())).then_some(fitting)
    }
}

/// Fails if the row that was guessed to be the header looks like data. With a wrong guess, that row would not be loaded, and its
/// values would become the field names.
fn check_header(rows: &[SampleRow], at: usize, options: &LoadOptions) -> Result<(), String> {
    let header = &rows[at];
    let number = header.number;
    let is_year = |cell: &str| cell.parse().is_ok_and(|year: u16| (1900..=2100).contains(&year));
    let mut cells = header.filled().enumerate();
    let numeric = cells.find(|(at, cell)| is_numeric(cell) && !(*at > 0 && is_year(cell)));
    let like_below = header.cells.iter().enumerate().find(|(column, cell)| {
        let mut below = rows[at + 1..].iter().filter(|row| row.cells != header.cells);
        let next = below.find_map(|row| row.cells.get(*column).filter(|cell| !cell.is_empty()));
        value_pattern(cell)
            .is_some_and(|pattern| next.and_then(|next| value_pattern(next)) == Some(pattern))
    });
    if let Some(cell) = numeric.map(|(_, cell)| cell).or(like_below.map(|(_, cell)| &**cell)) {
        return Err(format!(
            "row {number} has {}, so it does not look like a header; add --header-row {number} if it is one, \
            or name the columns with --columns",
            quoted(cell)
        ));
    }
    // A title is as wide as a small table. The next row then has words above columns of numbers, and no number of its own.
    // With these flags, the user has explained such a word already.
    let is_explained = !(options.null_words.is_empty()
        && options.text_fields.is_empty()
        && options.types.is_empty());
    if let [next, rest @ ..] = &rows[at + 1..]
        && !is_explained
        && next.cells != header.cells
        && !next.filled().any(is_numeric)
        && next.cells.iter().enumerate().any(|(column, cell)| {
            let mut below = rest
                .iter()
                .filter_map(|row| row.cells.get(column))
                .filter(|cell| !cell.is_empty())
                .peekable();
            cell.contains(char::is_alphabetic)
                && !is_null_word(cell)
                && below.peek().is_some()
                && below.all(|cell| is_amount(cell))
        })
    {
        return Err(format!(
            "the header may be row {number} or row {}; name it with --header-row",
            next.number
        ));
    }
    let has_numbers = rows[at + 1..].iter().any(|row| row.filled().any(is_numeric));
    match rows[..at].last() {
        Some(above) if above.filled().count() > 1 && above.number + 1 == number && !has_numbers => {
            Err(format!(
                "the header may be row {} or row {number}; name it with --header-row",
                above.number
            ))
        }
        _ => Ok(()),
    }
}

/// For a cell that looks like a value and not like a column name, returns its shape, so that similar cells can be recognized. The
/// shape of a time or a code is its punctuation.
fn value_pattern(cell: &str) -> Option<String> {
    let cell = cell.trim();
    let digits = cell.bytes().filter(u8::is_ascii_digit).count();
    // A column name may be a year or contain one, so four digits are not enough to count as a code.
    let is_code = digits >= 5 && 2 * digits >= cell.len()
        || digits >= 3 && digits + 1 == cell.len() && cell.contains(':')
        || cell.len() >= 32 && cell.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    let pattern = match cell {
        _ if cells::boolean(cell).is_some() => "boolean",
        _ if cell.contains("://") => "link",
        _ if cell.split_once('@').is_some_and(|(_, host)| host.contains('.')) => "address",
        _ if is_code && cell.parse::<f64>().is_err() => &cell.replace(char::is_alphanumeric, ""),
        _ => return None,
    };
    Some(pattern.to_owned())
}

fn is_numeric(cell: &str) -> bool {
    cell.contains(|one: char| one.is_ascii_digit())
        && cell.chars().all(|one| one.is_ascii_digit() || "+-.,".contains(one))
}

/// Whether a cell is numeric, and neither a date nor an IP address.
fn is_amount(cell: &str) -> bool {
    is_numeric(cell) && !cell[1..].contains('-') && cell.matches('.').count() < 2
}

impl SampleRow {
    /// Whether a cell is a number with a decimal comma, such as `19,90`.
    pub(super) fn has_decimal_comma(&self) -> bool {
        self.filled().any(|cell| {
            is_numeric(cell)
                && cell
                    .split_once(',')
                    .is_some_and(|(_, rest)| rest.len() != 3 && !rest.contains([',', '.']))
        })
    }

    fn filled(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(|cell| cell.trim()).filter(|cell| !cell.is_empty())
    }

    /// The number of cells up to the last one that is not blank.
    fn width(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1)
    }
}
