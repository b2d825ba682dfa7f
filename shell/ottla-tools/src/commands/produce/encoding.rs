//! Turns JSON keys and values into the payloads of a subject's schema, with Confluent's prefix.

use bytes::Bytes;
use clap::Args;
use ottla_admin::registry::{FetchedSchema, RegistryClient, escaped};
use ottla_client::{Client, ProducerRecord};
use ottla_env::os::OsEnv;
use ottla_schema::framing::RecordPart;
use ottla_schema::{JsonStyle, ParsedSchema, framing};
use ottla_table::load::{LoadSchemas, TargetSchema};

use super::Input;
use super::Produce;
use super::stored_subjects;
use crate::commands::decoding::JsonStyleFlag;
use crate::commands::registry::{RegistryFinder, RegistryFlags};
use crate::commands::{ClusterFlags, CommandResult, Failure};
use crate::exit::Exit;
use crate::output;

/// The schemas of the records to send.
#[derive(Debug, Args)]
pub(super) struct EncodingFlags {
    /// Take each value as JSON, in one line or indented, and send it with the latest schema of a subject, by default TOPIC-value.
    #[arg(long, value_name = "SUBJECT[@VERSION]", num_args = 0..=1, require_equals = true, alias = "value-schema")]
    pub(super) schema: Option<Option<String>>,
    /// The same for keys, by default with TOPIC-key.
    #[arg(long, value_name = "SUBJECT[@VERSION]", num_args = 0..=1, require_equals = true)]
    pub(super) key_schema: Option<Option<String>>,
    /// Send keys and values as they are, unless --schema or --key-schema is for them. Without this flag, the subjects TOPIC-value
    /// and TOPIC-key encode them if they exist.
    #[arg(long)]
    no_schema: bool,
    /// The Protobuf message of the values. By default the first one of the schema.
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,
    /// The Protobuf message of the keys.
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
    /// The look of the JSON for a schema.
    #[arg(long, value_enum, value_name = "STYLE", default_value_t)]
    json_style: JsonStyleFlag,
    #[command(flatten)]
    registry: RegistryFlags,
}

/// Encodes the key, the value, both or neither.
#[derive(Default)]
pub(super) struct RecordEncoder([Option<PartEncoder>; 2]);

/// Why it is unknown whether the topic has a schema.
pub(super) struct SchemaDoubt {
    cause: String,
    /// False if the user may not read the schemas, so that waiting would not help.
    pub(super) is_fatal: bool,
}

impl SchemaDoubt {
    pub(super) fn report(self) -> CommandResult<()> {
        let text = format!("it is unknown whether the topic has a schema: {}", self.cause);
        if self.is_fatal {
            return Err(Failure::Unreachable(format!(
                "{text}; nothing was sent, and --no-schema sends the input as it is"
            )));
        }
        output::eprint_line(&format!(
            "warning: {text}; the values are plain JSON, and --schema or --no-schema decides"
        ));
        Ok(())
    }
}

struct PartEncoder {
    id: i32,
    subject: String,
    /// Whether the schema was found automatically under the topic's subject, instead of being named by the user.
    is_found: bool,
    /// Whether a line or a key such as `ann` is the string itself. So it is for a found schema that takes any string, and not just base64 or
    /// names.
    takes_plain_text: bool,
    schema: ParsedSchema,
    path: Vec<i32>,
    style: JsonStyle,
}

const PARTS: [(&str, &str); 2] = [("key", framing::KEY_HEADER), ("value", framing::VALUE_HEADER)];

impl EncodingFlags {
    /// Whether the user has said nothing about schemas.
    pub(super) fn leaves_schema_open(&self) -> bool {
        !self.no_schema && self.schema.is_none() && self.key_schema.is_none()
    }

    /// The latest schemas of the topic's own subjects, for each of `parts` that has one.
    async fn of_topic(
        &self,
        registry: &RegistryClient,
        topic: &str,
        parts: [bool; 2],
    ) -> CommandResult<RecordEncoder> {
        let mut encoder = RecordEncoder::default();
        for at in (0..2).filter(|at| parts[*at]) {
            let found = match latest(registry, topic, PARTS[at].0).await {
                Err(Failure::NotFound(_)) => continue,
                found => found?,
            };
            let subject = format!("{topic}-{}", PARTS[at].0);
            let part = PartEncoder::new(registry, &found, subject, self.json_style).await?;
            let takes = |json| part.schema.from_json_in(part.style, &part.path, json).is_ok();
            // A JSON Schema without a type takes any string too, but is meant for documents.
            let takes_plain_text = takes("\"?\"") && !takes("[]");
            encoder.0[at] = Some(PartEncoder { is_found: true, takes_plain_text, ..part });
        }
        Ok(encoder)
    }
}

async fn latest(
    registry: &RegistryClient,
    topic: &str,
    part: &str,
) -> CommandResult<FetchedSchema> {
    let topic = escaped(topic);
    registry.get(&format!("/subjects/{topic}-{part}/versions/latest?topic={topic}")).await
}

impl PartEncoder {
    async fn new(
        registry: &RegistryClient,
        found: &FetchedSchema,
        subject: String,
        style_flag: JsonStyleFlag,
    ) -> CommandResult<PartEncoder> {
        let schema = registry.parsed(found).await?;
        let id = found
            .id
            .ok_or_else(|| Failure::Other(format!("{registry} names no id for {subject}")))?;
        Ok(PartEncoder {
            id,
            subject,
            is_found: false,
            takes_plain_text: false,
            schema,
            path: Vec::new(),
            style: style_flag.into(),
        })
    }
}

impl RecordEncoder {
    /// Uses the topic's registered schemas for the key and the value, unless a flag names a schema. Plain JSON in a topic with a schema
    /// would break its consumers, and cannot be undone. The key's schema is used only if the input provides keys.
    ///
    /// Returns the doubt if it is unknown whether the topic has a schema.
    pub(super) async fn add_schemas_of_topic(
        &mut self,
        env: &OsEnv,
        client: Option<&Client<OsEnv>>,
        topic: &str,
        flags: &Produce,
        gives_keys: bool,
    ) -> Option<SchemaDoubt> {
        let open_parts = [gives_keys && self.0[0].is_none(), self.0[1].is_none()];
        if flags.encoding.no_schema || open_parts == [false; 2] {
            return None;
        }
        let mut has_registry = false;
        let search = async {
            let finder =
                RegistryFinder::new(env.clone(), &flags.encoding.registry, &flags.connection)?;
            let Some(registry) = finder.located_if_used(client).await? else {
                return Ok(RecordEncoder::default());
            };
            has_registry = true;
            flags.encoding.of_topic(&registry, topic, open_parts).await
        };
        match search.await {
            Ok(found) => {
                for (own, found) in self.0.iter_mut().zip(found.0) {
                    *own = own.take().or(found);
                }
                None
            }
            Err(failure) => {
                // The topic of the registry tells at least whether there is such a subject.
                let stored = match client.filter(|_| flags.input.table_format().is_none()) {
                    Some(client) => Some(stored_subjects::has_subject_of(client, topic).await),
                    None => None,
                };
                // Many clusters have no registry. A user who can neither find one nor see its topic may not read schemas.
                let is_closed = match stored {
                    Some(Ok(false)) => return None,
                    Some(Err(denied)) => denied.exit() == Exit::Denied && !has_registry,
                    _ => false,
                };
                let is_fatal = !flags.dry_run && failure.exit() != Exit::Denied && !is_closed;
                Some(SchemaDoubt { cause: failure.text(), is_fatal })
            }
        }
    }

    /// Describes the chosen schemas for the `plan:` lines that the command prints. `None` if no schema is used.
    pub(super) fn planned(&self) -> Option<String> {
        let each = self.0.iter().zip(PARTS).filter_map(|(encoder, (part, _))| {
            let PartEncoder { id, subject, schema, .. } = encoder.as_ref()?;
            Some(format!("{part}s with the schema {subject} ({}, id {id})", schema.format()))
        });
        Some(each.collect::<Vec<_>>().join(", ")).filter(|line| !line.is_empty())
    }

    pub(super) fn is_found(&self) -> bool {
        self.0.iter().flatten().any(|part| part.is_found)
    }

    pub(super) async fn fetch(
        env: &OsEnv,
        topic: &str,
        flags: &EncodingFlags,
        cluster: &ClusterFlags,
    ) -> CommandResult<Self> {
        let mut encoder = Self::default();
        let wanted = [(&flags.key_schema, &flags.key_message), (&flags.schema, &flags.message)];
        for ((slot, (part, _)), (subject, message)) in encoder.0.iter_mut().zip(PARTS).zip(wanted) {
            let Some(subject) = subject else { continue };
            let registry = RegistryFinder::new(env.clone(), &flags.registry, cluster)?;
            let registry = registry.located(cluster, false).await?;
            let found = match subject {
                Some(name) => registry.named_version(name).await?,
                None => latest(&registry, topic, part).await?,
            };
            let subject = subject.clone().unwrap_or_else(|| format!("{topic}-{part}"));
            let mut part = PartEncoder::new(&registry, &found, subject, flags.json_style).await?;
            if let Some(name) = message {
                let missing = || Failure::Input(format!("{} has no message {name}", part.subject));
                part.path = part.schema.path_of_message(name).ok_or_else(missing)?;
            }
            *slot = Some(part);
        }
        Ok(encoder)
    }

    /// Whether each value must be JSON, which may span lines and cannot be empty.
    pub(super) fn needs_json_values(&self) -> bool {
        self.0[1].as_ref().is_some_and(|part| !part.takes_plain_text)
    }

    pub(super) fn schemas(&self) -> LoadSchemas<'_> {
        let [key, value] = self
            .0
            .each_ref()
            .map(|part| part.as_ref().map(|part| TargetSchema(&part.schema, &part.path)));
        LoadSchemas { key, value }
    }

    /// Encodes key and value with their schemas. A null value stays null. A schema that the user has not named leaves
    /// encoded bytes as they are.
    pub(super) fn encode(
        &self,
        mut record: ProducerRecord,
        input: Input,
    ) -> Result<ProducerRecord, String> {
        let is_table = input.table_format().is_some();
        for ((encoder, (part, header)), bytes) in
            self.0.iter().zip(PARTS).zip([&mut record.key, &mut record.value])
        {
            let (
                Some(PartEncoder { id, schema, path, style, is_found, takes_plain_text, .. }),
                Some(json),
            ) = (encoder, bytes.as_deref())
            else {
                continue;
            };
            let has_header = record.headers.iter().any(|(key, _)| &**key == header);
            if *is_found && (framing::schema_id(json).is_some() || has_header && !is_table) {
                // An encoded value may contain a line feed, so a line of text may be only a part of one.
                let is_whole = |framed: framing::FramedPayload<'_>| {
                    framed
                        .split(schema.format())
                        .and_then(|(path, payload)| schema.to_typed_json(*style, &path, payload))
                        .is_ok()
                };
                if input == Input::Text
                    && framing::schema_id(json).is_some_and(|(own, _)| own == *id)
                    && !framing::unframe(RecordPart::Value, json, std::iter::empty())
                        .is_some_and(is_whole)
                {
                    return Err(format!(
                        "the {part} is cut off; copy encoded records with -o jsonl and -i jsonl"
                    ));
                }
                continue;
            }
            let json = std::str::from_utf8(json).map_err(|_| format!("the {part} is not UTF-8"))?;
            let as_string = |error| match *takes_plain_text
                && !is_table
                && !json.trim_start().starts_with('{')
            {
                true => {
                    schema.from_json_in(*style, path, &serde_json::Value::from(json).to_string())
                }
                false => Err(error),
            };
            let payload = schema
                .from_json_in(*style, path, json)
                .or_else(as_string)
                .map_err(|error| format!("the {part} does not fit schema {id}: {error}"))?;
            *bytes = Some(Bytes::from(framing::frame(*id, schema.format(), path, &payload)));
            // Remove a copied schema header, because deserializers would prefer it to the id in the payload's prefix.
            record.headers.retain(|(key, _)| &**key != header);
        }
        Ok(record)
    }
}
