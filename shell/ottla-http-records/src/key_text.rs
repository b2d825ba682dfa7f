//! The text form of a key, which events and the console show, and by which a request can name the key.
//!
//! | key | text form |
//! |--|--|
//! | has a schema | its JSON without white space, or the text of a string |
//! | a JSON string | its text |
//! | other text | itself |
//! | 4 or 8 other bytes | the number that Kafka's serializers mean by them |
//! | any other | base64 |

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_client::ConsumedRecord;
use ottla_http::error::HttpResult;
use ottla_schema::{JsonStyle, framing};

use crate::finder::{KeySubject, SchemaName};
use crate::payload::{self, DecodeFault, RecordPart};
use crate::schemas::RecordSchemas;

/// `None` if the key is its own text form. Call it inside `HttpWork::run`, with the schemas that all readers of the topic may see.
///
/// # Errors
/// If the registry cannot answer at the moment.
pub async fn of_record(
    schemas: &RecordSchemas,
    record: &ConsumedRecord,
) -> HttpResult<Option<String>> {
    let Some(key) = &record.key else { return Ok(None) };
    if may_have_schema(record) && !is_number(schemas, record).await? {
        let is_refused =
            |(id, _)| schemas.finder.has_refused(SchemaName::Id(id, true), &record.topic);
        match payload::decode_in(JsonStyle::Plain, schemas, record, RecordPart::Key).await {
            Ok((_, json)) if json.text.len() <= TEXT_BYTES_MAX => {
                return Ok(Some(
                    serde_json::from_str(&json.text)
                        .unwrap_or_else(|_| without_white_space(&json.text)),
                ));
            }
            Err(DecodeFault::Registry(error)) => return Err(error),
            // The schema may be one that only some readers may see, so this key must not count as a number.
            Err(_) if framing::schema_id(key).is_some_and(is_refused) => {
                return Ok(Some(STANDARD.encode(key)));
            }
            _ => {}
        }
    }
    Ok(of_bytes(key))
}

/// The text form of a key without a schema. `None` if that is the key itself.
pub fn of_bytes(key: &[u8]) -> Option<String> {
    if payload::has_no_control_characters(key) && std::str::from_utf8(key).is_ok() {
        return if key.starts_with(b"\"") { serde_json::from_slice(key).ok() } else { None };
    }
    Some(number_of(key).map_or_else(|| STANDARD.encode(key), |number| number.to_string()))
}

/// The key as a Java int or long.
pub(crate) fn number_of(key: &[u8]) -> Option<i64> {
    let int = key.try_into().map(|bytes| i32::from_be_bytes(bytes).into());
    int.or(key.try_into().map(i64::from_be_bytes)).ok()
}

/// The text form of a key, given the result of [`of_record`].
pub fn shown(key: &[u8], text: Option<&str>) -> String {
    text.map(str::to_owned)
        .or_else(|| of_bytes(key))
        .unwrap_or_else(|| String::from_utf8_lossy(key).into_owned())
}

pub(crate) fn may_have_schema(record: &ConsumedRecord) -> bool {
    payload::may_name_schema(record, RecordPart::Key)
}

/// Whether the key is a Java long. Each long from 2^24 on has the id of some schema in its first bytes, so only a schema for keys counts.
async fn is_number(schemas: &RecordSchemas, record: &ConsumedRecord) -> HttpResult<bool> {
    match schema_id(record) {
        Some(id) if record.key.as_deref().and_then(number_of).is_some() => {
            Ok(schemas.finder.key_subject(id, &record.topic).await? > KeySubject::Other)
        }
        _ => Ok(false),
    }
}

/// The id in the first bytes of the key, unless a header names its schema.
pub(crate) fn schema_id(record: &ConsumedRecord) -> Option<i32> {
    let (id, _) = framing::schema_id(record.key.as_ref()?)?;
    (!has_schema_header(record)).then_some(id)
}

/// Whether a text form says that its key is a Java int or long.
pub fn shows_number(key: &[u8], text: &str) -> bool {
    number_of(key).is_some_and(|number| text.parse() == Ok(number))
}

/// Removes the white space between the tokens of JSON.
fn without_white_space(json: &str) -> String {
    let mut is_in_string = false;
    let mut is_escaped = false;
    let is_kept = |letter: &char| {
        is_in_string ^= *letter == '"' && !is_escaped;
        is_escaped = *letter == '\\' && !is_escaped;
        is_in_string || !letter.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

fn has_schema_header(record: &ConsumedRecord) -> bool {
    record.headers.iter().any(|(name, _)| name == framing::KEY_HEADER)
}

/// A few bytes can decode to a far longer text, which no URL could hold.
const TEXT_BYTES_MAX: usize = 4 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_key_has_its_text() {
        let keys: [&[u8]; 8] = [
            b"",
            b"1.10",
            br#""K\u00f6ln""#,
            b"\"open",
            &(-2_i32).to_be_bytes(),
            &7_i64.to_be_bytes(),
            b"\xff\xfe",
            b"four",
        ];
        assert_eq!(
            keys.map(|key| shown(key, None)),
            ["", "1.10", "Köln", "\"open", "-2", "7", "//4=", "four"]
        );
        assert_eq!(without_white_space(r#"{ "a \" b\\" : [1, 2] }"#), r#"{"a \" b\\":[1,2]}"#);
    }
}
