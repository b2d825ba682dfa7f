//! Schemas in the form in which responses present them.

use ottla_http::answer::{self, HttpResponse};
use ottla_http::error::HttpResult;
use ottla_schema::registry::{ContractMetadata, ContractRules, SchemaReference, SubjectVersion};
use serde::{Serialize, Serializer};

pub(super) const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// A version, with its text in the form that the request asks for.
pub(super) struct SchemaResponse {
    pub(super) of: SubjectVersion,
    text: Option<String>,
    /// Whether the subjects of the references are written with their context.
    is_qualified: bool,
    pub(super) scope: ResponseScope,
    pub(super) max_id: Option<i32>,
    pub(super) aliases: Vec<String>,
}

/// What the request asked for, which decides the fields of the response.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ResponseScope {
    Version,
    /// A schema id. The response names one of the versions that have it.
    Id,
    Guid,
}

impl SchemaResponse {
    pub(super) fn new(of: SubjectVersion) -> Self {
        let scope = ResponseScope::Version;
        let aliases = Vec::new();
        SchemaResponse { of, text: None, is_qualified: false, scope, max_id: None, aliases }
    }

    pub(super) fn in_form(self, text: Option<String>, is_qualified: bool) -> Self {
        SchemaResponse { text, is_qualified, ..self }
    }

    pub(super) fn text(&self) -> &str {
        self.text.as_deref().unwrap_or(&self.of.schema.text)
    }

    pub(super) fn text_only(&self) -> HttpResponse {
        answer::whole(MEDIA_TYPE, self.text().to_owned())
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ResponseFields<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<i32>,
    guid: String,
    schema_type: &'a str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    references: Vec<SchemaReference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<&'a ContractMetadata>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<&'a ContractRules>,
    schema: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    max_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ts: Option<i64>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    aliases: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
}

impl Serialize for SchemaResponse {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let version = (self.scope != ResponseScope::Guid).then_some(&self.of);
        let schema = &self.of.schema;
        let mut references = schema.references.clone();
        for reference in references.iter_mut().filter(|_| self.is_qualified) {
            reference.subject = self.of.subject.beside(&reference.subject).to_string();
        }
        let fields = ResponseFields {
            subject: version.map(|one| one.subject.as_str()),
            version: version.map(|one| one.version),
            id: (self.scope == ResponseScope::Version).then_some(self.of.id),
            guid: schema.guid.to_string(),
            schema_type: &schema.schema_type,
            references,
            metadata: schema.metadata.as_deref(),
            rule_set: schema.rules.as_deref(),
            schema: self.text(),
            max_id: self.max_id,
            ts: version.and_then(|one| one.written_ms),
            aliases: &self.aliases,
            deleted: version.and_then(|one| one.is_deleted.then_some(true)),
        };
        fields.serialize(to)
    }
}

pub(super) fn show(value: &impl Serialize) -> HttpResult<HttpResponse> {
    answer::json(MEDIA_TYPE, value)
}
