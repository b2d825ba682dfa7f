//! Cells of CSV (RFC 4180), and the escaping that keeps a spreadsheet from evaluating them as formulas.

use std::borrow::Cow;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::json;

/// Escapes formulas. Spreadsheets evaluate a cell that begins with one of a few characters, even in quotes; a leading apostrophe
/// prevents that. A spreadsheet that splits cells at semicolons or tabs ignores our quotes, and also begins a cell after each line
/// break, so those positions need it too.
#[derive(Debug, Default)]
pub struct FormulaGuard {
    pub is_off: bool,
    changed: AtomicU64,
}

/// JSON's escape for an apostrophe. The loader cannot mistake it for one that escapes a formula.
pub(super) const APOSTROPHE: &str = r"\u0027";

impl FormulaGuard {
    /// The number of cells that got an apostrophe to escape a formula.
    pub fn changed(&self) -> u64 {
        self.changed.load(Relaxed)
    }

    pub fn text_cell(&self, text: &str) -> String {
        let shown = without_zeros(text);
        let is_formula = !self.is_off && is_formula(&shown);
        let mut cell = String::from(if is_formula { "\"'" } else { "\"" });
        let mut is_changed = is_formula;
        let mut may_begin_cell = false;
        for one in shown.chars() {
            match one {
                '"' => cell.push('"'),
                _ if may_begin_cell && !self.is_off && SIGNS.contains(&one) => {
                    cell.push('\'');
                    is_changed = true;
                }
                _ => {}
            }
            cell.push(one);
            may_begin_cell = may_begin_cell_after(one, may_begin_cell);
        }
        if is_changed {
            self.changed.fetch_add(1, Relaxed);
        }
        cell + "\""
    }

    /// Formats JSON as a cell from which the loader gets exactly the same JSON back.
    pub fn document_cell(&self, json: &str) -> String {
        match is_changed(json) {
            true => self.text_cell(&json.replace('\'', APOSTROPHE)),
            false => self.text_cell(json),
        }
    }

    /// Formats a JSON value as a cell. Null gives an empty cell, a number keeps its digits, and an array or an object stays JSON.
    pub(super) fn json_cell(&self, json: &str) -> String {
        match quoted_cell_text(json) {
            None if json == "null" => String::new(),
            None => json.to_owned(),
            // Schemas write decimals and longs as strings. A negative number begins with `-`, but is not a formula and needs no
            // escape.
            Some(text) if json::is_number(&text) => format!("\"{text}\""),
            Some(text) => self.text_cell(&text),
        }
    }
}

pub(super) fn line(cells: impl IntoIterator<Item = String>) -> String {
    cells.into_iter().collect::<Vec<_>>().join(",") + "\r\n"
}

pub(super) fn exact_cell(json: &str) -> String {
    FormulaGuard::default().document_cell(json)
}

/// The text without the apostrophes that were added to escape formulas.
pub(crate) fn unguarded(cell: &str) -> Cow<'_, str> {
    if !cell.contains('\'') {
        return cell.into();
    }
    let mut plain = String::with_capacity(cell.len());
    let mut may_begin_cell = false;
    for (at, one) in cell.char_indices() {
        if !(may_begin_cell && one == '\'' && cell[at + 1..].starts_with(SIGNS)) {
            plain.push(one);
        }
        may_begin_cell = may_begin_cell_after(one, may_begin_cell);
    }
    if plain.strip_prefix('\'').is_some_and(is_formula) {
        plain.remove(0);
    }
    plain.into()
}

/// Whether loading this text again would change it, with or without the escaping of formulas.
pub(super) fn is_changed(text: &str) -> bool {
    text.contains('\0') || matches!(unguarded(text), Cow::Owned(plain) if plain != text)
}

/// Whether loading the cell for this JSON would give a different value.
pub(super) fn is_misread(json: &str) -> bool {
    match json.as_bytes() {
        b"null" => true,
        [b'"', first, ..]
            if b"[{".contains(first) || json.contains('\'') || json.contains('\\') =>
        {
            json::string(json).is_none_or(|text| is_changed(&text) || is_document(&text))
        }
        [b'[' | b'{', ..] => json.contains('\'') && is_changed(&json::compact(json)),
        _ => false,
    }
}

/// Whether the loader takes a quoted cell for a list or an object.
pub(crate) fn is_document(text: &str) -> bool {
    text.starts_with(['[', '{']) && json::is_valid(text)
}

/// Whether a cell is the one that an export writes for this JSON. If not, a user has edited it.
pub(crate) fn shows(cell: &str, json: &str) -> bool {
    let Some(text) = quoted_cell_text(json) else { return json == "null" && cell.is_empty() };
    let guarded = FormulaGuard::default().text_cell(&text);
    cell == without_zeros(&text) || guarded[1..guarded.len() - 1] == cell.replace('"', "\"\"")
}

/// The text of a cell that has quotes.
fn quoted_cell_text(json: &str) -> Option<Cow<'_, str>> {
    json.starts_with(['[', '{', '"'])
        .then(|| json::string(json).unwrap_or_else(|| json::compact(json).into()))
}

/// CSV readers treat a file with a zero byte as binary, so the text must not contain one.
fn without_zeros(text: &str) -> Cow<'_, str> {
    if text.contains('\0') { text.replace('\0', "\u{fffd}").into() } else { text.into() }
}

fn is_formula(text: &str) -> bool {
    text.trim_start_matches(is_blank).starts_with(SIGNS) || text.starts_with(['\t', '\r', '\n'])
}

fn may_begin_cell_after(one: char, may_begin_before: bool) -> bool {
    matches!(one, ';' | '\t' | '\r' | '\n') || may_begin_before && (one == '"' || is_blank(one))
}

const SIGNS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

fn is_blank(one: char) -> bool {
    one.is_whitespace() || one.is_control()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_formula_begins_where_semicolons_or_tabs_split_cells() {
        for (text, cell) in [
            ("a;=1", r#""a;'=1""#),
            (r#"a; "@b;;-1"#, r#""a; ""'@b;;'-1""#),
            ("=a\t+b\r\n=c", "\"'=a\t'+b\r\n'=c\""),
            ("a=1;b=-2, -3", r#""a=1;b=-2, -3""#),
        ] {
            let guard = FormulaGuard::default();
            assert_eq!(guard.text_cell(text), cell);
            assert_eq!(guard.changed(), u64::from(cell.contains('\'')));
            assert_eq!(unguarded(&cell[1..cell.len() - 1].replace("\"\"", "\"")), text);
        }
    }
}
