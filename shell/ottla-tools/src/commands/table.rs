//! Tables with aligned columns and no borders, so that `grep` and `awk` work on them too.

use comfy_table::{Table, presets};

use crate::output::escape_control;

/// A table whose cells are escaped, so that they cannot add a row or send control sequences to a terminal.
pub struct TextTable(Table);

/// An empty table with this header.
pub fn table(header: &[&str]) -> TextTable {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(header);
    TextTable(table)
}

impl TextTable {
    pub fn add_row(&mut self, cells: impl IntoIterator<Item = impl AsRef<str>>) {
        self.0.add_row(cells.into_iter().map(|cell| escape_control(cell.as_ref()).into_owned()));
    }
}

/// The table's text, without spaces at the beginning and end of lines.
pub fn text(table: &TextTable) -> String {
    let mut text = String::new();
    for line in table.0.lines() {
        let line = line.strip_prefix(' ').unwrap_or(&line);
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}
