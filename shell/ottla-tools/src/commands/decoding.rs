//! Turns keys and values that name a schema into JSON, for `ottla consume`.
//!
//! A key or value ("part") counts as schema-encoded only if the registry knows its id and its payload decodes, because a numeric
//! key can begin with a zero byte too. Every other part stays as it is.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use clap::ValueEnum;
use ottla_admin::registry::FetchedSchema;
use ottla_client::{Client, ConsumedRecord};
use ottla_env::os::OsEnv;
use ottla_schema::framing::{self, RecordPart, SchemaIdentifier};
use ottla_schema::limits::MAX_CACHED_SCHEMA_BYTES;
use ottla_schema::{JsonStyle, ParsedSchema, TypedJson};

use super::registry::{RegistryFinder, schema_route};
use super::{CommandResult, Failure};
use crate::output;

/// The JSON style in which a payload is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Default)]
pub(super) enum JsonStyleFlag {
    /// Optional values stand bare, decimals are "12.30", bytes are base64, and fields have the schema's names.
    #[default]
    Plain,
    /// Avro's JSON encoding and Protobuf's JSON mapping, as in Confluent's console tools.
    Standard,
}

impl From<JsonStyleFlag> for JsonStyle {
    fn from(style_flag: JsonStyleFlag) -> JsonStyle {
        if style_flag == JsonStyleFlag::Plain { JsonStyle::Plain } else { JsonStyle::Standard }
    }
}

/// A key or a value as JSON.
pub(super) struct DecodedPart {
    pub(super) schema: SchemaIdLocation,
    pub(super) json: TypedJson,
}

/// The way in which a record names a schema.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(untagged)]
pub(super) enum SchemaIdLocation {
    Id(i32),
    Guid(String),
}

pub(super) struct RecordDecoder {
    /// The registry's client. It becomes `None` if the registry fails and the user has not explicitly asked for decoding.
    registry: Option<RegistryFinder>,
    /// Used to find the registry's address before the first schema is needed.
    client: Client<OsEnv>,
    style: JsonStyle,
    is_asked_for: bool,
    /// Cached schemas, by their path in the registry's API. `None` means that the id or guid names no usable schema.
    schemas: BTreeMap<String, Option<ParsedSchema>>,
    schema_bytes: usize,
    warnings: usize,
    /// Why the last value that names a schema could not be decoded.
    value_fault: Option<String>,
}

/// The maximum number of schemas and unknown ids in the cache.
const SCHEMAS_MAX: usize = 10_000;
const WARNINGS_MAX: usize = 10;
/// The time limit for the registry if records are decoded only because the output is a terminal, and not at the user's request.
const UNASKED_WAIT_MAX: Duration = Duration::from_secs(2);

impl RecordDecoder {
    /// If the user has asked for decoding (`is_asked_for`), a failure of the registry ends the command. Otherwise the records are
    /// printed undecoded after such a failure.
    pub(super) fn new(
        mut finder: RegistryFinder,
        client: Client<OsEnv>,
        style_flag: JsonStyleFlag,
        is_asked_for: bool,
    ) -> Self {
        if !is_asked_for {
            finder.registry.timeout = finder.registry.timeout.min(UNASKED_WAIT_MAX);
        }
        Self {
            registry: Some(finder),
            client,
            schema_bytes: 0,
            style: style_flag.into(),
            is_asked_for,
            schemas: BTreeMap::new(),
            warnings: 0,
            value_fault: None,
        }
    }

    /// Removes the unknown ids from the cache, so that the registry is asked for them again.
    pub(super) fn forget_unknown(&mut self) {
        self.schemas.retain(|_, schema| schema.is_some());
    }

    /// Why a value since the last call stays as it is, although it names a schema. A key never counts, because it may be a number.
    pub(super) fn take_value_fault(&mut self) -> Option<String> {
        self.value_fault.take()
    }

    /// Whether [`Self::decode`] could find anything to decode. This check is much cheaper than that call.
    pub(super) fn may_name_schema(record: &ConsumedRecord) -> bool {
        let has_id = |part: &Option<Bytes>| part.as_deref().and_then(framing::schema_id).is_some();
        !record.headers.is_empty() || has_id(&record.key) || has_id(&record.value)
    }

    /// Decodes the key and the value of a record. `wanted` says which of the two to decode.
    pub(super) async fn decode(
        &mut self,
        record: &ConsumedRecord,
        wanted: [bool; 2],
    ) -> CommandResult<[Option<DecodedPart>; 2]> {
        let key = record.key.as_ref().filter(|_| wanted[0]);
        let value = record.value.as_ref().filter(|_| wanted[1]);
        let key = self.part(record, RecordPart::Key, key).await?;
        Ok([key, self.part(record, RecordPart::Value, value).await?])
    }

    async fn part(
        &mut self,
        record: &ConsumedRecord,
        part: RecordPart,
        bytes: Option<&Bytes>,
    ) -> CommandResult<Option<DecodedPart>> {
        let Some(bytes) = bytes else { return Ok(None) };
        let headers =
            record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
        let Some(framed) = framing::unframe(part, bytes, headers) else { return Ok(None) };
        let mark = match framed.identifier {
            // No schema has this id, and a small number of 64 bits begins so.
            SchemaIdentifier::Id(0) => return Ok(None),
            SchemaIdentifier::Id(id) => SchemaIdLocation::Id(id),
            SchemaIdentifier::Guid(guid) => {
                SchemaIdLocation::Guid(ottla_schema::registry::SchemaGuid(guid).to_string())
            }
        };
        let name = part.name();
        let route = schema_route(&record.topic, part, framed.identifier);
        self.fetch(&route).await?;
        let is_value = matches!(part, RecordPart::Value);
        let Some(Some(schema)) = self.schemas.get(&route) else {
            if is_value {
                let path = route.split('?').next().unwrap_or_default();
                self.value_fault = Some(format!("the registry has nothing at {path}"));
            }
            return Ok(None);
        };
        let json = framed
            .split(schema.format())
            .and_then(|(path, payload)| schema.to_typed_json(self.style, &path, payload));
        if let Err(error) = &json {
            if is_value {
                self.value_fault = Some(format!("the value does not fit its schema: {error}"));
            }
            self.warn(&format!(
                "the {name} at {}/{}@{} cannot be decoded: {error}",
                record.topic, record.partition, record.offset
            ));
        }
        Ok(json.ok().map(|json| DecodedPart { schema: mark, json }))
    }

    async fn fetch(&mut self, route: &str) -> CommandResult<()> {
        let Some(finder) = self.registry.take_if(|_| !self.schemas.contains_key(route)) else {
            return Ok(());
        };
        let parsed = async {
            let registry = &self.registry.insert(finder.located_by(&self.client).await?).registry;
            registry.parsed(&registry.get::<FetchedSchema>(route).await?).await
        };
        let parsed = parsed.await;
        let schema = match parsed {
            Ok(schema) => Some(schema),
            Err(Failure::NotFound(_)) => {
                let path = route.split('?').next().unwrap_or_default();
                self.warn(&format!(
                    "the registry has nothing at {path}, so such records cannot be decoded"
                ));
                None
            }
            Err(failure) if self.is_asked_for => return Err(failure),
            Err(failure) => {
                self.warn(&format!(
                    "records stay as they are: {}; --raw asks no registry",
                    failure.text()
                ));
                self.registry = None;
                None
            }
        };
        if self.schemas.len() == SCHEMAS_MAX || self.schema_bytes > 4 * MAX_CACHED_SCHEMA_BYTES {
            (self.schemas, self.schema_bytes) = Default::default();
        }
        self.schema_bytes += schema.as_ref().map_or(0, ParsedSchema::memory_bytes);
        self.schemas.insert(route.to_owned(), schema);
        Ok(())
    }

    fn warn(&mut self, text: &str) {
        self.warnings += 1;
        if self.warnings <= WARNINGS_MAX {
            let last =
                if self.warnings == WARNINGS_MAX { " (no more such warnings follow)" } else { "" };
            output::eprint_line(&format!("warning: {}{last}", output::escape_control(text)));
        }
    }
}
