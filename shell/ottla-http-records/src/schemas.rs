//! Finds schemas in the registry: those that stored records name, for decoding, and those that a produce request names, for
//! encoding.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::started::StartedNode;
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_schema::registry::{
    Registry, RegistryCode, RegistryError, SchemaDraft, SoftDeleted, Subject, SubjectVersion,
    VersionChoice,
};
use ottla_schema::{ParsedSchema, SchemaFormat};
use serde_json::json;

use super::finder::{SchemaAudience, SchemaFinder};
use super::room::DecodeBudget;
use crate::context::topic_context;

mod ids;

/// Finds the schemas that the records of one read name.
pub struct RecordSchemas {
    pub finder: SchemaFinder,
    pub(super) rooms: DecodeBudget,
}

impl RecordSchemas {
    /// Creates a finder for the schemas that every reader of a record's topic may see.
    pub fn of(node: &StartedNode) -> HttpResult<RecordSchemas> {
        Ok(RecordSchemas {
            finder: SchemaFinder::new(node)?,
            rooms: DecodeBudget::new(&node.workers),
        })
    }

    pub fn for_audience(mut self, reader: SchemaAudience) -> RecordSchemas {
        self.finder.reader = reader;
        self
    }
}

/// The way in which a request names its schema.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaChoice {
    Id(i32),
    Version(i32),
    Latest,
    /// The schema is registered if it is new.
    Text(String),
}

#[derive(Clone)]
pub struct WriterSchema {
    pub id: i32,
    pub parsed: Arc<ParsedSchema>,
    /// The subject that has the schema, and its version there.
    pub subject: Subject,
    pub version: i32,
}

/// Finds the schemas for the records of one request, each only once. The rights are those of the registry's routes.
pub struct WriterSchemas<'a> {
    call: &'a HttpCall,
    found: BTreeMap<(String, Option<SchemaFormat>, SchemaChoice), HttpResult<WriterSchema>>,
    record_names: BTreeMap<(Option<SchemaFormat>, SchemaChoice), String>,
}

impl<'a> WriterSchemas<'a> {
    pub fn new(call: &'a HttpCall) -> WriterSchemas<'a> {
        WriterSchemas { call, found: BTreeMap::new(), record_names: BTreeMap::new() }
    }

    /// Finds the schema for writing records to a subject. If `format` is given, a schema of another format is rejected.
    pub async fn find(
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
        let reading = registry.read(|known| {
            let version = version_in_any_context(known, &subject, version)?;
            known.parsed(&version).map(|parsed| WriterSchema::new(version, parsed))
        });
        Ok(reading.await?)
    }

    /// The subject itself, or the one that it is an alias of. An alias gives no rights.
    async fn resolve(&self, named: &Subject, operation: AclOperation) -> HttpResult<Subject> {
        self.call.require(operation, AclResourceType::Topic, named.topic())?;
        let subject =
            self.call.node()?.schemas()?.read_known(|registry| Ok(registry.resolve(named))).await?;
        self.call.require(operation, AclResourceType::Topic, subject.topic()).map(|()| subject)
    }

    /// Registers a schema, and returns its version.
    async fn register(
        &self,
        subject: &Subject,
        format: SchemaFormat,
        text: &str,
    ) -> HttpResult<i32> {
        let call = self.call;
        let node = self.call.node()?;
        let draft = serde_json::from_value(json!({"schema": text, "schemaType": format.name()}));
        let draft: SchemaDraft = draft.map_err(|error| HttpError::new(422, error.to_string()))?;
        let _place = node.schemas()?.place_of(format!("{:?}", call.caller)).await?;
        let (found, has_written) =
            node.schemas()?.write(|registry| registry.register(subject, &draft, false)).await?;
        if has_written {
            let api = format!("{} {}", call.head.method, call.pattern);
            let resource = format!("Subject:{subject}");
            node.gateway.report_change(&call.caller, &[("api", &api), ("resource", &resource)]);
        }
        Ok(found.version)
    }
}

/// Like the registry's route, this also finds a subject that exists in exactly one other context. A subject in another context is
/// never reported as missing, because its records would then be stored as plain JSON.
fn version_in_any_context(
    known: &Registry,
    subject: &Subject,
    choice: VersionChoice,
) -> Result<SubjectVersion, RegistryError> {
    let found = known.version(&known.in_any_context(subject), choice, SoftDeleted::Hidden);
    found.map_err(|error| match known.namesakes(subject).first() {
        Some(other) if error.code == RegistryCode::NoSubject => {
            RegistryCode::Malformed.because(format!(
                "the subject {subject} does not exist, but {other} does; send the subject that you mean, or the type JSON"
            ))
        }
        _ => error,
    })
}

/// Parses a schema text from a request. Such a schema has no references.
pub async fn parse(call: &HttpCall, format: SchemaFormat, text: &str) -> HttpResult<ParsedSchema> {
    let registry = call.node()?.schemas()?;
    let _place = registry.place_of(format!("{:?}", call.caller)).await?;
    let parsed = registry.read(|known| known.parse_alone(format, text)).await;
    parsed.map_err(|error| match error.code {
        RegistryCode::InvalidSchema => HttpError::new(42205, error.message),
        _ => error.into(),
    })
}
