//! A client of a schema registry, Ottla's or Confluent's.

use std::collections::BTreeSet;

use hyper::Method;
use ottla_schema::limits::MAX_REFERENCES;
use ottla_schema::registry::Subject;
use ottla_schema::{CompatibilityLevel, ParsedSchema, SchemaFormat};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{CommandResult, Failure};

mod access;
mod exchange;

pub use access::{LocalRegistry, RegistryAddress, RegistryClient, RegistryLogin};

/// A schema as the registry returns it. A lookup by id returns no subject, and a lookup by version may return no guid.
#[derive(Debug, Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FetchedSchema {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_type: Option<String>,
    pub references: Vec<NamedVersion>,
    pub schema: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Value>,
}

/// A reference: the name by which a schema imports a version of another subject.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct NamedVersion {
    pub name: String,
    pub subject: String,
    pub version: i32,
}

impl FetchedSchema {
    /// The registry leaves the type out for Avro.
    pub fn type_name(&self) -> &str {
        self.schema_type.as_deref().unwrap_or("AVRO")
    }

    /// Returns the references with their schema context. A reference is in the same context as this schema, unless it names
    /// another.
    fn qualified_references(&self) -> impl DoubleEndedIterator<Item = NamedVersion> {
        let own = Subject::new(self.subject.as_deref().unwrap_or_default());
        let each = self.references.iter().cloned();
        each.map(move |one| NamedVersion { subject: own.beside(&one.subject).to_string(), ..one })
    }
}

impl RegistryClient {
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> CommandResult<T> {
        self.call(Method::GET, path, None).await
    }

    /// Fails with [`Failure::NotFound`] if the registry lacks the subject, the version or the id.
    pub async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> CommandResult<T> {
        let (status, answer) = self
            .exchange(&method, path, &body.map(|body| body.to_string()).unwrap_or_default())
            .await?;
        let foreign = || {
            Failure::Other(format!(
                "{self} answers {method} {path} with status {status}, but not as a schema registry: check --registry"
            ))
        };
        if (200..300).contains(&status) {
            return serde_json::from_slice(&answer).map_err(|_| foreign());
        }
        let error: Value = serde_json::from_slice(&answer).unwrap_or_default();
        match (status, error["message"].as_str()) {
            (401, message) => Err(Failure::Denied(format!(
                "{self} wants a login: {}; {}",
                message.unwrap_or("401"),
                self.login_advice()
            ))),
            (403, message) => {
                Err(Failure::Denied(format!("{self} denies this: {}", message.unwrap_or("403"))))
            }
            (404, Some(message)) if error["error_code"].as_i64() > Some(40400) => {
                Err(Failure::NotFound(message.to_owned()))
            }
            (404, _) | (_, None) => Err(foreign()),
            (_, Some(message)) => Err(Failure::Other(message.to_owned())),
        }
    }

    /// Fetches one version of a subject, or the latest version if none is given.
    pub async fn version(
        &self,
        subject: &str,
        version: Option<i32>,
    ) -> CommandResult<FetchedSchema> {
        let version = version.map_or("latest".to_owned(), |number| number.to_string());
        self.get(&format!("/subjects/{}/versions/{version}", escaped(subject))).await
    }

    /// The version that `SUBJECT@VERSION` names, or the latest one of `SUBJECT`.
    pub async fn named_version(&self, name: &str) -> CommandResult<FetchedSchema> {
        let numbered = name
            .rsplit_once('@')
            .and_then(|(subject, number)| Some((subject, Some(number.parse().ok()?))));
        let (subject, number) = numbered.unwrap_or((name, None));
        let mut found = self.version(subject, number).await?;
        // Prefer the subject name that the registry returned, because it includes the schema context.
        found.subject.get_or_insert_with(|| subject.to_owned());
        Ok(found)
    }

    pub async fn add(
        &self,
        subject: &str,
        schema: &FetchedSchema,
        normalize: bool,
    ) -> CommandResult<FetchedSchema> {
        let path = format!("/subjects/{}", escaped(subject));
        let query = if normalize { "?normalize=true" } else { "" };
        let added: FetchedSchema = self
            .call(Method::POST, &format!("{path}/versions{query}"), Some(json!(schema)))
            .await?;
        match added.version {
            Some(_) => Ok(added),
            // Older registries answer with the id alone.
            None => self.call(Method::POST, &format!("{path}{query}"), Some(json!(schema))).await,
        }
    }

    /// Sets the subject's compatibility level if one is given, and returns the level that is in force.
    pub async fn subject_level(
        &self,
        subject: &str,
        level: Option<CompatibilityLevel>,
    ) -> CommandResult<Value> {
        let path = format!("/config/{}", escaped(subject));
        let Some(level) = level else {
            let answer: Value = self.get(&format!("{path}?defaultToGlobal=true")).await?;
            return Ok(answer["compatibilityLevel"].clone());
        };
        let _: Value =
            self.call(Method::PUT, &path, Some(json!({ "compatibility": level.name() }))).await?;
        Ok(level.name().into())
    }

    /// Fetches all that a schema refers to, and parses it.
    pub async fn parsed(&self, schema: &FetchedSchema) -> CommandResult<ParsedSchema> {
        self.try_parse(schema).await?.map_err(Failure::Other)
    }

    /// The inner error lies in the schema itself, so a retry does not help.
    pub async fn try_parse(
        &self,
        schema: &FetchedSchema,
    ) -> CommandResult<Result<ParsedSchema, String>> {
        let mut texts = Vec::new();
        // Each reference is visited twice: first to fetch it, and again, with its text, after its own references.
        let mut pending: Vec<_> =
            schema.qualified_references().rev().map(|one| (one, None)).collect();
        let mut fetched = BTreeSet::new();
        while let Some((reference, text)) = pending.pop() {
            if let Some(text) = text {
                texts.push((reference.name, text));
            } else if fetched.insert(reference.clone()) {
                if fetched.len() > MAX_REFERENCES {
                    return Ok(Err(format!(
                        "the schema has more than {MAX_REFERENCES} references"
                    )));
                }
                let path = format!(
                    "/subjects/{}/versions/{}?deleted=true",
                    escaped(&reference.subject),
                    reference.version
                );
                let found: FetchedSchema = self.get(&path).await?;
                let found = FetchedSchema { subject: Some(reference.subject.clone()), ..found };
                let further: Vec<_> =
                    found.qualified_references().rev().map(|one| (one, None)).collect();
                pending.push((reference, Some(found.schema)));
                pending.extend(further);
            }
        }
        let Some(format) = SchemaFormat::from_name(schema.type_name()) else {
            return Ok(Err(format!("the schema type {} is not supported", schema.type_name())));
        };
        let texts: Vec<(&str, &str)> =
            texts.iter().map(|(name, text): &(String, String)| (&**name, &**text)).collect();
        Ok(ParsedSchema::parse(format, &schema.schema, &texts)
            .map_err(|error| format!("invalid {format} schema: {error}")))
    }
}

/// Percent-encodes a text for use as one segment of a URL. Subject names may contain slashes and colons.
pub fn escaped(text: &str) -> String {
    let escape = |byte: u8| match byte {
        _ if byte.is_ascii_alphanumeric() || b"-._".contains(&byte) => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(escape).collect()
}

/// Parses a compatibility level.
pub fn level(name: &str) -> Result<CompatibilityLevel, String> {
    CompatibilityLevel::from_name(name).ok_or_else(|| {
        format!("use one of {}", CompatibilityLevel::ALL.map(|level| level.name()).join(", "))
    })
}
