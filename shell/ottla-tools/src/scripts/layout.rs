//! Tables and lists as Kafka's tools lay them out.

use std::fmt::Display;

use crate::output;

/// The cells of a row, from values of any types.
macro_rules! row {
    ($($cell:expr),* $(,)?) => { vec![$($cell.to_string()),*] };
}
pub(crate) use row;

/// Width of a column.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ColumnWidth {
    /// A longer cell moves the rest of its row to the right.
    Fixed(usize),
    /// The column is as wide as its longest cell.
    AtLeast(usize),
    Hidden,
}

impl ColumnWidth {
    pub(crate) fn only_if(self, is_shown: bool) -> Self {
        if is_shown { self } else { ColumnWidth::Hidden }
    }
}

/// A table with a space between columns, and without a last line end.
pub(crate) fn table(columns: &[(&str, ColumnWidth)], rows: &[Vec<String>]) -> String {
    joined(padded_rows(columns, rows).iter().map(|cells| cells.join(" ")), "\n")
}

/// A table with a tab after each padded cell. Spaces separate the titles.
pub(crate) fn tabbed(titles: &str, rows: &[Vec<String>]) -> String {
    let columns: Vec<_> =
        titles.split(' ').map(|title| (title, ColumnWidth::AtLeast(title.len()))).collect();
    joined(padded_rows(&columns, rows).iter().map(|cells| cells.join("\t") + "\t"), "\n")
}

fn padded_rows(columns: &[(&str, ColumnWidth)], rows: &[Vec<String>]) -> Vec<Vec<String>> {
    let mut lines = vec![Vec::new(); rows.len() + 1];
    for (at, (title, width)) in columns.iter().enumerate() {
        let width = match *width {
            ColumnWidth::Fixed(width) => width,
            ColumnWidth::AtLeast(width) => width.max(longest(rows, at)),
            ColumnWidth::Hidden => continue,
        };
        let cells = std::iter::once(*title).chain(rows.iter().map(|row| row[at].as_str()));
        for (line, cell) in lines.iter_mut().zip(cells.map(escape_control)) {
            let padding = " ".repeat(width.saturating_sub(cell.chars().count()));
            line.push(cell + &padding);
        }
    }
    lines
}

/// Length of the longest cell of a column.
pub(crate) fn longest(rows: &[Vec<String>], column: usize) -> usize {
    rows.iter().map(|row| escape_control(&row[column]).chars().count()).max().unwrap_or(0)
}

/// Escapes a name that a client chose, if the output is a terminal. Other programs get the name unchanged, as from Kafka's tools.
pub(crate) fn escape_control(text: &str) -> String {
    if *output::IS_TERMINAL { output::escape_control(text).into_owned() } else { text.to_owned() }
}

pub(crate) fn joined(items: impl IntoIterator<Item = impl Display>, between: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(between)
}

/// The value, or the word for a missing or empty one.
pub(crate) fn or(value: Option<impl Display>, missing: &str) -> String {
    let text = value.map(|value| value.to_string()).filter(|text| !text.is_empty());
    text.unwrap_or_else(|| missing.to_owned())
}

/// A JSON string. Objects are written by hand, because scripts rely on the order of their fields.
pub(crate) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}
