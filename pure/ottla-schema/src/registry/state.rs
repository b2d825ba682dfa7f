//! The state of the registry, and the replay of its records.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Deref;
use std::sync::{Arc, Mutex};

use super::memory::ParseGate;
use super::record::{EntryKey, HighestIdsJson, IdJson, RegistryRecord, SchemaJson, SubjectJson};
use super::settings::{RegistryMode, SubjectSettings};
use super::stored::{SchemaGuid, StoredSchema};
use super::subject::{DEFAULT_CONTEXT, Subject};
use crate::limits::MAX_CACHED_SCHEMA_BYTES;
use crate::{CompatibilityLevel, ParsedSchema};

/// Subjects, their versions and their settings.
///
/// A clone is a snapshot, and costs nothing until a record is replayed while it lives. So long work needs no lock.
#[derive(Clone)]
pub struct Registry {
    entries: Arc<RegistryEntries>,
    pub(super) gate: Option<Arc<dyn ParseGate>>,
    pub(super) cache_bytes_max: usize,
}

/// The part of a [`Registry`] that its snapshots share.
#[derive(Clone)]
pub struct RegistryEntries {
    /// The compatibility level that applies where no record sets one.
    pub(super) default_level: CompatibilityLevel,
    /// The versions of each subject, by version number. Every subject in this map has at least one version.
    pub(super) subjects: BTreeMap<Subject, BTreeMap<i32, VersionEntry>>,
    pub(super) contexts: BTreeMap<String, ContextIds>,
    /// The contexts that have a record of their own.
    pub(super) declared_contexts: BTreeSet<String>,
    pub(super) settings: BTreeMap<Subject, SubjectSettings>,
    pub(super) modes: BTreeMap<Subject, RegistryMode>,
    /// Pairs of a version and another version that references it.
    pub(super) referrers: BTreeSet<(VersionKey, VersionKey)>,
    /// The subjects with a DELETE_SUBJECT record.
    pub(super) delete_marks: BTreeSet<Subject>,
    /// The content of the record [`EntryKey::HighestIds`].
    pub(super) retired_ids: BTreeMap<String, i32>,
    /// Record keys that another registry has written with different bytes for the same entry. Deleting the entry needs a tombstone
    /// for each of them, because compaction compares the bytes of keys.
    spellings: BTreeMap<EntryKey, BTreeSet<Vec<u8>>>,
    /// The cache of parsed schemas. Snapshots share it until a version is removed, because only then can a version get another
    /// schema.
    pub(super) parsed: Arc<Mutex<ParsedCache>>,
}

impl Deref for Registry {
    type Target = RegistryEntries;

    fn deref(&self) -> &RegistryEntries {
        &self.entries
    }
}

pub(super) type VersionKey = (Subject, i32);

#[derive(Clone)]
pub(super) struct VersionEntry {
    pub(super) id: i32,
    pub(super) is_deleted: bool,
    pub(super) schema: Arc<StoredSchema>,
    pub(super) written_ms: Option<i64>,
}

/// The ids of one context.
#[derive(Clone, Default)]
pub(super) struct ContextIds {
    pub(super) highest: i32,
    /// Pairs of a schema id and a version that has this id.
    uses: BTreeSet<(i32, VersionKey)>,
    by_guid: BTreeSet<(SchemaGuid, i32)>,
}

/// Parsed schemas by the version that they were parsed for.
#[derive(Default)]
pub(super) struct ParsedCache {
    pub(super) schemas: BTreeMap<VersionKey, Arc<ParsedSchema>>,
    /// The keys of `schemas` in the order of eviction, oldest first.
    pub(super) order: VecDeque<VersionKey>,
    pub(super) memory_bytes: usize,
}

impl Registry {
    /// A registry without records.
    pub fn new(default_level: CompatibilityLevel) -> Registry {
        let entries = RegistryEntries {
            default_level,
            subjects: BTreeMap::new(),
            contexts: BTreeMap::from([(DEFAULT_CONTEXT.to_owned(), ContextIds::default())]),
            declared_contexts: BTreeSet::new(),
            settings: BTreeMap::new(),
            modes: BTreeMap::new(),
            referrers: BTreeSet::new(),
            delete_marks: BTreeSet::new(),
            retired_ids: BTreeMap::new(),
            spellings: BTreeMap::new(),
            parsed: Arc::default(),
        };
        Registry {
            entries: Arc::new(entries),
            gate: None,
            cache_bytes_max: MAX_CACHED_SCHEMA_BYTES,
        }
    }

    /// The same registry, which keeps at most this many bytes of parsed schemas.
    #[must_use]
    pub fn with_cache(self, cache_bytes_max: usize) -> Registry {
        Registry { cache_bytes_max, ..self }
    }

    /// The same registry, which asks `gate` before it parses a schema.
    #[must_use]
    pub fn with_gate(self, gate: Arc<dyn ParseGate>) -> Registry {
        Registry { gate: Some(gate), ..self }
    }

    /// Applies the next record of the topic.
    ///
    /// # Errors
    /// Why the record is skipped. Other registries skip such records too, so the replay goes on.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), String> {
        self.replay_at(key, value, None)
    }

    /// Like `replay`, and also stores the record's timestamp, which responses show.
    ///
    /// # Errors
    /// See [`Registry::replay`].
    pub fn replay_at(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        written_ms: Option<i64>,
    ) -> Result<(), String> {
        Arc::make_mut(&mut self.entries).apply(key, value, written_ms)
    }
}

impl RegistryEntries {
    fn apply(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        written_ms: Option<i64>,
    ) -> Result<(), String> {
        let read = EntryKey::read(key).map_err(|error| format!("its key is not valid: {error}"))?;
        let Some(entry) = read else { return Ok(()) };
        if entry.bytes() != key {
            let spellings = self.spellings.entry(entry.clone()).or_default();
            match value {
                Some(_) => spellings.insert(key.to_vec()),
                None => spellings.remove(key),
            };
            if spellings.is_empty() {
                self.spellings.remove(&entry);
            }
        }
        match value {
            Some(value) => self.put(entry, value, written_ms),
            None => {
                self.remove(entry);
                Ok(())
            }
        }
    }

    /// Adds the records that set or delete an entry.
    pub(super) fn write(
        &self,
        records: &mut Vec<RegistryRecord>,
        entry: &EntryKey,
        value: Option<Vec<u8>>,
    ) {
        let others = self.spellings.get(entry).into_iter().flatten();
        records.extend(others.map(|key| RegistryRecord { key: key.clone(), value: None }));
        records.push(RegistryRecord { key: entry.bytes(), value });
    }

    fn put(
        &mut self,
        entry: EntryKey,
        value: &[u8],
        written_ms: Option<i64>,
    ) -> Result<(), String> {
        let invalid = |error: serde_json::Error| format!("its value is not valid: {error}");
        let of_subject = || serde_json::from_slice::<SubjectJson<'_>>(value).map_err(invalid);
        match entry {
            EntryKey::Schema(subject, version) => {
                let read = serde_json::from_slice(value).map_err(|error| {
                    // The record's writer has assigned this id, and payloads may carry it, so it must stay reserved.
                    if let Ok(IdJson { id }) = serde_json::from_slice(value) {
                        self.note_id(subject.context(), id);
                    }
                    invalid(error)
                })?;
                self.put_version((subject, version), read, written_ms)?;
            }
            EntryKey::Settings(subject) => {
                self.settings.insert(subject, of_subject()?.settings);
            }
            EntryKey::Mode(subject) => {
                // A mode that we do not know allows no changes.
                let known = |name: String| RegistryMode::from_name(&name);
                match of_subject()?.mode.map(known) {
                    Some(mode) => {
                        self.modes.insert(subject, mode.unwrap_or(RegistryMode::ReadOnly))
                    }
                    None => self.modes.remove(&subject),
                };
            }
            EntryKey::DeleteSubject(subject) => {
                let last = of_subject()?.version.ok_or("its value has no version")?;
                if let Some(versions) = self.subjects.get_mut(&subject) {
                    versions.range_mut(..=last).for_each(|(_, entry)| entry.is_deleted = true);
                }
                self.delete_marks.insert(subject);
            }
            EntryKey::ClearSubject(scope) => {
                let deleted = self.versions_in(&scope).filter(|(_, entry)| entry.is_deleted);
                let deleted: Vec<VersionKey> = deleted.map(|(key, _)| key).collect();
                deleted.iter().for_each(|key| self.remove_version(key));
            }
            EntryKey::Context(context) => {
                self.declared_contexts.insert(context);
            }
            EntryKey::HighestIds => {
                let read: HighestIdsJson = serde_json::from_slice(value).map_err(invalid)?;
                for (context, id) in &read.highest_ids {
                    self.note_id(context, *id);
                }
                self.retired_ids = read.highest_ids;
            }
        }
        Ok(())
    }

    fn remove(&mut self, entry: EntryKey) {
        match entry {
            EntryKey::Schema(subject, version) => self.remove_version(&(subject, version)),
            EntryKey::Settings(subject) => drop(self.settings.remove(&subject)),
            EntryKey::Mode(subject) => drop(self.modes.remove(&subject)),
            EntryKey::DeleteSubject(subject) => drop(self.delete_marks.remove(&subject)),
            EntryKey::Context(context) => drop(self.declared_contexts.remove(&context)),
            EntryKey::ClearSubject(_) | EntryKey::HighestIds => {}
        }
    }

    fn put_version(
        &mut self,
        key: VersionKey,
        read: SchemaJson<'_>,
        written_ms: Option<i64>,
    ) -> Result<(), String> {
        let id = read.id;
        let is_deleted = read.deleted;
        let mut schema = Arc::new(read.into_stored());
        let other = self.uses(key.0.context(), id).find(|(other, _)| **other != key);
        if let Some(((subject, version), other)) = other {
            if other.schema.text != schema.text {
                return Err(format!("id {id} belongs to version {version} of subject {subject}"));
            }
            if other.schema.is_same(&schema) {
                schema = Arc::clone(&other.schema);
            }
        }
        self.remove_version(&key);
        let ids = self.note_id(key.0.context(), id);
        ids.uses.insert((id, key.clone()));
        ids.by_guid.extend(schema.guids().map(|guid| (guid, id)));
        for reference in &schema.references {
            let target = (key.0.beside(&reference.subject), reference.version);
            self.referrers.insert((target, key.clone()));
        }
        let entry = VersionEntry { id, is_deleted, schema, written_ms };
        self.subjects.entry(key.0).or_default().insert(key.1, entry);
        Ok(())
    }

    fn note_id(&mut self, context: &str, id: i32) -> &mut ContextIds {
        let ids = self.contexts.entry(context.to_owned()).or_default();
        ids.highest = ids.highest.max(id);
        ids
    }

    fn remove_version(&mut self, key: &VersionKey) {
        let Some(versions) = self.subjects.get_mut(&key.0) else { return };
        let Some(entry) = versions.remove(&key.1) else { return };
        if versions.is_empty() {
            self.subjects.remove(&key.0);
        }
        for reference in &entry.schema.references {
            let target = (key.0.beside(&reference.subject), reference.version);
            self.referrers.remove(&(target, key.clone()));
        }
        if let Some(ids) = self.contexts.get_mut(key.0.context()) {
            ids.uses.remove(&(entry.id, key.clone()));
            if ids.uses(entry.id).next().is_none() {
                entry.schema.guids().for_each(|guid| _ = ids.by_guid.remove(&(guid, entry.id)));
            }
        }
        // Start a new cache of parsed schemas, because the removed version may be registered again with another schema.
        self.parsed = Arc::default();
    }

    pub(super) fn entry(&self, (subject, version): &VersionKey) -> Option<&VersionEntry> {
        self.subjects.get(subject)?.get(version)
    }

    /// The versions that have an id, deleted ones too.
    pub(super) fn uses<'a>(
        &'a self,
        context: &str,
        id: i32,
    ) -> impl Iterator<Item = (&'a VersionKey, &'a VersionEntry)> + use<'a> {
        let keys = self.contexts.get(context).into_iter().flat_map(move |ids| ids.uses(id));
        keys.filter_map(|key| Some((key, self.entry(key)?)))
    }

    /// The versions of a subject, or of all subjects of a context, deleted ones too.
    pub(super) fn versions_in<'a>(
        &'a self,
        scope: &'a Subject,
    ) -> impl Iterator<Item = (VersionKey, &'a VersionEntry)> {
        let reach = if scope.name().is_empty() { usize::MAX } else { 1 };
        let subjects = self.subjects.range(scope..).take(reach);
        subjects.filter(|(subject, _)| scope.covers(subject)).flat_map(|(subject, versions)| {
            versions.iter().map(|(version, entry)| ((subject.clone(), *version), entry))
        })
    }
}

impl ContextIds {
    fn uses(&self, id: i32) -> impl Iterator<Item = &VersionKey> {
        let from = self.uses.range((id, (Subject::default(), i32::MIN))..);
        from.take_while(move |(used, _)| *used == id).map(|(_, key)| key)
    }

    pub(super) fn with_guid(&self, guid: SchemaGuid) -> impl Iterator<Item = i32> {
        self.by_guid.range((guid, i32::MIN)..=(guid, i32::MAX)).map(|(_, id)| *id)
    }
}
