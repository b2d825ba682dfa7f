//! Finds the subject of a schema that a request names by its id, or by the name of its record.

use std::sync::Arc;

use ottla_http::error::{HttpError, HttpResult};
use ottla_protocol::acl::{AclOperation, AclResourceType};
use ottla_schema::registry::{
    Registry, RegistryCode, SoftDeleted, Subject, SubjectVersion, VersionChoice,
};
use ottla_schema::{ParsedSchema, SchemaFormat};

use super::{SchemaChoice, WriterSchema, WriterSchemas, parse};
use crate::naming;

impl WriterSchemas<'_> {
    /// Returns the record name that the strategies RECORD_NAME and TOPIC_RECORD_NAME put into the subject. A schema id is looked up
    /// in the context of the subject `named`.
    pub async fn record_name(
        &mut self,
        named: &str,
        format: Option<SchemaFormat>,
        choice: &SchemaChoice,
    ) -> HttpResult<String> {
        let key = (format, choice.clone());
        if let Some(name) = self.record_names.get(&key) {
            return Ok(name.clone());
        }
        let parsed = match (choice, format) {
            (SchemaChoice::Id(id), _) => self.any_with_id(*id, &Subject::new(named)).await?.parsed,
            (SchemaChoice::Text(text), Some(format)) => {
                Arc::new(parse(self.call, format, text).await?)
            }
            _ => {
                let text = "this subject_name_strategy needs schema_id, or schema with its type";
                return Err(HttpError::new(400, text));
            }
        };
        let nameless = || HttpError::new(400, "the schema has no name; send the subject itself");
        let name = naming::record_name(&parsed).ok_or_else(nameless)?;
        Ok(self.record_names.entry(key).or_insert(name).clone())
    }

    /// Finds the schema with this id for writing to the subject `named`. Consumers of a subject expect its schemas, so an id of
    /// another subject is rejected, unless `named` has no schemas, or the other subject is named after the record type.
    pub(super) async fn with_id(&self, id: i32, named: &Subject) -> HttpResult<WriterSchema> {
        let any = self.any_with_id(id, named).await?;
        let registry = self.call.node()?.schemas()?;
        if any.subject.name() == named.name() {
            return Ok(any);
        }
        let own = registry.read_known(|registry| {
            let subject = registry.resolve(named);
            let record = || naming::record_name(&any.parsed);
            let latest = registry.version(&subject, VersionChoice::Latest, SoftDeleted::Hidden);
            let own = latest.as_ref().ok().filter(|latest| latest.id == id).cloned();
            let own = own.or_else(|| among(registry, id, &subject, &[subject.name()]));
            let by_record = || {
                let record = record()?;
                let topic = self.call.parameter("topic");
                among(registry, id, &subject, &[&record, &format!("{topic}-{record}")])
            };
            match own.or_else(by_record) {
                None if latest.is_ok() && self.is_visible(&subject) => {
                    Err(RegistryCode::NoSchema.because(String::new()))
                }
                own => Ok(own),
            }
        });
        match own.await.map_err(HttpError::from) {
            Ok(Some(own)) if self.is_visible(&own.subject) => {
                Ok(WriterSchema::new(own, any.parsed))
            }
            Ok(_) => {
                self.call
                    .warn(format!("schema {id} is of the subject {}, not {named}", any.subject));
                Ok(any)
            }
            Err(error) if error.status.is_server_error() => Err(error),
            Err(_) => {
                let advice = "register it there, or send the id of one of its versions";
                Err(HttpError::new(
                    42207,
                    format!("the subject {named} has no schema {id}; {advice}"),
                ))
            }
        }
    }

    async fn any_with_id(&self, id: i32, hint: &Subject) -> HttpResult<WriterSchema> {
        let registry = self.call.node()?.schemas()?;
        let (version, parsed) = registry.schema_by_id(id, hint, |one| self.is_visible(one)).await?;
        Ok(WriterSchema::new(version, parsed))
    }

    fn is_visible(&self, subject: &Subject) -> bool {
        self.call.may(AclOperation::Describe, AclResourceType::Topic, subject.topic())
    }
}

impl WriterSchema {
    pub(super) fn new(version: SubjectVersion, parsed: Arc<ParsedSchema>) -> WriterSchema {
        let SubjectVersion { id, subject, version, .. } = version;
        WriterSchema { id, parsed, subject, version }
    }
}

/// The version with an id in a subject that has one of these names.
fn among(registry: &Registry, id: i32, hint: &Subject, names: &[&str]) -> Option<SubjectVersion> {
    registry.with_id(id, hint).find(|one| names.contains(&one.subject.name()))
}
