//! Decides whether a topic accepts a key or a value: its schema must be a version of the right subject, and the payload
//! may have to decode.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use super::naming::record_names;
use super::queries::SubjectVersion;
use super::state::Registry;
use super::stored::{SchemaGuid, StoredSchema};
use super::subject::Subject;
use crate::limits::{MAX_CACHED_SCHEMA_BYTES, MAX_CHECK_STEPS};
use crate::{ParsedSchema, framing};

/// What a topic requires of its keys, or of its values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubjectRule {
    pub is_key: bool,
    pub strategy: SubjectStrategy,
    /// The context of the subjects and the ids.
    pub context: String,
    /// Whether the payload must decode.
    pub decodes: bool,
}

/// The subject name strategy, which says under which subject a record's schema must be registered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubjectStrategy {
    /// The subject is named after the topic, such as `orders-key` or `orders-value`.
    TopicName,
    /// The subject is named after the record type, such as `shop.Order`.
    RecordName,
    /// The subject is named after the topic and the record type, such as `orders-shop.Order`.
    TopicRecordName,
}

/// Why a key or a value is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unfit {
    /// The schema is not registered as the topic requires. This may change once the registry has replayed newer records of
    /// `_schemas`.
    Unregistered(String),
    Malformed(String),
}

/// Checks the keys or the values of one batch. It looks each schema up once.
pub struct SchemaCheck<'a> {
    registry: &'a Registry,
    topic: &'a str,
    rule: &'a SubjectRule,
    seen: BTreeMap<SchemaTag, SeenSchema>,
    /// The memory of the parsed schemas in `seen`.
    held_bytes: usize,
    /// The remaining work budget, in steps, for all further payloads of the batch.
    pub(super) steps: usize,
}

/// The way in which a record names its schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SchemaTag {
    Id(i32),
    Guid(SchemaGuid),
}

struct SeenSchema {
    stored: Arc<StoredSchema>,
    /// Set only if the rule needs the schema itself, and not just its id.
    parsed: Option<Arc<ParsedSchema>>,
    /// The Protobuf message paths for which the schema is already known to be registered under the right subject.
    admitted: BTreeSet<Vec<i32>>,
}

impl<'a> SchemaCheck<'a> {
    pub fn new(registry: &'a Registry, topic: &'a str, rule: &'a SubjectRule) -> Self {
        SchemaCheck {
            registry,
            topic,
            rule,
            seen: BTreeMap::new(),
            held_bytes: 0,
            steps: MAX_CHECK_STEPS,
        }
    }

    /// Checks a key or a value. `header` is the record's header with the guid, if it has one.
    ///
    /// # Errors
    /// The reason for the producer.
    pub fn admit(&mut self, header: Option<&[u8]>, bytes: &[u8]) -> Result<(), Unfit> {
        let malformed = |error: &dyn fmt::Display| Unfit::Malformed(error.to_string());
        let named = match header {
            Some(header) => framing::header_guid(header)
                .map(|(guid, rest)| (SchemaTag::Guid(SchemaGuid(guid)), rest)),
            None => framing::schema_id(bytes).map(|(id, rest)| (SchemaTag::Id(id), rest)),
        };
        let (tag, rest) = named.ok_or_else(|| {
            malformed(&"it names no schema; write it with a serializer of the schema registry")
        })?;
        let SchemaCheck { registry, topic, rule, seen, held_bytes, steps } = self;
        if *held_bytes > MAX_CACHED_SCHEMA_BYTES && !seen.contains_key(&tag) {
            (*seen, *held_bytes) = Default::default();
        }
        let seen = match seen.entry(tag) {
            Entry::Occupied(seen) => seen.into_mut(),
            Entry::Vacant(_) if *steps == 0 => {
                return Err(malformed(&"its batch takes too long to check; send smaller batches"));
            }
            Entry::Vacant(place) => {
                let found = SeenSchema::find(registry, rule, tag)?;
                // Charge each parsed schema against the batch's limits of memory and steps, because a batch may name more schemas
                // than the cache holds, and each of them many times.
                let bytes = found.parsed.as_ref().map_or(0, |parsed| parsed.memory_bytes());
                (*held_bytes, *steps) = (*held_bytes + bytes, steps.saturating_sub(bytes / 8));
                place.insert(found)
            }
        };
        let (path, rest) = match seen.parsed.as_ref().map(|parsed| parsed.format()) {
            Some(format) => {
                framing::message_path(format, rest).map_err(|error| malformed(&error))?
            }
            None => (Vec::new(), rest),
        };
        if !seen.admitted.contains(&path) {
            let subjects = seen.subjects(topic, rule, &path);
            let has_it = |subject: &Subject| {
                let subject = registry.resolve(subject);
                let versions = registry.subjects.get(&subject).into_iter().flatten();
                versions.rev().filter(|(_, entry)| !entry.is_deleted).any(|(_, entry)| match tag {
                    SchemaTag::Id(id) => {
                        entry.id == id && subject.context() == rule.scope().context()
                    }
                    SchemaTag::Guid(guid) => entry.schema.guids().any(|own| own == guid),
                })
            };
            if !subjects.iter().any(has_it) {
                let nameless = || malformed(&"the topic's strategy needs a schema with a name");
                let subject = registry.resolve(subjects.first().ok_or_else(nameless)?);
                return Err(Unfit::Unregistered(format!(
                    "{tag} is not a version of subject '{subject}'; register it there"
                )));
            }
            seen.admitted.insert(path.clone());
        }
        let Some(parsed) = seen.parsed.as_ref().filter(|_| rule.decodes) else { return Ok(()) };
        let decoded =
            parsed.validate_within(&path, if header.is_some() { bytes } else { rest }, steps);
        decoded.map_err(|error| malformed(&format_args!("it does not fit {tag}: {error}")))
    }
}

impl SeenSchema {
    fn find(registry: &Registry, rule: &SubjectRule, tag: SchemaTag) -> Result<SeenSchema, Unfit> {
        let found = match tag {
            SchemaTag::Id(id) => {
                let mut uses = registry.uses(rule.scope().context(), id);
                uses.next().map(|(key, entry)| SubjectVersion::new(key, entry))
            }
            SchemaTag::Guid(guid) => registry.with_guid(guid).next(),
        };
        let found = found.ok_or_else(|| Unfit::Unregistered(format!("{tag} is not registered")))?;
        let parsed = rule.parses().then(|| registry.parsed(&found)).transpose();
        Ok(SeenSchema {
            parsed: parsed.map_err(|error| Unfit::Unregistered(error.message))?,
            admitted: BTreeSet::new(),
            stored: found.schema,
        })
    }

    fn subjects(&self, topic: &str, rule: &SubjectRule, path: &[i32]) -> Vec<Subject> {
        let records =
            || self.parsed.iter().flat_map(|parsed| record_names(&self.stored, parsed, path));
        let names: Vec<_> = match rule.strategy {
            SubjectStrategy::TopicName if rule.is_key => vec![format!("{topic}-key")],
            SubjectStrategy::TopicName => vec![format!("{topic}-value")],
            SubjectStrategy::RecordName => records().collect(),
            SubjectStrategy::TopicRecordName => {
                records().map(|name| format!("{topic}-{name}")).collect()
            }
        };
        names.iter().map(|name| Subject::in_context(&rule.context, name)).collect()
    }
}

impl SubjectRule {
    /// Whether the rule needs the parsed schema, and not just its id.
    pub fn parses(&self) -> bool {
        self.decodes || self.strategy != SubjectStrategy::TopicName
    }

    fn scope(&self) -> Subject {
        Subject::in_context(&self.context, "")
    }
}

impl fmt::Display for SchemaTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaTag::Id(id) => write!(f, "the schema with id {id}"),
            SchemaTag::Guid(guid) => write!(f, "the schema with guid {guid}"),
        }
    }
}
