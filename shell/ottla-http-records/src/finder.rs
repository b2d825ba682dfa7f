//! Finds the schema that a stored record names: in the context of its topic, and only for a reader who may see it.
//!
//! Anyone can write any schema id into a topic of their own. So the permission to read a record covers only the schemas of that
//! topic's subjects. Any other schema needs the same permission as fetching it from the registry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use ottla_broker::callers::HttpCaller;
use ottla_config::BrokerConfig;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::started::StartedNode;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_registry::SchemaRegistry;
use ottla_schema::ParsedSchema;
use ottla_schema::registry::{
    Registry, RegistryCode, RegistryError, SchemaGuid, Subject, SubjectVersion,
};
use parking_lot::Mutex;

use crate::context::context_in;

/// The maximum number of subjects of one schema that an event remembers for the permission check.
const SUBJECTS_MAX: usize = 256;
/// The maximum number of parsed schemas that a finder keeps, in addition to the registry's cache.
const RECENT_MAX: usize = 4;
/// The maximum number of schemas that may have been registered in the second since this node last read the registry's topic.
const NEW_IDS_MAX: i32 = 1000;

/// Finds and caches schemas for the duration of one read.
pub struct SchemaFinder {
    registry: Arc<SchemaRegistry>,
    image: Arc<MetadataImage>,
    config: Arc<BrokerConfig>,
    pub reader: SchemaAudience,
    recent: Mutex<Vec<(SchemaAndTopic, OwnedSchema)>>,
    /// Whether this read has made the registry catch up. Binary data often looks like a schema id, and each unknown id would cost a
    /// request. A schema is registered before its records are written, so once is enough.
    has_caught_up: AtomicBool,
    last_key_subject: Mutex<Option<(i32, String, KeySubject)>>,
    /// The lookups that have failed.
    unknown: Mutex<BTreeMap<SchemaAndTopic, HttpError>>,
    used: Mutex<Vec<SchemaOwners>>,
}

/// Says who will see the decoded records, and so which schemas may be used. It matters only on a node with ACLs.
#[derive(Clone)]
pub enum SchemaAudience {
    /// Everyone who may read the topic will see the records.
    Topic,
    Caller(Arc<StartedNode>, HttpCaller),
    /// Readers who are later checked against the result of [`SchemaFinder::take_used`].
    CheckedLater,
}

/// The subjects of a schema that belongs to other topics. The right to describe one of them is enough.
#[derive(Clone)]
pub struct SchemaOwners(Arc<[Subject]>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaName {
    Guid([u8; 16]),
    /// A schema id, and whether it is in a key: the subjects of keys and values may be in different contexts.
    Id(i32, bool),
}

/// The subject of the schema that a key seems to name, from the most likely kind to the least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeySubject {
    /// `TOPIC-key`.
    Own,
    /// The keys of another topic, or a record's name.
    Other,
    OfValues,
    Unknown,
    /// The id is far from all that the registry has assigned, and no import is under way.
    Impossible,
}

/// The name of a schema, and the topic of the record.
type SchemaAndTopic = (SchemaName, String);
/// A parsed schema, and the subjects that it belongs to. The subjects are set only if a reader's permission on them must be
/// checked.
type OwnedSchema = (Arc<ParsedSchema>, Option<SchemaOwners>);

impl SchemaFinder {
    pub(crate) fn new(node: &StartedNode) -> HttpResult<SchemaFinder> {
        Ok(SchemaFinder {
            registry: Arc::clone(node.schemas()?),
            image: node.gateway.image(),
            config: node.gateway.config(),
            reader: SchemaAudience::Topic,
            recent: Mutex::default(),
            has_caught_up: AtomicBool::new(false),
            last_key_subject: Mutex::default(),
            unknown: Mutex::default(),
            used: Mutex::default(),
        })
    }

    pub async fn find(&self, name: SchemaName, topic: &str) -> HttpResult<Arc<ParsedSchema>> {
        let is_wanted = |(own, of): &SchemaAndTopic| *own == name && of == topic;
        let known = self
            .recent
            .lock()
            .iter()
            .find(|(mark, ..)| is_wanted(mark))
            .map(|(_, known)| known.clone());
        let (parsed, owners) = match known {
            Some(known) => known,
            None => Box::pin(self.ask((name, topic.to_owned()))).await?,
        };
        if matches!(self.reader, SchemaAudience::CheckedLater) {
            self.used.lock().extend(owners);
        }
        Ok(parsed)
    }

    /// A version with this schema that the reader may open. That of the subject `TOPIC-PART` comes first.
    pub async fn version_to_show(
        &self,
        name: SchemaName,
        topic: &str,
        part: &str,
    ) -> Option<SubjectVersion> {
        let SchemaAudience::Caller(node, caller) = &self.reader else { return None };
        let own = context_in(&self.image, &self.config, topic).beside(&format!("{topic}-{part}"));
        let choose = |registry: &Registry| {
            let shown = self
                .versions(registry, name, topic)
                .filter(|one| !one.is_deleted && may_see(node, caller, &one.subject));
            Ok(shown.min_by_key(|one| (one.subject != own, one.subject.topic() != topic)))
        };
        self.registry.read_known(choose).await.ok()?
    }

    fn versions<'a>(
        &self,
        registry: &'a Registry,
        name: SchemaName,
        topic: &str,
    ) -> Box<dyn Iterator<Item = SubjectVersion> + 'a> {
        match name {
            SchemaName::Guid(guid) => Box::new(registry.with_guid(SchemaGuid(guid))),
            SchemaName::Id(id, is_key) => {
                let subject = format!("{topic}-{}", if is_key { "key" } else { "value" });
                Box::new(
                    registry.with_id(
                        id,
                        &context_in(&self.image, &self.config, topic).beside(&subject),
                    ),
                )
            }
        }
    }

    /// The schemas of other topics that were found since the last call.
    pub fn take_used(&self) -> Vec<SchemaOwners> {
        std::mem::take(&mut self.used.lock())
    }

    /// Says what the id in a key stands for. An id that no new schema can have costs no request.
    pub(crate) async fn key_subject(&self, id: i32, topic: &str) -> HttpResult<KeySubject> {
        if id <= 0 {
            return Ok(KeySubject::Impossible);
        }
        if let Some((last_id, last_topic, found)) = &*self.last_key_subject.lock()
            && *last_id == id
            && last_topic == topic
        {
            return Ok(*found);
        }
        let own = context_in(&self.image, &self.config, topic).beside(&format!("{topic}-key"));
        let judge = |registry: &Registry| {
            let subjects = registry.with_id(id, &own).map(|version| match version.subject.name() {
                name if name == own.name() => KeySubject::Own,
                name if name.ends_with("-value") => KeySubject::OfValues,
                _ => KeySubject::Other,
            });
            let may_be_new = id <= registry.highest_id(&own).saturating_add(NEW_IDS_MAX);
            Ok(subjects.min().unwrap_or_else(|| {
                if may_be_new || registry.has_import() {
                    KeySubject::Unknown
                } else {
                    KeySubject::Impossible
                }
            }))
        };
        let mut found = self.registry.read_known(judge).await?;
        if found == KeySubject::Unknown && !self.has_caught_up.load(Relaxed) {
            self.catch_up().await?;
            found = self.registry.read_known(judge).await?;
        }
        *self.last_key_subject.lock() = Some((id, topic.to_owned(), found));
        Ok(found)
    }

    /// The schemas that the registry lacks.
    pub(crate) fn missing(&self) -> Vec<SchemaName> {
        self.unknown
            .lock()
            .iter()
            .filter(|(_, error)| error.status == 404)
            .map(|((name, _), _)| *name)
            .collect()
    }

    /// Whether the reader was refused this schema for lack of a permission.
    pub(crate) fn has_refused(&self, name: SchemaName, topic: &str) -> bool {
        self.unknown.lock().get(&(name, topic.to_owned())).is_some_and(|error| error.status == 403)
    }

    async fn catch_up(&self) -> Result<(), RegistryError> {
        Box::pin(self.registry.catch_up()).await?;
        self.has_caught_up.store(true, Relaxed);
        Ok(())
    }

    async fn ask(&self, mark: SchemaAndTopic) -> HttpResult<OwnedSchema> {
        if let Some(error) = self.unknown.lock().get(&mark) {
            return Err(error.clone());
        }
        let choose = |registry: &Registry| self.choose(registry, &mark);
        let finding = async {
            if let Err(error) = self.registry.read_known(|registry| Ok(choose(registry))).await? {
                // One in 256 random keys begins like a schema id.
                let is_impossible = match mark.0 {
                    SchemaName::Id(id, true) => {
                        self.key_subject(id, &mark.1).await? == KeySubject::Impossible
                    }
                    _ => false,
                };
                if is_impossible {
                    return Err(error.into());
                }
                if !self.has_caught_up.load(Relaxed) {
                    self.catch_up().await?;
                }
                self.registry.read_known(|registry| Ok(choose(registry))).await??;
            }
            HttpResult::Ok(self.registry.parsed_version(choose).await?)
        };
        match finding.await {
            Ok(((_, parsed), owners)) => {
                let mut recent = self.recent.lock();
                recent.truncate(RECENT_MAX - 1);
                recent.insert(0, (mark, (Arc::clone(&parsed), owners.clone())));
                Ok((parsed, owners))
            }
            Err(error) => Err(self.unknown.lock().entry(mark).or_insert(error).clone()),
        }
    }

    fn choose(
        &self,
        registry: &Registry,
        (name, topic): &SchemaAndTopic,
    ) -> Result<(SubjectVersion, Option<SchemaOwners>), RegistryError> {
        let shown = match *name {
            SchemaName::Guid(guid) => SchemaGuid(guid).to_string(),
            SchemaName::Id(id, _) => id.to_string(),
        };
        let mut first = None;
        let mut subjects = Vec::new();
        for version in self.versions(registry, *name, topic) {
            let is_allowed = !self.config.has_authorizer()
                || version.subject.topic() == topic
                || matches!(&self.reader, SchemaAudience::Caller(node, caller) if may_see(node, caller, &version.subject));
            if is_allowed {
                return Ok((version, None));
            }
            subjects.extend((subjects.len() < SUBJECTS_MAX).then(|| version.subject.clone()));
            first.get_or_insert(version);
        }
        match (first, &self.reader) {
            (None, _) => Err(RegistryCode::NoSchema.because(format!("Schema {shown} not found"))),
            (Some(first), SchemaAudience::CheckedLater) => {
                Ok((first, Some(SchemaOwners(subjects.into()))))
            }
            (Some(_), _) => Err(RegistryCode::Forbidden.because(format!(
                "the caller may not DESCRIBE the topic of any subject with schema {shown}"
            ))),
        }
    }
}

impl SchemaOwners {
    pub fn admit(&self, node: &StartedNode, caller: &HttpCaller) -> bool {
        self.0.iter().any(|subject| may_see(node, caller, subject))
    }
}

fn may_see(node: &StartedNode, caller: &HttpCaller, subject: &Subject) -> bool {
    node.gateway.may(caller, AclOperation::Describe, (AclResourceType::Topic, subject.topic()))
}
