//! Resolves references and parses schemas when they are needed.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};

use super::error::{RegistryCode, RegistryError};
use super::state::{ParsedCache, Registry};
use super::stored::{SchemaReference, StoredSchema};
use super::subject::Subject;
use crate::limits::MAX_REFERENCES;
use crate::{ParsedSchema, SchemaFormat};

/// Limit for the text behind the parsed schemas that are kept. Past it the cache begins anew.
const CACHE_BYTES_MAX: usize = 8 << 20;
/// A parsed schema counts as this much more than its text.
const CACHE_ENTRY_BYTES: usize = 1024;

impl Registry {
    /// Parses a stored schema, or finds it parsed.
    pub(super) fn parse_stored(
        &self,
        subject: &Subject,
        version: i32,
        schema: &StoredSchema,
    ) -> Result<Arc<ParsedSchema>, RegistryError> {
        let cache = || self.parsed.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (subject.clone(), version);
        if let Some(parsed) = cache().schemas.get(&key) {
            return Ok(Arc::clone(parsed));
        }
        let parsed = self.parse(subject, &schema.schema_type, &schema.text, &schema.references);
        let (parsed, bytes) = parsed.map_err(|error| {
            error.code.because(format!("Version {version} of subject '{subject}': {error}"))
        })?;
        let (parsed, mut cache) = (Arc::new(parsed), cache());
        if cache.weight > CACHE_BYTES_MAX {
            *cache = ParsedCache::default();
        }
        cache.weight += bytes + CACHE_ENTRY_BYTES;
        cache.schemas.insert(key, Arc::clone(&parsed));
        Ok(parsed)
    }

    /// Parses a schema of `subject`. Also returns the size of its text with all imports.
    pub(super) fn parse(
        &self,
        subject: &Subject,
        schema_type: &str,
        text: &str,
        references: &[SchemaReference],
    ) -> Result<(ParsedSchema, usize), RegistryError> {
        let format = SchemaFormat::from_name(schema_type).ok_or_else(|| {
            invalid(format!("the schemaType '{schema_type}' is not AVRO, PROTOBUF or JSON"))
        })?;
        let imports = self.imports(subject, references)?;
        let parsed = ParsedSchema::parse(format, text, &imports).map_err(invalid)?;
        Ok((parsed, text.len() + imports.iter().map(|(_, text)| text.len()).sum::<usize>()))
    }

    /// The names and texts of all schemas that `references` lead to, each behind those that it imports.
    fn imports<'a>(
        &'a self,
        subject: &Subject,
        references: &'a [SchemaReference],
    ) -> Result<Vec<(&'a str, &'a str)>, RegistryError> {
        let (mut imports, mut seen) = (Vec::new(), BTreeSet::new());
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

pub(super) fn invalid(cause: impl std::fmt::Display) -> RegistryError {
    RegistryCode::InvalidSchema.because(format!("Invalid schema: {cause}"))
}

pub(super) fn missing_reference(subject: &Subject, version: i32) -> RegistryError {
    invalid(format!(
        "it refers to version {version} of subject '{subject}', which does not exist. Register \
         that schema first."
    ))
}
