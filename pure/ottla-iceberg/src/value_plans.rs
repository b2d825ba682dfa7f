//! Decides how the values of one commit become columns, and adds those columns to the table.

use std::collections::BTreeMap;

use ottla_schema::framing::{RecordPart, SchemaIdentifier, take_zigzag};
use ottla_schema::{ParsedSchema, SchemaFormat, TypeTree, ValueType};

use crate::evolution::SchemaEvolution;
use crate::fields::ValueFields;
use crate::json_shredder::whole_json;
use crate::masks::{
    HEADERS_PATH, KEY_PATH, MaskNode, fields_have_path, json_has_path, type_has_path,
    value_has_path,
};
use crate::pending::PendingRecords;
use crate::plan::ShreddingPlan;
use crate::properties::TableProperties;
use crate::schema::TableSchema;

/// The registry's answers: a schema, or the reason why there is none. A key or value whose identifier is missing here is not decoded.
pub type KnownSchemas = BTreeMap<(RecordPart, SchemaIdentifier), Result<ParsedSchema, String>>;

pub(crate) struct ValuePlans {
    /// By the value's schema, and Protobuf's message path.
    pub(crate) by_schema: BTreeMap<(SchemaIdentifier, Vec<i32>), SchemaPlan>,
    /// For JSON values whose schema gives no columns, or that have none. It has the declared columns, and those of the table's JSON Schemas.
    pub(crate) declared: Option<PlanOrReason>,
    /// The leaf of `kafka_value_type`, if one of the values needs it.
    pub(crate) type_leaf: Option<usize>,
}

pub(crate) struct SchemaPlan {
    /// `None` for a JSON Schema that names no types, or in a table with rows of format 1.
    ///
    /// Queries of such a table take the fields from the text, and call them by their names. SQL prefers a column to an alias, so a new
    /// column would hide the earlier rows from these queries. Only a declaration adds columns to it.
    pub(crate) columns: Option<PlanOrReason>,
    pub(crate) type_names: TypeNames,
}

pub(crate) type PlanOrReason = Result<ShreddingPlan, String>;

/// The names of the record types that the values of one schema have. Other types have an empty name.
pub(crate) enum TypeNames {
    Only(String),
    /// The schema is a union of Avro.
    ByBranch(Vec<String>),
}

impl ValuePlans {
    pub(crate) fn new(
        records: &PendingRecords,
        known: &KnownSchemas,
        properties: &TableProperties,
        table_rows: i64,
        is_named: bool,
        masks: &MaskNode,
        evolution: &mut SchemaEvolution,
    ) -> ValuePlans {
        let had_only_text = evolution.schema.fields == TableSchema::default().fields;
        let last_id = evolution.schema.last_column_id();
        let mut type_column = None;
        let mut placed = Vec::new();
        let mut has_json_columns = false;
        let mut has_json_schema = false;
        for (key, parsed) in schemas_of(records, known, RecordPart::Value) {
            let Some(tree) = parsed.type_tree(&key.1).or_else(|| parsed.named_json_types()) else {
                continue;
            };
            let type_names = TypeNames::new(parsed, &tree);
            if type_column.is_none() && type_names.has_any() {
                type_column = Some(evolution.place_type_name());
            }
            let is_json = parsed.format() == SchemaFormat::Json;
            let fields = match ValueFields::new(&tree) {
                _ if is_json && properties.has_rows_of_format_1() => None,
                Ok(fields) if is_json && fields.is_only_json() => None,
                Ok(mut value) if is_json && value.is_record => {
                    let own = value.fields.clone();
                    properties.settings.columns.add_to(&mut value.fields);
                    Some(
                        place(value, masks, evolution)
                            .inspect(|_| evolution.field_columns.of_json_schemas.extend(&own)),
                    )
                }
                fields => Some(fields.and_then(|fields| place(fields, masks, evolution))),
            };
            has_json_schema |= is_json;
            has_json_columns |= is_json && fields.is_some();
            placed.push((key, fields, type_names));
        }
        let mut fields = evolution.field_columns.of_json_schemas.0.clone();
        properties.settings.columns.add_to(&mut fields);
        let declared = ValueFields { fields, is_record: true };
        // A declaration holds for all topics of a pattern. It must not take the names of the fields in a topic of Avro, or make an error
        // of each line in a topic of text.
        let applies = || {
            is_named
                || has_json_schema
                || has_plain_object(records)
                || has_columns(&declared, masks, evolution)
        };
        let declared =
            (!declared.fields.is_empty() && applies()).then(|| place(declared, masks, evolution));
        let is_new = |value: &ValueFields| has_new_column(value, &evolution.schema, last_id);
        if table_rows > 0
            && (has_json_columns && had_only_text || declared.iter().flatten().any(is_new))
        {
            evolution.notes.push(format!("the new columns are null in the {table_rows} earlier rows, even if their JSON has these fields, and hide an alias of the same name in a query; a new table, with another --to and with --columns, fills them from all that the topic still has"));
        }
        let schema = &evolution.schema;
        let plan = |fields: Result<ValueFields, String>| {
            fields.map(|fields| ShreddingPlan::new(&fields, schema))
        };
        let mut by_schema = BTreeMap::new();
        for (key, fields, type_names) in placed {
            by_schema.insert(key, SchemaPlan { columns: fields.map(plan), type_names });
        }
        let type_leaf = type_column.map(|column| schema.first_leaf(column));
        ValuePlans { by_schema, declared: declared.map(plan), type_leaf }
    }
}

fn place(
    mut value: ValueFields,
    masks: &MaskNode,
    evolution: &mut SchemaEvolution,
) -> Result<ValueFields, String> {
    match value.is_record {
        true => masks.apply_to_fields(&mut value.fields),
        false => masks.apply_to_type(&mut value.fields[0].of),
    }
    evolution.place(&mut value.fields).map(|()| value)
}

fn has_plain_object(records: &PendingRecords) -> bool {
    let values = (0..records.count()).filter_map(|index| records.get(index).value);
    let mut texts = values.filter_map(|value| str::from_utf8(value).ok());
    texts.any(|text| {
        whole_json(text.trim_start_matches('\u{feff}')).is_ok_and(|json| json.starts_with('{'))
    })
}

/// Whether the table already has a column for each field.
fn has_columns(value: &ValueFields, masks: &MaskNode, evolution: &SchemaEvolution) -> bool {
    let mut trial = evolution.clone();
    place(value.clone(), masks, &mut trial).is_ok() && trial.schema == evolution.schema
}

/// Whether one of the placed fields has a column, or a nested one, with an id above `last_id`.
fn has_new_column(value: &ValueFields, schema: &TableSchema, last_id: i32) -> bool {
    value.fields.iter().any(|field| schema.fields[field.column].last_id() > last_id)
}

impl TypeNames {
    fn new(parsed: &ParsedSchema, tree: &TypeTree) -> TypeNames {
        let name_of = |of: &usize| match &tree.types[*of] {
            ValueType::Record(record) => record.name.clone(),
            _ => String::new(),
        };
        match (parsed.json_title(), &tree.types[tree.root]) {
            (Some(title), _) => TypeNames::Only(title.to_owned()),
            (None, ValueType::Union(branches)) => {
                TypeNames::ByBranch(branches.iter().map(name_of).collect())
            }
            (None, _) => TypeNames::Only(name_of(&tree.root)),
        }
    }

    fn has_any(&self) -> bool {
        match self {
            TypeNames::Only(name) => !name.is_empty(),
            TypeNames::ByBranch(names) => names.iter().any(|name| !name.is_empty()),
        }
    }

    pub(crate) fn of(&self, mut payload: &[u8]) -> Option<&str> {
        let name = match self {
            TypeNames::Only(name) => name,
            TypeNames::ByBranch(names) => {
                names.get(usize::try_from(take_zigzag(&mut payload)?).ok()?)?
            }
        };
        (!name.is_empty()).then_some(name)
    }
}

/// The reason for the first value, if most values name schemas and the registry has none of them. A stray one among plain values is only
/// a bad record.
pub fn only_unknown_schemas<'a>(
    records: &PendingRecords,
    known: &'a KnownSchemas,
) -> Option<&'a str> {
    let values = records.identifiers.iter().filter(|(part, _)| *part == RecordPart::Value);
    let mut reasons = values.filter_map(|named| known.get(named)).map(|one| one.as_ref().err());
    let first = reasons.next()??;
    if reasons.any(|reason| reason.is_none()) {
        return None;
    }
    let all = (0..records.count()).map(|index| records.get(index));
    let with_value = all.filter(|record| record.value.is_some());
    let named = with_value.clone().filter(|record| record.framed(RecordPart::Value).is_some());
    (2 * named.count() > with_value.count()).then_some(first)
}

/// Whether a value or its schema has the field that a mask names. A misspelt name would leave the real field in the table.
pub fn has_field(records: &PendingRecords, known: &KnownSchemas, path: &str) -> bool {
    let in_schema = declared_fields(records, known, RecordPart::Value).iter().any(|value| {
        match value.is_record {
            true => fields_have_path(&value.fields, path),
            false => type_has_path(&value.fields[0].of, path),
        }
    });
    let in_record = |index| {
        let record = records.get(index);
        let framed = record.framed(RecordPart::Value);
        let schema = framed.and_then(|framed| known.get(&(RecordPart::Value, framed.identifier)));
        let format = schema.and_then(|schema| schema.as_ref().ok()).map(ParsedSchema::format);
        let split =
            framed.and_then(|framed| framed.split(format.unwrap_or(SchemaFormat::Json)).ok());
        match (schema, split) {
            (Some(Ok(schema)), Some((message, payload))) if format != Some(SchemaFormat::Json) => {
                value_has_path(schema, (&message, payload), path)
            }
            (_, split) => split.map(|(_, payload)| payload).or(record.value).is_some_and(|value| {
                serde_json::from_slice(value).is_ok_and(|json| json_has_path(&json, path))
            }),
        }
    };
    [KEY_PATH, HEADERS_PATH].contains(&path) || in_schema || (0..records.count()).any(in_record)
}

/// The fields of each schema that the keys or the values name.
pub(crate) fn declared_fields(
    records: &PendingRecords,
    known: &KnownSchemas,
    part: RecordPart,
) -> Vec<ValueFields> {
    let trees = schemas_of(records, known, part)
        .into_iter()
        .filter_map(|(key, parsed)| parsed.type_tree(&key.1).or_else(|| parsed.named_json_types()));
    trees.filter_map(|tree| ValueFields::new(&tree).ok()).collect()
}

/// The schemas of the keys or the values, with Protobuf's message paths. They are in the order of their ids, so that the older of two types gets the plain name.
fn schemas_of<'a>(
    records: &PendingRecords,
    known: &'a KnownSchemas,
    part: RecordPart,
) -> BTreeMap<(SchemaIdentifier, Vec<i32>), &'a ParsedSchema> {
    let mut used = BTreeMap::new();
    let mut has_paths = false;
    for named in records.identifiers.iter().filter(|(own, _)| *own == part) {
        match known.get(named) {
            Some(Ok(parsed)) if parsed.format() == SchemaFormat::Protobuf => has_paths = true,
            Some(Ok(parsed)) => drop(used.insert((named.1, Vec::new()), parsed)),
            _ => {}
        }
    }
    if has_paths {
        for index in 0..records.count() {
            if let Some(framed) = records.get(index).framed(part)
                && let Some(Ok(parsed)) = known.get(&(part, framed.identifier))
                && let Ok((path, _)) = framed.split(parsed.format())
            {
                used.insert((framed.identifier, path), parsed);
            }
        }
    }
    used
}
