//! A JSON Schema with its text, its graph of subschemas and its validator.

use serde_json::Value;

use super::graph::SchemaGraph;
use super::validator::BoundedValidator;
use crate::error::{PayloadError, SchemaError};
use crate::json_text::JsonText;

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

    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), PayloadError> {
        let value: Value = serde_json::from_slice(payload).map_err(payload_is_not_json)?;
        self.validator.check(&value, payload.len())
    }

    /// A valid payload in one line, with its numbers and its order of members untouched.
    pub(crate) fn compact(&self, payload: &[u8]) -> Result<String, PayloadError> {
        self.validate(payload)?;
        Ok(JsonText::parse(&String::from_utf8_lossy(payload))
            .map_err(payload_is_not_json)?
            .to_string())
    }
}

fn not_json(error: serde_json::Error) -> SchemaError {
    SchemaError::new(format_args!("a JSON Schema is JSON of at most 127 levels: {error}"))
}

fn payload_is_not_json(error: serde_json::Error) -> PayloadError {
    PayloadError::new(format_args!("this is not JSON: {error}"))
}
