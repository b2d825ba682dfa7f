//! A JSON Schema with its text, its graph of subschemas and its validator.

use serde_json::Value;

use super::graph::SchemaGraph;
use super::keywords::Subschema;
use super::validator::BoundedValidator;
use super::wide;
use crate::error::{PayloadError, SchemaError};
use crate::json_text::{JsonText, check_counts, syntax_fault};
use crate::limits::{MAX_CHECK_STEPS, payload_steps};

pub(crate) struct JsonSchema {
    pub(super) graph: SchemaGraph,
    validator: BoundedValidator,
    /// The `title` or else the `$id` of the whole schema.
    pub(crate) title: Option<String>,
}

impl JsonSchema {
    /// Returns the canonical text too.
    pub(crate) fn parse(
        text: &str,
        references: &[(&str, &str)],
    ) -> Result<(Self, String), SchemaError> {
        let canonical = JsonText::parse(text).map_err(|error| not_json(text, &error))?.to_string();
        let mut documents = Vec::new();
        for (name, text) in references {
            let document = wide::parse(text.as_bytes())
                .map_err(|error| not_json(text, &error).within(format_args!("reference {name}")))?;
            documents.push(((*name).to_owned(), document));
        }
        let root: Value = wide::parse(text.as_bytes()).map_err(|error| not_json(text, &error))?;
        let title = ["title", "$id"].iter().find_map(|key| Some(root[key].as_str()?.to_owned()));
        let graph = SchemaGraph::build(root, documents)?;
        Ok((Self { validator: BoundedValidator::compile(&graph)?, graph, title }, canonical))
    }

    pub(crate) fn flaws(&self) -> Vec<SchemaError> {
        let patterns = self.validator.patterns.iter();
        patterns.filter_map(|(_, compiled)| compiled.as_ref().err().cloned()).collect()
    }

    /// Estimates the memory of the parsed schema, without its texts. A subschema is large, because it has several maps.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.graph.nodes.len() * 1500 + self.validator.pattern_bytes
    }

    /// The subschemas that always apply to the payload as a whole.
    fn outermost(&self) -> impl Iterator<Item = &Subschema> {
        let mut pending = vec![0];
        std::iter::from_fn(move || {
            let node = &self.graph.nodes[pending.pop()?];
            pending.extend(node.all("$ref").chain(node.all("allOf")));
            Some(node)
        })
    }

    pub(crate) fn is_list(&self) -> bool {
        let mut types = self.outermost().filter_map(|node| node.checks.get("type"));
        types.any(|names| names.to_string().contains("array"))
    }

    pub(crate) fn field_names(&self) -> Vec<&str> {
        self.outermost().flat_map(|node| node.named("properties")).map(|(name, _)| name).collect()
    }

    /// The steps that the check of a payload may take.
    pub(crate) fn steps_for(&self, payload: &[u8]) -> usize {
        (payload_steps(payload.len()) + self.graph.nodes.len()).min(MAX_CHECK_STEPS)
    }

    pub(crate) fn validate(&self, payload: &[u8], steps: &mut usize) -> Result<(), PayloadError> {
        check_counts(payload)?;
        let value: Value = wide::parse(payload).map_err(payload_is_not_json)?;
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

fn not_json(text: &str, error: &serde_json::Error) -> SchemaError {
    SchemaError::new(format_args!("the schema is not JSON: {}", syntax_fault(text, error)))
}

fn payload_is_not_json(error: serde_json::Error) -> PayloadError {
    PayloadError::new(format_args!("this is not JSON: {error}"))
}
