//! Tables as CSV (RFC 4180). A cell never becomes a formula.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

/// A field of a page's JSON that has a list of objects, either itself or as its `rows`. `None` if there is none.
pub fn of_page(json: &str, field: &str) -> Option<String> {
    let table = field_of(json, field)?;
    let rows: Vec<OrderedFields<'_>> =
        serde_json::from_str(field_of(table, "rows").unwrap_or(table)).ok()?;
    let mut text = String::new();
    text.extend(rows.first().map(|first| line(first.0.iter().map(|(name, _)| text_cell(name)))));
    for row in rows {
        text += &line(row.0.iter().map(|(_, value)| match value.get() {
            "null" => String::new(),
            text if text.starts_with('"') => {
                text_cell(&serde_json::from_str::<String>(text).unwrap_or_default())
            }
            nested if nested.starts_with(['[', '{']) => text_cell(nested),
            plain => plain.to_owned(),
        }));
    }
    Some(text)
}

fn field_of<'a>(json: &'a str, name: &str) -> Option<&'a str> {
    let fields: OrderedFields<'a> = serde_json::from_str(json).ok()?;
    fields.0.into_iter().find(|(own, _)| own == name).map(|(_, value)| value.get())
}

/// An object's fields in the order of its struct.
struct OrderedFields<'a>(Vec<(String, &'a RawValue)>);

impl<'a> Deserialize<'a> for OrderedFields<'a> {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(OrderedFields(Vec::new()))
    }
}

impl<'a> Visitor<'a> for OrderedFields<'a> {
    type Value = Self;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(mut self, mut map: M) -> Result<Self, M::Error> {
        while let Some(field) = map.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}

pub fn line(cells: impl IntoIterator<Item = String>) -> String {
    cells.into_iter().collect::<Vec<_>>().join(",") + "\r\n"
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
    use serde_json::json;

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

    #[test]
    fn text_stays_text_and_numbers_stay_numbers() {
        let rows = [
            json!({"a": " =1+1", "b": -5, "c": null}),
            json!({"a": "x\",\n", "b": u64::MAX, "c": [1, 2]}),
        ];
        let expected = "\"a\",\"b\",\"c\"\r\n\"' =1+1\",-5,\r\n\"x\"\",\n\",18446744073709551615,\"[1,2]\"\r\n";
        assert_eq!(
            of_page(&json!({"t": {"rows": rows}}).to_string(), "t").as_deref(),
            Some(expected)
        );
    }
}
