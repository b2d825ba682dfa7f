//! The schemas of records, from the registry.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_schema::registry::{SchemaDraft, Subject, VersionChoice};
use ottla_schema::{ParsedSchema, SchemaFormat};
use serde_json::json;

use super::finder::{SchemaAudience, SchemaFinder};
use super::room::DecodeRooms;
use crate::call::HttpCall;
use crate::error::{HttpError, HttpResult};
use crate::schemas::context::topic_context;
use crate::started::StartedNode;

mod ids;

/// Finds the schemas that the records of one read name.
pub(crate) struct RecordSchemas {
    pub(crate) finder: SchemaFinder,
    pub(super) rooms: DecodeRooms,
}

impl RecordSchemas {
    /// It finds the schemas that every reader of a record's topic may see.
    pub(crate) fn of(node: &StartedNode) -> HttpResult<RecordSchemas> {
        Ok(RecordSchemas {
            finder: SchemaFinder::new(node)?,
            rooms: DecodeRooms::new(&node.workers),
        })
    }

    pub(crate) fn for_audience(mut self, reader: SchemaAudience) -> RecordSchemas {
        self.finder.reader = reader;
        self
    }
}

/// The way in which a request names its schema.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SchemaChoice {
    Id(i32),
    Version(i32),
    Latest,
    /// The schema is registered if it is new.
    Text(String),
}

#[derive(Clone)]
pub(crate) struct WriterSchema {
    pub(crate) id: i32,
    pub(crate) parsed: Arc<ParsedSchema>,
    /// The subject that has the schema, and its version there.
    pub(crate) subject: Subject,
    pub(crate) version: i32,
}

/// Finds the schemas for the records of one request, each only once. The rights are those of the registry's routes.
pub(crate) struct WriterSchemas<'a> {
    call: &'a HttpCall,
    found: BTreeMap<(String, Option<SchemaFormat>, SchemaChoice), HttpResult<WriterSchema>>,
    record_names: BTreeMap<(Option<SchemaFormat>, SchemaChoice), String>,
}

impl<'a> WriterSchemas<'a> {
    pub(crate) fn new(call: &'a HttpCall) -> WriterSchemas<'a> {
        WriterSchemas { call, found: BTreeMap::new(), record_names: BTreeMap::new() }
    }

    /// With a `format`, a schema of another one is refused.
    pub(crate) async fn find(
        &mut self,
        subject: &str,
        format: Option<SchemaFormat>,
        choice: SchemaChoice,
    ) -> HttpResult<WriterSchema> {
        let key = (subject.to_owned(), format, choice);
        if let Some(found) = self.found.get(&key) {
            return found.clone();
        }
        let named = topic_context(self.call.node()?, self.call.parameter("topic")).beside(subject);
        let found =
            Box::pin(self.ask(&named, format, &key.2)).await.and_then(|schema| {
                match format.filter(|wanted| *wanted != schema.parsed.format()) {
                    Some(wanted) => Err(HttpError::new(
                        42205,
                        format!("schema {} is {}, not {wanted}", schema.id, schema.parsed.format()),
                    )),
                    None => Ok(schema),
                }
            });
        self.found.entry(key).or_insert(found).clone()
    }

    async fn ask(
        &self,
        named: &Subject,
        format: Option<SchemaFormat>,
        choice: &SchemaChoice,
    ) -> HttpResult<WriterSchema> {
        let registry = self.call.node()?.schemas()?;
        let (subject, version) = match choice {
            SchemaChoice::Id(id) => return self.with_id(*id, named).await,
            SchemaChoice::Version(number) => {
                (self.resolve(named, AclOperation::Describe).await?, VersionChoice::Number(*number))
            }
            SchemaChoice::Latest => {
                (self.resolve(named, AclOperation::Describe).await?, VersionChoice::Latest)
            }
            SchemaChoice::Text(text) => {
                let format =
                    format.ok_or_else(|| HttpError::new(400, "a schema needs its type"))?;
                let subject = self.resolve(named, AclOperation::Write).await?;
                let number = self.register(&subject, format, text).await?;
                (subject, VersionChoice::Number(number))
            }
        };
        let (version, parsed) = registry.version(&subject, version).await?;
        Ok(WriterSchema::new(version, parsed))
    }

    /// The subject itself, or the one that it is an alias of. An alias gives no rights.
    async fn resolve(&self, named: &Subject, operation: AclOperation) -> HttpResult<Subject> {
        self.call.require(operation, AclResourceType::Topic, named.topic())?;
        let subject =
            self.call.node()?.schemas()?.read_known(|registry| Ok(registry.resolve(named))).await?;
        self.call.require(operation, AclResourceType::Topic, subject.topic()).map(|()| subject)
    }

    /// Returns the version.
    async fn register(
        &self,
        subject: &Subject,
        format: SchemaFormat,
        text: &str,
    ) -> HttpResult<i32> {
        let (call, node) = (self.call, self.call.node()?);
        let draft = serde_json::from_value(json!({"schema": text, "schemaType": format.name()}));
        let draft: SchemaDraft = draft.map_err(|error| HttpError::new(422, error.to_string()))?;
        let (found, has_written) =
            node.schemas()?.write(|registry| registry.register(subject, &draft, false)).await?;
        if has_written {
            let (api, resource) =
                (format!("{} {}", call.head.method, call.pattern), format!("Subject:{subject}"));
            node.gateway.report_change(&call.caller, &[("api", &api), ("resource", &resource)]);
        }
        Ok(found.version)
    }
}

/// A schema of a request, which has no references. Call it inside a turn.
pub(crate) fn parse(format: SchemaFormat, text: &str) -> HttpResult<ParsedSchema> {
    let wrong = |fault: String| HttpError::new(42205, format!("the schema is wrong: {fault}"));
    ottla_env::contained(|| ParsedSchema::parse(format, text, &[]))
        .map_err(|panicked| wrong(panicked.to_string()))?
        .map_err(|error| wrong(error.to_string()))
}
