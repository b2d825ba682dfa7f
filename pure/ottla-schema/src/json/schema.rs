//! A JSON Schema with its text, its graph of subschemas and its validator.

use serde_json::Value;

use super::graph::SchemaGraph;
use super::validator::BoundedValidator;
use crate::error::{PayloadError, SchemaError};
use crate::json_text::{JsonText, string_length};
use crate::limits::{MAX_CHECK_STEPS, MAX_JSON_OBJECTS, MAX_JSON_VALUES, payload_steps};

pub(crate) struct JsonSchema {
    pub(super) graph: SchemaGraph,
    validator: BoundedValidator,
}

impl JsonSchema {
    /// Returns the canonical text too.
    pub(crate) fn parse(
        text: &str,
        references: &[(&str, &str)],
    ) -> Result<(Self, String), SchemaError> {
        let canonical = JsonText::parse(text).map_err(not_json)?.to_string();
        let mut documents = Vec::new();
        for (name, text) in references {
            let document = serde_json::from_str(text)
                .map_err(|error| not_json(error).within(format_args!("reference {name}")))?;
            documents.push(((*name).to_owned(), document));
        }
        let graph = SchemaGraph::build(serde_json::from_str(text).map_err(not_json)?, documents)?;
        Ok((Self { validator: BoundedValidator::compile(&graph)?, graph }, canonical))
    }

    /// The steps that the check of a payload may take.
    pub(crate) fn steps_for(&self, payload: &[u8]) -> usize {
        (payload_steps(payload.len()) + self.graph.nodes.len()).min(MAX_CHECK_STEPS)
    }

    pub(crate) fn validate(&self, payload: &[u8], steps: &mut usize) -> Result<(), PayloadError> {
        check_counts(payload)?;
        let value: Value = serde_json::from_slice(payload).map_err(payload_is_not_json)?;
        self.validator.check(&value, steps)
    }

    /// A valid payload in one line, with its numbers and its order of members untouched.
    pub(crate) fn compact(&self, payload: &[u8]) -> Result<String, PayloadError> {
        self.validate(payload, &mut self.steps_for(payload))?;
        Ok(JsonText::parse(&String::from_utf8_lossy(payload))
            .map_err(payload_is_not_json)?
            .to_string())
    }
}

/// A parsed payload can take a hundred times its bytes, so its parts are counted first.
fn check_counts(payload: &[u8]) -> Result<(), PayloadError> {
    if payload.len() <= MAX_JSON_OBJECTS {
        return Ok(());
    }
    let (mut values, mut objects, mut at) = (0, 0, 0);
    while let Some(byte) = payload.get(at) {
        values += usize::from(matches!(byte, b',' | b'[' | b'{'));
        objects += usize::from(*byte == b'{');
        if values > MAX_JSON_VALUES || objects > MAX_JSON_OBJECTS {
            return Err(PayloadError::new(format_args!(
                "the JSON has over {MAX_JSON_VALUES} values or {MAX_JSON_OBJECTS} objects"
            )));
        }
        at += if *byte == b'"' { string_length(&payload[at..]) } else { 1 };
    }
    Ok(())
}

fn not_json(error: serde_json::Error) -> SchemaError {
    SchemaError::new(format_args!("a JSON Schema is JSON of at most 127 levels: {error}"))
}

fn payload_is_not_json(error: serde_json::Error) -> PayloadError {
    PayloadError::new(format_args!("this is not JSON: {error}"))
}
