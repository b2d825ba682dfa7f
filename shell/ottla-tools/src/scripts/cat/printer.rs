//! Prints a record as kcat does: by a format string or as JSON. With `-s`, binary numbers in keys and values are printed as text.

use std::borrow::Cow;
use std::sync::Once;

use bytes::Bytes;
use ottla_client::ConsumedRecord;
use ottla_client::cluster::Cluster;
use ottla_protocol::records::TimestampType;
use serde::Serialize;

use crate::scripts::call::note;
use crate::scripts::error::{ScriptOutcome, usage};
use crate::scripts::flags::ScriptFlags;
use crate::scripts::layout::joined;
use crate::template::Template;

pub(super) struct CatPrinter {
    /// The format string, or `None` if the output is JSON.
    template: Option<Template>,
    record_end: Vec<u8>,
    null: &'static [u8],
    /// The unpack format that `-s` gives for keys, with one letter per field. A plain `s` copies the bytes unchanged.
    key_format: String,
    value_format: String,
    loss_warning: Once,
}

impl CatPrinter {
    pub(super) fn of(flags: &ScriptFlags) -> ScriptOutcome<Self> {
        let (key_end, record_end) = super::delimiters(flags)?;
        let literal = |bytes: &[u8]| joined(bytes.iter().map(|byte| format!("\\x{byte:02x}")), "");
        let usual = format!(
            "{}{}%s{}",
            if flags.has("K") { "%k" } else { "" },
            literal(&key_end),
            literal(&record_end)
        );
        let template =
            (!flags.has("J")).then_some(Template::parse(flags.text("f")?.unwrap_or(&usual))?);
        let mut key = "s";
        let mut value = "s";
        for text in flags.all("s") {
            match text.split_once('=') {
                Some(("key", letters)) => key = letters,
                Some(("value", letters)) => value = letters,
                _ => (key, value) = (text, text),
            }
        }
        if !key.chars().chain(value.chars()).all(|letter| " <>bBhHiIqQcs$".contains(letter)) {
            return usage(
                "-s takes only the letters < > b B h H i I q Q c s $; Avro is not supported",
            );
        }
        let null: &[u8] = if flags.has("Z") { b"NULL" } else { b"" };
        Ok(CatPrinter {
            template,
            record_end,
            null,
            key_format: key.to_owned(),
            value_format: value.to_owned(),
            loss_warning: Once::new(),
        })
    }

    pub(super) fn write(
        &self,
        record: &ConsumedRecord,
        number: u64,
        cluster: &Cluster,
        out: &mut Vec<u8>,
    ) -> ScriptOutcome {
        let ConsumedRecord { topic, partition, offset, timestamp, .. } = record;
        let unpacked = |bytes: &Option<Bytes>, letters: &str| match bytes {
            Some(bytes) if letters != "s" => {
                unpack(bytes, letters).map(|text| Some(text.into())).ok_or_else(|| {
                    format!("offset {offset} of {topic}-{partition} does not fit -s {letters}")
                })
            }
            _ => Ok(bytes.clone()),
        };
        let key = unpacked(&record.key, &self.key_format)?;
        let value = unpacked(&record.value, &self.value_format)?;
        if let Some(template) = &self.template {
            let texts = [&key, &value].map(|bytes| {
                bytes.as_deref().filter(|bytes| !bytes.is_empty()).unwrap_or(self.null)
            });
            template.write_with(record, texts, number, out);
            return Ok(());
        }
        let kind = if record.timestamp_type == TimestampType::LogAppendTime {
            "logappend"
        } else {
            "create"
        };
        let broker = cluster.leader(topic, *partition).map_or(-1, |(leader, _)| leader);
        let headers = record.headers.iter();
        let json = CatJson {
            topic,
            partition: *partition,
            offset: *offset,
            tstype: kind,
            ts: *timestamp,
            broker,
            headers: headers
                .flat_map(|(name, value)| [Some(name.as_str().into()), self.text(value.as_deref())])
                .collect(),
            key: self.text(key.as_deref()),
            payload: self.text(value.as_deref()),
        };
        serde_json::to_writer(&mut *out, &json).map_err(|error| error.to_string())?;
        out.extend_from_slice(&self.record_end);
        Ok(())
    }

    /// The text of a JSON string. It warns once about invalid UTF-8, which kcat's JSON cannot represent.
    fn text<'a>(&self, bytes: Option<&'a [u8]>) -> Option<Cow<'a, str>> {
        let bytes = bytes?;
        Some(str::from_utf8(bytes).map(Cow::from).unwrap_or_else(|_| {
            self.loss_warning.call_once(|| {
                note("warning: -J replaces bytes that are not UTF-8; `ottla consume -o jsonl` keeps them");
            });
            String::from_utf8_lossy(bytes)
        }))
    }
}

/// A record as `kcat -J` prints it.
#[derive(Serialize)]
struct CatJson<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    tstype: &'static str,
    ts: i64,
    broker: i32,
    /// Names and values in turn.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<Option<Cow<'a, str>>>,
    key: Option<Cow<'a, str>>,
    payload: Option<Cow<'a, str>>,
}

/// Unpacks bytes into text by the format letters of `-s`. Returns `None` if there are too few bytes for the format, or if bytes are
/// left where `$` demands the end.
fn unpack(mut bytes: &[u8], letters: &str) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    let mut is_little_endian = false;
    for letter in letters.chars() {
        match letter {
            '<' | '>' => is_little_endian = letter == '<',
            ' ' => out.push(b' '),
            '$' => bytes.is_empty().then_some(())?,
            'c' => out.push(*bytes.split_off_first()?),
            's' => out.extend(std::mem::take(&mut bytes)),
            _ => {
                let size: usize = 1 << "bhiq".find(letter.to_ascii_lowercase())?;
                let mut digits = bytes.split_off(..size)?.to_vec();
                if is_little_endian {
                    digits.reverse();
                }
                let sign = -i128::from(letter.is_lowercase() && digits[0] >= 0x80);
                out.extend(
                    digits
                        .iter()
                        .fold(sign, |number, byte| number << 8 | i128::from(*byte))
                        .to_string()
                        .bytes(),
                );
            }
        }
    }
    Some(out)
}

#[cfg(test)]
mod tests {
    use super::unpack;

    #[test]
    fn numbers_have_signs_and_byte_orders() {
        assert_eq!(unpack(b"\xff\xfe\xff\xfe\x01\x00", "h H <h$").unwrap(), b"-2 65534 1");
        assert_eq!([unpack(b"abc", "i"), unpack(b"abc", "h$")], [None, None]);
    }
}
