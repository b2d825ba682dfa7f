//! Turns JSON keys and values into the payloads of a subject's schema, with Confluent's prefix.

use bytes::Bytes;
use clap::Args;
use ottla_client::ProducerRecord;
use ottla_env::os::OsEnv;
use ottla_schema::{JsonStyle, ParsedSchema, framing};
use ottla_table::load::{LoadSchemas, TargetSchema};

use crate::commands::decoding::JsonLook;
use crate::commands::registry::{RegistryClient, RegistryFlags, escaped};
use crate::commands::{ClusterFlags, CommandResult, Failure};

/// The schemas of the records to send.
#[derive(Debug, Args)]
pub(super) struct EncodingFlags {
    /// Take each value as JSON, in one line, indented, or as an item of an array, and send it with the latest schema of a subject, by default TOPIC-value.
    #[arg(long, value_name = "SUBJECT[@VERSION]", num_args = 0..=1, require_equals = true, alias = "value-schema")]
    pub(super) schema: Option<Option<String>>,
    /// The same for keys, by default with TOPIC-key.
    #[arg(long, value_name = "SUBJECT[@VERSION]", num_args = 0..=1, require_equals = true)]
    pub(super) key_schema: Option<Option<String>>,
    /// The Protobuf message of the values. By default the first one of the schema.
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,
    /// The Protobuf message of the keys.
    #[arg(long, value_name = "NAME", requires = "key_schema")]
    key_message: Option<String>,
    /// The look of the JSON for a schema.
    #[arg(long, value_enum, value_name = "STYLE", default_value_t)]
    json_style: JsonLook,
    #[command(flatten)]
    registry: RegistryFlags,
}

/// Encodes the key, the value, both or neither.
#[derive(Default)]
pub(super) struct RecordEncoder([Option<PartEncoder>; 2]);

struct PartEncoder {
    id: i32,
    schema: ParsedSchema,
    path: Vec<i32>,
    style: JsonStyle,
}

const PARTS: [(&str, &str); 2] = [("key", framing::KEY_HEADER), ("value", framing::VALUE_HEADER)];

impl RecordEncoder {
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
            let registry = RegistryClient::new(env.clone(), &flags.registry, cluster)?;
            let registry = registry.located(cluster, false).await?;
            let (topic, named) = (escaped(topic), subject);
            let subject = named.clone().unwrap_or_else(|| format!("{topic}-{part}"));
            let found = match named {
                Some(name) => registry.named_version(name).await?,
                None => {
                    registry
                        .get(&format!("/subjects/{subject}/versions/latest?topic={topic}"))
                        .await?
                }
            };
            let schema = registry.parsed(&found).await?;
            let path = match message {
                Some(name) => schema
                    .path_of_message(name)
                    .ok_or_else(|| Failure::Input(format!("{subject} has no message {name}")))?,
                None => Vec::new(),
            };
            let id = found
                .id
                .ok_or_else(|| Failure::Other(format!("{registry} names no id for {subject}")))?;
            *slot = Some(PartEncoder { id, schema, path, style: flags.json_style.into() });
        }
        Ok(encoder)
    }

    /// Whether the schema of the values says that each is an array.
    pub(super) fn takes_lists(&self) -> bool {
        self.0[1].as_ref().is_some_and(|values| values.schema.is_list())
    }

    pub(super) fn schemas(&self) -> LoadSchemas<'_> {
        let [key, value] = self
            .0
            .each_ref()
            .map(|part| part.as_ref().map(|part| TargetSchema(&part.schema, &part.path)));
        LoadSchemas { key, value }
    }

    /// A tombstone stays one.
    pub(super) fn encode(&self, mut record: ProducerRecord) -> Result<ProducerRecord, String> {
        for ((encoder, (part, header)), bytes) in
            self.0.iter().zip(PARTS).zip([&mut record.key, &mut record.value])
        {
            let (Some(PartEncoder { id, schema, path, style }), Some(json)) =
                (encoder, bytes.as_deref())
            else {
                continue;
            };
            let json = std::str::from_utf8(json).map_err(|_| format!("the {part} is not UTF-8"))?;
            let payload = schema
                .from_json_in(*style, path, json)
                .map_err(|error| format!("the {part} does not fit schema {id}: {error}"))?;
            *bytes = Some(Bytes::from(framing::frame(*id, schema.format(), path, &payload)));
            // Readers would believe a copied header more than the prefix.
            record.headers.retain(|(key, _)| &**key != header);
        }
        Ok(record)
    }
}
