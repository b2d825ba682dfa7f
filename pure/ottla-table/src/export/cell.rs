//! Cells of CSV (RFC 4180). A cell never becomes a formula.

use crate::json;

pub(super) fn line(cells: impl IntoIterator<Item = String>) -> String {
    cells.into_iter().collect::<Vec<_>>().join(",") + "\r\n"
}

/// Null is empty, a number keeps its digits, and an array or an object stays JSON.
pub(super) fn json_cell(json: &str) -> String {
    match json::string(json) {
        // Schemas write decimals and longs as strings. A negative one is no formula.
        Some(text) if json::is_number(&text) => format!("\"{text}\""),
        Some(text) => text_cell(&text),
        None if json == "null" => String::new(),
        None if json.starts_with(['[', '{', '"']) => {
            let mut compact = String::new();
            json::push_compact(&mut compact, json);
            text_cell(&compact)
        }
        None => json.to_owned(),
    }
}

/// Spreadsheets compute a cell that begins with one of a few signs, even in quotes. An apostrophe prevents that.
/// One that splits cells at semicolons or tabs ignores our quotes, and also begins a cell after each line break.
pub fn text_cell(text: &str) -> String {
    let visible = text.trim_start_matches(is_blank);
    let is_formula = visible.starts_with(SIGNS) || text.starts_with(['\t', '\r', '\n']);
    let (mut cell, mut may_begin_cell) =
        (String::from(if is_formula { "\"'" } else { "\"" }), false);
    for one in text.chars() {
        match one {
            '"' => cell.push('"'),
            _ if may_begin_cell && SIGNS.contains(&one) => cell.push('\''),
            _ => {}
        }
        cell.push(one);
        may_begin_cell = matches!(one, ';' | '\t' | '\r' | '\n')
            || may_begin_cell && (one == '"' || is_blank(one));
    }
    cell + "\""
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
            assert_eq!(text_cell(text), cell);
        }
    }
}
