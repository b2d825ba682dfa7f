//! Makes the JSON object of a row. With a schema, the column `address.city` is a field of `address`.

use std::collections::BTreeSet;

use ottla_schema::{EmptyField, FieldKind, FieldOutline};

use super::cells::{CellReading, CellRules};
use super::options::LoadOptions;
use super::{LoadSchemas, TargetSchema, quoted};
use crate::json;

pub(super) struct RowShape {
    columns: Vec<SheetColumn>,
    fields: Vec<RowField>,
    key: Option<KeyColumn>,
}

struct SheetColumn {
    name: String,
    /// `None` without a schema.
    kind: Option<FieldKind>,
    has_numbers: bool,
    /// The row and the text of the first cell of that reading.
    first_text: Option<(u64, String)>,
    first_ambiguous: Option<(u64, String)>,
    first_bad_date: Option<(u64, String)>,
}

struct RowField {
    /// `"name":`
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
    /// With a schema: the kind, and the label if the key is an object of this field.
    typed: Option<(FieldKind, Option<String>)>,
}

/// The cells of a row by their position, with its number.
pub(super) type RowCells<'a> = (u64, &'a dyn Fn(usize) -> &'a str);

/// A name with more parts is no path.
const PATH_DEPTH_MAX: usize = 32;

impl RowShape {
    /// A column without a name is called `column_N`, and its empty cells are left out.
    pub(super) fn new(
        names: &[String],
        options: &LoadOptions,
        schemas: LoadSchemas<'_>,
    ) -> Result<RowShape, String> {
        let (mut shape, mut seen) =
            (RowShape { columns: Vec::new(), fields: Vec::new(), key: None }, BTreeSet::new());
        for (at, given) in names.iter().enumerate() {
            let name = if given.is_empty() { format!("column_{}", at + 1) } else { given.clone() };
            if !seen.insert(name.clone()) {
                return Err(format!(
                    "two columns are called {}; rename them with --header-row and --columns",
                    quoted(&name)
                ));
            }
            let (path, outline) = path_of(&name, schemas.value);
            let when_empty = match outline {
                Some(outline) => outline.when_empty,
                None if given.is_empty() || schemas.value.is_some() => EmptyField::Absent,
                None => EmptyField::Null,
            };
            shape.add(&path, at, when_empty, schemas.value).ok_or_else(|| {
                format!("the column {} gives a field that an earlier column has", quoted(&name))
            })?;
            let as_text = options.text_fields.contains(&name).then_some(FieldKind::Text);
            let kind = outline
                .map(|outline| outline.kind)
                .filter(|kind| *kind != FieldKind::Any)
                .or(as_text);
            shape.columns.push(SheetColumn {
                name,
                kind,
                has_numbers: false,
                first_text: None,
                first_ambiguous: None,
                first_bad_date: None,
            });
        }
        options.text_fields.iter().try_for_each(|name| shape.position(name).map(drop))?;
        if let Some(name) = &options.key_field {
            let typed = schemas.key.map(|schema| match schema.outline(&[name]) {
                Some(field) => (field.kind, Some(label(name))),
                None => (schema.outline(&[]).map_or(FieldKind::Any, |whole| whole.kind), None),
            });
            shape.key = Some(KeyColumn { at: shape.position(name)?, typed });
        }
        Ok(shape)
    }

    fn position(&self, name: &str) -> Result<usize, String> {
        const NAMED_MAX: usize = 30;
        self.columns.iter().position(|column| column.name == name).ok_or_else(|| {
            let names: Vec<_> =
                self.columns.iter().take(NAMED_MAX).map(|one| quoted(&one.name)).collect();
            format!("there is no column {}, only {}", quoted(name), names.join(", "))
        })
    }

    /// `None` if another column has this place.
    fn add(
        &mut self,
        path: &[&str],
        column: usize,
        when_empty: EmptyField,
        schema: Option<TargetSchema<'_>>,
    ) -> Option<()> {
        let (mut fields, (last, above)) = (&mut self.fields, path.split_last()?);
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
        row: RowCells<'_>,
        rules: &CellRules,
        capacity: usize,
    ) -> Result<String, String> {
        let mut out = String::with_capacity(capacity);
        write_object(&mut out, &self.fields, &mut self.columns, row, rules).map(|()| out)
    }

    pub(super) fn key(
        &self,
        (_, cell): RowCells<'_>,
        rules: &CellRules,
    ) -> Result<Option<String>, String> {
        let Some(KeyColumn { at, typed }) =
            self.key.as_ref().filter(|key| !cell(key.at).is_empty())
        else {
            return Ok(None);
        };
        let Some((kind, label)) = typed else { return Ok(Some(cell(*at).to_owned())) };
        let mut out = String::new();
        rules
            .write_typed(&mut out, cell(*at), *kind)
            .map_err(|problem| self.columns[*at].refusal(&problem))?;
        Ok(Some(label.as_ref().map(|label| format!("{{{label}{out}}}")).unwrap_or(out)))
    }

    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        self.columns.iter().flat_map(|column| {
            let name = quoted(&column.name);
            let ambiguous = column.first_ambiguous.as_ref().map(|(row, cell)| {
                format!("column {name}: cells such as {cell} in row {row} stay text; --decimal comma or --decimal point makes numbers of them")
            });
            let mixed = column.first_text.as_ref().filter(|_| column.has_numbers).map(|(row, cell)| {
                format!("column {name} has numbers, and texts such as {cell} in row {row}; --text-field {name} keeps all as text")
            });
            let bad_date = column.first_bad_date.as_ref().map(|(row, cell)| {
                format!("column {name}: cells such as {cell} in row {row} stay as they are; --dates needs a day of the calendar and a year of four digits")
            });
            ambiguous.into_iter().chain(mixed).chain(bad_date)
        })
    }
}

fn label(name: &str) -> String {
    let mut label = String::new();
    json::push_string(&mut label, name);
    label + ":"
}

fn path_of<'a>(
    name: &'a str,
    schema: Option<TargetSchema<'_>>,
) -> (Vec<&'a str>, Option<FieldOutline>) {
    let paths = [vec![name], name.splitn(PATH_DEPTH_MAX, '.').collect()];
    let known = paths.into_iter().find_map(|path| Some((schema?.outline(&path)?, path)));
    known.map_or((vec![name], None), |(outline, path)| (path, Some(outline)))
}

fn write_object(
    out: &mut String,
    fields: &[RowField],
    columns: &mut [SheetColumn],
    row: RowCells<'_>,
    rules: &CellRules,
) -> Result<(), String> {
    out.push('{');
    let begin = out.len();
    for field in fields {
        let blank = field.is_blank(row).then_some(field.when_empty);
        if blank == Some(EmptyField::Absent) {
            continue;
        }
        out.push_str(if out.len() > begin { "," } else { "" });
        out.push_str(&field.label);
        match &field.source {
            _ if blank == Some(EmptyField::Null) => out.push_str("null"),
            FieldSource::Object(inner) => write_object(out, inner, columns, row, rules)?,
            FieldSource::Column(at) => columns[*at].write(out, (row.0, row.1(*at)), rules)?,
        }
    }
    out.push('}');
    Ok(())
}

impl RowField {
    fn is_blank(&self, row: RowCells<'_>) -> bool {
        match &self.source {
            FieldSource::Column(at) => row.1(*at).is_empty(),
            FieldSource::Object(inner) => inner.iter().all(|field| field.is_blank(row)),
        }
    }
}

impl SheetColumn {
    fn write(
        &mut self,
        out: &mut String,
        (row, cell): (u64, &str),
        rules: &CellRules,
    ) -> Result<(), String> {
        if let Some(kind) = self.kind {
            return rules.write_typed(out, cell, kind).map_err(|problem| self.refusal(&problem));
        }
        let first = match rules.write_any(out, cell) {
            CellReading::Text => &mut self.first_text,
            CellReading::Ambiguous => &mut self.first_ambiguous,
            CellReading::BadDate => {
                rules.check_date_order(cell).map_err(|problem| self.refusal(&problem))?;
                &mut self.first_bad_date
            }
            reading => {
                self.has_numbers |= reading == CellReading::Number;
                return Ok(());
            }
        };
        first.get_or_insert_with(|| (row, quoted(cell)));
        Ok(())
    }

    fn refusal(&self, problem: &str) -> String {
        format!("column {}: {problem}", quoted(&self.name))
    }
}
