//! Registers schemas, looks them up, and checks their compatibility.

use std::sync::Arc;

use serde::Deserialize;

use super::contract::{ContractMetadata, ContractRules, or_default};
use super::error::{RegistryCode, RegistryError};
use super::matching::{SchemaCandidate, VERSION_PROPERTY};
use super::parsing::{invalid, missing_reference};
use super::queries::{SoftDeleted, SubjectVersion, VersionChoice};
use super::record::{ContextJson, EntryKey, RegistryChange, SchemaJson, TENANT, json};
use super::settings::{RegistryMode, SubjectSettings};
use super::state::Registry;
use super::stored::{SchemaGuid, SchemaReference, StoredSchema};
use super::subject::{DEFAULT_CONTEXT, Subject};
use super::vetting::{reserved_faults, type_advice};
use crate::CompatibilityLevel;

/// A schema as a client sends it.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SchemaDraft {
    /// The schema's text. If it is empty, the latest version's text is used, with the new metadata or rules.
    #[serde(deserialize_with = "or_default")]
    pub schema: String,
    /// `AVRO` if it is missing.
    pub schema_type: Option<String>,
    /// Version -1 stands for the latest.
    #[serde(deserialize_with = "or_default")]
    pub references: Vec<SchemaReference>,
    pub metadata: Option<ContractMetadata>,
    pub rule_set: Option<ContractRules>,
    /// The id that the schema must get. It is for subjects in IMPORT mode.
    pub id: Option<i32>,
    /// The version that the schema must get. With -1 it must be the latest, even if an earlier one has the same text.
    pub version: Option<i32>,
    /// Skips the compatibility check. This flag comes from the request's URL, and not from its body.
    #[serde(skip)]
    pub is_forced: bool,
}

impl SchemaDraft {
    fn named_type(&self) -> Option<&str> {
        self.schema_type.as_deref().filter(|kind| !kind.is_empty())
    }
}

impl Registry {
    /// Makes a schema the next version of a subject. If the subject has it already, there are no records.
    ///
    /// # Errors
    /// If the schema is invalid or incompatible, or the subject's mode forbids the change.
    pub fn register(
        &self,
        subject: &Subject,
        draft: &SchemaDraft,
        normalize: bool,
    ) -> Result<RegistryChange<SubjectVersion>, RegistryError> {
        subject.check()?;
        if subject.name().is_empty() {
            return Err(RegistryCode::InvalidSubject.because("The subject has no name."));
        }
        let settings = self.settings_in_force(subject);
        let is_import = self.mode_in_force(subject) == RegistryMode::Import;
        let mut candidate = match self.candidate(subject, draft, &settings, (normalize, false)) {
            Ok(candidate) => candidate,
            Err(error) => {
                let reply = self.verbatim(subject, draft, SoftDeleted::Hidden).ok_or(error)?;
                return Ok(RegistryChange { records: Vec::new(), reply });
            }
        };
        // Clients of several languages send 0 for "no id" and "no version".
        let id = draft.id.filter(|id| *id > 0 || *id == 0 && is_import);
        let version = draft.version.filter(|version| *version > 0);
        let latest = self.each_version(subject, SoftDeleted::Hidden).next_back();
        let required = match draft.version {
            Some(-1) => latest.as_ref().map(|latest| latest.version),
            _ => version,
        };
        if !is_import {
            candidate.apply(&settings, None);
        }
        let known = self.matches(subject, &candidate, SoftDeleted::Hidden).find(|known| {
            id.is_none_or(|id| id == known.id) && required.is_none_or(|one| one == known.version)
        });
        if let Some(reply) = known {
            return Ok(RegistryChange { records: Vec::new(), reply });
        }
        if !is_import
            && id.is_none()
            && let Some(reply) = self.with_same_result(subject, &mut candidate, draft, &settings)
            && required.is_none_or(|required| required == reply.version)
        {
            return Ok(RegistryChange { records: Vec::new(), reply });
        }
        self.check_writable(subject)?;
        check_import(subject, is_import, id)?;
        let version = self.next_version(subject, version, is_import)?;
        if !is_import {
            candidate.inherit(draft, &settings, latest.as_ref(), version);
            let faults = self.objections(subject, (&candidate, draft), &settings, None)?;
            if !faults.is_empty() {
                return Err(incompatible(subject, self.level(&settings), &faults));
            }
        }
        let (id, schema) = self.id_for(subject, candidate.schema, id)?;
        let subject = subject.clone();
        let is_deleted = false;
        let written_ms = None;
        Ok(self.added(SubjectVersion { subject, version, id, is_deleted, schema, written_ms }))
    }

    /// Finds the newest version of a subject that has this schema.
    ///
    /// # Errors
    /// If the subject does not exist, or else if the schema is invalid or none of its versions.
    pub fn look_up(
        &self,
        subject: &Subject,
        draft: &SchemaDraft,
        normalize: bool,
        deleted: SoftDeleted,
    ) -> Result<SubjectVersion, RegistryError> {
        self.version(subject, VersionChoice::Latest, deleted)?;
        let settings = self.settings_in_force(subject);
        let mut candidate = match self.candidate(subject, draft, &settings, (normalize, true)) {
            Ok(candidate) => candidate,
            Err(error) => return self.verbatim(subject, draft, deleted).ok_or(error),
        };
        let found = self.matches(subject, &candidate, deleted).next();
        let found = found.or_else(|| {
            candidate.apply(&settings, None);
            self.matches(subject, &candidate, deleted).next()
        });
        let found =
            found.or_else(|| self.with_same_result(subject, &mut candidate, draft, &settings));
        found.ok_or_else(|| RegistryCode::NoSchema.because("Schema not found"))
    }

    /// The reasons why a schema is incompatible with one version, or with all that the subject's level names.
    ///
    /// # Errors
    /// If the schema is invalid, or a version with that number does not exist.
    pub fn incompatibilities(
        &self,
        subject: &Subject,
        draft: &SchemaDraft,
        with: Option<VersionChoice>,
        normalize: bool,
    ) -> Result<Vec<String>, RegistryError> {
        let only = match with.map(|with| self.version(subject, with, SoftDeleted::Hidden)) {
            Some(Ok(version)) => Some(version.version),
            Some(Err(error)) if with != Some(VersionChoice::Latest) => {
                return Err(RegistryCode::NoVersion.because(error.message));
            }
            // The first schema of a subject is always compatible.
            Some(Err(_)) | None => None,
        };
        let settings = self.settings_in_force(subject);
        let mut candidate = self.candidate(subject, draft, &settings, (normalize, false))?;
        let latest = self.each_version(subject, SoftDeleted::Hidden).next_back();
        candidate.inherit(draft, &settings, latest.as_ref(), 0);
        self.objections(subject, (&candidate, draft), &settings, only)
    }

    /// The version that equals what a registration would store, after it has inherited metadata and rules. Without this check, each
    /// start of a producer would add that version again. A client that numbers its draft as the next version does want another.
    fn with_same_result(
        &self,
        subject: &Subject,
        candidate: &mut SchemaCandidate,
        draft: &SchemaDraft,
        settings: &SubjectSettings,
    ) -> Option<SubjectVersion> {
        let next = self.next_version(subject, None, false).ok()?;
        let named = draft.metadata.as_ref().and_then(|own| own.properties.get(VERSION_PROPERTY));
        if named.is_some_and(|named| named.parse() == Ok(next)) {
            return None;
        }
        let latest = self.each_version(subject, SoftDeleted::Hidden).next_back();
        // The version 0 matches every version.
        candidate.inherit(draft, settings, latest.as_ref(), 0);
        let mut found = self.matches(subject, candidate, SoftDeleted::Hidden);
        found.find(|known| candidate.has_whole_contract_of(&known.schema))
    }

    fn candidate(
        &self,
        subject: &Subject,
        draft: &SchemaDraft,
        settings: &SubjectSettings,
        (normalize, is_look_up): (bool, bool),
    ) -> Result<SchemaCandidate, RegistryError> {
        let latest = self.each_version(subject, SoftDeleted::Hidden).next_back();
        let (kind, text, mut references) = match &latest {
            _ if !draft.schema.trim().is_empty() => (
                draft.named_type().unwrap_or("AVRO"),
                draft.schema.as_str(),
                self.pinned(subject, draft)?,
            ),
            Some(SubjectVersion { schema, .. })
                if draft.metadata.is_some() || draft.rule_set.is_some() =>
            {
                (&*schema.schema_type, &*schema.text, schema.references.clone())
            }
            _ => return Err(invalid("the field \"schema\" is missing or empty")),
        };
        // A text that is already stored is parsed as a stored schema, which must stay usable: serializers register their schema
        // again at each start, possibly on a node with less memory.
        let mut versions = self.each_version(subject, SoftDeleted::Hidden);
        let is_stored = versions.any(|one| &*one.schema.text == text);
        let parsed =
            self.parse(subject, (kind, text), &references, is_stored).map_err(|error| {
                match type_advice(text).filter(|_| draft.named_type().is_none()) {
                    Some(advice) => error.code.because(format!(
                        "{error}. Without a schemaType it is read as Avro; {advice}."
                    )),
                    None => error,
                }
            })?;
        let is_normalized = normalize || settings.normalize == Some(true);
        let is_import = !is_look_up && self.mode_in_force(subject) == RegistryMode::Import;
        let canonical =
            if is_normalized { parsed.normalized() } else { parsed.canonical().to_owned() };
        // The guid is a digest of the text, and records carry it. Confluent's registry prints the values of Protobuf's
        // options in another layout. An import keeps that layout, or those records would not find their schema.
        let keeps_layout = is_import && !is_normalized && parsed.differs_only_in_options(text);
        let text = if keeps_layout { text } else { &canonical };
        if is_normalized {
            references.sort();
            references.dedup();
        }
        let metadata = draft.metadata.clone().map(Box::new);
        let rules = draft.rule_set.clone().map(Box::new);
        let schema = StoredSchema::new(parsed.format().name(), text, references, metadata, rules);
        // A Protobuf descriptor may also match a stored text that has `map<K, V>`. If message paths mean something else in that
        // text, only a lookup accepts the match, and a registration creates a new version.
        let short = parsed.with_short_maps().filter(|(_, keeps_paths)| *keeps_paths || is_look_up);
        let form = SchemaGuid::of_text(&canonical);
        let short_form = short.map(|(text, _)| SchemaGuid::of_text(&text));
        Ok(SchemaCandidate { parsed, schema, is_normalized, form, short_form })
    }

    /// The references of a draft, each with the number of a version that exists.
    fn pinned(
        &self,
        subject: &Subject,
        draft: &SchemaDraft,
    ) -> Result<Vec<SchemaReference>, RegistryError> {
        let is_import = self.mode_in_force(subject) == RegistryMode::Import;
        let pin = |reference: &SchemaReference| {
            let target = subject.beside(&reference.subject);
            let (choice, deleted) = match reference.version {
                -1 => (VersionChoice::Latest, SoftDeleted::Hidden),
                number if is_import => (VersionChoice::Number(number), SoftDeleted::Included),
                number => (VersionChoice::Number(number), SoftDeleted::Hidden),
            };
            let found = self.version(&target, choice, deleted);
            let found = found.map_err(|_| missing_reference(&target, reference.version))?;
            Ok(SchemaReference { version: found.version, ..reference.clone() })
        };
        draft.references.iter().map(pin).collect()
    }

    /// Finds the version whose stored text is exactly the request's text. This finds even a schema from another registry that Ottla
    /// cannot parse.
    fn verbatim(
        &self,
        subject: &Subject,
        draft: &SchemaDraft,
        deleted: SoftDeleted,
    ) -> Option<SubjectVersion> {
        self.each_version(subject, deleted).rfind(
            |SubjectVersion { schema, id, version, .. }| {
                schema.text.trim() == draft.schema.trim()
                    && schema.schema_type.eq_ignore_ascii_case(draft.named_type().unwrap_or("AVRO"))
                    && schema.references == draft.references
                    && (draft.metadata.is_none() && draft.rule_set.is_none())
                    && draft.id.is_none_or(|wanted| wanted <= 0 || wanted == *id)
                    && draft.version.is_none_or(|wanted| wanted == 0 || wanted == *version)
            },
        )
    }

    /// Returns the reasons why the candidate schema may not become the subject's next version.
    fn objections(
        &self,
        subject: &Subject,
        (candidate, draft): (&SchemaCandidate, &SchemaDraft),
        settings: &SubjectSettings,
        only: Option<i32>,
    ) -> Result<Vec<String>, RegistryError> {
        let latest = self.each_version(subject, SoftDeleted::Hidden).next_back();
        draft.rule_set.iter().try_for_each(ContractRules::check)?;
        if settings.validate_new_schemas != Some(false) {
            self.check_flaws(&candidate.parsed, latest.as_ref())?;
        }
        if draft.is_forced {
            return Ok(Vec::new());
        }
        let mut faults = self.faults(subject, candidate, settings, only)?;
        if settings.validate_fields == Some(true) {
            faults.extend(reserved_faults((&candidate.parsed, &candidate.schema), latest.as_ref()));
        }
        Ok(faults)
    }

    fn faults(
        &self,
        subject: &Subject,
        candidate: &SchemaCandidate,
        settings: &SubjectSettings,
        only: Option<i32>,
    ) -> Result<Vec<String>, RegistryError> {
        let level = self.level(settings);
        let reach = match level {
            CompatibilityLevel::None => 0,
            _ if level.is_transitive() => usize::MAX,
            _ => 1,
        };
        let group = settings.compatibility_group.as_deref();
        let earlier = self.each_version(subject, SoftDeleted::Hidden).rev().filter(|known| {
            only.is_none_or(|only| only == known.version)
                && group
                    .is_none_or(|key| known.schema.property(key) == candidate.schema.property(key))
        });
        let mut faults = Vec::new();
        // Parse the earlier versions one at a time, because all of them together may not fit into memory.
        for known in earlier.take(reach) {
            let old = self.parsed(&known).map_err(|error| {
                error
                    .code
                    .because(format!("{error}. Set the compatibility to NONE to go on without it."))
            })?;
            faults = level.check(&candidate.parsed, &[(known.version, &*old)]);
            if !faults.is_empty() {
                break;
            }
        }
        Ok(faults)
    }

    fn next_version(
        &self,
        subject: &Subject,
        wanted: Option<i32>,
        is_import: bool,
    ) -> Result<i32, RegistryError> {
        let last = self.each_version(subject, SoftDeleted::Included).next_back();
        let next = last.map_or(Some(1), |last| last.version.checked_add(1));
        match (wanted, next) {
            (Some(wanted), _) if is_import => {
                let old =
                    self.version(subject, VersionChoice::Number(wanted), SoftDeleted::Included);
                let is_free = |old| {
                    matches!(old, &SubjectVersion { is_deleted: true, .. })
                        && self.referrers(old).count() == 0
                };
                old.iter().all(is_free).then_some(wanted).ok_or_else(|| {
                    RegistryCode::NotPermitted.because(format!(
                        "Version {wanted} of subject '{subject}' exists already. Delete it and the schemas \
                         that refer to it before you import another schema in its place."
                    ))
                })
            }
            (_, None) => Err(RegistryCode::NotPermitted
                .because(format!("Subject '{subject}' has the highest possible version."))),
            (Some(wanted), Some(next)) if wanted != next => Err(invalid(format!(
                "the next version of subject '{subject}' is {next}, not {wanted}"
            ))),
            (_, Some(next)) => Ok(next),
        }
    }

    /// The id of a new version: the wanted one, the one that the schema has in another subject, or the next.
    fn id_for(
        &self,
        subject: &Subject,
        schema: StoredSchema,
        wanted: Option<i32>,
    ) -> Result<(i32, Arc<StoredSchema>), RegistryError> {
        let context = subject.context();
        let holder = |id| self.uses(context, id).next();
        if let Some(id) = wanted {
            let Some((key, entry)) = holder(id) else { return Ok((id, Arc::new(schema))) };
            let stored = &entry.schema;
            let is_same = stored.is_same(&schema)
                || (&stored.references, &stored.metadata, &stored.rules)
                    == (&schema.references, &schema.metadata, &schema.rules)
                    && self.parse_stored(&key.0, key.1, stored)?.canonical() == &*schema.text;
            return is_same.then(|| (id, Arc::clone(stored))).ok_or_else(|| {
                RegistryCode::NotPermitted.because(format!(
                    "Id {id} belongs to another schema. Import into an empty context instead."
                ))
            });
        }
        let ids = self.contexts.get(context);
        let mut same =
            ids.into_iter().flat_map(|ids| ids.with_guid(schema.guid)).filter_map(holder);
        if let Some((_, entry)) = same.find(|(_, entry)| entry.schema.is_same(&schema)) {
            return Ok((entry.id, Arc::clone(&entry.schema)));
        }
        let next = ids.map_or(0, |ids| ids.highest).checked_add(1).ok_or_else(|| {
            RegistryCode::NotPermitted
                .because(format!("Context '{context}' has no ids left. Use another context."))
        })?;
        Ok((next, Arc::new(schema)))
    }

    fn added(&self, new: SubjectVersion) -> RegistryChange<SubjectVersion> {
        let mut records = Vec::new();
        let context = new.subject.context();
        if context != DEFAULT_CONTEXT && !self.declared_contexts.contains(context) {
            let value = json(&ContextJson { tenant: TENANT, context });
            self.write(&mut records, &EntryKey::Context(context.to_owned()), Some(value));
        }
        // An import may take the place of a soft-deleted version, whose id must stay used.
        let old = self.version(&new.subject, VersionChoice::Number(new.version), SoftDeleted::Only);
        old.into_iter()
            .filter(|old| old.id != new.id)
            .for_each(|old| self.erase(&mut records, &[old]));
        let value = json(&SchemaJson::new(&new.subject, new.version, new.id, &new.schema));
        self.write(&mut records, &EntryKey::Schema(new.subject.clone(), new.version), Some(value));
        // As in Confluent's registry, a schema that comes back replaces its soft-deleted version.
        for old in self.each_version(&new.subject, SoftDeleted::Only) {
            if old.id == new.id && old.version < new.version && self.referrers(&old).count() == 0 {
                self.write(&mut records, &EntryKey::Schema(old.subject, old.version), None);
            }
        }
        RegistryChange { records, reply: new }
    }
}

impl SchemaCandidate {
    /// Gives the schema the metadata and rules that it is stored with: its own, or else those of the latest version.
    fn inherit(
        &mut self,
        draft: &SchemaDraft,
        settings: &SubjectSettings,
        latest: Option<&SubjectVersion>,
        version: i32,
    ) {
        let metadata = draft.metadata.clone();
        let rules = draft.rule_set.clone();
        self.schema.metadata = metadata.map(Box::new).or_else(|| latest?.schema.metadata.clone());
        self.schema.rules = rules.map(Box::new).or_else(|| latest?.schema.rules.clone());
        let is_versioned = draft.version.is_some_and(|version| version != 0)
            || self.schema.property(VERSION_PROPERTY).is_some();
        self.apply(settings, is_versioned.then_some(version));
    }

    /// Adds the metadata and the rules that the subject's settings prescribe.
    fn apply(&mut self, settings: &SubjectSettings, version: Option<i32>) {
        let schema = &mut self.schema;
        let settings = settings.clone();
        let own = schema.metadata.take().map(|own| *own);
        let layers = [settings.default_metadata, own, settings.override_metadata];
        schema.metadata =
            layers.into_iter().flatten().reduce(ContractMetadata::merged).map(Box::new);
        let own = schema.rules.take().map(|own| *own);
        let layers = [settings.default_rule_set, own, settings.override_rule_set];
        schema.rules = layers.into_iter().flatten().reduce(ContractRules::merged).map(Box::new);
        if let Some(version) = version {
            let properties = &mut schema.metadata.get_or_insert_default().properties;
            properties.insert(VERSION_PROPERTY.to_owned(), version.to_string());
        }
        schema.guid = schema.digest();
    }
}

fn check_import(subject: &Subject, is_import: bool, id: Option<i32>) -> Result<(), RegistryError> {
    let message = match (is_import, id) {
        (true, None) => format!(
            "Subject {subject} is in import mode. Send the schema with its id, or set the mode to \
             READWRITE."
        ),
        (false, Some(_)) => format!(
            "Subject {subject} is not in import mode. Send the schema without an id, or set the \
             mode to IMPORT."
        ),
        _ => return Ok(()),
    };
    Err(RegistryCode::NotPermitted.because(message))
}

fn incompatible(subject: &Subject, level: CompatibilityLevel, faults: &[String]) -> RegistryError {
    // Clients match on the first words of this message.
    RegistryCode::Incompatible.because(format!(
        "Schema being registered is incompatible with an earlier schema for subject \"{subject}\" \
         (compatibility {}): {}",
        level.name(),
        faults.join("; ")
    ))
}
