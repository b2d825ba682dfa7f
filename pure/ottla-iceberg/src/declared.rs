//! The columns that a user declares for JSON values without a schema, as in `celsius:double,tags[]:string,place.city:string`.

use std::fmt;
use std::str::FromStr;

use ottla_schema::{ParsedSchema, SchemaFormat};
use serde::{Deserialize, Serialize};

use crate::fields::{DEPTH_MAX, FieldType, ValueField, ValueFields};
use crate::schema::{DECIMAL_DIGITS, Primitive};

/// The default has no columns, and its text is `none`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct DeclaredColumns(pub(crate) Vec<ValueField>);

impl DeclaredColumns {
    /// # Errors
    /// If the text is not the JSON Schema of an object with properties.
    pub fn of_json_schema(text: &str) -> Result<DeclaredColumns, String> {
        let advice =
            "write a JSON Schema such as {\"properties\": {\"celsius\": {\"type\": \"number\"}}}";
        let schema = ParsedSchema::parse(SchemaFormat::Json, text, &[])
            .map_err(|error| format!("{error}; {advice}"))?;
        match schema.named_json_types().as_ref().map(ValueFields::new).transpose()? {
            // The table stores the columns as their text, so that must be valid too.
            Some(ValueFields { fields, is_record: true }) => {
                DeclaredColumns(fields).to_string().parse()
            }
            _ => Err(format!("it names no properties of an object; {advice}")),
        }
    }

    /// Adds the columns to the fields of a JSON Schema. Where both have one path, the declaration holds.
    pub(crate) fn add_to(&self, fields: &mut Vec<ValueField>) {
        replace_fields(fields, &self.0);
    }

    /// Takes the new fields of a JSON Schema, unless the result would pass the limits of a declaration. A known field keeps its type, so
    /// that equal values fill the same column whichever version came last.
    pub(crate) fn extend(&mut self, fields: &[ValueField]) {
        let mut all = DeclaredColumns(fields.to_vec());
        self.add_to(&mut all.0);
        if let Ok(valid) = all.to_string().parse() {
            *self = valid;
        }
    }

    /// The paths of the columns that are not nested.
    pub fn paths(&self) -> Vec<String> {
        self.entries().into_iter().map(|(path, _)| path).collect()
    }

    fn entries(&self) -> Vec<(String, String)> {
        let mut entries = Vec::new();
        for field in &self.0 {
            add_entries(member_path("", &field.name), &field.of, &mut entries);
        }
        entries
    }
}

fn replace_fields(fields: &mut Vec<ValueField>, declared: &[ValueField]) {
    for field in declared {
        match fields.iter_mut().find(|own| own.name == field.name) {
            Some(own) => replace_type(&mut own.of, &field.of),
            None => fields.push(field.clone()),
        }
    }
}

fn replace_type(own: &mut FieldType, declared: &FieldType) {
    match (own, declared) {
        (FieldType::Struct(own), FieldType::Struct(declared)) => replace_fields(own, declared),
        (FieldType::List(own), FieldType::List(declared))
        | (FieldType::Map(own), FieldType::Map(declared)) => replace_type(own, declared),
        (own, declared) => *own = declared.clone(),
    }
}

impl FromStr for DeclaredColumns {
    type Err = String;

    fn from_str(text: &str) -> Result<DeclaredColumns, String> {
        let mut rest = text.trim();
        let mut fields = Vec::new();
        if rest == NONE {
            return Ok(DeclaredColumns::default());
        }
        for _ in 0..DECLARED_MAX {
            let entry = rest.split(',').next().unwrap_or_default().trim();
            let field = take_field(&mut rest, 1).map_err(|fault| format!("{entry:?} {fault}"))?;
            if !add_field(&mut fields, field) {
                return Err(format!("{entry:?} repeats or contradicts an earlier column"));
            }
            match rest.trim_start().strip_prefix(',').map(str::trim_start) {
                None if !rest.trim().is_empty() => {
                    return Err(format!("a comma is missing before {:?}", rest.trim()));
                }
                None | Some("") => return Ok(DeclaredColumns(fields)),
                Some(next) => rest = next,
            }
        }
        Err(format!("there are more than {DECLARED_MAX} columns"))
    }
}

/// Takes a name, and all that follows up to the end of its type.
fn take_field(rest: &mut &str, depth: usize) -> Result<ValueField, String> {
    let name = if rest.starts_with('"') {
        let mut texts = serde_json::Deserializer::from_str(rest).into_iter::<String>();
        let name = texts.next().and_then(Result::ok).ok_or("has a quote that does not end")?;
        *rest = &rest[texts.byte_offset()..];
        name
    } else {
        let (name, after) = rest.split_at(rest.find(SEPARATORS).unwrap_or(rest.len()));
        *rest = after;
        Some(name.trim()).filter(|name| !name.is_empty()).ok_or(FORM)?.to_owned()
    };
    Ok(ValueField::named(name, take_type(rest, depth)?))
}

fn take_type(rest: &mut &str, depth: usize) -> Result<FieldType, String> {
    if depth > DEPTH_MAX {
        return Err(format!("has more than {DEPTH_MAX} levels"));
    }
    let mut takes =
        |mark: &str| rest.trim_start().strip_prefix(mark).map(|after| *rest = after).is_some();
    if takes("[]") {
        Ok(FieldType::List(Box::new(take_type(rest, depth + 1)?)))
    } else if takes("{}") {
        Ok(FieldType::Map(Box::new(take_type(rest, depth + 1)?)))
    } else if takes(".") {
        Ok(FieldType::Struct(vec![take_field(rest, depth + 1)?]))
    } else if takes(":") {
        let comma = rest.find(',').unwrap_or(rest.len());
        let closed = if rest[..comma].contains('(') { rest.find(')') } else { None };
        let (name, after) = rest.split_at(closed.map_or(comma, |at| at + 1));
        *rest = after;
        scalar_type(&name.trim().to_ascii_lowercase()).ok_or_else(|| {
            let names = TYPES.map(|(name, _)| name).join(", ");
            format!("has an unknown type; there are {names} and decimal(38,SCALE), and a list is NAME[]:TYPE")
        })
    } else {
        Err(FORM.to_owned())
    }
}

fn scalar_type(name: &str) -> Option<FieldType> {
    let name = match name {
        "text" | "varchar" => "string",
        "int" | "integer" | "bigint" => "long",
        "float" | "number" => "double",
        "bool" => "boolean",
        "timestamptz" => "timestamp",
        other => other,
    };
    let Some(digits) = name.strip_prefix("decimal(") else {
        return TYPES.into_iter().find(|(own, _)| *own == name).map(|(_, of)| of);
    };
    let (precision, scale) = digits.strip_suffix(')')?.split_once(',')?;
    let precision: u8 = precision.trim().parse().ok()?;
    let scale = scale.trim().parse().ok()?;
    (scale <= precision && precision <= DECIMAL_DIGITS)
        .then_some(FieldType::Primitive(Primitive::Decimal { scale }))
}

/// Returns false if the fields already have that path, or a part of it with another type.
fn add_field(fields: &mut Vec<ValueField>, new: ValueField) -> bool {
    match fields.iter_mut().find(|known| known.name == new.name) {
        Some(known) => merge(&mut known.of, new.of),
        None => {
            fields.push(new);
            true
        }
    }
}

fn merge(known: &mut FieldType, new: FieldType) -> bool {
    match (known, new) {
        (FieldType::Struct(known), FieldType::Struct(new)) => {
            new.into_iter().all(|field| add_field(known, field))
        }
        (FieldType::List(known), FieldType::List(new))
        | (FieldType::Map(known), FieldType::Map(new)) => merge(known, *new),
        _ => false,
    }
}

impl fmt::Display for DeclaredColumns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries =
            Vec::from_iter(self.entries().iter().map(|(path, of)| format!("{path}:{of}")));
        if entries.is_empty() { f.write_str(NONE) } else { f.write_str(&entries.join(",")) }
    }
}

fn add_entries(path: String, of: &FieldType, entries: &mut Vec<(String, String)>) {
    match of {
        FieldType::Struct(fields) => fields
            .iter()
            .for_each(|field| add_entries(member_path(&path, &field.name), &field.of, entries)),
        FieldType::List(element) => add_entries(path + "[]", element, entries),
        FieldType::Map(value) => add_entries(path + "{}", value, entries),
        scalar => entries.push((path, type_name(scalar))),
    }
}

/// The path of a member of the object at `outer`, as a declaration writes it.
pub(crate) fn member_path(outer: &str, name: &str) -> String {
    let dot = if outer.is_empty() { "" } else { "." };
    let is_plain = |letter: char| letter.is_alphanumeric() || "_-@".contains(letter);
    if !name.is_empty() && !name.starts_with('-') && name.chars().all(is_plain) {
        format!("{outer}{dot}{name}")
    } else {
        format!("{outer}{dot}{}", serde_json::Value::from(name))
    }
}

/// The name of a type that is not nested, as a declaration writes it.
pub(crate) fn type_name(of: &FieldType) -> String {
    match of {
        FieldType::Primitive(Primitive::Decimal { scale }) => {
            format!("decimal({DECIMAL_DIGITS},{scale})")
        }
        _ => TYPES.iter().filter(|(_, own)| own == of).map(|(name, _)| *name).collect(),
    }
}

impl From<DeclaredColumns> for String {
    fn from(columns: DeclaredColumns) -> String {
        columns.to_string()
    }
}

impl TryFrom<String> for DeclaredColumns {
    type Error = String;

    fn try_from(text: String) -> Result<DeclaredColumns, String> {
        text.parse()
    }
}

const TYPES: [(&str, FieldType); 9] = [
    ("string", FieldType::Primitive(Primitive::String)),
    ("long", FieldType::Primitive(Primitive::Long)),
    ("double", FieldType::Primitive(Primitive::Double)),
    ("boolean", FieldType::Primitive(Primitive::Boolean)),
    ("date", FieldType::Primitive(Primitive::Date)),
    ("timestamp", FieldType::Primitive(Primitive::Timestamptz)),
    ("timestamp_ntz", FieldType::Primitive(Primitive::Timestamp)),
    ("timestamp_ms", FieldType::EpochMillis),
    ("json", FieldType::Json),
];
const SEPARATORS: [char; 8] = ['.', ',', ':', '[', ']', '{', '}', '"'];
const NONE: &str = "none";
const FORM: &str = "is not NAME:TYPE, as in celsius:double,room:string";
pub(crate) const DECLARED_MAX: usize = 2000;
