//! Records as CSV, with a column for each field. The header comes first, so a caller passes the records twice: once to
//! [`ExportColumns::add_columns`], and once to [`ExportColumns::row`].
//!
//! Loading such a file must give the same records again. A cell cannot tell null from a missing field, or a list from a text that
//! looks like one. So the last column has the JSON of each cell that the loader would misread, if there are any.
//!
//! A "part" of a record is its key or its value. The "loader" is the code in `load` that reads such a file back.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use time::OffsetDateTime;

use crate::json;
use crate::record::{PartView, RecordView};

pub(crate) mod cell;
mod page;

pub use cell::FormulaGuard;
use cell::{is_misread, line};
pub use page::{gap_of_page, of_page};

/// Without this mark, Excel reads a file in the legacy encoding of the user's locale.
pub const BYTE_ORDER_MARK: &str = "\u{feff}";
/// The column with the JSON of the cells that do not show their value exactly. It is an object whose names are those of
/// columns. `key_text` and `value_text` have the text of a whole part, or null for a tombstone.
pub(crate) const EXACT_COLUMN: &str = "exact_json";
/// The maximum number of columns that Excel and LibreOffice support.
const COLUMNS_MAX: usize = 16_384;
const NAMES_BYTES_MAX: usize = 4 << 20;
/// The maximum depth to which nested objects are split into columns. A deeper object stays JSON in one cell.
const DEPTH_MAX: usize = 16;

#[derive(Debug, Default)]
pub struct ExportColumns {
    scope: ColumnScope,
    names: Vec<String>,
    positions: BTreeMap<String, usize>,
    names_bytes: usize,
    /// The chosen fields that no record has had so far.
    unseen_fields: Vec<String>,
    /// Whether a record has more than ASCII, so that the file needs its [`BYTE_ORDER_MARK`].
    pub needs_mark: bool,
    /// Whether a row needs the [`EXACT_COLUMN`].
    needs_exact: bool,
    pub guard: FormulaGuard,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum ColumnScope {
    #[default]
    All,
    /// The export has columns only for the fields inside keys and values.
    Fields,
    Chosen,
}

/// The content of a cell.
#[derive(Clone, Copy)]
enum CellSource<'a> {
    Json(&'a str),
    Text(&'a str),
    /// Exact JSON that gets no cell of its own, but goes into the [`EXACT_COLUMN`].
    Exact(&'a str),
}

impl ExportColumns {
    /// The columns for each record's position, its key, its value and its headers.
    pub fn all(has_topic: bool) -> ExportColumns {
        let place = ["topic", "partition", "offset", "timestamp"].map(str::to_owned);
        ExportColumns::named(ColumnScope::All, &place[usize::from(!has_topic)..])
    }

    /// Creates columns only for the fields inside keys and values, for a file that has other columns for the whole key and value.
    pub fn fields() -> ExportColumns {
        ExportColumns::named(ColumnScope::Fields, &[])
    }

    /// Creates exactly the named columns. The caller then needs no first pass over the records.
    ///
    /// # Errors
    /// No record can have such a column.
    pub fn chosen(names: &[String]) -> Result<ExportColumns, String> {
        const WHOLE: &str = "topic partition offset timestamp key value key_base64 value_base64";
        let is_column = |name: &&String| match name.find(['.', '[']) {
            Some(at) => ["key", "value", "headers", "headers_base64"].contains(&&name[..at]),
            None => WHOLE.split(' ').any(|whole| whole == *name),
        };
        if let Some(name) = names.iter().find(|name| !is_column(name)) {
            return Err(format!(
                "{name:?} is no column; write one such as offset, key, value.{name} or headers.{name}"
            ));
        }
        let unseen_fields =
            names.iter().filter(|name| name.contains(['.', '['])).cloned().collect();
        let columns = ExportColumns {
            needs_mark: true,
            unseen_fields,
            ..ExportColumns::named(ColumnScope::Chosen, names)
        };
        (columns.positions.len() == names.len())
            .then_some(columns)
            .ok_or("a column is named twice".to_owned())
    }

    fn named(scope: ColumnScope, names: &[String]) -> ExportColumns {
        let positions = names.iter().cloned().zip(0..).collect();
        ExportColumns { scope, names: names.to_vec(), positions, ..ExportColumns::default() }
    }

    /// Adds the columns of a record.
    ///
    /// # Errors
    /// They are more than a spreadsheet has.
    pub fn add_columns(&mut self, record: &RecordView<'_>) -> Result<(), String> {
        let scope = self.scope;
        let mut is_full = false;
        visit(record, false, &mut |name, source| {
            let (CellSource::Json(text) | CellSource::Text(text) | CellSource::Exact(text)) =
                source;
            self.needs_exact |= scope.exact(name, source).is_some();
            self.needs_mark |= !name.is_ascii() || !text.is_ascii() || text.contains("\\u");
            if scope.wants(name, source) && !self.positions.contains_key(name) {
                is_full |= self.names.len() >= COLUMNS_MAX || self.names_bytes > NAMES_BYTES_MAX;
                if !is_full {
                    self.positions.insert(name.to_owned(), self.names.len());
                    self.names.push(name.to_owned());
                    self.names_bytes += name.len();
                }
            }
        });
        match is_full {
            true => Err(format!(
                "the records have more fields than the {COLUMNS_MAX} columns of a spreadsheet; \
                choose some with `ottla consume --columns`, or export JSON"
            )),
            false => Ok(()),
        }
    }

    /// Notes which of the chosen fields a record has.
    pub fn note_fields(&mut self, record: &RecordView<'_>) {
        if !self.unseen_fields.is_empty() {
            visit(record, true, &mut |name, _| {
                self.unseen_fields.retain(|unseen_fields| unseen_fields != name)
            });
        }
    }

    /// The chosen fields that no record has had. Their names may be misspelt.
    pub fn unseen_fields(&self) -> &[String] {
        &self.unseen_fields
    }

    /// Ends the first pass and sorts the columns: the key, then the value, then the headers. The fields of each keep the order in
    /// which the records had them.
    pub fn sort(&mut self) {
        let rank = |name: &String| {
            ["key", "value", "headers"].iter().position(|part| name.starts_with(part))
        };
        self.names.sort_by_key(rank);
        self.names.extend(self.needs_exact.then(|| EXACT_COLUMN.to_owned()));
        self.positions = self.names.iter().cloned().zip(0..).collect();
    }

    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Returns the header line of the CSV file, including its line end.
    pub fn header(&self) -> String {
        let is_plain =
            |name: &str| name.chars().all(|one| one.is_alphanumeric() || "._".contains(one));
        line(self.names.iter().map(|name| {
            if is_plain(name) { name.clone() } else { FormulaGuard::default().text_cell(name) }
        }))
    }

    /// Returns the CSV line of a record, including its line end.
    ///
    /// # Errors
    /// The record has a field that the first pass has not seen, or bytes where a chosen column takes only text.
    pub fn row(&self, record: &RecordView<'_>) -> Result<String, String> {
        let mut cells = vec![String::new(); self.names.len()];
        let mut fault = None;
        let mut put = |name: &str, source: CellSource<'_>| match (self.positions.get(name), source)
        {
            (_, CellSource::Exact(_)) => {}
            (Some(at), CellSource::Json(json)) => cells[*at] = self.guard.json_cell(json),
            (Some(at), CellSource::Text(text)) => cells[*at] = self.guard.text_cell(text),
            (None, _) if self.scope.wants(name, source) => {
                fault = Some(format!("the field {name} has appeared during the export; try again"));
            }
            (None, _) if self.has_only_text_for(name) => {
                let offset = record.offset;
                let partition = record.partition;
                fault = Some(format!(
                    "offset {offset} of partition {partition} has bytes that are not text; add {name} to --columns"
                ));
            }
            (None, _) => {}
        };
        let mut exact = String::new();
        visit(record, self.scope == ColumnScope::Chosen, &mut |name, source| {
            put(name, source);
            if let Some(json) = self.scope.exact(name, source) {
                exact.push(if exact.is_empty() { '{' } else { ',' });
                json::push_string(&mut exact, name);
                exact.extend([":", &json]);
            }
        });
        match self.positions.get(EXACT_COLUMN) {
            _ if exact.is_empty() => {}
            Some(at) => cells[*at] = cell::exact_cell(&(exact + "}")),
            None => {
                fault = Some("the records have changed during the export; try again".to_owned())
            }
        }
        let place = [
            ("topic", FormulaGuard::default().text_cell(record.topic)),
            ("partition", record.partition.to_string()),
            ("offset", record.offset.to_string()),
            ("timestamp", time_cell(record.timestamp)),
        ];
        for (name, cell) in place {
            if let Some(at) = self.positions.get(name) {
                cells[*at] = cell;
            }
        }
        match (fault, &cells[..]) {
            (Some(fault), _) => Err(fault),
            // CSV readers skip an empty line, so write a quoted empty cell.
            (None, [only]) if only.is_empty() => Ok("\"\"\r\n".to_owned()),
            (None, _) => Ok(line(cells)),
        }
    }

    /// The cells of a record as people read them, without quotes. `None` stands for a missing field.
    pub fn texts(&self, record: &RecordView<'_>) -> Vec<Option<String>> {
        let mut texts = vec![None; self.names.len()];
        visit(record, true, &mut |name, source| match (self.positions.get(name), source) {
            (Some(at), CellSource::Text(text)) => texts[*at] = Some(text.to_owned()),
            (Some(at), CellSource::Json(json)) => {
                texts[*at] =
                    Some(json::string(json).map_or_else(|| json::compact(json), String::from));
            }
            _ => {}
        });
        texts
    }

    /// Whether `name` is a base64 cell such as `key_base64`, while the user has chosen the text column `key`. The chosen column
    /// would then stay empty for this record.
    fn has_only_text_for(&self, name: &str) -> bool {
        let Some((part @ ("key" | "value" | "headers"), rest)) = name.split_once("_base64") else {
            return false;
        };
        self.scope == ColumnScope::Chosen && self.positions.contains_key(&format!("{part}{rest}"))
    }
}

impl ColumnScope {
    /// Whether a cell must have a column.
    fn wants(self, name: &str, source: CellSource<'_>) -> bool {
        let is_field = name.contains(['.', '[']);
        match self {
            _ if matches!(source, CellSource::Exact(_)) => false,
            ColumnScope::All => is_field || !matches!(source, CellSource::Json("null")),
            ColumnScope::Fields => is_field && !name.starts_with("headers"),
            ColumnScope::Chosen => false,
        }
    }

    /// The entry of a cell in the [`EXACT_COLUMN`], if it needs one.
    fn exact(self, name: &str, source: CellSource<'_>) -> Option<String> {
        match (self, source) {
            (ColumnScope::All, CellSource::Exact(json)) => Some(json.to_owned()),
            (ColumnScope::All, CellSource::Json(json)) if is_misread(json) => {
                Some(json::compact(json))
            }
            (ColumnScope::All, CellSource::Text(text)) if cell::is_changed(text) => {
                Some(json::quoted(text))
            }
            // A file with this scope is loaded from its other columns, which have the whole key and value. So only their exact text
            // is needed.
            (ColumnScope::Fields, CellSource::Exact(json))
                if matches!(name, "key_text" | "value_text") && json != "null" =>
            {
                Some(json.to_owned())
            }
            _ => None,
        }
    }
}

fn time_cell(millis: i64) -> String {
    match OffsetDateTime::from_unix_timestamp(millis.div_euclid(1000)).ok().filter(|_| millis >= 0)
    {
        Some(at) => {
            let date = at.date();
            let (hour, minute, second) = at.to_hms();
            format!("{date}T{hour:02}:{minute:02}:{second:02}.{:03}Z", millis % 1000)
        }
        None => millis.to_string(),
    }
}

type CellVisitor<'a> = &'a mut dyn FnMut(&str, CellSource<'_>);

/// Passes each cell of the key, the value and the headers. `with_objects` passes each object too, before its fields.
fn visit(record: &RecordView<'_>, with_objects: bool, each: CellVisitor<'_>) {
    visit_part("key", record.key, with_objects, each);
    visit_part("value", record.value, with_objects, each);
    // A header name may repeat in a record. Its values then share one cell, as a list.
    let mut headers = BTreeMap::<String, Vec<Option<String>>>::new();
    for (name, value) in record.headers {
        let bytes = value.unwrap_or_default();
        let text = PartView::Bytes(bytes).text().filter(|text| text.len() == bytes.len());
        let mut path = String::from(if text.is_some() { "headers" } else { "headers_base64" });
        push_name(&mut path, &String::from_utf8_lossy(name));
        let text = text.map_or_else(|| STANDARD.encode(bytes), str::to_owned);
        headers.entry(path).or_default().push(value.map(|_| text));
    }
    for (path, values) in headers {
        match &values[..] {
            [Some(only)] => each(&path, CellSource::Text(only)),
            [None] => each(&path, CellSource::Json("null")),
            all => {
                let list = serde_json::json!(all).to_string();
                each(&path, CellSource::Json(&list));
                if !is_misread(&list) {
                    each(&path, CellSource::Exact(&list));
                }
            }
        }
    }
}

fn visit_part(name: &str, part: PartView<'_>, with_objects: bool, each: CellVisitor<'_>) {
    let is_plain = part.decoded().is_none();
    let is_json = |text: &str| !is_plain || json::is_object(text) && json::is_valid(text);
    let mut keeps_bytes = true;
    match (part, part.text()) {
        (PartView::Null, _) if name == "value" => each("value_text", CellSource::Exact("null")),
        (PartView::Null, _) => {}
        (_, Some(json)) if is_json(json) => {
            visit_json(&mut name.to_owned(), json.trim_ascii(), (0, with_objects), each);
            // The bytes of a key decide its partition and its identity, so even its spaces must survive an export and a load.
            keeps_bytes = name == "value" || !is_plain || json::has_one_spelling(json);
        }
        (_, Some(number)) if json::is_number(number) => each(name, CellSource::Json(number)),
        (_, Some(text)) => each(name, CellSource::Text(text)),
        (_, None) => {
            each(&format!("{name}_base64"), CellSource::Text(&STANDARD.encode(part.bytes())));
        }
    }
    if let Ok(whole) = std::str::from_utf8(part.bytes())
        && let Some(text) = part.text()
        && (!keeps_bytes || text.len() < whole.len() || cell::is_changed(whole))
    {
        each(&format!("{name}_text"), CellSource::Exact(&json::quoted(whole)));
    }
}

fn visit_json(
    path: &mut String,
    json: &str,
    (depth, with_objects): (usize, bool),
    each: CellVisitor<'_>,
) {
    let mut members = Vec::new();
    let is_opened =
        depth < DEPTH_MAX && json::members(json, |name, value| members.push((name, value)));
    let is_leaf = !is_opened || members.is_empty();
    if is_leaf || with_objects {
        each(path, CellSource::Json(json));
    }
    for (name, value) in members.into_iter().filter(|_| !is_leaf) {
        let length = path.len();
        push_name(path, &name);
        visit_json(path, value, (depth + 1, with_objects), each);
        path.truncate(length);
    }
}

/// `a.b` is the field `b` of `a`, and `a["b.c"]` its field `b.c`.
fn push_name(path: &mut String, name: &str) {
    // Such a name is written in brackets and quotes, because the loader splits column names at dots and brackets, trims them, and
    // removes the apostrophes that escape formulas.
    if name.is_empty()
        || name.contains(['.', '['])
        || name.trim_end() != name
        || cell::is_changed(name)
    {
        path.extend(["[", &json::quoted(name).replace('\'', cell::APOSTROPHE), "]"]);
    } else {
        path.extend([".", name]);
    }
}

#[cfg(test)]
mod tests;
