//! Schemas as the answers show them.

use ottla_schema::registry::{
    ContractMetadata, ContractRules, Registry, RegistryError, SchemaReference, SubjectVersion,
};
use serde::{Serialize, Serializer};

use crate::answer::{self, HttpResponse};
use crate::error::{HttpError, HttpResult};

pub(super) const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// A version, with its text in the form that the request asks for.
pub(super) struct ShownSchema {
    pub(super) of: SubjectVersion,
    serialized: Option<String>,
    /// False in an answer about an id, which may belong to several subjects.
    names_version: bool,
}

impl ShownSchema {
    pub(super) fn new(
        registry: &Registry,
        of: SubjectVersion,
        is_serialized: bool,
    ) -> Result<Self, RegistryError> {
        let is_serialized = is_serialized && &*of.schema.schema_type == "PROTOBUF";
        let serialized = if is_serialized { registry.parsed(&of)?.serialized() } else { None };
        Ok(ShownSchema { of, serialized, names_version: true })
    }

    pub(super) fn without_version(self) -> Self {
        ShownSchema { names_version: false, ..self }
    }

    pub(super) fn text(&self) -> &str {
        self.serialized.as_deref().unwrap_or(&self.of.schema.text)
    }

    pub(super) fn text_alone(&self) -> HttpResponse {
        answer::whole(MEDIA_TYPE, self.text().to_owned())
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ShownFields<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<i32>,
    guid: String,
    schema_type: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    references: &'a [SchemaReference],
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<&'a ContractMetadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<&'a ContractRules>,
    schema: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
}

impl Serialize for ShownSchema {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let (version, schema) = (self.names_version.then_some(&self.of), &self.of.schema);
        let fields = ShownFields {
            subject: version.map(|one| one.subject.as_str()),
            version: version.map(|one| one.version),
            id: version.map(|one| one.id),
            guid: schema.guid.to_string(),
            schema_type: &schema.schema_type,
            references: &schema.references,
            metadata: schema.metadata.as_deref(),
            rule_set: schema.rules.as_deref(),
            schema: self.text(),
            deleted: version.and_then(|one| one.is_deleted.then_some(true)),
        };
        fields.serialize(to)
    }
}

pub(super) fn show(value: &impl Serialize) -> HttpResult<HttpResponse> {
    answer::json(MEDIA_TYPE, value)
}

impl From<RegistryError> for HttpError {
    fn from(error: RegistryError) -> HttpError {
        // Status 503 makes clients retry, and tells them that the request was not wrong.
        let code = if error.code.status() >= 500 { 50301 } else { error.code as u32 };
        HttpError::new(code, error.message)
    }
}
