//! Plans the columns of a table, and makes the JSON object of a row. With a schema, the column `address.city` is a field
//! of `address`.

use std::collections::BTreeSet;

use ottla_schema::{EmptyField, FieldKind, FieldOutline, SchemaFields};

use super::cells::{self, CellRules};
use super::column::{CellType, DATABASE_NULLS, SheetColumn};
use super::layout::SampleRow;
use super::options::{CellQuoting, ColumnChoice, ColumnType, LoadOptions};
use super::rows::CsvRow;
use super::{LoadSchemas, TargetSchema, quoted};
use crate::json;

pub(super) struct RowShape {
    columns: Vec<SheetColumn>,
    fields: Vec<RowField>,
    key: Option<KeyColumn>,
    /// The description of each column in the load plan that the user sees.
    pub(super) planned: Vec<String>,
    /// The first column that a JSON Schema does not name. Only the check of a record tells whether it is allowed.
    pub(super) unnamed_by_schema: Option<String>,
}

struct RowField {
    /// The field's name as JSON, with its quotes and the colon: `"name":`.
    label: String,
    when_empty: EmptyField,
    source: FieldSource,
}

enum FieldSource {
    Column(usize),
    Object(Vec<RowField>),
}

struct KeyColumn {
    at: usize,
    /// Set if the key has a schema. It holds the type of the key's field, and the field's JSON label if the key is an object with
    /// this one field.
    typed: Option<(FieldKind, Option<String>)>,
}

/// The inputs from which the columns are planned.
pub(super) struct PlanInput<'a> {
    pub(super) options: &'a LoadOptions,
    pub(super) rules: &'a CellRules,
    /// The first rows below the header.
    pub(super) sample: &'a [SampleRow],
}

/// The maximum number of dot-separated parts in a column name that is read as a path to a nested field.
pub(super) const PATH_DEPTH_MAX: usize = 32;

impl RowShape {
    /// A column without a name is called `column_N`, and its empty cells are left out.
    pub(super) fn new(
        given: &[String],
        input: &PlanInput<'_>,
        schemas: LoadSchemas<'_>,
    ) -> Result<RowShape, String> {
        let options = input.options;
        let names = column_names(given, options)?;
        let schema = schemas.value.map(TargetSchema::fields);
        let has_bare_numbers = input.sample.iter().any(|row| {
            row.cells
                .iter()
                .zip(&row.quoted)
                .any(|(cell, is_quoted)| !is_quoted && json::is_number(cell))
        });
        // A file that quotes all texts may also quote the cells without a value.
        let has_empty_texts = names.len() > 1
            && input.sample.iter().any(|row| {
                row.cells.iter().zip(&row.quoted).any(|(cell, is_quoted)| {
                    !is_quoted && !json::is_number(cell) && cells::boolean(cell).is_none()
                })
            });
        let mut shape = RowShape {
            columns: Vec::new(),
            fields: Vec::new(),
            key: None,
            planned: Vec::new(),
            unnamed_by_schema: None,
        };
        let mut paths = BTreeSet::new();
        for (at, name) in names.iter().enumerate() {
            let mut column = SheetColumn::new(name.clone(), at);
            column.null_words = null_words(name, &names, options);
            column.has_empty_texts = has_empty_texts;
            column
                .bare_null_words
                .extend((options.quoting == Some(CellQuoting::Backslash)).then_some(r"\N"));
            let (path, outline) = path_of(field_name(name, options), schema.as_ref());
            column.is_free_text = outline.is_none_or(|outline| outline.is_free_text);
            let is_index =
                schema.is_some() && outline.is_none() && is_index(&given[at], at, input.sample);
            if is_index || options.dropped.contains(name) {
                // The column may still be the key.
                column.cells = declared_type(name, None, None, options)?.unwrap_or(column.cells);
                shape.planned.push(format!("{} (dropped)", display_name(name)));
                shape.columns.push(column);
                continue;
            }
            match declared_type(name, outline, schema.as_ref(), options)? {
                Some(declared) => column.cells = declared,
                None => column.guess(input.sample, input.rules, has_bare_numbers),
            }
            let when_empty = match outline {
                Some(outline) => outline.when_empty,
                None if given[at].is_empty() || schema.is_some() => EmptyField::Absent,
                None => EmptyField::Null,
            };
            if schema.is_some() && outline.is_none() && column.cells != CellType::Unknown {
                shape.unnamed_by_schema.get_or_insert_with(|| name.clone());
            }
            let field = path.join(".");
            let new_name = if field == *name {
                String::new()
            } else {
                format!(" as {}", display_name(&field))
            };
            shape.planned.push(format!(
                "{}{new_name} ({})",
                display_name(name),
                column.type_name()
            ));
            shape.columns.push(column);
            let added = shape.add(&path, at, when_empty, schema.as_ref());
            added.filter(|()| paths.insert(path)).ok_or_else(|| {
                format!("the column {} gives a field that an earlier column has; use --rename or --drop", quoted(name))
            })?;
        }
        shape.share_null_words(input.sample);
        shape.key = options
            .key_field
            .as_ref()
            .map(|name| key_column(name, &names, options, schemas))
            .transpose()?;
        Ok(shape)
    }

    /// If a file has NULL in a numeric column, NULL also means null in its text columns.
    fn share_null_words(&mut self, sample: &[SampleRow]) {
        for word in DATABASE_NULLS {
            let has_word = |column: &SheetColumn| {
                sample.iter().any(|row| row.cells.get(column.at).is_some_and(|cell| cell == word))
            };
            if self.columns.iter().any(|column| column.has_no_text() && has_word(column)) {
                self.columns.iter_mut().for_each(|column| column.bare_null_words.push(word));
            }
        }
    }

    /// `None` if another column already maps to this field.
    fn add(
        &mut self,
        path: &[String],
        column: usize,
        when_empty: EmptyField,
        schema: Option<&SchemaFields<'_>>,
    ) -> Option<()> {
        let path = Vec::from_iter(path.iter().map(String::as_str));
        let (last, above) = path.split_last()?;
        let mut fields = &mut self.fields;
        for (depth, name) in above.iter().enumerate() {
            let label = label(name);
            let at = fields.iter().position(|field| field.label == label).unwrap_or(fields.len());
            if at == fields.len() {
                let when_empty = schema?.outline(&path[..=depth])?.when_empty;
                fields.push(RowField {
                    label,
                    when_empty,
                    source: FieldSource::Object(Vec::new()),
                });
            }
            let FieldSource::Object(inner) = &mut fields[at].source else { return None };
            fields = inner;
        }
        let label = label(last);
        let is_free = schema.is_none() || fields.iter().all(|field| field.label != label);
        is_free.then(|| {
            fields.push(RowField { label, when_empty, source: FieldSource::Column(column) })
        })
    }

    pub(super) fn value(
        &mut self,
        row: &CsvRow<'_>,
        rules: &CellRules,
        capacity: usize,
    ) -> Result<String, String> {
        let mut out = String::with_capacity(capacity);
        write_object(&mut out, &self.fields, &mut self.columns, row, rules).map(|()| out)
    }

    pub(super) fn key(
        &mut self,
        row: &CsvRow<'_>,
        rules: &CellRules,
    ) -> Result<Option<String>, String> {
        let Some(KeyColumn { at, typed }) = &self.key else { return Ok(None) };
        if row.cell(*at).is_empty() || self.columns[*at].is_null(row) {
            return Ok(None);
        }
        if let CellType::Declared(_) = self.columns[*at].cells {
            self.columns[*at].write(&mut String::new(), row.number, row.cell(*at), rules)?;
        }
        let Some((kind, label)) = typed else { return Ok(Some(row.cell(*at).to_owned())) };
        let mut out = String::new();
        rules
            .write_typed(&mut out, row.cell(*at), *kind)
            .map_err(|problem| self.columns[*at].refusal(&problem))?;
        Ok(Some(label.as_ref().map(|label| format!("{{{label}{out}}}")).unwrap_or(out)))
    }

    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        self.columns.iter().flat_map(SheetColumn::notes)
    }
}

/// Gives each column a name, and checks that the flags name such columns.
pub(super) fn column_names(given: &[String], options: &LoadOptions) -> Result<Vec<String>, String> {
    let named = |(at, name): (usize, &String)| match name.is_empty() {
        true => format!("column_{}", at + 1),
        false => name.clone(),
    };
    let names = Vec::from_iter(given.iter().enumerate().map(named));
    let mut seen = BTreeSet::new();
    if let Some(name) = names.iter().find(|name| !seen.insert(*name)) {
        return Err(format!(
            "two columns are called {}; rename them with --header-row and --columns",
            quoted(name)
        ));
    }
    let chosen =
        options.types.iter().map(|one| &one.0).chain(options.renamed.iter().map(|one| &one.0));
    for name in chosen.chain(&options.text_fields).chain(&options.dropped) {
        position(name, &names)?;
    }
    Ok(names)
}

fn position(name: &str, names: &[String]) -> Result<usize, String> {
    const NAMED_MAX: usize = 30;
    names.iter().position(|own| own == name).ok_or_else(|| {
        let names: Vec<_> = names.iter().take(NAMED_MAX).map(|one| quoted(one)).collect();
        format!("there is no column {}, only {}", quoted(name), names.join(", "))
    })
}

pub(super) fn field_name<'a>(column: &'a str, options: &'a LoadOptions) -> &'a str {
    options.renamed.iter().rfind(|one| one.0 == column).map_or(column, |one| &one.1)
}

fn null_words(column: &str, names: &[String], options: &LoadOptions) -> Vec<String> {
    let own = options.null_words.iter().filter_map(|word| match word.rsplit_once('=') {
        Some((name, word)) if names.iter().any(|known| known == name) => {
            (name == column).then_some(word)
        }
        _ => Some(word),
    });
    own.map(str::to_owned).collect()
}

/// Returns the column's type if the user or the schema declares one. With `None`, the type is guessed from the first rows.
fn declared_type(
    name: &str,
    outline: Option<FieldOutline>,
    schema: Option<&SchemaFields<'_>>,
    options: &LoadOptions,
) -> Result<Option<CellType>, String> {
    let chosen = options.types.iter().rfind(|one| one.0 == name).map(|ColumnChoice(_, of)| *of);
    let as_text = options.text_fields.iter().any(|own| own == name).then_some(ColumnType::Text);
    let of_user = chosen.or(as_text).map(ColumnType::declared);
    match outline.map(|outline| outline.kind) {
        None if schema.is_some_and(|schema| !schema.may_take_other_fields()) => {
            Ok(Some(CellType::Unknown))
        }
        None => Ok(of_user),
        Some(FieldKind::Any) => Ok(of_user.or(Some(ColumnType::Auto.declared()))),
        Some(kind) if chosen.is_none() || of_user == Some(CellType::Declared(kind)) => {
            Ok(Some(CellType::Declared(kind)))
        }
        Some(_) => Err(format!(
            "the schema gives the column {} another type; leave out its --type",
            quoted(name)
        )),
    }
}

/// Whether this is the column in which pandas or R numbers the rows.
fn is_index(given: &str, at: usize, sample: &[SampleRow]) -> bool {
    let first = |row: &SampleRow| row.cells[0].parse::<u64>().ok();
    let start = sample.first().and_then(first).filter(|start| *start <= 1);
    let counts_up = |start| sample.iter().map(first).eq((start..).take(sample.len()).map(Some));
    at == 0 && matches!(given, "" | "Unnamed: 0") && start.is_some_and(counts_up)
}

fn key_column(
    name: &str,
    names: &[String],
    options: &LoadOptions,
    schemas: LoadSchemas<'_>,
) -> Result<KeyColumn, String> {
    let renamed = names.iter().position(|own| field_name(own, options) == name);
    let at = renamed.map_or_else(|| position(name, names), Ok)?;
    let typed = schemas.key.map(TargetSchema::fields).map(|schema| {
        match path_of(field_name(&names[at], options), Some(&schema)) {
            (path, Some(field)) if path.len() == 1 => (field.kind, Some(label(&path[0]))),
            _ => (schema.outline(&[]).map_or(FieldKind::Any, |whole| whole.kind), None),
        }
    });
    Ok(KeyColumn { at, typed })
}

/// Formats a name for the load plan that the user sees.
pub(super) fn display_name(name: &str) -> String {
    let is_plain =
        name.len() <= 60 && name.chars().all(|one| one.is_alphanumeric() || "._".contains(one));
    if is_plain { name.to_owned() } else { quoted(name) }
}

fn label(name: &str) -> String {
    json::quoted(name) + ":"
}

/// The field of a column. A header may spell it in another case, or with spaces for underscores.
fn path_of(name: &str, schema: Option<&SchemaFields<'_>>) -> (Vec<String>, Option<FieldOutline>) {
    let found = schema.and_then(|schema| {
        let paths = [vec![name], name.splitn(PATH_DEPTH_MAX, '.').collect()];
        let loose = paths.iter().filter_map(|path| match_field_names(schema, path));
        paths.iter().cloned().chain(loose).find_map(|path| Some((schema.outline(&path)?, path)))
    });
    match found {
        Some((outline, path)) => (path.into_iter().map(str::to_owned).collect(), Some(outline)),
        None => (vec![name.to_owned()], None),
    }
}

/// Matches each name of a path to a schema field, ignoring case, spaces, underscores and hyphens. `None` unless exactly one field
/// matches each name.
fn match_field_names<'a>(schema: &'a SchemaFields<'_>, names: &[&str]) -> Option<Vec<&'a str>> {
    let folded = |name: &str| name.to_lowercase().replace([' ', '_', '-'], "");
    let mut path = Vec::new();
    for name in names {
        let wanted = folded(name);
        let alike = BTreeSet::from_iter(
            schema.names_in(&path).into_iter().filter(|own| folded(own) == wanted),
        );
        path.push(*alike.first().filter(|_| alike.len() == 1)?);
    }
    Some(path)
}

fn write_object(
    out: &mut String,
    fields: &[RowField],
    columns: &mut [SheetColumn],
    row: &CsvRow<'_>,
    rules: &CellRules,
) -> Result<(), String> {
    out.push('{');
    let begin = out.len();
    for field in fields {
        let is_blank = field.is_blank(columns, row);
        if is_blank && field.when_empty == EmptyField::Absent {
            continue;
        }
        if out.len() > begin {
            out.push(',');
        }
        out.push_str(&field.label);
        match &field.source {
            _ if is_blank && field.when_empty == EmptyField::Null => out.push_str("null"),
            FieldSource::Object(inner) => write_object(out, inner, columns, row, rules)?,
            FieldSource::Column(at) => {
                let cell = if is_blank { "" } else { row.cell(*at) };
                columns[*at].write(out, row.number, cell, rules)?;
            }
        }
    }
    out.push('}');
    Ok(())
}

impl RowField {
    fn is_blank(&self, columns: &mut [SheetColumn], row: &CsvRow<'_>) -> bool {
        match &self.source {
            FieldSource::Column(at) => columns[*at].is_null(row),
            FieldSource::Object(inner) => inner.iter().all(|field| field.is_blank(columns, row)),
        }
    }
}
