//! Reads a CSV file: makes its plan from the first rows, skips its title and its empty rows, and checks each row against
//! the header.
//!
//! The "plan" says how the columns are read: their names and their types. The "sample" is the first rows, from which the types are
//! guessed.

use super::cells::CellRules;
use super::layout::{self, NO_DELIMITER, SAMPLE_BYTES_MAX, SampleRow, SheetLayout};
use super::objects::{PlanInput, RowShape};
use super::options::LoadOptions;
use super::records::RecordShape;
use super::rows::{CsvRow, CsvRows};
use super::{LoadSchemas, LoadedRow, PendingText, quoted};

pub(super) struct CsvSheet {
    options: LoadOptions,
    /// `None` until the first rows have arrived.
    open: Option<(CsvRows, OpenSheet)>,
    /// The input is slow, so fewer rows decide the types.
    pub(super) is_sampling_stopped: bool,
}

struct OpenSheet {
    layout: SheetLayout,
    rules: CellRules,
    /// The first rows, from which the column types are guessed. They are kept until the header row has been read.
    sample: Vec<SampleRow>,
    /// The cells of the header row, without surrounding spaces.
    header: Vec<String>,
    /// The minimum number of cells in a row, and the maximum number of filled ones.
    widths: (usize, usize),
    shape: Option<SheetShape>,
    /// The first row that repeats the header, as in files that were joined.
    repeated_header: Option<u64>,
    /// The first row whose quotes may hide other rows.
    doubtful_quotes: Option<u64>,
    /// The first row whose backslashes may be escapes.
    doubtful_escapes: Option<u64>,
    /// The first row whose cells are all empty, and their number.
    empty_rows: Option<(u64, u64)>,
    last_number: u64,
    last_bytes: usize,
}

enum SheetShape {
    Table(RowShape),
    Export(Box<RecordShape>),
}

/// The number of lines from which the column types are guessed.
const SAMPLE_LINES: usize = 1000;
/// A longer quoted cell with line breaks most likely lacks its closing quote. It would take the rest of the file.
const OPEN_CELL_BYTES_MAX: usize = 8 << 20;
/// The maximum number of columns that the plan lists for the user.
const PLANNED_MAX: usize = 100;
const QUOTES_ADVICE: &str = "--quotes none reads a quote as a sign like any other";

impl CsvSheet {
    pub(super) fn new(options: LoadOptions) -> CsvSheet {
        CsvSheet { options, open: None, is_sampling_stopped: false }
    }

    pub(super) fn next(
        &mut self,
        input: &mut PendingText,
        schemas: LoadSchemas<'_>,
        first_row: u64,
    ) -> Result<Option<LoadedRow>, String> {
        if self.open.is_none() {
            self.open = self.opened(input)?;
        }
        let Some((rows, sheet)) = &mut self.open else { return Ok(None) };
        loop {
            let outcome = match rows.next(&input.text, &mut input.start, input.has_ended) {
                Ok(Some(row)) => {
                    let loaded = sheet.take(&row, &self.options, schemas, first_row);
                    match loaded.map_err(|problem| format!("row {}: {problem}", row.number))? {
                        Some(loaded) => return Ok(Some(loaded)),
                        None => continue,
                    }
                }
                Ok(None) => check_open_cell(rows, &self.options).and_then(|()| input.check_open()),
                Err(problem) => Err(problem),
            };
            outcome.map_err(|problem| format!("row {}: {problem}", rows.count + 1))?;
            return match sheet.layout.header_row {
                wanted if input.has_ended && rows.count < wanted => {
                    Err(format!("the input ends before its header in row {wanted}"))
                }
                _ => Ok(None),
            };
        }
    }

    fn opened(&self, input: &PendingText) -> Result<Option<(CsvRows, OpenSheet)>, String> {
        let text = input.rest();
        if let Some(fault) = input.fault.as_ref().filter(|_| !text.contains('\n')) {
            return Err(fault.clone());
        }
        let is_all = input.has_ended || input.fault.is_some();
        // The plan must not depend on the pieces in which a file arrives, so the sample has a fixed end.
        let first = &text[..text.floor_char_boundary(SAMPLE_BYTES_MAX)];
        let end = first.match_indices('\n').nth(SAMPLE_LINES).map(|(at, _)| at + 1);
        if end.is_none() && first.len() == text.len() && !is_all && !self.is_sampling_stopped {
            return Ok(None);
        }
        let Some(layout) = layout::find(text, is_all, &self.options)? else { return Ok(None) };
        let first = &first[..end.unwrap_or(first.len())];
        let has_ended = input.has_ended && first.len() == text.len();
        let sample =
            layout::sample(first, has_ended, layout.dialect, layout.header_row, SAMPLE_LINES);
        let rules = CellRules {
            decimal: self.options.decimal,
            may_group_by_points: layout.dialect.delimiter == b';'
                || layout.dialect.delimiter != b','
                    && sample.iter().any(layout::SampleRow::has_decimal_comma),
            is_comma_separated: layout.dialect.delimiter == b',',
            dates: self.options.dates,
            utc_offset: self.options.utc_offset.clone(),
        };
        let rows = CsvRows::new(layout.dialect);
        let sheet = OpenSheet {
            layout,
            rules,
            sample,
            header: Vec::new(),
            widths: (0, 0),
            shape: None,
            repeated_header: None,
            doubtful_quotes: None,
            doubtful_escapes: None,
            empty_rows: None,
            last_number: 0,
            last_bytes: 0,
        };
        Ok(Some((rows, sheet)))
    }

    pub(super) fn plan(&self) -> Option<Vec<String>> {
        let (_, sheet) = self.open.as_ref()?;
        let dialect = sheet.layout.dialect;
        let mut file = vec![match dialect.delimiter {
            NO_DELIMITER => "one column".to_owned(),
            b'\t' => "delimiter tab".to_owned(),
            sign => format!("delimiter {}", quoted(&char::from(sign).to_string())),
        }];
        file.extend(dialect.has_padding.then(|| "spaces around cells".to_owned()));
        file.extend((!dialect.has_quotes).then(|| "no quoting".to_owned()));
        file.push(
            match sheet.header.is_empty()
                || !self.options.columns.is_empty() && self.options.header_row.is_none()
            {
                true => "no header".to_owned(),
                false => format!("header in row {}", sheet.layout.header_row),
            },
        );
        let columns = match sheet.shape.as_ref()? {
            SheetShape::Export(shape) => shape.planned(),
            SheetShape::Table(RowShape { planned, .. }) => {
                match planned.split_at_checked(PLANNED_MAX) {
                    Some((first, rest @ [_, ..])) => {
                        format!("columns {}, and {} more", first.join(", "), rest.len())
                    }
                    _ => format!("columns {}", planned.join(", ")),
                }
            }
        };
        Some(vec![file.join(", "), columns])
    }

    pub(super) fn advice(&self) -> Option<String> {
        let SheetShape::Table(shape) = self.open.as_ref()?.1.shape.as_ref()? else { return None };
        let name = quoted(shape.unnamed_by_schema.as_ref()?);
        Some(format!("the schema does not name the column {name}; --drop leaves a column out"))
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let Some((_, sheet)) = &self.open else { return Vec::new() };
        let title = sheet.layout.title.as_deref().map(|title| {
            let row = sheet.layout.header_row;
            format!(
                "the header is row {row}; the rows above it were skipped, from {} on",
                quoted(title)
            )
        });
        let repeated = sheet
            .repeated_header
            .map(|row| format!("rows that repeat the header were skipped, first row {row}"));
        let empty = sheet.empty_rows.map(|(row, count)| match count {
            1 => format!("row {row} has only empty cells, and was skipped"),
            _ => format!("{count} rows have only empty cells, and were skipped, first row {row}"),
        });
        let quotes = sheet.doubtful_quotes.map(|row| {
            format!("row {row} has a quoted cell whose lines look like rows; {QUOTES_ADVICE}")
        });
        let escapes = sheet.doubtful_escapes.map(|row| {
            format!("backslashes stay as they are, first in row {row}; --quotes backslash reads \\n, \\t and \\\\ as PostgreSQL's escapes")
        });
        let mut notes =
            Vec::from_iter([title, repeated, empty, quotes, escapes].into_iter().flatten());
        match &sheet.shape {
            Some(SheetShape::Table(shape)) => notes.extend(shape.notes()),
            Some(SheetShape::Export(shape)) => notes.extend(shape.note()),
            None => {}
        }
        notes
    }
}

fn check_open_cell(rows: &CsvRows, options: &LoadOptions) -> Result<(), String> {
    let first = rows.open_cell().and_then(|cell| cell.as_bytes().get(..OPEN_CELL_BYTES_MAX));
    match options.quoting.is_none()
        && first.is_some_and(|first| first.contains(&b'\n') || first.contains(&b'\r'))
    {
        true => Err(format!(
            "a quoted cell goes on for {} MiB, so its closing quote seems to be missing; {QUOTES_ADVICE}, \
            and --quotes double allows such a cell",
            OPEN_CELL_BYTES_MAX >> 20
        )),
        false => Ok(()),
    }
}

/// Returns the row's cells without spaces and byte order marks. A mark can occur in a later row if two files were concatenated.
fn names_in<'a>(row: &CsvRow<'a>) -> impl Iterator<Item = &'a str> {
    row.cells().map(|cell| cell.trim_start_matches('\u{feff}').trim())
}

impl OpenSheet {
    fn take(
        &mut self,
        row: &CsvRow<'_>,
        options: &LoadOptions,
        schemas: LoadSchemas<'_>,
        first_row: u64,
    ) -> Result<Option<LoadedRow>, String> {
        let is_header = row.number == self.layout.header_row;
        let before = std::mem::replace(&mut self.last_number, row.number);
        if row.number < self.layout.header_row.max(first_row) && !is_header {
            return Ok(None);
        }
        if !row.has_balanced_quotes {
            return Err(format!(
                "a quoted cell does not end with its quote; write a quote inside it twice, or {QUOTES_ADVICE}"
            ));
        }
        // In a table of one column, an empty line is an empty cell.
        if self.widths.1 == 1 && row.number > before + 1 {
            self.empty_rows.get_or_insert((before + 1, 0)).1 += row.number - before - 1;
        }
        let is_of_export =
            matches!(self.shape, Some(SheetShape::Export(_))) && row.raw.contains('"');
        if row.is_blank() && !is_of_export {
            if !matches!(row.raw.trim(), "" | "\x1a") {
                self.empty_rows.get_or_insert((row.number, 0)).1 += 1;
            }
            return Ok(None);
        }
        if is_header {
            self.header = names_in(row).map(str::to_owned).collect();
        }
        if self.shape.is_none() {
            self.shape = Some(self.planned(options, schemas)?);
        }
        // In a table of one column, a cell may well have the text of its header.
        if is_header || self.header.len() > 1 && names_in(row).eq(&self.header) {
            self.repeated_header = self.repeated_header.or((!is_header).then_some(row.number));
            return Ok(None);
        }
        self.check_width(row)?;
        self.check_quotes(row, options)?;
        match &mut self.shape {
            Some(SheetShape::Table(shape)) => {
                let value = shape.value(row, &self.rules, self.last_bytes + 16)?;
                self.last_bytes = value.len().min(4096);
                Ok(Some(LoadedRow::new(row.number, shape.key(row, &self.rules)?, value)))
            }
            Some(SheetShape::Export(shape)) => shape.record(row, &self.rules).map(Some),
            None => Ok(None),
        }
    }

    fn planned(
        &mut self,
        options: &LoadOptions,
        schemas: LoadSchemas<'_>,
    ) -> Result<SheetShape, String> {
        let names = if options.columns.is_empty() { &self.header } else { &options.columns };
        if names.is_empty() {
            return Err(format!("the header in row {} is empty", self.layout.header_row));
        }
        let named = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        self.widths = (if options.allows_short_rows { 0 } else { named }, names.len());
        let mut sample = std::mem::take(&mut self.sample);
        if let Some(shape) = RecordShape::new(names, options, schemas, &sample)? {
            return Ok(SheetShape::Export(Box::new(shape)));
        }
        let is_header = |row: &SampleRow| {
            row.cells.iter().map(|cell| cell.trim_start_matches('\u{feff}').trim()).eq(&self.header)
        };
        sample.retain(|row| self.header.len() <= 1 || !is_header(row));
        let input = PlanInput { options, rules: &self.rules, sample: &sample };
        RowShape::new(names, &input, schemas).map(SheetShape::Table)
    }

    /// Files with tabs often have no quoting, so quotes that may hide rows are an error there. Other files nearly always use
    /// quoting.
    fn check_quotes(&mut self, row: &CsvRow<'_>, options: &LoadOptions) -> Result<(), String> {
        let delimiter = self.layout.dialect.delimiter;
        let is_table = matches!(self.shape, Some(SheetShape::Table(_)));
        if options.quoting.is_none()
            && is_table
            && self.doubtful_escapes.is_none()
            && row.may_have_escapes()
        {
            self.doubtful_escapes = Some(row.number);
        }
        if options.quoting.is_some() || !is_table || !row.may_hide_rows(delimiter, self.widths.1) {
            return Ok(());
        }
        if delimiter == b'\t' {
            return Err(format!(
                "it has a quoted cell whose lines look like rows; {QUOTES_ADVICE}, and --quotes double takes the cell"
            ));
        }
        self.doubtful_quotes.get_or_insert(row.number);
        Ok(())
    }

    fn check_width(&self, row: &CsvRow<'_>) -> Result<(), String> {
        let count = row.len();
        let (least, most) = self.widths;
        let cells = if count == 1 { "cell" } else { "cells" };
        if count < least {
            return Err(format!(
                "it has {count} {cells}, but the header has {least}; --short-rows takes the missing ones as empty"
            ));
        }
        match (most..count).any(|at| !row.cell(at).trim().is_empty()) {
            true => Err(format!(
                "it has {count} {cells}, but the header has {most}; put quotes around a cell that has the delimiter, \
                or add --delimiter or --header-row"
            )),
            false => Ok(()),
        }
    }
}
