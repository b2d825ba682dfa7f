//! Mistakes in a filter, in plain words and with their column.

use std::fmt;

use cel::{ExecutionError, ParseErrors};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FilterSyntaxError {
    /// The column of the mistake, counted in characters from 1. A line break counts as one character.
    pub column: usize,
    pub reason: String,
    /// The filter in one line.
    line: String,
}

impl FilterSyntaxError {
    /// Creates an error for the byte offset `at` in the filter's text.
    pub(super) fn new(text: &str, at: usize, reason: impl Into<String>) -> FilterSyntaxError {
        let column = text[..text.floor_char_boundary(at)].chars().count() + 1;
        FilterSyntaxError {
            column,
            reason: reason.into(),
            line: text.replace(char::is_control, " "),
        }
    }

    /// Turns a parser error into a readable one. The parser lists the tokens of its grammar, but a person needs the wrong character
    /// and the usual fix.
    pub(super) fn of_syntax(text: &str, errors: &ParseErrors) -> FilterSyntaxError {
        let Some(first) = errors.errors.first() else {
            return Self::new(text, 0, "this is not CEL");
        };
        if first.pos.0 < 1
            || errors.errors.iter().any(|error| error.msg.contains("Recursion limit"))
        {
            return Self::new(text, 0, "the filter nests too deeply");
        }
        let before = text.split_inclusive('\n').take(first.pos.0.unsigned_abs() - 1);
        let start: usize = before.map(str::len).sum();
        let own = text[start..].char_indices().nth(first.pos.1.unsigned_abs().saturating_sub(1));
        let at = own.map_or(text.len(), |(at, _)| start + at);
        let rest = &text[at..];
        let word = rest.split(|one: char| !one.is_alphanumeric()).next().unwrap_or_default();
        let reason = match rest.chars().next() {
            _ if !first.msg.starts_with("Syntax error") => first.msg.clone(),
            None => "the filter ends too early".to_owned(),
            Some('=') if !rest.starts_with("==") => "write == to compare".to_owned(),
            Some('"' | '\'') if first.msg.contains("token recognition") => {
                r"this text lacks its closing quote, or has an unknown escape: write \\ for a backslash".to_owned()
            }
            Some('“' | '”' | '„' | '‘' | '’') => "write straight quotes".to_owned(),
            Some('&') if !rest.starts_with("&&") => "write && for and".to_owned(),
            Some('|') if !rest.starts_with("||") => "write || for or".to_owned(),
            _ if word.eq_ignore_ascii_case("and") => "write && for and".to_owned(),
            _ if word.eq_ignore_ascii_case("or") => "write || for or".to_owned(),
            Some(letter) if letter.is_alphabetic() && !letter.is_ascii() => {
                r#"a text needs quotes, and such a field is written as value["größe"]"#.to_owned()
            }
            Some(sign) if word.is_empty() => format!("{sign} cannot stand here"),
            Some(_) => format!("{word} cannot stand here"),
        };
        Self::new(text, at, reason)
    }

    /// Two lines: the part of the filter around the mistake, and a mark below it.
    pub fn pointer(&self) -> String {
        const AROUND: usize = 60;
        let skipped = self.column.saturating_sub(AROUND);
        let part: String = self.line.chars().skip(skipped).take(2 * AROUND).collect();
        format!("{part}\n{:>1$}", "^", self.column - skipped)
    }
}

impl fmt::Display for FilterSyntaxError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the filter has a mistake at column {}: {}", self.column, self.reason)
    }
}

impl std::error::Error for FilterSyntaxError {}

/// The reason why a filter fails on a record, without the record's data.
pub(super) fn reason(error: &ExecutionError) -> String {
    match error {
        ExecutionError::NoSuchOverload(error) => {
            let name = error.function().trim_matches(['_', '@']).trim_end_matches(char::is_numeric);
            format!("{name} does not take {}", error.argument_types().join(" and "))
        }
        other => format!("{:.200}", other.to_string()),
    }
}
