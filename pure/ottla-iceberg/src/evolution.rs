//! Finds the column for each field of a record's schema, and adds the columns that the table lacks.
//!
//! A field finds its column by its name, unless its format says that it once had another name: by Protobuf's number, or by an alias
//! of Avro. Then it fills the column that exists, so that old queries see the new rows.
//!
//! A column's type can only change from float to double. So a field with another new type gets a further column, `NAME_2`. So does a
//! field whose name differs from another only in case, because SQL engines would show one column's values for both.

use std::collections::{BTreeMap, BTreeSet};

use ottla_schema::FieldIdentity;
use serde::{Deserialize, Serialize};

use crate::declared::DeclaredColumns;
use crate::fields::{FieldType, ValueField};
use crate::schema::{COLUMNS_MAX, Column, ColumnType, Primitive, TableSchema, too_many_columns};

/// The columns of the fields that can be renamed. It is a property of the table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FieldColumns {
    /// The ids of columns, by the name of a record, and by the number or a name of its field. A field has several if its type has
    /// changed, or if its record is nested in several places.
    records: BTreeMap<String, BTreeMap<String, Vec<i32>>>,
    /// The columns up to this id are from format 1, which knew only names. A field that has one of them keeps it.
    last_named_id: i32,
    /// The properties of the JSON Schemas that values have had. Plain JSON fills their columns too, because producers adopt a schema one
    /// by one, and a query would otherwise miss the rows of the others.
    #[serde(default)]
    pub(crate) of_json_schemas: DeclaredColumns,
}

/// The columns of a table while a commit adds to them.
#[derive(Clone)]
pub(crate) struct SchemaEvolution {
    pub(crate) schema: TableSchema,
    pub(crate) field_columns: FieldColumns,
    /// A sentence for each field that gets a column with another name.
    pub(crate) notes: Vec<String>,
}

impl FieldColumns {
    pub(crate) fn of_format_1(schema: &TableSchema) -> FieldColumns {
        FieldColumns { last_named_id: schema.last_column_id(), ..FieldColumns::default() }
    }

    fn find(&self, record_name: &str, key: &str) -> &[i32] {
        self.records.get(record_name).and_then(|fields| fields.get(key)).map_or(&[], Vec::as_slice)
    }
}

impl SchemaEvolution {
    /// Sets the column of each field. After an error nothing else has changed.
    pub(crate) fn place(&mut self, fields: &mut [ValueField]) -> Result<(), String> {
        let mut columns = self.schema.fields.clone();
        let mut update = SchemaUpdate {
            known: &self.field_columns,
            last_id: self.schema.last_column_id(),
            path: String::new(),
            notes: Vec::new(),
            learned: Vec::new(),
        };
        update.place(fields, &mut columns);
        let SchemaUpdate { last_id, mut notes, learned, .. } = update;
        if last_id as usize > COLUMNS_MAX {
            return Err(too_many_columns());
        }
        self.schema.fields = columns;
        self.notes.append(&mut notes);
        let records = &mut self.field_columns.records;
        let count: usize = records.values().flat_map(BTreeMap::values).map(Vec::len).sum();
        for (record_name, key, id) in learned.into_iter().take(KEYS_MAX.saturating_sub(count)) {
            records.entry(record_name).or_default().entry(key).or_default().push(id);
        }
        Ok(())
    }

    /// The index of the column with the name of each value's type. It is added with the first value that has such a name.
    pub(crate) fn place_type_name(&mut self) -> usize {
        const SOURCE: &str = "The name of the value's type";
        let id = self.schema.last_column_id() + 1;
        let columns = &mut self.schema.fields;
        let known = columns.iter().position(|column| column.doc.as_deref() == Some(SOURCE));
        known.unwrap_or_else(|| {
            let name =
                free_name("kafka_value_type", &mut lowercase_names(columns), &BTreeSet::new());
            let of = ColumnType::Primitive(Primitive::String);
            columns.push(Column { id, name, required: false, of, doc: Some(SOURCE.to_owned()) });
            columns.len() - 1
        })
    }
}

struct SchemaUpdate<'a> {
    known: &'a FieldColumns,
    last_id: i32,
    /// The names of the enclosing columns, each with a dot.
    path: String,
    notes: Vec<String>,
    /// The new entries of [`FieldColumns::records`].
    learned: Vec<(String, String, i32)>,
}

/// The reasons for which a column belongs to a field, from the strongest to the weakest.
#[derive(Clone, Copy)]
enum ColumnClaim {
    NameInFormat1,
    Identity,
    Alias,
    Name,
}

/// The columns of one struct, as indexes.
struct ColumnIndex {
    by_source: BTreeMap<String, Vec<usize>>,
    by_id: BTreeMap<i32, usize>,
    /// The ids of the columns that a field of this record is known to fill.
    identified: BTreeSet<i32>,
}

impl SchemaUpdate<'_> {
    fn place(&mut self, fields: &mut [ValueField], columns: &mut Vec<Column>) {
        let found = self.find_columns(fields, columns);
        let mut taken = lowercase_names(columns);
        let field_names = BTreeSet::from_iter(fields.iter().map(|field| field.name.to_lowercase()));
        for (field, found) in fields.iter_mut().zip(found) {
            field.column = found.unwrap_or(columns.len());
            if found.is_none() {
                // Iceberg joins the names of nested columns with dots.
                let wanted = field.name.replace('.', "_");
                let name = free_name(&wanted, &mut taken, &field_names);
                if name != wanted {
                    self.notes.push(format!("the field {path}{} goes to the new column {path}{name}, because the column with its name has another type or another field", field.name, path = self.path));
                }
                let source = source(&field.name, field.of.is_json());
                let doc = (source != plain_source(&name)).then_some(source);
                let id = self.next_id();
                columns.push(Column {
                    id,
                    name,
                    required: false,
                    of: self.new_type(&field.of),
                    doc,
                });
            }
            let column = &mut columns[field.column];
            self.learn(field, column, &field_names);
            let length = self.path.len();
            self.path.extend([&column.name, "."]);
            self.place_inside(&mut field.of, &mut column.of);
            self.path.truncate(length);
        }
    }

    /// All fields try one claim before any tries the next, so that a new field cannot take the column of a renamed one.
    fn find_columns(&self, fields: &[ValueField], columns: &[Column]) -> Vec<Option<usize>> {
        let mut index = ColumnIndex {
            by_source: BTreeMap::new(),
            by_id: BTreeMap::new(),
            identified: BTreeSet::new(),
        };
        for (at, column) in columns.iter().enumerate() {
            index.by_source.entry(source_of(column)).or_default().push(at);
            index.by_id.insert(column.id, at);
        }
        let own = fields.first().and_then(|field| self.known.records.get(&field.record_name));
        index.identified.extend(own.into_iter().flat_map(BTreeMap::values).flatten());
        let mut found = vec![None; fields.len()];
        let mut is_claimed = vec![false; columns.len()];
        use ColumnClaim::{Alias, Identity, Name, NameInFormat1};
        for claim in [NameInFormat1, Identity, Alias, Name] {
            for (field, found) in fields.iter().zip(&mut found).filter(|(_, at)| at.is_none()) {
                *found = self.candidates(claim, field, columns, &index).into_iter().find(|at| {
                    !is_claimed[*at]
                        && field.of.fits(&columns[*at].of)
                        && field.of.is_json() == source_of(&columns[*at]).starts_with(JSON_SOURCE)
                });
                found.iter().for_each(|at| is_claimed[*at] = true);
            }
        }
        found
    }

    fn candidates(
        &self,
        claim: ColumnClaim,
        field: &ValueField,
        columns: &[Column],
        index: &ColumnIndex,
    ) -> Vec<usize> {
        let by_name = |name: &str| {
            index.by_source.get(&source(name, field.of.is_json())).cloned().unwrap_or_default()
        };
        let by_key = |key: &str| {
            let ids = self.known.find(&field.record_name, key).iter();
            Vec::from_iter(ids.filter_map(|id| index.by_id.get(id).copied()))
        };
        match claim {
            ColumnClaim::NameInFormat1 => {
                let own = by_key(&key_of(field));
                let mut named = by_name(&field.name);
                named.retain(|at| {
                    let id = columns[*at].id;
                    id <= self.known.last_named_id
                        && (own.contains(at) || !index.identified.contains(&id))
                });
                named
            }
            ColumnClaim::Identity => by_key(&key_of(field)),
            ColumnClaim::Alias => aliases_of(field)
                .iter()
                .flat_map(|alias| [by_key(alias), by_name(alias)].concat())
                .collect(),
            ColumnClaim::Name => by_name(&field.name),
        }
    }

    /// Notes the column of a field that can be renamed. A later version may drop an alias, and an earlier one may still be in use.
    fn learn(&mut self, field: &ValueField, column: &Column, field_names: &BTreeSet<String>) {
        if field.identity == FieldIdentity::Name {
            return;
        }
        let is_new = |key: &String| !self.known.find(&field.record_name, key).contains(&column.id);
        let aliases =
            aliases_of(field).iter().filter(|alias| !field_names.contains(&alias.to_lowercase()));
        let keys =
            Vec::from_iter([key_of(field)].into_iter().chain(aliases.cloned()).filter(is_new));
        self.learned
            .extend(keys.into_iter().map(|key| (field.record_name.clone(), key, column.id)));
    }

    fn place_inside(&mut self, field: &mut FieldType, column: &mut ColumnType) {
        match (field, column) {
            (FieldType::Primitive(Primitive::Double), ColumnType::Primitive(of)) => {
                *of = Primitive::Double
            }
            (FieldType::Struct(fields), ColumnType::Struct { fields: columns }) => {
                self.place(fields, columns)
            }
            (FieldType::List(field), ColumnType::List { element: column, .. })
            | (FieldType::Map(field), ColumnType::Map { value: column, .. }) => {
                self.place_inside(field, column)
            }
            _ => {}
        }
    }

    /// A struct is still empty.
    fn new_type(&mut self, field: &FieldType) -> ColumnType {
        match field {
            FieldType::List(element) => ColumnType::List {
                element_id: self.next_id(),
                element: Box::new(self.new_type(element)),
                element_required: false,
            },
            FieldType::Map(value) => ColumnType::Map {
                key_id: self.next_id(),
                key: Primitive::String,
                value_id: self.next_id(),
                value: Box::new(self.new_type(value)),
                value_required: false,
            },
            _ => field
                .primitive()
                .map_or(ColumnType::Struct { fields: Vec::new() }, ColumnType::Primitive),
        }
    }

    fn next_id(&mut self) -> i32 {
        self.last_id += 1;
        self.last_id
    }
}

/// The key of a field in [`FieldColumns::records`].
fn key_of(field: &ValueField) -> String {
    match field.identity {
        FieldIdentity::Number(number) => number.to_string(),
        FieldIdentity::Name | FieldIdentity::Aliases(_) => field.name.clone(),
    }
}

fn aliases_of(field: &ValueField) -> &[String] {
    match &field.identity {
        FieldIdentity::Aliases(aliases) => aliases,
        FieldIdentity::Name | FieldIdentity::Number(_) => &[],
    }
}

/// The text by which a field of this name finds its column.
fn source(name: &str, is_json: bool) -> String {
    if is_json { format!("{JSON_SOURCE}{name}") } else { plain_source(name) }
}

fn plain_source(name: &str) -> String {
    format!("The field {name}")
}

fn source_of(column: &Column) -> String {
    column.doc.clone().unwrap_or_else(|| plain_source(&column.name))
}

fn lowercase_names(columns: &[Column]) -> BTreeSet<String> {
    columns.iter().map(|column| column.name.to_lowercase()).collect()
}

/// Takes the name `wanted`, or else the first of `wanted_2`, `wanted_3` and so on that is neither taken nor reserved.
fn free_name(wanted: &str, taken: &mut BTreeSet<String>, reserved: &BTreeSet<String>) -> String {
    let numbered = (2..=u32::MAX)
        .map(|number| format!("{wanted}_{number}"))
        .filter(|name| !reserved.contains(&name.to_lowercase()));
    [wanted.to_owned()]
        .into_iter()
        .chain(numbered)
        .find(|name| !name.is_empty() && taken.insert(name.to_lowercase()))
        .unwrap_or_default()
}

const JSON_SOURCE: &str = "JSON of the field ";
/// Each version of the table repeats these entries. Further fields are known only by their names.
const KEYS_MAX: usize = 50_000;
