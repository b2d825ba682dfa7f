//! Questions about subjects, versions and ids.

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
}

/// A version as a request names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VersionChoice {
    Latest,
    Number(i32),
}

/// Whether a question is also about soft-deleted versions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SoftDeleted {
    Hidden,
    Included,
    Only,
}

impl Registry {
    /// The subjects whose name begins with `prefix`, in the context of the prefix. `:*:` stands for all contexts.
    pub fn subjects(&self, prefix: &str, deleted: SoftDeleted) -> Vec<Subject> {
        let (any_context, start) = (prefix.strip_prefix(":*:"), Subject::new(prefix));
        let listed = self.subjects.iter().filter(|(subject, versions)| {
            let is_named = match any_context {
                Some(prefix) => subject.name().starts_with(prefix),
                None => {
                    subject.context() == start.context() && subject.name().starts_with(start.name())
                }
            };
            let is_live = || versions.values().any(|entry| !entry.is_deleted);
            is_named && deleted.shows(!is_live())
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
    /// Each context has its own ids. `hint` names the context, or a subject that has the id in some context.
    pub fn with_id<'a>(
        &'a self,
        id: i32,
        hint: &Subject,
    ) -> impl Iterator<Item = SubjectVersion> + use<'a> {
        let has_it = |context: &&String| {
            let versions = self.subjects.get(&Subject::in_context(context, hint.name()));
            versions.is_some_and(|versions| versions.values().any(|entry| entry.id == id))
        };
        let is_open = self.contexts.len() > 1 && hint.context() == DEFAULT_CONTEXT;
        let found = is_open.then(|| self.contexts.keys().find(has_it)).flatten();
        let context = found.map_or(hint.context(), String::as_str);
        self.uses(context, id).map(|(key, entry)| SubjectVersion::new(key, entry))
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
        let VersionEntry { id, is_deleted, schema } = entry.clone();
        SubjectVersion { subject: subject.clone(), version: *version, id, is_deleted, schema }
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
    /// Whether a version in this state is part of the answer.
    pub fn shows(self, is_deleted: bool) -> bool {
        self == SoftDeleted::Included || is_deleted == (self == SoftDeleted::Only)
    }
}

pub(super) fn no_subject(subject: &Subject) -> RegistryError {
    RegistryCode::NoSubject.because(format!("Subject '{subject}' not found."))
}
