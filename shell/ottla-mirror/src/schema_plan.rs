//! Decides which records the target's registry needs, so that each copy decodes as its original does.
//!
//! Records name their schema by its id, and the mirror changes no record. So a schema keeps its id and its version, and
//! the plan never replaces one that the target has.
//!
//! The source and the target are the mirror's two clusters, and a copy is a mirrored topic or record in the target.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::copying::schemas::NamedSchema;
use ottla_protocol::Str;
use ottla_schema::CompatibilityLevel;
use ottla_schema::registry::{
    Registry, RegistryRecord, SchemaGuid, SoftDeleted, StoredSchema, Subject, SubjectVersion,
};
use ottla_trees::{CollectTree, IndirectSort};
use serde::Deserialize;
use serde_json::Value;

use crate::options::{MirrorOptions, SCHEMAS};

/// The content of one side's `_schemas`.
pub(crate) struct SchemaTable {
    registry: Registry,
    /// The last record of each key. The mirror copies these records, so that fields that Ottla does not know are preserved.
    records: BTreeMap<SchemaRecordKey, RegistryRecord>,
    /// The ids that versions have or had, in any context.
    ids: BTreeSet<i32>,
}

/// Describes the mirrored topics, which determine the schemas that the target needs.
#[derive(Default)]
pub(crate) struct SchemaUsers {
    /// The source's topics that are copied.
    pub(crate) topics: BTreeSet<Str>,
    /// The schemas that their records name.
    pub(crate) named: BTreeSet<NamedSchema>,
    /// This is a one-off mirror, so no mirror in the other direction undoes its changes.
    pub(crate) is_migration: bool,
}

#[derive(Deserialize)]
struct SchemaRecordValue {
    id: i32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(default)]
struct SchemaRecordKey {
    keytype: String,
    #[serde(alias = "context")]
    subject: Option<String>,
    version: i32,
}

/// The difference between two registries.
#[derive(Default)]
pub(crate) struct SchemaPlan {
    /// The records to append to the target.
    pub(crate) records: Vec<RegistryRecord>,
    /// For each subject, by its name in the target: the number of its versions, and the number of registry records that the target
    /// lacks.
    pub(crate) subjects: BTreeMap<Subject, (usize, usize)>,
    /// The subjects of topics that are not copied.
    pub(crate) left_out: Vec<Subject>,
    pub(crate) conflicts: Vec<SchemaConflict>,
}

/// A version that cannot have its id or its number in the target.
pub(crate) struct SchemaConflict {
    pub(crate) subject: Subject,
    /// The only topic that the conflict affects, if the subject's name identifies a topic.
    pub(crate) topic: Option<String>,
    pub(crate) reason: String,
}

/// A version of the source, and its place in the target.
pub(crate) struct WantedVersion {
    original: SubjectVersion,
    subject: Subject,
    /// Whether topics other than the subject's own topic need this version.
    is_referred_to: bool,
    /// The target must serve it again if it was soft-deleted there. Two mirrors in opposite directions both see a subject, and one
    /// would revive what the other deletes. So a continuous mirror revives only the subjects of its own topics.
    is_revived: bool,
}

impl Default for SchemaTable {
    fn default() -> SchemaTable {
        let registry = Registry::new(CompatibilityLevel::Backward);
        SchemaTable { registry, records: BTreeMap::new(), ids: BTreeSet::new() }
    }
}

impl SchemaTable {
    /// Applies the next record of the topic. The error says why registries skip it.
    pub(crate) fn replay(&mut self, record: RegistryRecord) -> Result<(), String> {
        self.registry.replay(&record.key, record.value.as_deref())?;
        let Ok(mut key) = serde_json::from_slice::<SchemaRecordKey>(&record.key) else {
            return Ok(());
        };
        key.subject = key.subject.map(|name| Subject::new(&name).to_string());
        if let Some(value) = record.value.as_deref().filter(|_| key.keytype == SCHEMA) {
            self.ids.extend(serde_json::from_slice(value).map(|one: SchemaRecordValue| one.id));
        }
        match record.value {
            Some(_) => self.records.insert(key, record),
            // Other registries write NOOP records without a value, which can be ignored. Ottla's NOOP record has a value with the
            // ids of deleted schemas.
            None if key.keytype == NOOP => None,
            None => self.records.remove(&key),
        };
        Ok(())
    }

    pub(crate) fn has(&self, named: NamedSchema) -> bool {
        match named {
            NamedSchema::Id(id) => self.ids.contains(&id),
            NamedSchema::Guid(guid) => self.registry.with_guid(SchemaGuid(guid)).next().is_some(),
        }
    }

    /// The versions that a record's schema identifier may refer to. There can be several, because each context has its own ids.
    fn versions_named(&self, named: NamedSchema) -> Vec<SubjectVersion> {
        match named {
            NamedSchema::Guid(guid) => self.registry.with_guid(SchemaGuid(guid)).collect(),
            NamedSchema::Id(id) => self.versions().filter(|one| one.id == id).collect(),
        }
    }

    fn versions(&self) -> impl Iterator<Item = SubjectVersion> {
        let subjects = self.registry.subjects(":*:", SoftDeleted::Included).into_iter();
        subjects.flat_map(|one| self.registry.versions(&one, SoftDeleted::Included)).flatten()
    }

    fn record(&self, keytype: &str, subject: &str, version: i32) -> Option<&RegistryRecord> {
        let keytype = keytype.to_owned();
        let subject = Some(subject.to_owned());
        self.records.get(&SchemaRecordKey { keytype, subject, version })
    }

    /// The versions that the records of the copies may need, and the subjects that are left out.
    pub(crate) fn wanted(
        &self,
        options: &MirrorOptions,
        users: &SchemaUsers,
    ) -> (Vec<WantedVersion>, Vec<Subject>) {
        let copied = &users.topics;
        let all = self.versions().map(|one| ((one.subject.clone(), one.version), one));
        let all = all.collect_map();
        let mut wanted = BTreeMap::new();
        let mut left_out = BTreeSet::new();
        let mut unfollowed = Vec::new();
        let mut referred = BTreeSet::new();
        for original in all.values() {
            let Some(subject) = place(&original.subject, options, copied) else {
                left_out.insert(original.subject.clone());
                continue;
            };
            wanted.insert((subject, original.version), original);
            unfollowed.push(original);
        }
        let placed = unfollowed.iter().map(|one| (&one.subject, one.version)).collect_set();
        for named in &users.named {
            let versions = self.versions_named(*named);
            if versions.iter().any(|one| placed.contains(&(&one.subject, one.version))) {
                continue;
            }
            // One subject is enough to decode the records, and it keeps its name.
            let first = versions.iter().min_by_key(|one| (one.subject.context(), one.is_deleted));
            let key = first.map(|one| (one.subject.clone(), one.version));
            if let Some((key, original)) = key.and_then(|key| all.get_key_value(&key)) {
                left_out.remove(&key.0);
                referred.insert(key.clone());
                wanted.insert(key.clone(), original);
                unfollowed.push(original);
            }
        }
        // A reference is a part of its schema, so the referred version keeps its name.
        while let Some(one) = unfollowed.pop() {
            for reference in &one.schema.references {
                let key = (one.subject.beside(&reference.subject), reference.version);
                if let Some(original) = all.get(&key).filter(|_| referred.insert(key.clone())) {
                    left_out.remove(&key.0);
                    wanted.insert(key, original);
                    unfollowed.push(original);
                }
            }
        }
        let version = |(key, original): ((Subject, i32), &SubjectVersion)| WantedVersion {
            original: original.clone(),
            is_referred_to: referred.contains(&key),
            is_revived: users.is_migration
                || topic_of(&original.subject).is_some_and(|one| copied.contains(one)),
            subject: key.0,
        };
        let mut wanted = Vec::from_iter(wanted.into_iter().map(version));
        wanted.indirect_sort_by_key(|one| one.original.id);
        (wanted, Vec::from_iter(left_out))
    }
}

/// The name of a subject in the target, if it is copied.
fn place(subject: &Subject, options: &MirrorOptions, copied: &BTreeSet<Str>) -> Option<Subject> {
    let topic = topic_of(subject);
    let prefix = &options.prefix;
    match topic {
        // Add the prefix only to subjects of topics that are really copied. Two mirrors in opposite directions would otherwise keep
        // adding prefixes to each other's subjects.
        Some(topic) if !prefix.is_empty() => copied.contains(topic).then(|| {
            Subject::in_context(subject.context(), &format!("{prefix}{}", subject.name()))
        }),
        Some(topic) if !options.topics.has(topic) && !options.topics.has(SCHEMAS) => None,
        // A subject that is not named after a topic may be used by any topic.
        _ => Some(subject.clone()),
    }
}

fn topic_of(subject: &Subject) -> Option<&str> {
    Some(subject.topic()).filter(|topic| *topic != subject.name())
}

impl SchemaPlan {
    pub(crate) fn new(
        source: &SchemaTable,
        wanted: &[WantedVersion],
        target: &SchemaTable,
    ) -> Self {
        let mut plan = SchemaPlan::default();
        let present = Vec::from_iter(target.versions());
        let by_id = present.iter().map(|one| ((one.subject.context(), one.id), one));
        let by_name = present.iter().map(|one| ((&one.subject, one.version), one));
        let by_id = by_id.collect_map();
        let by_name = by_name.collect_map();
        let clash = |one: &WantedVersion| {
            let id = one.original.id;
            let version = one.original.version;
            let holder = by_id.get(&(one.subject.context(), id)).copied();
            conflict(one, holder, by_name.get(&(&one.subject, version)).copied())
        };
        plan.conflicts = wanted.iter().filter_map(clash).collect();
        let refused = plan.conflicts.iter().map(|one| one.subject.clone()).collect_set();
        if plan.conflicts.iter().any(|one| one.topic.is_none()) {
            return plan;
        }
        if present.is_empty() && !wanted.is_empty() {
            plan.add_general_settings(source, target);
        }
        let mut contexts = BTreeSet::new();
        for one in wanted.iter().filter(|one| !refused.contains(&one.subject)) {
            let before = plan.records.len();
            let context = one.subject.context();
            if contexts.insert(context) && target.record(CONTEXT, context, 0).is_none() {
                plan.records.extend(source.record(CONTEXT, context, 0).cloned());
            }
            let known = by_name.get(&(&one.subject, one.original.version)).copied();
            plan.add_version(one, known, (source, target));
            let counts = plan.subjects.entry(one.subject.clone()).or_default();
            *counts = (counts.0 + 1, counts.1 + plan.records.len() - before);
        }
        plan
    }

    /// An empty registry also gets the default compatibility, and the ids that deleted schemas have used.
    fn add_general_settings(&mut self, source: &SchemaTable, target: &SchemaTable) {
        for (key, record) in &source.records {
            let is_general = Subject::new(key.subject.as_deref().unwrap_or("")).name().is_empty();
            if [CONFIG, NOOP].contains(&&*key.keytype) && is_general {
                self.records.extend((!target.records.contains_key(key)).then(|| record.clone()));
            }
        }
    }

    fn add_version(
        &mut self,
        WantedVersion { original, subject, is_revived, .. }: &WantedVersion,
        known: Option<&SubjectVersion>,
        (source, target): (&SchemaTable, &SchemaTable),
    ) {
        let name = Value::from(subject.as_str());
        let version = original.version;
        let renamed = ("subject", name.clone());
        let is_first = !self.subjects.contains_key(subject);
        let revives =
            *is_revived && !original.is_deleted && known.is_some_and(|one| one.is_deleted);
        if is_first
            && (known.is_none() || revives)
            && target.record(CONFIG, subject.as_str(), 0).is_none()
        {
            let key = format!(r#"{{"keytype":"{CONFIG}","subject":{name},"magic":0}}"#);
            let settings = source.record(CONFIG, original.subject.as_str(), 0);
            self.records.extend(settings.map(|one| edited(key.into(), one, [renamed.clone()])));
        }
        let deleted = ("deleted", Value::from(original.is_deleted));
        match known {
            None => {
                // Compaction compares keys byte by byte, so the key must be formatted exactly as all registries format it.
                let key = format!(
                    r#"{{"keytype":"{SCHEMA}","subject":{name},"version":{version},"magic":1}}"#
                );
                let record = source.record(SCHEMA, original.subject.as_str(), version);
                self.records.extend(record.map(|one| edited(key.into(), one, [renamed, deleted])));
            }
            // A soft-deleted version still decodes its records.
            Some(known) if revives || original.is_deleted && !known.is_deleted => {
                let record = target.record(SCHEMA, subject.as_str(), version);
                self.records.extend(record.map(|one| edited(one.key.clone(), one, [deleted])));
            }
            Some(_) => {}
        }
    }
}

/// Compares a version with the one that has its id in the target, and with the one that has its name and number there.
fn conflict(
    wanted: &WantedVersion,
    holder: Option<&SubjectVersion>,
    namesake: Option<&SubjectVersion>,
) -> Option<SchemaConflict> {
    let SubjectVersion { id, version, schema, subject: name, .. } = &wanted.original;
    let (other, fault) = match (holder, namesake) {
        (Some(other), _) if !is_same(&other.schema, schema) => {
            let SubjectVersion { version, subject, .. } = other;
            (other, format!("that id names another schema: version {version} of \"{subject}\""))
        }
        (_, Some(other)) if other.id != *id => {
            (other, format!("version {version} of \"{}\" has id {}", other.subject, other.id))
        }
        _ => return None,
    };
    let reason = format!(
        "version {version} of schema \"{name}\" has id {id}, but in the target {fault}. If no record needs that \
         one, delete \"{}\" there permanently. Otherwise let the readers of the copies use the source's registry, \
         and copy with --no-schemas (ottla.mirror.schemas=false)",
        other.subject,
    );
    let topic = topic_of(name).filter(|_| !wanted.is_referred_to).map(str::to_owned);
    Some(SchemaConflict { subject: wanted.subject.clone(), topic, reason })
}

/// Whether two schemas are identical. A registry rejects a second text for an id, so even the whitespace must agree.
fn is_same(one: &StoredSchema, other: &StoredSchema) -> bool {
    (&one.schema_type, &one.text, &one.references, &one.rules)
        == (&other.schema_type, &other.text, &other.references, &other.rules)
}

/// The record under this key, with some fields of its value changed.
fn edited<const N: usize>(
    key: Vec<u8>,
    record: &RegistryRecord,
    fields: [(&str, Value); N],
) -> RegistryRecord {
    let parsed = record.value.as_deref().and_then(|bytes| serde_json::from_slice(bytes).ok());
    let value = match parsed {
        Some(Value::Object(mut all))
            if fields.iter().any(|(at, new)| all.get(*at) != Some(new)) =>
        {
            all.extend(fields.map(|(name, new)| (name.to_owned(), new)));
            Some(Value::Object(all).to_string().into_bytes())
        }
        _ => record.value.clone(),
    };
    RegistryRecord { key, value }
}

const SCHEMA: &str = "SCHEMA";
const CONFIG: &str = "CONFIG";
const CONTEXT: &str = "CONTEXT";
const NOOP: &str = "NOOP";
