//! Finds the delimiter and the header of a CSV file in its first rows.

use super::options::LoadOptions;
use super::quoted;
use super::rows::CsvRows;

pub(super) struct SheetLayout {
    pub(super) delimiter: u8,
    /// 0 if the file has no header.
    pub(super) header_row: u64,
    /// The first text above a header that was guessed.
    pub(super) title: Option<String>,
    /// Whether a space follows each delimiter, as people type it.
    pub(super) has_padding: bool,
}

/// The rows that decide.
const SAMPLE_ROWS: usize = 40;
const SAMPLE_BYTES_MAX: usize = 1 << 20;
/// If several fit equally, the one that is rarest in text wins.
const DELIMITERS: [u8; 4] = *b"\t;,|";
/// For a table of one column. Text has no zero bytes.
const NO_DELIMITER: u8 = 0;

/// A row of the sample that is not blank.
struct SampleRow {
    number: u64,
    cells: Vec<String>,
    has_sound_quotes: bool,
}

/// `None` until enough text has arrived. `is_all` says that no more will.
pub(super) fn find(
    text: &str,
    is_all: bool,
    options: &LoadOptions,
) -> Result<Option<SheetLayout>, String> {
    let declared = declared_delimiter(text);
    let delimiter = options.delimiter.map(|given| given.0).or(declared);
    let headerless = (!options.columns.is_empty()).then_some(u64::from(declared.is_some()));
    let header_row = options.header_row.or(headerless);
    if let (Some(delimiter), Some(header_row)) = (delimiter, header_row) {
        return Ok(Some(SheetLayout { delimiter, header_row, title: None, has_padding: false }));
    }
    let may_wait = !is_all && text.len() < SAMPLE_BYTES_MAX;
    if may_wait && text.matches(['\r', '\n']).count() < SAMPLE_ROWS {
        return Ok(None);
    }
    let skipped = header_row.map_or(u64::from(declared.is_some()), |row| row.saturating_sub(1));
    let is_whole = is_all && text.len() <= SAMPLE_BYTES_MAX;
    let sample = |delimiter| {
        sample(&text[..text.floor_char_boundary(SAMPLE_BYTES_MAX)], is_whole, delimiter, skipped)
    };
    let candidates = delimiter.as_ref().map_or(&DELIMITERS[..], std::slice::from_ref);
    let samples: Vec<_> =
        candidates.iter().map(|delimiter| (*delimiter, sample(*delimiter))).collect();
    let is_short = samples.iter().any(|(_, rows)| rows.len() < SAMPLE_ROWS);
    if is_short && may_wait {
        return Ok(None);
    }
    if looks_like_json(text) {
        return Err("the input looks like JSON; read it with -i json".to_owned());
    }
    let judged = samples.into_iter().filter_map(|(own, rows)| {
        let at = if header_row.is_some() { 0 } else { header_among(&rows) };
        Some((fit(&rows, at).or(delimiter.map(|_| 0))?, own, rows, at))
    });
    let (_, delimiter, rows, at) = judged
        .rev()
        .max_by_key(|(fit, ..)| *fit)
        .unwrap_or_else(|| (0, NO_DELIMITER, sample(NO_DELIMITER), 0));
    let Some(header) = rows.get(at) else {
        if header_row.is_none() && !is_whole {
            return Err(
                "the first MiB has no whole row; add --delimiter and --header-row".to_owned()
            );
        }
        let header_row = header_row.unwrap_or(skipped);
        return Ok(Some(SheetLayout { delimiter, header_row, title: None, has_padding: false }));
    };
    if header_row.is_none() {
        check_header(&rows, at)?;
    }
    Ok(Some(SheetLayout {
        delimiter,
        header_row: header_row.unwrap_or(header.number),
        title: rows[..at].first().and_then(|row| row.filled().next()).map(str::to_owned),
        has_padding: header.cells.len() > 1
            && header.cells[1..].iter().all(|cell| cell.starts_with(' ')),
    }))
}

/// Excel reads a first line `sep=;`.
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

fn sample(text: &str, has_ended: bool, delimiter: u8, skipped: u64) -> Vec<SampleRow> {
    let (mut reader, mut start, mut rows) = (CsvRows::new(delimiter), 0, Vec::new());
    while rows.len() < SAMPLE_ROWS
        && let Ok(Some(row)) = reader.next(text, &mut start, has_ended)
    {
        if row.number > skipped && !row.is_blank() {
            let cells = row.cells().map(str::to_owned).collect();
            rows.push(SampleRow {
                number: row.number,
                cells,
                has_sound_quotes: row.has_sound_quotes,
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
        let (row, usual) = (&rows[*at], below.get(below.len() / 2).copied().unwrap_or(0));
        let is_alone = row.filled().count() == 1 && below.iter().any(|width| *width > 1);
        let is_remark = row
            .filled()
            .next()
            .is_some_and(|first| first.ends_with(':') || first.starts_with("# "));
        row.width() >= usual && !is_alone && !(is_remark && row.filled().count() <= 2)
    };
    (0..rows.len().saturating_sub(1)).find(is_header).unwrap_or(0)
}

/// The number of rows that have the cells of the header. `None` if the delimiter makes no table.
fn fit(rows: &[SampleRow], at: usize) -> Option<usize> {
    let (width, table) = (rows.get(at)?.cells.len(), &rows[at..]);
    let fitting =
        table.iter().filter(|row| row.has_sound_quotes && row.cells.len() == width).count();
    // A text with a comma in a table of one column is no header.
    (width > 1 && (at == 0 || 2 * fitting > table.len())).then_some(fitting)
}

/// A wrong guess would drop a row of data, and name the fields after another.
fn check_header(rows: &[SampleRow], at: usize) -> Result<(), String> {
    let (header, number) = (&rows[at], rows[at].number);
    let is_year = |cell: &str| cell.parse().is_ok_and(|year: u16| (1900..=2100).contains(&year));
    let mut cells = header.filled().enumerate();
    if let Some((_, cell)) =
        cells.find(|(at, cell)| is_numeric(cell) && !(*at > 0 && is_year(cell)))
    {
        return Err(format!(
            "row {number} has {}, so it does not look like a header; add --header-row {number} if it is one, \
            or name the columns with --columns",
            quoted(cell)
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

fn is_numeric(cell: &str) -> bool {
    cell.contains(|one: char| one.is_ascii_digit())
        && cell.chars().all(|one| one.is_ascii_digit() || "+-.,".contains(one))
}

impl SampleRow {
    fn filled(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(|cell| cell.trim()).filter(|cell| !cell.is_empty())
    }

    /// The cells up to the last one that is filled.
    fn width(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1)
    }
}
