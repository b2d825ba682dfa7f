//! Queries about subjects, versions and ids.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::error::{RegistryCode, RegistryError};
use super::state::{Registry, VersionEntry, VersionKey};
use super::stored::{SchemaGuid, StoredSchema};
use super::subject::{DEFAULT_CONTEXT, Subject};
use crate::ParsedSchema;

/// One version of a subject.
#[derive(Debug, Clone)]
pub struct SubjectVersion {
    pub subject: Subject,
    pub version: i32,
    pub id: i32,
    pub is_deleted: bool,
    pub schema: Arc<StoredSchema>,
    /// The timestamp of the version's record in `_schemas`. `None` until that record is written.
    pub written_ms: Option<i64>,
}

/// A version as a request names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VersionChoice {
    Latest,
    Number(i32),
}

/// Whether a query includes soft-deleted versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SoftDeleted {
    Hidden,
    Included,
    Only,
}

impl Registry {
    /// The subjects whose name begins with `prefix`, in the context of the prefix. `:*:` stands for all contexts.
    pub fn subjects(&self, prefix: &str, deleted: SoftDeleted) -> Vec<Subject> {
        let listed = self.subjects.iter().filter(|(subject, versions)| {
            let is_live = || versions.values().any(|entry| !entry.is_deleted);
            subject.has_prefix(prefix) && deleted.shows(!is_live())
        });
        listed.map(|(subject, _)| subject.clone()).collect()
    }

    /// The versions of a subject, oldest first.
    ///
    /// # Errors
    /// If there are none.
    pub fn versions(
        &self,
        subject: &Subject,
        deleted: SoftDeleted,
    ) -> Result<Vec<SubjectVersion>, RegistryError> {
        let versions: Vec<_> = self.each_version(subject, deleted).collect();
        if versions.is_empty() { Err(no_subject(subject)) } else { Ok(versions) }
    }

    /// One version of a subject.
    ///
    /// # Errors
    /// If the subject or the version does not exist.
    pub fn version(
        &self,
        subject: &Subject,
        choice: VersionChoice,
        deleted: SoftDeleted,
    ) -> Result<SubjectVersion, RegistryError> {
        let latest = self.each_version(subject, deleted).next_back();
        let latest = latest.ok_or_else(|| no_subject(subject))?;
        let VersionChoice::Number(version) = choice else { return Ok(latest) };
        let key = (subject.clone(), version);
        let entry = self.entry(&key).filter(|entry| deleted.shows(entry.is_deleted));
        entry
            .map(|entry| SubjectVersion::new(&key, entry))
            .ok_or_else(|| RegistryCode::NoVersion.because(format!("Version {version} not found.")))
    }

    /// The versions that have an id, soft-deleted ones too: records with that id may still exist.
    ///
    /// Each context has its own ids. `hint` names the context, or the subject of a record's topic. Then the id is that of the
    /// context in which the topic has it, or else of the default one. If only other contexts have it for the topic, and
    /// they disagree, there is no version: a guess would decode records with the wrong schema.
    pub fn with_id<'a>(
        &'a self,
        id: i32,
        hint: &Subject,
    ) -> impl Iterator<Item = SubjectVersion> + use<'a> {
        let is_open =
            self.contexts.len() > 1 && hint.context() == DEFAULT_CONTEXT && !hint.name().is_empty();
        let context = if is_open { self.context_of(id, hint) } else { Some(hint.context()) };
        let uses = context.map(|context| self.uses(context, id));
        uses.into_iter().flatten().map(|(key, entry)| SubjectVersion::new(key, entry))
    }

    fn context_of(&self, id: i32, hint: &Subject) -> Option<&str> {
        let has_id =
            |versions: &BTreeMap<i32, VersionEntry>| versions.values().any(|one| one.id == id);
        let in_subject = |context: &str| {
            self.subjects.get(&Subject::in_context(context, hint.name())).is_some_and(has_id)
        };
        // For the topic `orders`, this also matches the subject `orders-shop.Order`, but not `orders-eu-value`.
        let in_topic = |context: &str| {
            let start = Subject::in_context(context, &format!("{}-", hint.topic()));
            let near = self.subjects.range(&start..);
            let mut near =
                near.take_while(|(subject, _)| subject.as_str().starts_with(start.as_str()));
            near.any(|(one, versions)| {
                [hint.topic(), one.name()].contains(&one.topic()) && has_id(versions)
            })
        };
        let schema =
            |context: &str| self.uses(context, id).next().map(|(_, entry)| entry.schema.guid);
        for has_it in [&in_subject as &dyn Fn(&str) -> bool, &in_topic] {
            // `contexts` is sorted, so the default context comes first.
            let mut found = self.contexts.keys().filter(|one| schema(one).is_some() && has_it(one));
            if let Some(first) = found.next() {
                let is_clear =
                    first == DEFAULT_CONTEXT || found.all(|other| schema(other) == schema(first));
                return is_clear.then_some(first);
            }
        }
        Some(DEFAULT_CONTEXT)
    }

    /// The subject itself, or the only one with its name in another context if the default context lacks it.
    pub fn in_any_context(&self, subject: &Subject) -> Subject {
        if subject.context() != DEFAULT_CONTEXT || self.subjects.contains_key(subject) {
            return subject.clone();
        }
        let others =
            self.contexts.keys().map(|context| Subject::in_context(context, subject.name()));
        let mut others = others.filter(|other| self.subjects.contains_key(other));
        others.next().filter(|_| others.next().is_none()).unwrap_or_else(|| subject.clone())
    }

    /// The subjects of other contexts that have this name, and a version that is not deleted.
    pub fn namesakes(&self, subject: &Subject) -> Vec<Subject> {
        let all = self.contexts.keys().map(|context| Subject::in_context(context, subject.name()));
        let is_live = |one: &Subject| self.each_version(one, SoftDeleted::Hidden).next().is_some();
        all.filter(|one| one != subject && is_live(one)).collect()
    }

    /// The highest schema id that has been assigned in the subject's context.
    pub fn highest_id(&self, subject: &Subject) -> i32 {
        self.contexts.get(subject.context()).map_or(0, |ids| ids.highest)
    }

    /// The versions that have a guid, in all contexts.
    pub fn with_guid(&self, guid: SchemaGuid) -> impl Iterator<Item = SubjectVersion> {
        let ids = self.contexts.iter().flat_map(move |(context, ids)| {
            ids.with_guid(guid).flat_map(move |id| self.uses(context, id))
        });
        ids.map(|(key, entry)| SubjectVersion::new(key, entry))
    }

    /// The versions that refer to a version, soft-deleted ones too.
    pub fn referrers(&self, to: &SubjectVersion) -> impl Iterator<Item = SubjectVersion> {
        let target = (to.subject.clone(), to.version);
        let from = self.referrers.range((target.clone(), (Subject::default(), i32::MIN))..);
        let keys = from.take_while(move |(to, _)| *to == target).map(|(_, key)| key);
        keys.filter_map(|key| Some(SubjectVersion::new(key, self.entry(key)?)))
    }

    /// The names of the contexts, each with its dot.
    pub fn contexts(&self) -> Vec<String> {
        let mut names = self.declared_contexts.clone();
        names.insert(DEFAULT_CONTEXT.to_owned());
        names.into_iter().collect()
    }

    /// The parsed schema of a version.
    ///
    /// # Errors
    /// If another registry has stored a schema that Ottla cannot parse.
    pub fn parsed(&self, of: &SubjectVersion) -> Result<Arc<ParsedSchema>, RegistryError> {
        self.parse_stored(&of.subject, of.version, &of.schema)
    }

    /// Returns the parsed schema of a version if it is in the cache. It never parses.
    pub fn already_parsed(&self, of: &SubjectVersion) -> Option<Arc<ParsedSchema>> {
        self.cache().schemas.get(&(of.subject.clone(), of.version)).cloned()
    }

    /// Parses a version that may never be written, and so must stay out of the cache.
    ///
    /// # Errors
    /// See [`Registry::parsed`].
    pub fn parsed_anew(&self, of: &SubjectVersion) -> Result<ParsedSchema, RegistryError> {
        let StoredSchema { schema_type, text, references, .. } = &*of.schema;
        self.parse(&of.subject, (schema_type, text), references, true)
    }

    pub(super) fn each_version<'a>(
        &'a self,
        subject: &'a Subject,
        deleted: SoftDeleted,
    ) -> impl DoubleEndedIterator<Item = SubjectVersion> {
        let versions = self.subjects.get(subject).into_iter().flatten();
        let shown = versions.filter(move |(_, entry)| deleted.shows(entry.is_deleted));
        shown.map(|(version, entry)| SubjectVersion::new(&(subject.clone(), *version), entry))
    }
}

impl SubjectVersion {
    pub(super) fn new((subject, version): &VersionKey, entry: &VersionEntry) -> SubjectVersion {
        let VersionEntry { id, is_deleted, schema, written_ms } = entry.clone();
        SubjectVersion {
            subject: subject.clone(),
            version: *version,
            id,
            is_deleted,
            schema,
            written_ms,
        }
    }
}

impl VersionChoice {
    /// Reads a positive number, `latest` or -1.
    ///
    /// # Errors
    /// For any other text.
    pub fn parse(text: &str) -> Result<VersionChoice, RegistryError> {
        match text.trim().parse() {
            Ok(version @ 1..) => Ok(VersionChoice::Number(version)),
            Ok(-1) => Ok(VersionChoice::Latest),
            _ if text.trim().eq_ignore_ascii_case("latest") => Ok(VersionChoice::Latest),
            _ => Err(RegistryCode::InvalidVersion.because(format!(
                "'{text}' is not a version. Name a number from 1 to 2147483647, or \"latest\"."
            ))),
        }
    }
}

impl SoftDeleted {
    /// Whether a query returns a version that is, or is not, soft-deleted.
    pub fn shows(self, is_deleted: bool) -> bool {
        self == SoftDeleted::Included || is_deleted == (self == SoftDeleted::Only)
    }
}

pub(super) fn no_subject(subject: &Subject) -> RegistryError {
    RegistryCode::NoSubject.because(format!("Subject '{subject}' not found."))
}
