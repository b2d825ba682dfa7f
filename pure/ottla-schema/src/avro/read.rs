//! Reads the text of an Avro schema into the table of types. `structure` validates that table.
//!
//! It takes defaults of the wrong type and names outside the specification's alphabet, because registries in use hold many
//! of both. `flaws` finds them in a new schema.

use std::collections::BTreeMap;

use ottla_trees::CollectTree;

use super::decimal::MAX_DECIMAL_DIGITS;
use super::logical::AvroTime;
use super::model::{
    AvroField, AvroName, AvroSchema, AvroShape, AvroType, DecimalDigits, split_name,
};
use crate::error::SchemaError;
use crate::json_text::{JsonMembers, JsonText, comment_length, string_length, syntax_fault};
use crate::limits::{MAX_FULL_NAME_BYTES, MAX_SPELLED_OUT_BYTES};

impl AvroSchema {
    pub(crate) fn parse(text: &str, references: &[(&str, &str)]) -> Result<Self, SchemaError> {
        let (own, imported): (_, Vec<_>) =
            (json_of(text)?, references.iter().map(|(_, text)| json_of(text)).collect());
        let mut reader = TypeReader {
            schema: Self { types: Vec::new(), root: 0, first_own: 0 },
            named: BTreeMap::new(),
            awaited: BTreeMap::new(),
            definitions: BTreeMap::new(),
            name_bytes: 0,
        };
        for ((name, _), json) in references.iter().zip(&imported) {
            let json = json.as_ref().map_err(Clone::clone);
            json.and_then(|json| reader.document(json))
                .map_err(|error| error.within(format_args!("reference {name}")))?;
        }
        reader.document(&own)?;
        Ok(reader.schema)
    }
}

struct TypeReader<'j> {
    schema: AvroSchema,
    named: BTreeMap<String, usize>,
    /// Names that are used but not yet defined, and the table positions reserved for them. Java's library allows that order.
    awaited: BTreeMap<String, usize>,
    /// The definitions of the document that is being read.
    definitions: BTreeMap<String, &'j JsonText>,
    /// The size of all full names so far, each as often as it is used.
    name_bytes: usize,
}

impl<'j> TypeReader<'j> {
    fn document(&mut self, json: &'j JsonText) -> Result<(), SchemaError> {
        self.definitions.clear();
        self.schema.first_own = self.schema.types.len();
        self.schema.root = self.read(json, "")?;
        if let Some(name) = self.awaited.keys().next() {
            return Err(SchemaError::new(format_args!(
                "the type {name:?} is unknown: define it, or add a reference to it"
            )));
        }
        self.schema.check_structure()
    }

    fn read(&mut self, json: &'j JsonText, namespace: &str) -> Result<usize, SchemaError> {
        let keyword = match json {
            JsonText::String(keyword) => keyword,
            JsonText::Object(_) => text_of(json, "type")?,
            JsonText::Array(branches) => {
                let branches = branches
                    .iter()
                    .map(|branch| self.read(branch, namespace))
                    .collect::<Result<_, _>>()?;
                return Ok(self.add(AvroShape::Union(branches), json, &[]));
            }
            other => {
                return Err(SchemaError::new(format_args!(
                    "a type is a name, an object or an array, not {}",
                    other.kind()
                )));
            }
        };
        let shape = match keyword {
            "null" => AvroShape::Null,
            "boolean" => AvroShape::Boolean,
            "int" => AvroShape::Int,
            "long" => AvroShape::Long,
            "float" => AvroShape::Float,
            "double" => AvroShape::Double,
            "bytes" => AvroShape::Bytes,
            "string" => AvroShape::String,
            "array" => AvroShape::Array(self.read(required(json, "items")?, namespace)?),
            "map" => AvroShape::Map(self.read(required(json, "values")?, namespace)?),
            "record" | "error" | "enum" | "fixed" if matches!(json, JsonText::Object(_)) => {
                return self.define(json, keyword, namespace);
            }
            name => return self.look_up(name, namespace),
        };
        Ok(self.add(shape, json, &[]))
    }

    fn full_name(&mut self, name: &str, namespace: &str) -> Result<String, SchemaError> {
        let full = full_name(name, namespace)?;
        self.name_bytes += spelled_bytes(&full);
        if self.name_bytes > MAX_SPELLED_OUT_BYTES {
            return Err(SchemaError::new(format_args!(
                "with their namespaces, the names take over {MAX_SPELLED_OUT_BYTES} bytes"
            )));
        }
        Ok(full)
    }

    fn look_up(&mut self, name: &str, namespace: &str) -> Result<usize, SchemaError> {
        let full = self.full_name(name, namespace)?;
        if let Some(at) = self.named.get(&full).or(self.awaited.get(&full)).or(self.named.get(name))
        {
            return Ok(*at);
        }
        let at = self.add(AvroShape::Null, &JsonText::Null, &[]);
        self.awaited.insert(full, at);
        Ok(at)
    }

    fn define(
        &mut self,
        json: &'j JsonText,
        keyword: &str,
        enclosing: &str,
    ) -> Result<usize, SchemaError> {
        let full = self.full_name(
            text_of(json, "name")?,
            json.get("namespace").and_then(JsonText::as_str).unwrap_or(enclosing),
        )?;
        // Java's library takes the same definition twice. Two references may even differ, and then the later one counts.
        if let Some(earlier) = self.definitions.insert(full.clone(), json) {
            let meaning = |json| {
                JsonText::Object(members_except(json, &["name", "namespace", "doc"], &[])).sorted()
            };
            if meaning(earlier) != meaning(json) {
                return Err(SchemaError::new(format_args!(
                    "the type {full} has two different definitions"
                )));
            }
            return self.look_up(&full, "");
        }
        let namespace = split_name(&full).0;
        let aliases = texts(json, "aliases")?
            .iter()
            .map(|alias| self.full_name(alias, namespace))
            .collect::<Result<_, _>>()?;
        let mut at = match keyword {
            "enum" => {
                required(json, "symbols")?;
                let symbols = texts(json, "symbols")?;
                let positions = symbols.iter().cloned().zip(0..).collect_map();
                self.add(
                    AvroShape::Enum { symbols, positions, default: optional_text(json, "default") },
                    json,
                    &["default"],
                )
            }
            "fixed" => {
                let size = whole_number(json, "size")
                    .ok_or_else(|| SchemaError::new("a fixed type needs a \"size\" in bytes"))?;
                self.add(AvroShape::Fixed(size), json, &[])
            }
            // Add a placeholder now and read the fields later, because they can refer to the record itself.
            _ => self.add(AvroShape::Null, json, &[]),
        };
        if let Some(kept) = self.awaited.remove(&full) {
            self.schema.types.swap_remove(kept);
            at = kept;
        }
        self.named.insert(full.clone(), at);
        if matches!(keyword, "record" | "error") {
            let JsonText::Array(listed) = required(json, "fields")? else {
                return Err(SchemaError::new(format_args!(
                    "the \"fields\" of {full} must be an array"
                )));
            };
            let fields: Vec<_> = listed
                .iter()
                .map(|field| self.field(field, namespace))
                .collect::<Result<_, _>>()?;
            let positions = fields.iter().map(|field| field.name.clone()).zip(0..).collect_map();
            self.schema.types[at].shape =
                AvroShape::Record { fields, positions, is_error: keyword == "error" };
        }
        self.schema.types[at].name =
            Some(AvroName { full, aliases, doc: optional_text(json, "doc") });
        Ok(at)
    }

    fn field(&mut self, json: &'j JsonText, namespace: &str) -> Result<AvroField, SchemaError> {
        let name = text_of(json, "name")?;
        let within = |error: SchemaError| error.within(format_args!("field {name}"));
        let order = optional_text(json, "order")
            .map(|order| order.to_ascii_lowercase())
            .filter(|order| order != "ascending");
        if order.as_ref().is_some_and(|order| order != "descending" && order != "ignore") {
            return Err(within(SchemaError::new(
                "\"order\" must be ascending, descending or ignore",
            )));
        }
        Ok(AvroField {
            name: name.to_owned(),
            of: required(json, "type").and_then(|of| self.read(of, namespace)).map_err(within)?,
            doc: optional_text(json, "doc"),
            default: json.get("default").cloned(),
            order,
            aliases: texts(json, "aliases").map_err(within)?,
            properties: members_except(
                json,
                &["name", "type", "doc", "default", "order", "aliases"],
                &[],
            ),
        })
    }

    fn add(&mut self, shape: AvroShape, json: &JsonText, also_defined: &[&str]) -> usize {
        let defined = [
            "type",
            "name",
            "namespace",
            "doc",
            "aliases",
            "fields",
            "items",
            "values",
            "size",
            "symbols",
        ];
        let decimal = matches!(shape, AvroShape::Bytes | AvroShape::Fixed(_))
            .then(|| decimal_digits(json))
            .flatten();
        let logical_type = json.get("logicalType").and_then(JsonText::as_str);
        self.schema.types.push(AvroType {
            time: logical_type.and_then(|name| AvroTime::of(name, &shape)),
            shape,
            name: None,
            properties: members_except(json, &defined, also_defined),
            decimal,
        });
        self.schema.types.len() - 1
    }
}

fn json_of(text: &str) -> Result<JsonText, SchemaError> {
    JsonText::parse(&without_comments(text)).map_err(|error| {
        SchemaError::new(format_args!("the schema is not JSON: {}", syntax_fault(text, &error)))
    })
}

/// Reads the precision and scale of a decimal type. `None` if they are invalid, because the specification says to ignore an invalid
/// logical type.
fn decimal_digits(json: &JsonText) -> Option<DecimalDigits> {
    json.get("logicalType").filter(|name| name.as_str() == Some("decimal"))?;
    let precision = whole_number(json, "precision")?;
    let scale = whole_number(json, "scale").unwrap_or(0);
    ((1..=MAX_DECIMAL_DIGITS).contains(&precision) && scale <= precision)
        .then_some(DecimalDigits { precision, scale })
}

fn full_name(name: &str, namespace: &str) -> Result<String, SchemaError> {
    let (namespace, simple) = name.rsplit_once('.').unwrap_or((namespace, name));
    if namespace.len() + simple.len() >= MAX_FULL_NAME_BYTES {
        return Err(SchemaError::new(format_args!(
            "with its namespace, {name:?} is longer than {MAX_FULL_NAME_BYTES} bytes"
        )));
    }
    Ok(if namespace.is_empty() { simple.to_owned() } else { format!("{namespace}.{simple}") })
}

/// The number of bytes that a name is charged against [`MAX_SPELLED_OUT_BYTES`]. Any byte other than a letter, a digit or an
/// underscore counts as five.
fn spelled_bytes(name: &str) -> usize {
    name.bytes().map(|byte| if byte.is_ascii_alphanumeric() || byte == b'_' { 1 } else { 5 }).sum()
}

fn required<'a>(json: &'a JsonText, member: &str) -> Result<&'a JsonText, SchemaError> {
    json.get(member)
        .ok_or_else(|| SchemaError::new(format_args!("{member:?} is missing in {json}")))
}

fn text_of<'a>(json: &'a JsonText, member: &str) -> Result<&'a str, SchemaError> {
    let value = required(json, member)?;
    value.as_str().ok_or_else(|| {
        SchemaError::new(format_args!("{member:?} must be a string, not {}", value.kind()))
    })
}

fn optional_text(json: &JsonText, member: &str) -> Option<String> {
    json.get(member)?.as_str().map(str::to_owned)
}

fn whole_number(json: &JsonText, member: &str) -> Option<usize> {
    let JsonText::Number(digits) = json.get(member)? else { return None };
    digits.parse::<i32>().ok()?.try_into().ok()
}

fn texts(json: &JsonText, member: &str) -> Result<Vec<String>, SchemaError> {
    let texts = match json.get(member) {
        None => Some(Vec::new()),
        Some(JsonText::Array(items)) => {
            items.iter().map(|item| item.as_str().map(str::to_owned)).collect()
        }
        Some(_) => None,
    };
    texts.ok_or_else(|| SchemaError::new(format_args!("{member:?} must be an array of strings")))
}

fn members_except(json: &JsonText, these: &[&str], those: &[&str]) -> JsonMembers {
    let JsonText::Object(members) = json else { return Vec::new() };
    members
        .iter()
        .filter(|(key, _)| !these.contains(&key.as_str()) && !those.contains(&key.as_str()))
        .cloned()
        .collect()
}

/// Removes the comments that Java's parser allows in `.avsc` files. They are replaced by spaces, so that errors report the right
/// line and column.
fn without_comments(text: &str) -> String {
    let mut bytes = text.as_bytes().to_vec();
    let mut at = 0;
    while at < bytes.len() {
        if let Some(length) = comment_length(&bytes[at..]) {
            bytes[at..at + length]
                .iter_mut()
                .filter(|byte| **byte != b'\n')
                .for_each(|byte| *byte = b' ');
        }
        at += if bytes[at] == b'"' { string_length(&bytes[at..]) } else { 1 };
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
