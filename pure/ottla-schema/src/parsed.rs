//! A valid schema in any of the three formats.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::avro::AvroSchema;
use crate::error::{PayloadError, SchemaError};
use crate::format::{JsonStyle, SchemaFormat};
use crate::incompatibility::{FORMAT_CHANGED, Incompatibility};
use crate::json::JsonSchema;
use crate::json_text::{JsonText, check_counts};
use crate::limits::{
    MAX_CHECK_STEPS, MAX_REFERENCES, MAX_SCHEMA_BYTES, MAX_SCHEMA_BYTES_WITH_REFERENCES,
    payload_steps,
};
use crate::outline::FieldOutline;
use crate::protobuf::{ProtobufSchema, without_options};
use crate::type_tree::TypeTree;
use crate::typed_json::{JsonVisitor, TypedJson};
use crate::value_walk::ValueVisitor;

/// A valid schema, with its references resolved.
///
/// Payloads come without the prefix of [`crate::framing`]. `path` is Protobuf's message path; other formats ignore it.
pub struct ParsedSchema {
    canonical: String,
    model: SchemaModel,
    memory_bytes: usize,
}

enum SchemaModel {
    Avro(AvroSchema),
    Protobuf(Box<ProtobufSchema>),
    Json(Box<JsonSchema>),
}

impl ParsedSchema {
    /// `references` holds the name and the text of every schema that this one needs, dependencies first.
    pub fn parse(
        format: SchemaFormat,
        text: &str,
        references: &[(&str, &str)],
    ) -> Result<Self, SchemaError> {
        check_sizes(text, references)?;
        let text = text.trim_start_matches('\u{feff}');
        let (canonical, model) = contained(SchemaError::new, || match format {
            SchemaFormat::Avro => {
                let schema = AvroSchema::parse(text, references)?;
                Ok((schema.canonical(), SchemaModel::Avro(schema)))
            }
            SchemaFormat::Protobuf => {
                let schema = ProtobufSchema::parse(text, references)?;
                Ok((schema.canonical(), SchemaModel::Protobuf(Box::new(schema))))
            }
            SchemaFormat::Json => {
                let (schema, canonical) = JsonSchema::parse(text, references)?;
                Ok((canonical, SchemaModel::Json(Box::new(schema))))
            }
        })?;
        let texts = text.len() + references.iter().map(|(_, text)| text.len()).sum::<usize>();
        let tables = match &model {
            SchemaModel::Avro(schema) => schema.memory_bytes(),
            SchemaModel::Protobuf(schema) => schema.memory_bytes(),
            SchemaModel::Json(schema) => schema.memory_bytes(),
        };
        Ok(Self { canonical, model, memory_bytes: 1024 + 8 * texts + tables })
    }

    /// The faults for which a new schema is refused, such as a default of the wrong type. A stored one may have them.
    pub fn flaws(&self) -> Vec<SchemaError> {
        match &self.model {
            SchemaModel::Avro(schema) => schema.flaws(),
            SchemaModel::Protobuf(_) => Vec::new(),
            SchemaModel::Json(schema) => schema.flaws(),
        }
    }

    /// An estimate of the memory that this schema holds, with its compiled patterns.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Whether the schema says that a payload is a JSON array.
    pub fn is_list(&self) -> bool {
        match &self.model {
            SchemaModel::Avro(schema) => schema.is_list(),
            SchemaModel::Protobuf(_) => false,
            SchemaModel::Json(schema) => schema.is_list(),
        }
    }

    /// The types of a payload. `None` if Protobuf has no message at the path, and for JSON Schema, which puts conditions on
    /// values and does not give each of them one type.
    pub fn type_tree(&self, path: &[i32]) -> Option<TypeTree> {
        match &self.model {
            SchemaModel::Avro(schema) => Some(schema.type_tree()),
            SchemaModel::Protobuf(schema) => schema.type_tree(path),
            SchemaModel::Json(_) => None,
        }
    }

    /// The types that a JSON Schema names for its values. Unlike those of [`Self::type_tree`], they are not binding: a valid payload
    /// may have further members, and rarely a value of another type. `None` for the other formats.
    pub fn named_json_types(&self) -> Option<TypeTree> {
        let SchemaModel::Json(schema) = &self.model else { return None };
        Some(schema.type_tree())
    }

    /// The `title` of a JSON Schema, which Confluent's serializers take for the name of its record, or else its `$id`.
    pub fn json_title(&self) -> Option<&str> {
        let SchemaModel::Json(schema) = &self.model else { return None };
        schema.title.as_deref()
    }

    /// Returns an object for looking up the schema's fields. Building it takes time in proportion to the schema's size, so keep it
    /// for all rows of a table.
    pub fn fields(&self, path: &[i32]) -> SchemaFields<'_> {
        SchemaFields { schema: self, tree: self.type_tree(path) }
    }

    /// The names of the fields at the top level.
    pub(crate) fn field_names(&self) -> Vec<&str> {
        match &self.model {
            SchemaModel::Avro(schema) => schema.field_names(),
            SchemaModel::Protobuf(schema) => schema.field_names(),
            SchemaModel::Json(schema) => schema.field_names(),
        }
    }

    pub fn format(&self) -> SchemaFormat {
        match self.model {
            SchemaModel::Avro(_) => SchemaFormat::Avro,
            SchemaModel::Protobuf(_) => SchemaFormat::Protobuf,
            SchemaModel::Json(_) => SchemaFormat::Json,
        }
    }

    /// The text that the registry stores and compares. White space and comments do not change it.
    pub fn canonical(&self) -> &str {
        &self.canonical
    }

    /// The text for `normalize=true`. The order of properties, options and imports does not change it either.
    pub fn normalized(&self) -> String {
        match &self.model {
            SchemaModel::Avro(schema) => schema.normalized(),
            SchemaModel::Protobuf(schema) => schema.normalized(),
            SchemaModel::Json(_) => JsonText::parse(&self.canonical)
                .map_or_else(|_| self.canonical.clone(), |json| json.sorted().to_string()),
        }
    }

    /// Protobuf's `format=serialized`: a `FileDescriptorProto` in base64. [`Self::parse`] takes that form too.
    pub fn serialized(&self) -> Option<String> {
        if let SchemaModel::Protobuf(schema) = &self.model {
            Some(schema.serialized())
        } else {
            None
        }
    }

    /// Avro's `format=resolved`: the text with the types of its references written out.
    pub fn resolved(&self) -> Option<String> {
        if let SchemaModel::Avro(schema) = &self.model {
            Some(schema.resolved(false))
        } else {
            None
        }
    }

    /// Returns the canonical or normalized text that a client's generated class would send for this schema, if that text may
    /// differ.
    pub(crate) fn as_generated(&self, is_normalized: bool) -> Option<String> {
        match &self.model {
            SchemaModel::Avro(schema) => Some(schema.resolved(is_normalized)),
            SchemaModel::Protobuf(schema) if !is_normalized => {
                Some(schema.without_usual_json_names())
            }
            _ => None,
        }
    }

    /// Whether this is Protobuf, and `text` is its canonical text apart from the layout of options.
    pub(crate) fn differs_only_in_options(&self, text: &str) -> bool {
        self.format() == SchemaFormat::Protobuf
            && without_options(text) == without_options(&self.canonical)
    }

    /// For a Protobuf schema that came as a descriptor, returns its text with the map entry messages written as `map<K, V>`. The
    /// flag says whether message paths (Confluent's message indexes) mean the same in that text.
    pub(crate) fn with_short_maps(&self) -> Option<(String, bool)> {
        if let SchemaModel::Protobuf(schema) = &self.model {
            schema.with_short_maps()
        } else {
            None
        }
    }

    /// The full names of the Protobuf messages that a path can mean.
    pub(crate) fn message_names(&self, path: &[i32]) -> Vec<String> {
        let SchemaModel::Protobuf(schema) = &self.model else { return Vec::new() };
        schema.messages_at(path).iter().map(|message| message.full_name().to_owned()).collect()
    }

    /// The canonical text in lines, for people.
    pub fn indented(&self) -> String {
        let Ok(json) = JsonText::parse(&self.canonical) else { return self.canonical.clone() };
        let mut text = String::new();
        json.write_indented(&mut text, 0);
        text + "\n"
    }

    /// Finds the message path (Confluent's message indexes) of a Protobuf message by its name, with or without the package.
    pub fn path_of_message(&self, name: &str) -> Option<Vec<i32>> {
        if let SchemaModel::Protobuf(schema) = &self.model { schema.path_of(name) } else { None }
    }

    /// The reasons why this schema cannot read all data of `writer`. Empty means that it can.
    pub fn cannot_read(&self, writer: &Self) -> Vec<Incompatibility> {
        match (&self.model, &writer.model) {
            (SchemaModel::Avro(reader), SchemaModel::Avro(writer)) => reader.cannot_read(writer),
            (SchemaModel::Protobuf(reader), SchemaModel::Protobuf(writer)) => {
                reader.cannot_read(writer)
            }
            (SchemaModel::Json(reader), SchemaModel::Json(writer)) => reader.cannot_read(writer),
            _ => {
                let problem = format_args!(
                    "the reader is {} and the writer is {}",
                    self.format(),
                    writer.format()
                );
                vec![Incompatibility::new("", &FORMAT_CHANGED, problem)]
            }
        }
    }

    /// Checks that the whole payload decodes.
    pub fn validate(&self, path: &[i32], payload: &[u8]) -> Result<(), PayloadError> {
        self.validate_within(path, payload, &mut { MAX_CHECK_STEPS })
    }

    /// Like [`Self::validate`], but charges its steps to the budget that the batch has left. Protobuf needs no budget, because each
    /// of its steps consumes a byte.
    pub(crate) fn validate_within(
        &self,
        path: &[i32],
        payload: &[u8],
        shared_steps: &mut usize,
    ) -> Result<(), PayloadError> {
        let own = match &self.model {
            SchemaModel::Json(schema) => schema.steps_for(payload),
            _ => payload_steps(payload.len()),
        };
        let granted = own.min(*shared_steps);
        let mut left = granted;
        let checked = contained(PayloadError::new, || match &self.model {
            SchemaModel::Avro(schema) => schema.validate(payload, &mut left),
            SchemaModel::Protobuf(schema) => schema.validate(path, payload),
            SchemaModel::Json(schema) => schema.validate(payload, &mut left),
        });
        *shared_steps -= granted - left;
        checked.map_err(|error| match shared_steps {
            0 => PayloadError::new(format_args!(
                "the check takes over {MAX_CHECK_STEPS} steps: send smaller batches or records"
            )),
            _ => error,
        })
    }

    /// The payload as one line of JSON, in the format's standard encoding.
    pub fn to_json(&self, path: &[i32], payload: &[u8]) -> Result<String, PayloadError> {
        self.to_json_in(JsonStyle::Standard, path, payload)
    }

    pub fn to_json_in(
        &self,
        style: JsonStyle,
        path: &[i32],
        payload: &[u8],
    ) -> Result<String, PayloadError> {
        self.to_typed_json(style, path, payload).map(|json| json.text)
    }

    pub fn to_typed_json(
        &self,
        style: JsonStyle,
        path: &[i32],
        payload: &[u8],
    ) -> Result<TypedJson, PayloadError> {
        if let SchemaModel::Json(schema) = &self.model {
            return contained(PayloadError::new, || schema.compact(payload))
                .map(TypedJson::untyped);
        }
        let mut visitor = JsonVisitor::new(self.format(), style, payload.len());
        self.walk(path, payload, &mut visitor).map(|()| visitor.json)
    }

    /// Passes each value of a payload to the visitor, with the type that [`Self::type_tree`] gives it.
    ///
    /// # Errors
    /// The payload does not fit, the visitor fails, or this is a JSON Schema, whose payloads are JSON already.
    pub fn walk(
        &self,
        path: &[i32],
        payload: &[u8],
        visitor: &mut impl ValueVisitor,
    ) -> Result<(), PayloadError> {
        contained(PayloadError::new, || match &self.model {
            SchemaModel::Avro(schema) => schema.walk(payload, visitor),
            SchemaModel::Protobuf(schema) => schema.walk(path, payload, visitor),
            SchemaModel::Json(_) => Err(PayloadError::new("a JSON Schema has no typed values")),
        })
    }

    /// Makes a payload from the format's standard JSON encoding.
    pub fn from_json(&self, path: &[i32], json: &str) -> Result<Vec<u8>, PayloadError> {
        self.from_json_in(JsonStyle::Standard, path, json)
    }

    pub fn from_json_in(
        &self,
        style: JsonStyle,
        path: &[i32],
        json: &str,
    ) -> Result<Vec<u8>, PayloadError> {
        check_counts(json.as_bytes())?;
        contained(PayloadError::new, || match &self.model {
            SchemaModel::Avro(schema) => schema.encode(style, json),
            SchemaModel::Protobuf(schema) => schema.encode(path, json),
            SchemaModel::Json(schema) => schema.compact(json.as_bytes()).map(String::into_bytes),
        })
    }
}

/// Looks up the fields of a schema by name, for the loader of CSV files.
pub struct SchemaFields<'a> {
    schema: &'a ParsedSchema,
    tree: Option<TypeTree>,
}

impl SchemaFields<'_> {
    /// Returns the type of the nested field at the path `names`, or of the whole payload if `names` is empty. `None` if the schema
    /// lacks the field.
    pub fn outline(&self, names: &[&str]) -> Option<FieldOutline> {
        match &self.schema.model {
            SchemaModel::Json(schema) => schema.outline(names),
            _ => self.tree.as_ref()?.outline(names),
        }
    }

    /// The names of the fields of the record to which `names` lead.
    pub fn names_in(&self, names: &[&str]) -> Vec<&str> {
        match (&self.schema.model, &self.tree) {
            (SchemaModel::Json(schema), _) => schema.property_names(names),
            (_, tree) => tree.as_ref().map(|tree| tree.field_names(names)).unwrap_or_default(),
        }
    }

    /// Whether a payload may have fields that the schema does not name.
    pub fn may_take_other_fields(&self) -> bool {
        self.schema.format() == SchemaFormat::Json
    }
}

impl fmt::Debug for ParsedSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.format(), self.canonical)
    }
}

fn check_sizes(text: &str, references: &[(&str, &str)]) -> Result<(), SchemaError> {
    let total =
        text.len() + references.iter().map(|(name, text)| name.len() + text.len()).sum::<usize>();
    let sizes = [
        (text.len(), MAX_SCHEMA_BYTES, "bytes"),
        (references.len(), MAX_REFERENCES, "references"),
        (total, MAX_SCHEMA_BYTES_WITH_REFERENCES, "bytes with its references"),
    ];
    match sizes.into_iter().find(|(size, limit, _)| size > limit) {
        Some((size, limit, unit)) => Err(SchemaError::new(format_args!(
            "the schema has {size} {unit}; the limit is {limit}"
        ))),
        None => Ok(()),
    }
}

/// Turns a library's panic on unusual input into an error. That is safe, because the work changes no shared state.
fn contained<T, E>(
    error: fn(&'static str) -> E,
    work: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|_| Err(error("Ottla failed on this input; please report it as a bug")))
}
