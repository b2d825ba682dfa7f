//! Reads a CSV file: skips its title and its empty rows, takes the header, and checks each row against it.

use super::cells::CellRules;
use super::layout::{self, SheetLayout};
use super::objects::RowShape;
use super::options::LoadOptions;
use super::rows::{CsvRow, CsvRows};
use super::{LoadSchemas, LoadedRow, PendingText, quoted};

pub(super) struct CsvSheet {
    options: LoadOptions,
    /// `None` until the first rows have arrived.
    open: Option<(CsvRows, OpenSheet)>,
}

struct OpenSheet {
    layout: SheetLayout,
    rules: CellRules,
    /// The cells of the header, without their spaces.
    header: Vec<String>,
    /// The cells that a row must have, and may fill.
    widths: (usize, usize),
    shape: Option<RowShape>,
    /// The first row that repeats the header, as in files that were joined.
    repeated_header: Option<u64>,
    last_bytes: usize,
}

impl CsvSheet {
    pub(super) fn new(options: LoadOptions) -> CsvSheet {
        CsvSheet { options, open: None }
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
                Ok(None) => input.check_open(),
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
        if let Some(fault) = input.fault.as_ref().filter(|_| !input.rest().contains('\n')) {
            return Err(fault.clone());
        }
        let (options, is_all) = (&self.options, input.has_ended || input.fault.is_some());
        Ok(layout::find(input.rest(), is_all, options)?.map(|layout| {
            let rules = CellRules {
                decimal: options.decimal,
                may_group_by_points: layout.delimiter == b';',
                dates: options.dates,
                utc_offset: options.utc_offset.clone(),
            };
            let rows = CsvRows::new(layout.delimiter);
            let (header, widths) = Default::default();
            (
                rows,
                OpenSheet {
                    layout,
                    rules,
                    header,
                    widths,
                    shape: None,
                    repeated_header: None,
                    last_bytes: 0,
                },
            )
        }))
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
        title
            .into_iter()
            .chain(repeated)
            .chain(sheet.shape.iter().flat_map(RowShape::notes))
            .collect()
    }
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
        if row.number < self.layout.header_row.max(first_row) && !is_header {
            return Ok(None);
        }
        if !row.has_sound_quotes {
            return Err("a quoted cell does not end with its quote; write a quote inside it twice"
                .to_owned());
        }
        if row.is_blank() {
            return Ok(None);
        }
        // Each of two joined files may have its byte order mark.
        let names = || row.cells().map(|cell| cell.trim_start_matches('\u{feff}').trim());
        if is_header {
            self.header = names().map(str::to_owned).collect();
        }
        if self.shape.is_none() {
            let names = if options.columns.is_empty() { &self.header } else { &options.columns };
            if names.is_empty() {
                return Err(format!("the header in row {} is empty", self.layout.header_row));
            }
            let named = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
            self.widths = (if options.allows_short_rows { 0 } else { named }, names.len());
            self.shape = Some(RowShape::new(names, options, schemas)?);
        }
        // In a table of one column, a cell may well have the text of its header.
        if is_header || self.header.len() > 1 && names().eq(&self.header) {
            self.repeated_header = self.repeated_header.or((!is_header).then_some(row.number));
            return Ok(None);
        }
        self.check_width(row)?;
        let (has_padding, Some(shape)) = (self.layout.has_padding, &mut self.shape) else {
            return Ok(None);
        };
        let cell =
            |at: usize| if has_padding { row.cell(at).trim_matches(' ') } else { row.cell(at) };
        let value = shape.value((row.number, &cell), &self.rules, self.last_bytes + 16)?;
        self.last_bytes = value.len().min(4096);
        Ok(Some(LoadedRow {
            number: row.number,
            key: shape.key((row.number, &cell), &self.rules)?,
            value,
        }))
    }

    fn check_width(&self, row: &CsvRow<'_>) -> Result<(), String> {
        let (count, (least, most)) = (row.len(), self.widths);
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
