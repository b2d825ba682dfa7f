//! Turns the rows of a CSV file that Ottla has exported back into records. It is the inverse of [`crate::export`].
//!
//! Such a file may have a column of "exact JSON", which holds the values that their own cells cannot show exactly.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_schema::{EmptyField, FieldKind, SchemaFields, calendar, framing};
use serde_json::Value;

use super::cells::CellRules;
use super::layout::SampleRow;
use super::objects::{self, PATH_DEPTH_MAX};
use super::options::{DecimalMark, FileLayout, LoadOptions};
use super::rows::CsvRow;
use super::{LoadSchemas, LoadedHeader, LoadedRow, TargetSchema, cells, quoted};
use crate::export::{EXACT_COLUMN, cell};
use crate::json;

pub(super) struct RecordShape {
    /// The column names as the file spells them.
    names: Vec<String>,
    /// The index of each column that is not a nested field, such as `key` or `offset`, by its name.
    whole: BTreeMap<String, usize>,
    /// The trees of the key's fields and of the value's fields.
    parts: [PathNode; 2],
    /// The name of each header, whether its cell is base64, and its column.
    headers: Vec<(String, bool, usize)>,
    /// Whether the key and the value stay JSON for a schema.
    has_schemas: [bool; 2],
    keeps_partition: bool,
    keeps_timestamp: bool,
    sends_empty_as_null: bool,
    /// The columns whose cells are text also without quotes, because of the schema or of a code such as 01067 among them.
    text_columns: BTreeSet<usize>,
    /// Whether a text has no quotes, which shows that another program has saved the file.
    has_lost_quotes: bool,
    /// The columns of fields, and of a whole key or value that has a schema.
    field_columns: BTreeSet<usize>,
}

/// A field, with the fields in it. Some records may have an object where others have a text.
#[derive(Default)]
struct PathNode {
    column: Option<usize>,
    members: Vec<(String, PathNode)>,
    positions: BTreeMap<String, usize>,
    /// Whether an empty cell means null, and not a missing field. Only an export of all columns records that difference; for other
    /// exports the schema decides.
    is_null_if_empty: bool,
}

/// A row with the entries of its column of exact JSON.
struct ExportRow<'a> {
    row: &'a CsvRow<'a>,
    exact: BTreeMap<String, &'a str>,
    /// The numbers that a spreadsheet has written in its own way, by their columns.
    numbers: BTreeMap<usize, String>,
}

const PARTS: [&str; 2] = ["key", "value"];
const PLACE: [&str; 3] = ["partition", "offset", "timestamp"];
const OTHERS: &str = "topic key_base64 value_base64 key_format value_format headers transaction";

impl RecordShape {
    /// `None` unless the columns are those of an export.
    pub(super) fn new(
        given: &[String],
        options: &LoadOptions,
        schemas: LoadSchemas<'_>,
        sample: &[SampleRow],
    ) -> Result<Option<RecordShape>, String> {
        let is_demanded = options.layout == Some(FileLayout::Export);
        let is_for_table = options.key_field.is_some()
            || !(options.types.is_empty()
                && options.text_fields.is_empty()
                && options.null_words.is_empty())
            || options.decimal.is_some() && !is_demanded
            || options.dates.is_some();
        if is_demanded && is_for_table {
            return Err(
                "an export has its own keys and types; only --rename, --drop and --decimal change its columns"
                    .to_owned(),
            );
        }
        if is_for_table || options.layout == Some(FileLayout::Table) {
            return Ok(None);
        }
        let mut shape = RecordShape {
            names: objects::column_names(given, options)?,
            whole: BTreeMap::new(),
            parts: Default::default(),
            headers: Vec::new(),
            has_schemas: [schemas.key.is_some(), schemas.value.is_some()],
            keeps_partition: options.keeps_partition,
            keeps_timestamp: options.keeps_timestamp,
            sends_empty_as_null: options.sends_empty_as_null,
            text_columns: BTreeSet::new(),
            has_lost_quotes: false,
            field_columns: BTreeSet::new(),
        };
        for (at, name) in shape.names.clone().iter().enumerate() {
            let path = path_of(&cell::unguarded(objects::field_name(name, options)));
            match options.dropped.contains(name)
                || path.and_then(|path| shape.add(path, at)).is_some()
            {
                true => {}
                false if is_demanded => {
                    return Err(format!(
                        "{} is no column of an export; use --rename or --drop",
                        quoted(name)
                    ));
                }
                false => return Ok(None),
            }
        }
        let has_place = PLACE.iter().all(|name| shape.whole.contains_key(*name));
        let has_fields = shape.parts.iter().any(|part| !part.members.is_empty());
        for (part, schema) in shape.parts.iter_mut().zip([schemas.key, schemas.value]) {
            if let Some(schema) = schema.filter(|_| !has_place).map(TargetSchema::fields) {
                part.mark_nulls(&schema, &[]);
            }
        }
        shape.find_text_columns(schemas, sample, options.decimal);
        // The columns for a record's position (topic, partition, offset and so on) are not sent as data. So if an ordinary table
        // were mistaken for an export, those columns would be lost.
        let is_position = |name: &String| PLACE.contains(&name.as_str()) || name == "topic";
        let has_content = !shape.names.iter().all(is_position);
        let has_other = PLACE.iter().chain(&["topic"]).any(|name| shape.whole.contains_key(*name));
        let keeps_place = options.keeps_partition || options.keeps_timestamp;
        let is_export = has_place && has_content || has_fields && (keeps_place || !has_other);
        Ok((is_demanded || is_export).then_some(shape))
    }

    /// An export tells text from numbers by quotes, and a spreadsheet drops those.
    fn find_text_columns(
        &mut self,
        schemas: LoadSchemas<'_>,
        sample: &[SampleRow],
        decimal: Option<DecimalMark>,
    ) {
        for (part, schema) in self.parts.iter().zip([schemas.key, schemas.value]) {
            let schema = schema.map(TargetSchema::fields);
            let mut nodes = vec![(part, Vec::new())];
            while let Some((node, path)) = nodes.pop() {
                nodes.extend(
                    node.members
                        .iter()
                        .map(|(name, member)| (member, [&path[..], &[name.as_str()]].concat())),
                );
                let Some(at) = node.column else { continue };
                self.field_columns.extend((schema.is_some() || !path.is_empty()).then_some(at));
                let bare = sample
                    .iter()
                    .filter(|row| {
                        row.quoted.get(at) == Some(&false) && row.cells[at] != self.names[at]
                    })
                    .map(|row| &row.cells[at]);
                let mut texts = bare.filter(|cell| {
                    !cell.is_empty()
                        && cells::boolean(cell).is_none()
                        && !json::is_number(cell)
                        && !cell::is_document(cell)
                });
                self.has_lost_quotes |= texts.clone().next().is_some();
                let is_text = match &schema {
                    Some(schema) => {
                        schema.outline(&path).is_some_and(|field| field.kind == FieldKind::Text)
                    }
                    None => texts.any(|cell| {
                        cell.contains(|letter: char| letter.is_ascii_digit())
                            && !cell.contains([',', '#'])
                            && !json::is_number(cell.trim())
                            && (decimal != Some(DecimalMark::Comma) || !is_grouped(cell))
                    }),
                };
                self.text_columns.extend(is_text.then_some(at));
            }
        }
        // An intact export may have the number of an unknown symbol in the column of an enum.
        let is_needlessly_quoted = |(cell, is_quoted): (&String, &bool)| {
            *is_quoted && !cell.contains([',', ';', '"', '\n'])
        };
        if !self.has_lost_quotes
            && sample.iter().any(|row| row.cells.iter().zip(&row.quoted).any(is_needlessly_quoted))
        {
            self.text_columns.clear();
        }
    }

    pub(super) fn note(&self) -> Option<String> {
        let text = "the texts of this export have lost their quotes, so digits may have changed between text and number; a schema keeps the types";
        (self.has_lost_quotes && !self.has_schemas[1] && !self.is_of_console())
            .then(|| text.to_owned())
    }

    /// `None` if no export has such a column.
    fn add(&mut self, path: Vec<String>, at: usize) -> Option<()> {
        let (first, rest) = path.split_first()?;
        let is_other = PLACE.contains(&&**first)
            || first == EXACT_COLUMN
            || OTHERS.split(' ').any(|one| one == first);
        match (PARTS.iter().position(|part| part == first), first.as_str(), rest) {
            (Some(part), ..) => {
                let node = rest.iter().fold(&mut self.parts[part], |node, name| node.member(name));
                node.column.replace(at).is_none().then_some(())
            }
            (_, "headers" | "headers_base64", [name]) => {
                self.headers.push((name.clone(), first != "headers", at));
                Some(())
            }
            (_, _, []) if is_other => self.whole.insert(first.clone(), at).is_none().then_some(()),
            _ => None,
        }
    }

    pub(super) fn planned(&self) -> String {
        let source = match self.is_of_console() {
            true => "the columns key, value and headers; the columns of single fields are not read",
            false => "the keys, values and headers in its columns",
        };
        format!("the file is an export, so the records get {source}")
    }

    /// Whether the file is a download from the console, which has columns for the whole key and value, each with its format.
    fn is_of_console(&self) -> bool {
        self.whole.contains_key("value_format")
    }

    pub(super) fn record(&self, row: &CsvRow<'_>, rules: &CellRules) -> Result<LoadedRow, String> {
        let named = |name: &str| self.whole.get(name).map_or("", |at| row.cell(*at));
        if let mark @ ("aborted" | "pending") = named("transaction") {
            return Err(format!(
                "its transaction is {mark}; --drop transaction loads such records too"
            ));
        }
        let exact_json = cell::unguarded(named(EXACT_COLUMN));
        let mut exact = BTreeMap::new();
        let is_read = json::members(&exact_json, |name, value| {
            exact.insert(name.into_owned(), value);
        });
        if !is_read && !exact_json.is_empty() {
            return Err(format!(
                "column {EXACT_COLUMN}: this is no object of JSON; --drop leaves the column out"
            ));
        }
        let full = ExportRow { row, exact, numbers: self.local_numbers(row, rules)? };
        let key = self.part(0, &full)?;
        let is_tombstone =
            full.exact.get("value_text") == Some(&"null") || named("value_format") == "null";
        let value = match self.part(1, &full)? {
            None if is_tombstone || self.sends_empty_as_null => None,
            // A tombstone deletes its key, so empty cells alone must not make one.
            None if key.is_some() => {
                return Err("its value is empty, and the file does not say whether it is a tombstone; -Z sends such rows as tombstones".to_owned());
            }
            value => Some(value.unwrap_or_else(|| b"{}".to_vec())),
        };
        let unfit = |name: &str| format!("{} is no {name}", quoted(named(name)));
        let time = named("timestamp");
        let partition = self
            .keeps_partition
            .then(|| named("partition").parse().map_err(|_| unfit("partition")));
        let timestamp = self.keeps_timestamp.then(|| {
            calendar::millis_of(time)
                .or_else(|| time.parse().ok())
                .ok_or_else(|| unfit("timestamp"))
        });
        let mut headers = self.headers(&full, named("headers"))?;
        // Drop a schema id header unless its key or value was exported as raw bytes. The header describes the original encoding,
        // and the export has decoded that.
        for (part, header) in PARTS.into_iter().zip([framing::KEY_HEADER, framing::VALUE_HEADER]) {
            let is_raw = !named(&format!("{part}_base64")).is_empty()
                || named(&format!("{part}_format")) == "base64";
            headers.retain(|(name, _)| is_raw || name != header);
        }
        Ok(LoadedRow {
            number: row.number,
            key,
            value,
            headers,
            partition: partition.transpose()?,
            timestamp: timestamp.transpose()?,
        })
    }

    /// Reads the numbers of an export that was saved with semicolons, whose decimal mark may be a comma.
    fn local_numbers(
        &self,
        row: &CsvRow<'_>,
        rules: &CellRules,
    ) -> Result<BTreeMap<usize, String>, String> {
        let mut numbers = BTreeMap::new();
        if self.is_of_console() || rules.decimal.is_none() && !rules.may_group_by_points {
            return Ok(numbers);
        }
        for at in self.field_columns.difference(&self.text_columns) {
            let cell = row.cell(*at);
            // Quotes mark a text, unless the number's comma is also the file's delimiter.
            let needs_quotes = rules.is_comma_separated
                && rules.decimal == Some(DecimalMark::Comma)
                && cell.contains(',');
            if row.is_quoted(*at) && !needs_quotes {
                continue;
            }
            let refusal = |problem| {
                format!("column {}: {problem}, with --layout export", quoted(&self.names[*at]))
            };
            let (digits, exponent) = cell.split_at(cell.find(['E', 'e']).unwrap_or(cell.len()));
            // Digits before an exponent have no groups. From twelve digits on, a spreadsheet rounds an id to this form.
            let is_readable = exponent.is_empty()
                || !digits.contains('.')
                    && exponent[1..].parse().is_ok_and(|power: i16| power < 11);
            if is_readable
                && let Some(digits) = rules.number(digits).map_err(refusal)?
                && json::is_number(&digits)
            {
                numbers.insert(*at, format!("{digits}{exponent}"));
            }
        }
        Ok(numbers)
    }

    fn part(&self, at: usize, full: &ExportRow<'_>) -> Result<Option<Vec<u8>>, String> {
        let name = PARTS[at];
        let beside = |suffix: &str| {
            self.whole.get(&format!("{name}{suffix}")).map_or("", |at| full.row.cell(*at))
        };
        let own = self.parts[at].column.map_or("", |at| full.row.cell(at));
        let exact = full.exact.get(&format!("{name}_text")).copied();
        if self.is_of_console() {
            let exact = exact.filter(|json| cell::shows(own, json)).and_then(json::string);
            return match beside("_format") {
                "null" => Ok(None),
                "base64" => from_base64(&cell::unguarded(own)).map(Some),
                _ => Ok(Some(exact.unwrap_or_else(|| cell::unguarded(own)).as_bytes().to_vec())),
            };
        }
        if !beside("_base64").is_empty() {
            return from_base64(&cell::unguarded(beside("_base64"))).map(Some);
        }
        let Some(json) = self.json_of(&self.parts[at], full) else { return Ok(None) };
        if self.has_schemas[at] {
            return Ok(Some(json.into_bytes()));
        }
        let text = json::string(&json).unwrap_or(json.as_str().into());
        let exact = exact.and_then(json::string).filter(|exact| means_the_same(exact, &text));
        Ok(Some(exact.unwrap_or(text).as_bytes().to_vec()))
    }

    /// `None` if the record lacks the field.
    fn json_of(&self, node: &PathNode, full: &ExportRow<'_>) -> Option<String> {
        if let Some(json) = node.column.and_then(|at| self.cell_json(at, full)) {
            return Some(json);
        }
        let mut object = String::new();
        let mut is_filled = false;
        for (name, member) in &node.members {
            let json = self.json_of(member, full);
            is_filled |= json.is_some();
            if let Some(json) = json.as_deref().or(member.is_null_if_empty.then_some("null")) {
                object.push(if object.is_empty() { '{' } else { ',' });
                json::push_string(&mut object, name);
                object.extend([":", json]);
            }
        }
        is_filled.then(|| object + "}")
    }

    fn cell_json(&self, at: usize, full: &ExportRow<'_>) -> Option<String> {
        let written = full.row.cell(at);
        let exact =
            (!full.exact.is_empty()).then(|| full.exact.get(&*cell::unguarded(&self.names[at])));
        if let Some(json) = exact.flatten().filter(|json| cell::shows(written, json)) {
            return Some((*json).to_owned());
        }
        if let Some(number) = full.numbers.get(&at) {
            return Some(number.clone());
        }
        let text = cell::unguarded(written);
        let is_bare = !full.row.is_quoted(at);
        Some(match cells::boolean(written) {
            _ if is_bare && written.is_empty() => return None,
            _ if is_bare && self.text_columns.contains(&at) => json::quoted(&text),
            Some(value) if is_bare => value.to_owned(),
            _ if is_bare && json::is_number(written) || cell::is_document(&text) => {
                text.into_owned()
            }
            _ => json::quoted(&text),
        })
    }

    /// `listed` is the cell in which the console has all headers.
    fn headers(&self, full: &ExportRow<'_>, listed: &str) -> Result<Vec<LoadedHeader>, String> {
        #[derive(serde::Deserialize)]
        #[serde(deny_unknown_fields)]
        struct ListedHeader {
            key: String,
            value: Option<String>,
            value_base64: Option<String>,
        }
        let mut headers = Vec::new();
        if !listed.is_empty() {
            let listed: Vec<ListedHeader> = serde_json::from_str(&cell::unguarded(listed))
                .map_err(|error| format!("column headers: {error:.200}"))?;
            for ListedHeader { key, value, value_base64 } in listed {
                let bytes = value_base64.as_deref().map(from_base64).transpose()?;
                headers.push((key, bytes.or(value.map(String::into_bytes))));
            }
        }
        for (name, is_base64, at) in &self.headers {
            let Some(json) = self.cell_json(*at, full) else { continue };
            // Only the column of exact JSON tells repeated headers from one whose text is a list.
            let is_exact =
                full.exact.get(&*cell::unguarded(&self.names[*at])) == Some(&json.as_str());
            for value in json::items(&json).filter(|_| is_exact).unwrap_or_else(|| vec![&json]) {
                let text = json::string(value).unwrap_or(value.into());
                let bytes = match is_base64 {
                    _ if value == "null" => None,
                    true => Some(from_base64(&text)?),
                    false => Some(text.as_bytes().to_vec()),
                };
                headers.push((name.clone(), bytes));
            }
        }
        Ok(headers)
    }
}

impl PathNode {
    fn member(&mut self, name: &str) -> &mut PathNode {
        let at = *self.positions.entry(name.to_owned()).or_insert(self.members.len());
        if at == self.members.len() {
            self.members.push((name.to_owned(), PathNode::default()));
        }
        &mut self.members[at].1
    }

    fn mark_nulls(&mut self, schema: &SchemaFields<'_>, path: &[&str]) {
        self.is_null_if_empty =
            schema.outline(path).is_some_and(|field| field.when_empty == EmptyField::Null);
        for (name, member) in &mut self.members {
            member.mark_nulls(schema, &[path, &[name.as_str()]].concat());
        }
    }
}

/// Whether a cell is a number with points between its thousands, such as 2.000.000, and cannot be an IP address.
fn is_grouped(cell: &str) -> bool {
    cells::digits_of(cell, ',', '.').is_some() && cell.parse::<Ipv4Addr>().is_err()
}

/// Splits a column name such as `value.a["b.c"]` into the names of its path.
fn path_of(column: &str) -> Option<Vec<String>> {
    fn split_name(text: &str) -> (&str, &str) {
        text.split_at(text.find(['.', '[']).unwrap_or(text.len()))
    }
    let (first, mut rest) = split_name(column);
    let mut path = vec![first.to_owned()];
    while !rest.is_empty() && path.len() <= PATH_DEPTH_MAX {
        if let Some(behind) = rest.strip_prefix('.') {
            let name;
            (name, rest) = split_name(behind);
            path.push(name.to_owned());
        } else {
            let (literal, behind) =
                json::split_literal(rest.strip_prefix('[').filter(|rest| rest.starts_with('"'))?);
            path.push(json::string(literal)?.into_owned());
            rest = behind.strip_prefix(']')?;
        }
    }
    rest.is_empty().then_some(path)
}

/// Whether the cells still match the exact JSON that was exported for the key or value. If not, a user has edited them.
fn means_the_same(exact: &str, of_cells: &str) -> bool {
    let exact = exact.strip_prefix('\u{feff}').unwrap_or(exact);
    let parsed = |text: &str| serde_json::from_str::<Value>(text).ok();
    exact == of_cells || parsed(exact).is_some_and(|exact| Some(exact) == parsed(of_cells))
}

fn from_base64(text: &str) -> Result<Vec<u8>, String> {
    STANDARD.decode(text).map_err(|_| format!("{} is not base64", quoted(text)))
}
