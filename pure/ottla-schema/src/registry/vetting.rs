//! Checks that only a new version has to pass. An import and a stored version are exempt.

use std::collections::BTreeSet;

use ottla_trees::CollectTree;

use super::error::RegistryError;
use super::parsing::invalid;
use super::queries::SubjectVersion;
use super::state::Registry;
use super::stored::StoredSchema;
use crate::ParsedSchema;

/// The property of the metadata that lists the names which no field may have.
const RESERVED_PROPERTY: &str = "confluent:reserved";

impl Registry {
    /// Rejects a new schema that has a flaw, such as a default of the wrong type. A flaw that the latest version has too is
    /// allowed, because otherwise the subject could not evolve.
    pub(super) fn check_flaws(
        &self,
        new: &ParsedSchema,
        latest: Option<&SubjectVersion>,
    ) -> Result<(), RegistryError> {
        let flaws = new.flaws();
        let old = latest.filter(|_| !flaws.is_empty()).and_then(|latest| self.parsed(latest).ok());
        let old = old.iter().flat_map(|old| old.flaws()).map(|one| one.to_string()).collect_set();
        let first = flaws.iter().find(|flaw| !old.contains(&flaw.to_string()));
        first.map_or(Ok(()), |flaw| Err(invalid(flaw)))
    }
}

/// Returns the violations of the setting `validateFields`, which forbids field names that the metadata lists as reserved.
pub(super) fn reserved_faults(
    (parsed, new): (&ParsedSchema, &StoredSchema),
    latest: Option<&SubjectVersion>,
) -> Vec<String> {
    let own = reserved_names(new);
    let used = parsed.field_names().into_iter().filter(|name| own.contains(name));
    let used =
        used.map(|name| format!("the field {name} has a name that {RESERVED_PROPERTY} lists"));
    let old = latest.iter().flat_map(|latest| reserved_names(&latest.schema));
    let freed = old.filter(|name| !own.contains(name));
    used.chain(freed.map(|name| format!("{RESERVED_PROPERTY} must keep the name {name}"))).collect()
}

fn reserved_names(schema: &StoredSchema) -> BTreeSet<&str> {
    let listed = schema.property(RESERVED_PROPERTY).unwrap_or_default().split(',');
    listed.map(str::trim).filter(|name| !name.is_empty()).collect_set()
}

/// Advice for a text that was read as Avro because the request names no type.
pub(super) fn type_advice(text: &str) -> Option<&'static str> {
    let has = |words: &[&str]| words.iter().any(|word| text.contains(word));
    if !text.trim_start().starts_with(['{', '[', '"']) && has(&["syntax", "edition", "message "]) {
        return Some("the text looks like Protobuf, so send \"schemaType\": \"PROTOBUF\"");
    }
    has(&["\"$schema\"", "\"properties\"", "\"object\""])
        .then_some("the text looks like JSON Schema, so send \"schemaType\": \"JSON\"")
}
