//! The tables of the console's pages as CSV.

use super::cell::{FormulaGuard, line};
use crate::json;

/// Converts one table of a console page to CSV. `field` is a member of the page's JSON that is a list of objects, or has such a
/// list as its `rows`; otherwise the result is `None`. A table without rows takes its header from `blank_row`.
pub fn of_page(page: &str, field: &str, blank_row: Option<&str>) -> Option<String> {
    let table = json::member(page, field)?;
    let rows = json::items(json::member(table, "rows").unwrap_or(table))?;
    let cells = |row: &str, cell: fn(&str, &str) -> String| {
        let mut cells = Vec::new();
        json::members(row, |name, value| cells.push(cell(&name, value))).then(|| line(cells))
    };
    let header = rows
        .first()
        .copied()
        .or(blank_row)
        .map(|row| cells(row, |name, _| FormulaGuard::default().text_cell(name)));
    header
        .into_iter()
        .chain(
            rows.iter().map(|row| cells(row, |_, value| FormulaGuard::default().json_cell(value))),
        )
        .collect()
}

/// Returns the reason why a page's tables are incomplete, if they are. The page shows this reason, but a CSV file has no place for
/// it.
pub fn gap_of_page(page: &str) -> Option<String> {
    let is_false = |name: &str| json::member(page, name) == Some("false");
    if is_false("is_measured") || is_false("is_complete") {
        return Some("the node has no measure of all brokers yet".to_owned());
    }
    Some(json::string(json::items(json::member(page, "gaps")?)?.first()?)?.into_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_page_with_a_gap_is_no_file_and_an_empty_table_has_its_header() {
        let gaps = [
            r#"{"is_measured":false}"#,
            r#"{"gaps":["broker 2"]}"#,
            r#"{"is_measured":true,"gaps":[]}"#,
        ];
        assert_eq!(gaps.map(|page| gap_of_page(page).is_some()), [true, true, false]);
        assert_eq!(of_page(r#"{"t":[]}"#, "t", Some(r#"{"a":0}"#)).as_deref(), Some("\"a\"\r\n"));
    }

    #[test]
    fn text_stays_text_and_numbers_stay_numbers() {
        let rows = [
            json!({"a": " =1+1", "b": -5, "c": null}),
            json!({"a": "x\",\n", "b": u64::MAX, "c": [1, 2]}),
        ];
        let expected = "\"a\",\"b\",\"c\"\r\n\"' =1+1\",-5,\r\n\"x\"\",\n\",18446744073709551615,\"[1,2]\"\r\n";
        assert_eq!(
            of_page(&json!({"t": {"rows": rows}}).to_string(), "t", None).as_deref(),
            Some(expected)
        );
    }
}
