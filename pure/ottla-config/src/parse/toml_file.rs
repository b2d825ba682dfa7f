//! TOML with Kafka's keys, dotted or as tables. A list becomes a text with commas.

use std::borrow::Cow;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::ParseError;
use crate::setting::{Setting, SettingOrigin};

/// All values, with their full dotted keys.
pub fn parse(path: &str, text: &str) -> Result<Vec<Setting>, Vec<ParseError>> {
    let text = &with_line_feeds(text);
    let (table, errors) = DeTable::parse_recoverable(text);
    let line_ends = text.match_indices('\n').map(|(at, _)| at).collect();
    let mut found = TomlSettings { path, line_ends, settings: Vec::new(), errors: Vec::new() };
    for error in errors {
        let at = error.span().map_or(0, |span| span.start);
        match text.get(at..).and_then(correction) {
            Some(advice) => found.fault(at, advice),
            None => found.fault(at, error.message()),
        }
    }
    if found.errors.is_empty() {
        found.table("", table.get_ref());
    }
    if found.errors.is_empty() { Ok(found.settings) } else { Err(found.errors) }
}

/// Replaces single carriage returns by line feeds. Old editors write them, but TOML does not allow them.
fn with_line_feeds(text: &str) -> Cow<'_, str> {
    let is_alone = |at: usize| !text[at + 1..].starts_with('\n');
    if !text.match_indices('\r').any(|(at, _)| is_alone(at)) {
        return text.into();
    }
    let ended = text.char_indices().map(|(at, c)| if c == '\r' && is_alone(at) { '\n' } else { c });
    ended.collect()
}

/// Suggests the right spelling for common mistakes.
fn correction(rest: &str) -> Option<String> {
    let word: String = rest.chars().take_while(char::is_ascii_alphanumeric).collect();
    let small = word.to_ascii_lowercase();
    if word != small && ["true", "false"].contains(&small.as_str()) {
        return Some(format!("{word} is not a TOML value; write {small}"));
    }
    if rest.starts_with(|c: char| c.is_whitespace() && !c.is_ascii()) {
        return Some(
            "TOML does not allow this kind of space; replace it with a normal one".to_owned(),
        );
    }
    let quote =
        rest.chars().next().filter(|c| "\u{201c}\u{201d}\u{201e}\u{2018}\u{2019}".contains(*c))?;
    Some(format!("TOML does not allow the quotation mark {quote}; write \""))
}

struct TomlSettings<'a> {
    path: &'a str,
    /// The position of each line feed.
    line_ends: Vec<usize>,
    settings: Vec<Setting>,
    errors: Vec<ParseError>,
}

impl TomlSettings<'_> {
    fn line(&self, at: usize) -> usize {
        1 + self.line_ends.partition_point(|end| *end < at)
    }

    fn fault(&mut self, at: usize, message: impl Into<String>) {
        let line = self.line(at);
        self.errors.push(ParseError { path: self.path.into(), line, message: message.into() });
    }

    /// TOML limits the depth of tables, so this does not recurse far.
    fn table(&mut self, prefix: &str, table: &DeTable<'_>) {
        for (name, value) in table {
            let key = format!("{prefix}{}", name.get_ref());
            match value.get_ref() {
                DeValue::Table(inner) => self.table(&format!("{key}."), inner),
                _ => self.value(key, name.span().start, value),
            }
        }
    }

    fn value(&mut self, key: String, at: usize, value: &Spanned<DeValue<'_>>) {
        let text = match value.get_ref() {
            DeValue::Array(elements) => {
                let texts: Option<Vec<String>> =
                    elements.iter().map(|element| scalar(element.get_ref())).collect();
                texts.map(|texts| texts.join(","))
            }
            other => scalar(other),
        };
        match text {
            Some(value) => {
                let origin = SettingOrigin::File { path: self.path.into(), line: self.line(at) };
                self.settings.push(Setting { key, value, origin });
            }
            None => self.fault(at, format!("{key}: expected a text, number, boolean or list")),
        }
    }
}

fn scalar(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) => {
            i64::from_str_radix(number.as_str(), number.radix()).ok().map(|n| n.to_string())
        }
        DeValue::Float(number) => Some(number.as_str().to_owned()),
        DeValue::Boolean(truth) => Some(truth.to_string()),
        _ => None,
    }
}
