//! Looks up parsed schemas, for code that encodes or decodes records. The caller must check permissions.

use std::sync::Arc;

use ottla_schema::ParsedSchema;
use ottla_schema::registry::{Registry, RegistryCode, RegistryError, Subject, SubjectVersion};

use super::SchemaRegistry;

/// A version, and its schema.
pub type ParsedVersion = (SubjectVersion, Arc<ParsedSchema>);

impl SchemaRegistry {
    /// The schema with an id, in the first subject that `is_visible`. `hint` is as in [`Registry::with_id`].
    ///
    /// # Errors
    /// [`RegistryCode::NoSchema`] if there is none.
    pub async fn schema_by_id(
        &self,
        id: i32,
        hint: &Subject,
        is_visible: impl Fn(&Subject) -> bool,
    ) -> Result<ParsedVersion, RegistryError> {
        let choose = |registry: &Registry| {
            existing(registry.with_id(id, hint).find(|one| is_visible(&one.subject)), &id)
        };
        Ok(self.parsed_version(choose).await?.0)
    }

    /// The version that `choose` finds, with its schema. Parsing never runs on a network thread.
    ///
    /// # Errors
    /// As for [`Self::read_known`], or if the schema cannot be parsed.
    pub async fn parsed_version<T>(
        &self,
        choose: impl Fn(&Registry) -> Result<(SubjectVersion, T), RegistryError>,
    ) -> Result<(ParsedVersion, T), RegistryError> {
        let known = self.read_known(|registry| {
            let (version, more) = choose(registry)?;
            Ok(registry.already_parsed(&version).map(|parsed| ((version, parsed), more)))
        });
        if let Some(known) = known.await? {
            return Ok(known);
        }
        self.work(|registry| {
            let (version, more) = choose(registry)?;
            registry.parsed(&version).map(|parsed| ((version, parsed), more))
        })
    }
}

fn existing(
    found: Option<SubjectVersion>,
    name: &dyn std::fmt::Display,
) -> Result<(SubjectVersion, ()), RegistryError> {
    let missing = || RegistryCode::NoSchema.because(format!("Schema {name} not found"));
    found.map(|version| (version, ())).ok_or_else(missing)
}
