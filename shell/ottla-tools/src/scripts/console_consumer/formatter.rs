//! The message formatters and deserializers of Kafka that the console consumer emulates.

use ottla_client::ConsumedRecord;
use ottla_protocol::messages::{OffsetCommitKey, OffsetCommitValue};
use ottla_protocol::records::{TimestampType, coordinator_record};
use ottla_protocol::{DecodeError, decode_exact};

use crate::scripts::error::{ScriptOutcome, fail};
use crate::scripts::flags::ScriptFlags;
use crate::scripts::java;
use crate::scripts::layout::{or, quoted};
use crate::scripts::properties::ScriptProperties;

pub(crate) enum RecordFormatter {
    Fields(FieldFormat),
    /// Formats the offset commits in `__consumer_offsets`.
    Offsets,
    Silent,
}

pub(crate) struct FieldFormat {
    fields: Vec<&'static str>,
    properties: ScriptProperties,
    key: Deserialize,
    value: Deserialize,
    header: Deserialize,
}

/// Returns `None` if the length does not fit the type.
type Deserialize = fn(&[u8]) -> Option<Vec<u8>>;

impl RecordFormatter {
    pub(crate) fn of(flags: &ScriptFlags) -> ScriptOutcome<Self> {
        // The package of these classes differs between Kafka's versions.
        let class = flags.text("formatter")?.unwrap_or("DefaultMessageFormatter");
        match class.rsplit(['.', '$']).next() {
            Some("DefaultMessageFormatter" | "LoggingMessageFormatter") => {}
            Some("NoOpMessageFormatter") => return Ok(Self::Silent),
            Some("OffsetsMessageFormatter") => return Ok(Self::Offsets),
            _ => return unknown(class),
        }
        let mut properties = ScriptProperties::of(flags, "formatter-config", "formatter-property")?;
        properties.set_from(
            flags,
            &[
                ("key-deserializer", "key.deserializer"),
                ("value-deserializer", "value.deserializer"),
            ],
        )?;
        let mut fields = vec![
            "timestamp",
            "partition",
            "offset",
            "delivery",
            "epoch",
            "headers",
            "key",
            "value",
        ];
        fields.retain(|field| properties.is_on(&format!("print.{field}"), *field == "value"));
        Ok(Self::Fields(FieldFormat {
            fields,
            key: deserializer(properties.text("key.deserializer"))?,
            value: deserializer(properties.text("value.deserializer"))?,
            header: deserializer(properties.text("headers.deserializer"))?,
            properties,
        }))
    }

    /// Only a record of a share group has a delivery count.
    pub(crate) fn write(
        &self,
        record: &ConsumedRecord,
        delivery: Option<i16>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        match self {
            Self::Fields(format) => {
                for (at, field) in format.fields.iter().enumerate() {
                    let text = format.field(field, record, delivery);
                    out.extend(text.ok_or_else(|| {
                        format!("the length of the {field} does not fit the deserializer")
                    })?);
                    let is_last = at + 1 == format.fields.len();
                    let (key, usual) =
                        if is_last { ("line.separator", "\n") } else { ("key.separator", "\t") };
                    out.extend(format.properties.exact(key, usual));
                }
            }
            Self::Offsets => out.extend(commit(record).map_err(|error| error.to_string())?.bytes()),
            Self::Silent => {}
        }
        Ok(())
    }
}

impl FieldFormat {
    fn field(&self, name: &str, record: &ConsumedRecord, delivery: Option<i16>) -> Option<Vec<u8>> {
        let null = || Some(self.properties.exact("null.literal", "null").to_vec());
        let text = match name {
            "value" => return record.value.as_deref().map_or_else(null, self.value),
            "key" => return record.key.as_deref().map_or_else(null, self.key),
            "timestamp" if record.timestamp_type == TimestampType::LogAppendTime => {
                format!("LogAppendTime:{}", record.timestamp)
            }
            "timestamp" => format!("CreateTime:{}", record.timestamp),
            "partition" => format!("Partition:{}", record.partition),
            "offset" => format!("Offset:{}", record.offset),
            "delivery" => format!("Delivery:{}", or(delivery, "NOT_PRESENT")),
            // Kafka's console consumer drops the epoch before it calls the formatter.
            "epoch" => "Epoch:NOT_PRESENT".to_owned(),
            _ if record.headers.is_empty() => "NO_HEADERS".to_owned(),
            _ => {
                let pairs = record.headers.iter().map(|(key, value)| {
                    Some(
                        [key.as_bytes(), b":", &value.as_deref().map_or_else(null, self.header)?]
                            .concat(),
                    )
                });
                return Some(
                    pairs
                        .collect::<Option<Vec<_>>>()?
                        .join(self.properties.exact("headers.separator", ",")),
                );
            }
        };
        Some(text.into_bytes())
    }
}

fn deserializer(class: Option<&str>) -> ScriptOutcome<Deserialize> {
    let class = class.unwrap_or("ByteArrayDeserializer");
    Ok(
        match class
            .trim_start_matches("org.apache.kafka.common.serialization.")
            .trim_end_matches("Deserializer")
        {
            "ByteArray" => |bytes| Some(bytes.to_vec()),
            "Bytes" => |bytes| Some(bytes.iter().flat_map(|byte| java::printable(*byte)).collect()),
            "String" | "UUID" => |bytes| Some(String::from_utf8_lossy(bytes).into_owned().into()),
            "Boolean" => {
                |bytes| Some((u8::from_be_bytes(bytes.try_into().ok()?) != 0).to_string().into())
            }
            "Short" => |bytes| Some(i16::from_be_bytes(bytes.try_into().ok()?).to_string().into()),
            "Integer" => {
                |bytes| Some(i32::from_be_bytes(bytes.try_into().ok()?).to_string().into())
            }
            "Long" => |bytes| Some(i64::from_be_bytes(bytes.try_into().ok()?).to_string().into()),
            "Float" => {
                |bytes| Some(java::double(f32::from_be_bytes(bytes.try_into().ok()?)).into())
            }
            "Double" => {
                |bytes| Some(java::double(f64::from_be_bytes(bytes.try_into().ok()?)).into())
            }
            _ => return unknown(class),
        },
    )
}

fn unknown<T>(class: &str) -> ScriptOutcome<T> {
    fail(format!("Ottla cannot load the Java class {class}: use Kafka's own script for it"))
}

/// Formats an offset commit as JSON, without a line end, as Kafka does. Other records give an empty text.
fn commit(record: &ConsumedRecord) -> Result<String, DecodeError> {
    let Some(key) = &record.key else { return Ok(String::new()) };
    let kind @ 0..=1 = coordinator_record::key_type(key)? else { return Ok(String::new()) };
    let OffsetCommitKey { group, topic, partition } = decode_exact(key.slice(2..), 0)?;
    let key = format!(
        r#"{{"group":{},"topic":{},"partition":{partition}}}"#,
        quoted(&group),
        quoted(&topic)
    );
    let mut text = "null".to_owned();
    if let Some(value) = &record.value {
        let version = coordinator_record::value_version(value)?;
        let value: OffsetCommitValue = coordinator_record::decode_value(value.clone())?;
        let fields = [
            Some(format!(r#""offset":{}"#, value.offset)),
            (version >= 3).then(|| format!(r#""leaderEpoch":{}"#, value.leader_epoch)),
            Some(format!(r#""metadata":{}"#, quoted(&value.metadata))),
            Some(format!(r#""commitTimestamp":{}"#, value.commit_timestamp)),
            (version == 1).then(|| format!(r#""expireTimestamp":{}"#, value.expire_timestamp)),
            (version >= 4).then(|| format!(r#""topicId":"{}""#, value.topic_id)),
        ];
        text = format!(
            r#"{{"version":{version},"data":{{{}}}}}"#,
            crate::scripts::layout::joined(fields.iter().flatten(), ",")
        );
    }
    Ok(format!(r#"{{"key":{{"type":{kind},"data":{key}}},"value":{text}}}"#))
}
