//! Decides the type of one column of a CSV file, and converts the column's cells to JSON.

use ottla_schema::FieldKind;

use super::cells::is_null_word;
use super::cells::{self, CellRules, InferredCell};
use super::layout::SampleRow;
use super::options::ColumnType;
use super::quoted;
use super::rows::CsvRow;
use crate::json;

pub(super) struct SheetColumn {
    /// The column's name in the file.
    pub(super) name: String,
    pub(super) at: usize,
    pub(super) cells: CellType,
    /// The words that mean null: those that the user has given, and database spellings such as NULL that occur in other columns.
    pub(super) null_words: Vec<String>,
    pub(super) bare_null_words: Vec<&'static str>,
    /// Whether the file tells an empty text from null, by quotes.
    pub(super) has_empty_texts: bool,
    /// False if the schema takes no empty text, as for an enum.
    pub(super) is_free_text: bool,
    has_numbers: bool,
    /// The column is text, but all its cells so far are `t` or `f`.
    may_be_flag: bool,
    /// The first cell among the first rows that is no number, in a column of numbers.
    first_misfit: Option<(u64, String)>,
    first_lost_empty: Option<(u64, String)>,
    /// The row number and the text of the first cell that was read as text.
    first_text: Option<(u64, String)>,
    first_ambiguous: Option<(u64, String)>,
    first_bad_date: Option<(u64, String)>,
    first_null_word: Option<(u64, String)>,
    first_kept_word: Option<(u64, String)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CellType {
    /// The type comes from the schema or from the user. A cell of another type is rejected.
    Declared(FieldKind),
    /// The type was guessed from the first rows. A cell of another type stays text, but a column of numbers refuses it.
    Guessed(ColumnType),
    /// The schema has no such field, so the cells must be empty.
    Unknown,
}

/// How databases spell null. Unlike other such words, these are seldom ordinary text.
pub(super) const DATABASE_NULLS: [&str; 2] = ["NULL", r"\N"];

impl SheetColumn {
    pub(super) fn new(name: String, at: usize) -> SheetColumn {
        SheetColumn {
            name,
            at,
            cells: CellType::Guessed(ColumnType::Auto),
            null_words: Vec::new(),
            bare_null_words: Vec::new(),
            has_empty_texts: false,
            is_free_text: true,
            has_numbers: false,
            may_be_flag: false,
            first_misfit: None,
            first_lost_empty: None,
            first_text: None,
            first_ambiguous: None,
            first_bad_date: None,
            first_null_word: None,
            first_kept_word: None,
        }
    }

    /// Chooses the type that all cells of the sample fit. `has_bare_numbers` says that the file does not quote every cell.
    pub(super) fn guess(
        &mut self,
        sample: &[SampleRow],
        rules: &CellRules,
        has_bare_numbers: bool,
    ) {
        let cells = sample.iter().filter_map(|row| Some((row, row.cells.get(self.at)?.as_str())));
        let cells = cells.filter(|(_, cell)| {
            !cell.is_empty() && !self.null_words.iter().any(|word| word == cell)
        });
        let cells = Vec::from_iter(cells.filter(|(_, cell)| !is_null_word(cell)));
        let readings =
            Vec::from_iter(cells.iter().map(|(_, cell)| rules.write_any(&mut String::new(), cell)));
        let count = |wanted| readings.iter().filter(|reading| **reading == wanted).count();
        let first = |wanted| {
            let (row, cell) = cells[readings.iter().position(|reading| *reading == wanted)?];
            Some((row.number, quoted(cell)))
        };
        let is_letter = |(_, cell): &(_, &str)| matches!(*cell, "t" | "f");
        let is_quoted_text = has_bare_numbers
            && rules.decimal.is_none()
            && cells.iter().all(|(row, cell)| row.quoted[self.at] && !cell.contains(','));
        // A word such as "unknown" does not stop the column's other cells from being numbers. But a cell such as 01067, which has
        // digits and is not a number, shows that the column holds codes, which must stay text.
        let has_codes = cells.iter().zip(&readings).any(|((_, cell), reading)| {
            *reading != InferredCell::Number && cell.contains(|one: char| one.is_ascii_digit())
        });
        let dates = count(InferredCell::Date) + count(InferredCell::BadDate);
        let guess = match cells.len() {
            // If the first rows have no value in this column, the type is inferred for each later cell separately.
            0 => ColumnType::Auto,
            _ if rules.dates.is_some() && count(InferredCell::Date) > 0 => ColumnType::Date,
            all if 2 * dates >= all => ColumnType::Date,
            _ if cells.iter().all(is_letter) && cells.iter().any(|(_, cell)| *cell == "t") => {
                ColumnType::Boolean
            }
            _ if is_quoted_text => ColumnType::Text,
            all if count(InferredCell::Boolean) == all => ColumnType::Boolean,
            all if 2 * count(InferredCell::Number) >= all && !has_codes => ColumnType::Number,
            _ => ColumnType::Text,
        };
        if guess == ColumnType::Text {
            self.has_numbers = count(InferredCell::Number) > 0 && !is_quoted_text;
            self.first_ambiguous = first(InferredCell::Ambiguous);
            self.first_text = first(InferredCell::Text);
            self.may_be_flag = cells.iter().all(is_letter);
        }
        if guess == ColumnType::Number {
            self.first_misfit = readings
                .iter()
                .find(|one| **one != InferredCell::Number)
                .and_then(|one| first(*one));
        }
        self.cells = CellType::Guessed(guess);
    }

    /// Whether a word such as NULL cannot be a value of this column.
    pub(super) fn has_no_text(&self) -> bool {
        !matches!(
            self.cells,
            CellType::Declared(FieldKind::Text | FieldKind::Any)
                | CellType::Guessed(ColumnType::Text | ColumnType::Auto)
                | CellType::Unknown
        )
    }

    /// Whether the cell has no value.
    pub(super) fn is_null(&mut self, row: &CsvRow<'_>) -> bool {
        let cell = row.cell(self.at);
        if !self.null_words.is_empty() && self.null_words.iter().any(|word| word == cell) {
            return true;
        }
        if cell.is_empty() {
            return !self.is_empty_text(row);
        }
        let is_nan =
            || self.cells == CellType::Declared(FieldKind::Number) && matches!(cell, "NaN" | "nan");
        if !is_null_word(cell) || is_nan() {
            return false;
        }
        let is_bare = !row.is_quoted(self.at);
        let is_null = self.has_no_text() || is_bare && self.bare_null_words.contains(&cell);
        if is_null {
            self.first_null_word.get_or_insert_with(|| (row.number, quoted(cell)));
        } else if is_bare && DATABASE_NULLS.contains(&cell) {
            self.first_kept_word.get_or_insert_with(|| (row.number, quoted(cell)));
        }
        is_null
    }

    /// Databases write an empty text as "" if null is an empty cell, and as an empty cell if null is \N.
    fn is_empty_text(&mut self, row: &CsvRow<'_>) -> bool {
        if !self.is_free_text
            || self.has_no_text()
            || self.cells == CellType::Unknown
            || self.at >= row.len()
        {
            return false;
        }
        let is_quoted = row.is_quoted(self.at);
        let is_text = is_quoted && self.has_empty_texts
            || self.bare_null_words.contains(&r"\N")
            || self.null_words.iter().any(|word| word == r"\N");
        if !is_text && (is_quoted || !self.bare_null_words.is_empty()) {
            self.first_lost_empty.get_or_insert_with(|| (row.number, quoted("")));
        }
        is_text
    }

    pub(super) fn write(
        &mut self,
        out: &mut String,
        row: u64,
        cell: &str,
        rules: &CellRules,
    ) -> Result<(), String> {
        let guess = match self.cells {
            CellType::Guessed(guess) => guess,
            CellType::Declared(kind) => {
                return rules
                    .write_typed(out, cell, kind)
                    .map_err(|problem| self.refusal(&problem));
            }
            CellType::Unknown => {
                return Err(self.refusal("the schema has no such field; --drop leaves the column out, and --rename gives it another name"));
            }
        };
        if let Some((row, cell)) = &self.first_misfit {
            return Err(self.misfit(&format!("{cell} in row {row}")));
        }
        let reading = match guess {
            ColumnType::Text => {
                // Remember that this text column has numbers, so that the user gets a note about them even if the first rows had
                // none.
                self.has_numbers = self.has_numbers
                    || cell.starts_with(|first: char| first.is_ascii_digit())
                        && json::is_number(cell);
                self.may_be_flag =
                    self.may_be_flag && (matches!(cell, "t" | "f") || is_null_word(cell));
                json::push_string(out, cell);
                return Ok(());
            }
            ColumnType::Date => rules.write_date(out, cell),
            ColumnType::Boolean => write_boolean(out, cell),
            _ => rules.write_any(out, cell),
        };
        let first = match reading {
            InferredCell::Number => {
                self.has_numbers = true;
                return Ok(());
            }
            _ if guess == ColumnType::Number => return Err(self.misfit(&quoted(cell))),
            InferredCell::Boolean | InferredCell::Date => return Ok(()),
            InferredCell::Ambiguous => &mut self.first_ambiguous,
            InferredCell::BadDate => {
                rules.check_date_order(cell).map_err(|problem| self.refusal(&problem))?;
                &mut self.first_bad_date
            }
            _ => &mut self.first_text,
        };
        first.get_or_insert_with(|| (row, quoted(cell)));
        Ok(())
    }

    pub(super) fn refusal(&self, problem: &str) -> String {
        format!("column {}: {problem}", quoted(&self.name))
    }

    fn misfit(&self, cell: &str) -> String {
        self.refusal(&format!(
            "{cell} does not fit among its numbers; --null-word names a word that means no value, --text-field keeps all cells as \
             text, and --type with the type auto lets each cell decide"
        ))
    }

    pub(super) fn type_name(&self) -> &'static str {
        let named = match self.cells {
            CellType::Guessed(guess) => guess,
            CellType::Unknown => return "not in the schema",
            CellType::Declared(FieldKind::Text) => ColumnType::Text,
            CellType::Declared(FieldKind::Boolean) => ColumnType::Boolean,
            CellType::Declared(FieldKind::Integer) => ColumnType::Integer,
            CellType::Declared(FieldKind::Number) => ColumnType::Number,
            CellType::Declared(FieldKind::Date) => ColumnType::Date,
            CellType::Declared(FieldKind::Instant | FieldKind::LocalInstant) => {
                ColumnType::Timestamp
            }
            CellType::Declared(FieldKind::Nested) => ColumnType::Json,
            CellType::Declared(FieldKind::Any) => ColumnType::Auto,
        };
        named.name()
    }

    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        let name = quoted(&self.name);
        let about = |first: &Option<(u64, String)>, outcome: &str| {
            let (row, cell) = first.as_ref()?;
            Some(format!("column {name}: cells such as {cell} in row {row} {outcome}"))
        };
        let mixed = match self.cells {
            _ if self.may_be_flag => {
                about(&self.first_text, "stay text; --type with the type boolean makes them false")
            }
            CellType::Guessed(ColumnType::Text | ColumnType::Auto) if !self.has_numbers => None,
            CellType::Guessed(ColumnType::Text) => about(
                &self.first_text,
                "make its numbers text too; --type with the type auto lets each cell decide",
            ),
            _ => about(
                &self.first_text,
                "stay text among values of another type; --text-field keeps all as text, and --null-word names a word that means no value",
            ),
        };
        let notes = [
            about(
                &self.first_ambiguous,
                "stay text; --decimal comma or --decimal point makes numbers of them",
            ),
            mixed,
            about(
                &self.first_bad_date,
                "stay as they are; --dates needs a day of the calendar and a year of four digits",
            ),
            about(&self.first_null_word, "count as empty"),
            about(
                &self.first_lost_empty,
                "count as having no value, because the file does not tell that from an empty text",
            ),
            about(&self.first_kept_word, "stay text; --null-word names a word that means no value"),
        ];
        notes.into_iter().flatten()
    }
}

impl ColumnType {
    /// The cell type for a column whose type the user has set explicitly.
    pub(super) fn declared(self) -> CellType {
        CellType::Declared(match self {
            Self::Auto => return CellType::Guessed(self),
            Self::Text => FieldKind::Text,
            Self::Number => FieldKind::Number,
            Self::Integer => FieldKind::Integer,
            Self::Boolean => FieldKind::Boolean,
            Self::Date => FieldKind::Date,
            Self::Timestamp => FieldKind::Instant,
            Self::Json => FieldKind::Nested,
        })
    }
}

/// Writes a boolean cell. It also accepts `t` and `f`, which PostgreSQL writes.
fn write_boolean(out: &mut String, cell: &str) -> InferredCell {
    let value = match cell {
        "t" => Some("true"),
        "f" => Some("false"),
        _ => cells::boolean(cell),
    };
    match value {
        Some(value) => out.push_str(value),
        None => json::push_string(out, cell),
    }
    if value.is_some() { InferredCell::Boolean } else { InferredCell::Text }
}
