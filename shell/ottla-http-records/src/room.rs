//! Estimates an upper bound for the memory that converting a key or value needs, and reserves it.

use std::sync::{Arc, Weak};

use ottla_http::work::HttpWorkers;
use ottla_schema::limits::MAX_CONVERTED_BYTES;
use ottla_schema::{ParsedSchema, SchemaFormat};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;

/// The memory of one parsed JSON value, and the additional memory of one object.
const VALUE_BYTES: usize = 160;
const OBJECT_BYTES: usize = 640;
/// The maximum number of values that one byte of an Avro payload can decode to, and the number allowed on top of that for any
/// payload. Avro's `null` takes no bytes.
const AVRO_VALUES_PER_BYTE: usize = 128;
const VALUES_WITHOUT_BYTES: usize = 10_000;
/// The maximum number of schemas of one read for which the length of the longest name is cached.
const MEASURED_MAX: usize = 16;

/// The memory needed to encode a payload from JSON.
///
/// # Errors
/// If that exceeds the node's limit.
pub(super) fn to_encode(
    workers: &HttpWorkers,
    schema: &ParsedSchema,
    json: &[u8],
) -> Result<usize, String> {
    let (parsed, objects) = to_parse(workers, json)?;
    // Each object may get all defaults of an Avro schema.
    let defaults = if schema.format() == SchemaFormat::Avro { schema.canonical().len() } else { 0 };
    Ok(parsed + objects.saturating_mul(defaults).min(MAX_CONVERTED_BYTES))
}

/// Reserves the memory for decoding the records of one read.
pub(super) struct DecodeBudget {
    workers: Arc<HttpWorkers>,
    /// The last schemas that were used, each with the bytes of its longest name.
    measured: Mutex<Vec<(Weak<ParsedSchema>, usize)>>,
}

impl DecodeBudget {
    pub(super) fn new(workers: &Arc<HttpWorkers>) -> DecodeBudget {
        DecodeBudget { workers: Arc::clone(workers), measured: Mutex::default() }
    }

    /// Waits until there is enough memory to convert a payload to JSON. The estimate assumes that each value is written with the
    /// schema's longest name.
    ///
    /// # Errors
    /// See [`to_encode`].
    pub(super) async fn enter(
        &self,
        schema: &Arc<ParsedSchema>,
        payload: &[u8],
    ) -> Result<Option<OwnedSemaphorePermit>, String> {
        let values = |per_byte| payload.len().saturating_mul(per_byte) + VALUES_WITHOUT_BYTES;
        let bytes = match schema.format() {
            SchemaFormat::Json => to_parse(&self.workers, payload)?.0,
            SchemaFormat::Avro => {
                values(AVRO_VALUES_PER_BYTE).saturating_mul(self.name_bytes(schema))
            }
            SchemaFormat::Protobuf => {
                values(1).saturating_mul(self.name_bytes(schema) + VALUE_BYTES)
            }
        };
        Ok(self.workers.room(bytes).await)
    }

    /// The bytes of the longest name in a schema, with its quotes and separators.
    fn name_bytes(&self, schema: &Arc<ParsedSchema>) -> usize {
        let wanted = Arc::downgrade(schema);
        let mut measured = self.measured.lock();
        if let Some((_, bytes)) = measured.iter().find(|(one, _)| one.ptr_eq(&wanted)) {
            return *bytes;
        }
        let bytes = schema.canonical().split(['"', ' ', '\n']).map(str::len).max().unwrap_or(0) + 4;
        measured.truncate(MEASURED_MAX - 1);
        measured.insert(0, (wanted, bytes));
        bytes
    }
}

/// The memory needed to parse JSON, and the number of its objects.
fn to_parse(workers: &HttpWorkers, json: &[u8]) -> Result<(usize, usize), String> {
    let (values, objects) = count(json);
    let bytes = 2 * json.len() + values * VALUE_BYTES + objects * OBJECT_BYTES;
    match bytes <= workers.room_bytes_max {
        true => Ok((bytes, objects)),
        false => Err(format!(
            "its {values} values need {} MiB; split it, or raise ottla.memory.budget",
            bytes >> 20
        )),
    }
}

/// The values and the objects in JSON.
fn count(json: &[u8]) -> (usize, usize) {
    let mut values = 1;
    let mut objects = 0;
    let mut is_in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => drop(bytes.next()),
            _ if is_in_string => {}
            b',' | b'[' => values += 1,
            b'{' => (values, objects) = (values + 1, objects + 1),
            _ => {}
        }
    }
    (values, objects)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signs_in_strings_are_no_values() {
        assert_eq!(count(br#"{"a":[1,"{,\",["],"b":{"c":"\\"}}"#), (6, 2));
    }
}
