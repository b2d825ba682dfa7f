//! Resolves references and parses schemas when they are needed.

use std::collections::BTreeSet;
use std::sync::{Arc, MutexGuard, PoisonError};

use super::error::{RegistryCode, RegistryError};
use super::memory::{ParseDemand, bytes_to_parse};
use super::state::{ParsedCache, Registry, VersionKey};
use super::stored::{SchemaReference, StoredSchema};
use super::subject::Subject;
use crate::limits::MAX_REFERENCES;
use crate::{ParsedSchema, SchemaFormat};

impl Registry {
    /// Parses a stored schema, or finds it parsed.
    pub(super) fn parse_stored(
        &self,
        subject: &Subject,
        version: i32,
        schema: &StoredSchema,
    ) -> Result<Arc<ParsedSchema>, RegistryError> {
        let key = (subject.clone(), version);
        if let Some(parsed) = self.cache().schemas.get(&key) {
            return Ok(Arc::clone(parsed));
        }
        let parsed =
            self.parse(subject, (&schema.schema_type, &schema.text), &schema.references, true);
        let parsed = Arc::new(parsed.map_err(|error| {
            error.code.because(format!("Version {version} of subject '{subject}': {error}"))
        })?);
        // The evicted schemas are kept in a variable, so that they are freed after the cache's lock is released.
        let _evicted = self.cache().keep(key, &parsed, self.cache_bytes_max);
        Ok(parsed)
    }

    pub(super) fn cache(&self) -> MutexGuard<'_, ParsedCache> {
        self.parsed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Parses a text without references that is not to be stored.
    ///
    /// # Errors
    /// If it is invalid, or the gate refuses it.
    pub fn parse_alone(
        &self,
        format: SchemaFormat,
        text: &str,
    ) -> Result<ParsedSchema, RegistryError> {
        self.parse(&Subject::default(), (format.name(), text), &[], false)
    }

    /// Parses a schema of `subject`.
    pub(super) fn parse(
        &self,
        subject: &Subject,
        (schema_type, text): (&str, &str),
        references: &[SchemaReference],
        is_stored: bool,
    ) -> Result<ParsedSchema, RegistryError> {
        let format = SchemaFormat::from_name(schema_type).ok_or_else(|| {
            invalid(format!("the schemaType '{schema_type}' is not AVRO, PROTOBUF or JSON"))
        })?;
        let imports = self.imports(subject, references)?;
        if let Some(gate) = &self.gate {
            let texts = imports.iter().map(|(_, text)| *text).chain([text]);
            let bytes = texts.map(|text| bytes_to_parse(format, text)).sum();
            gate.enter(ParseDemand { bytes, is_stored })?;
        }
        ParsedSchema::parse(format, text, &imports).map_err(invalid)
    }

    /// The names and texts of all schemas that `references` lead to, each after those that it imports.
    fn imports<'a>(
        &'a self,
        subject: &Subject,
        references: &'a [SchemaReference],
    ) -> Result<Vec<(&'a str, &'a str)>, RegistryError> {
        let mut imports = Vec::new();
        let mut seen = BTreeSet::new();
        let mut path = vec![(subject.clone(), references.iter(), None)];
        while let Some((parent, rest, own)) = path.last_mut() {
            let Some(SchemaReference { name, subject, version }) = rest.next() else {
                imports.extend(*own);
                path.pop();
                continue;
            };
            if !seen.insert(name) {
                continue;
            }
            if seen.len() > MAX_REFERENCES {
                return Err(invalid(format!("it imports more than {MAX_REFERENCES} schemas")));
            }
            let key = (parent.beside(subject), *version);
            let entry = self.entry(&key).ok_or_else(|| missing_reference(&key.0, *version))?;
            let own = (name.as_str(), &*entry.schema.text);
            path.push((key.0, entry.schema.references.iter(), Some(own)));
        }
        Ok(imports)
    }
}

impl ParsedCache {
    /// Adds a parsed schema to the cache. Returns the oldest schemas, which were evicted to make room for it.
    fn keep(
        &mut self,
        key: VersionKey,
        parsed: &Arc<ParsedSchema>,
        bytes_max: usize,
    ) -> Vec<Arc<ParsedSchema>> {
        let mut evicted = Vec::new();
        if self.schemas.contains_key(&key) {
            return evicted;
        }
        self.memory_bytes += parsed.memory_bytes();
        while self.memory_bytes > bytes_max
            && let Some(oldest) = self.order.pop_front().and_then(|key| self.schemas.remove(&key))
        {
            self.memory_bytes -= oldest.memory_bytes();
            evicted.push(oldest);
        }
        self.order.push_back(key.clone());
        self.schemas.insert(key, Arc::clone(parsed));
        evicted
    }
}

pub(super) fn invalid(cause: impl std::fmt::Display) -> RegistryError {
    RegistryCode::InvalidSchema.because(format!("Invalid schema: {cause}"))
}

pub(super) fn missing_reference(subject: &Subject, version: i32) -> RegistryError {
    invalid(format!(
        "it refers to version {version} of subject '{subject}', which does not exist. Register \
         that schema first."
    ))
}
