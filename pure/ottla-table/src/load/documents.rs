//! Cuts JSON into documents: the items of an array, or values that follow one another.

use ottla_schema::FieldKind;

use super::{LoadSchemas, LoadedRow, PendingText, quoted};
use crate::json::{self, StringTracker};

#[derive(Default)]
pub(super) struct JsonDocuments {
    key_field: Option<String>,
    /// The type of the key according to its schema, once that has been looked up.
    key_kind: Option<FieldKind>,
    place: ArrayPosition,
    /// The number of documents before the pending text. The next field counts the line breaks before it.
    count: u64,
    lines: u64,
    /// The bytes of the next document that have been scanned, and the scanner's state after them.
    scanned: usize,
    depth: usize,
    strings: StringTracker,
}

/// The place in the array whose items are the documents.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum ArrayPosition {
    #[default]
    Outside,
    Opened,
    BehindItem,
    BehindComma,
}

impl JsonDocuments {
    pub(super) fn new(key_field: Option<String>) -> Self {
        Self { key_field, ..Self::default() }
    }

    pub(super) fn next(
        &mut self,
        input: &mut PendingText,
        schemas: LoadSchemas<'_>,
        first_row: u64,
    ) -> Result<Option<LoadedRow>, String> {
        if let (Some(schema), None) = (schemas.key, self.key_kind) {
            self.key_kind =
                Some(schema.fields().outline(&[]).map_or(FieldKind::Any, |key| key.kind));
        }
        loop {
            let length = self.cut(input, schemas).map_err(|problem| self.refusal(0, &problem))?;
            let Some(length) = length else { return Ok(None) };
            let text = &input.rest()[..length];
            let row = (self.count + 1 >= first_row).then(|| self.row(text)).transpose()?;
            self.lines += text.bytes().filter(|byte| *byte == b'\n').count() as u64;
            (self.count, self.scanned) = (self.count + 1, 0);
            input.start += length;
            if self.place != ArrayPosition::Outside {
                self.place = ArrayPosition::BehindItem;
            }
            if row.is_some() {
                return Ok(row);
            }
        }
    }

    fn refusal(&self, later_lines: usize, problem: &str) -> String {
        format!(
            "document {}, line {}: {problem}",
            self.count + 1,
            self.lines + 1 + later_lines as u64
        )
    }

    /// The length of the next document, once it is complete.
    fn cut(
        &mut self,
        input: &mut PendingText,
        schemas: LoadSchemas<'_>,
    ) -> Result<Option<usize>, String> {
        if self.scanned == 0 {
            self.skip_to_document(input, schemas)?;
        }
        let rest = input.rest().as_bytes();
        while let Some(&byte) = rest.get(self.scanned) {
            let at = self.scanned;
            self.scanned += 1;
            let is_last = match byte {
                // End the document at a line break inside a string. JSON does not allow that, so the parser can reject the text at
                // once.
                _ if self.strings.takes(byte) => {
                    byte == b'\n' || self.depth == 0 && !self.strings.is_inside
                }
                b'{' | b'[' => {
                    self.depth += 1;
                    false
                }
                b'}' | b']' if self.depth > 0 => {
                    self.depth -= 1;
                    self.depth == 0
                }
                b',' | b']' | b'}' | b' ' | b'\t' | b'\r' | b'\n' if self.depth == 0 => {
                    return Ok(Some(at.max(1)));
                }
                _ => false,
            };
            if is_last {
                (self.depth, self.strings) = Default::default();
                return Ok(Some(self.scanned));
            }
        }
        match input.has_ended {
            true if !rest.is_empty() => Ok(Some(rest.len())),
            true if self.place != ArrayPosition::Outside => {
                Err("the input ends before the ] of its array".to_owned())
            }
            _ => input.check_open().map(|()| None),
        }
    }

    fn skip_to_document(
        &mut self,
        input: &mut PendingText,
        schemas: LoadSchemas<'_>,
    ) -> Result<(), String> {
        while let Some(&byte) = input.rest().as_bytes().first() {
            self.place = match (self.place, byte) {
                (place, _) if byte.is_ascii_whitespace() => place,
                (ArrayPosition::Outside, b'[')
                    if !schemas.value.is_some_and(|one| one.0.is_list()) =>
                {
                    ArrayPosition::Opened
                }
                (ArrayPosition::Opened | ArrayPosition::BehindItem, b']') => ArrayPosition::Outside,
                (ArrayPosition::BehindItem, b',') => ArrayPosition::BehindComma,
                (ArrayPosition::BehindItem, _) => {
                    return Err("a comma or a ] is missing".to_owned());
                }
                (ArrayPosition::BehindComma, b']') => {
                    return Err("JSON allows no comma before a ]".to_owned());
                }
                _ => break,
            };
            self.lines += u64::from(byte == b'\n');
            input.start += 1;
        }
        Ok(())
    }

    fn row(&self, text: &str) -> Result<LoadedRow, String> {
        if let Err(error) = serde_json::from_str::<serde::de::IgnoredAny>(text) {
            let reason = error.to_string();
            let reason = reason.split(" at line ").next().unwrap_or_default();
            let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
            let near = &line[line.floor_char_boundary(error.column().saturating_sub(30))..];
            let problem = format!("this is not JSON: {reason}, near {}", quoted(near.trim()));
            return Err(self.refusal(error.line().saturating_sub(1), &problem));
        }
        let mut value = String::with_capacity(text.len());
        json::push_compact(&mut value, text);
        let key = self.key_field.as_deref().map(|name| key_of(&value, name, self.key_kind));
        let key = key.transpose().map_err(|problem| self.refusal(0, &problem))?.flatten();
        Ok(LoadedRow::new(self.count + 1, key, value))
    }
}

/// `name` is a member of the document, or a path with dots.
fn key_of(document: &str, name: &str, kind: Option<FieldKind>) -> Result<Option<String>, String> {
    let found =
        json::member(document, name).or_else(|| name.split('.').try_fold(document, json::member));
    let found = found.ok_or_else(|| format!("it has no field {} for the key", quoted(name)))?;
    let mut key = String::new();
    match kind {
        _ if found == "null" => return Ok(None),
        None => key += &json::string(found).unwrap_or(found.into()),
        Some(FieldKind::Text) if !found.starts_with('"') => json::push_string(&mut key, found),
        Some(FieldKind::Nested) if !found.starts_with(['{', '[']) => {
            key.push('{');
            json::push_string(&mut key, name);
            key.extend([":", found, "}"]);
        }
        Some(_) => key += found,
    }
    Ok(Some(key))
}
