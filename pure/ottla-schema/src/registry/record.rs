//! The records of `_schemas`. Compaction compares the bytes of keys, so the order of their fields matters.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

use super::contract::{ContractMetadata, ContractRules, or_default};
use super::settings::SubjectSettings;
use super::stored::{SchemaGuid, SchemaReference, StoredSchema};
use super::subject::Subject;

/// The `_schemas` records that carry out a change, and the reply for the client. The records must be appended together, directly
/// after those that were replayed.
#[derive(Debug)]
pub struct RegistryChange<T> {
    pub records: Vec<RegistryRecord>,
    pub reply: T,
}

/// A record of the topic. One without a value deletes its key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegistryRecord {
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

/// The meaning of a record's key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EntryKey {
    Schema(Subject, i32),
    Settings(Subject),
    Mode(Subject),
    DeleteSubject(Subject),
    ClearSubject(Subject),
    Context(String),
    /// A record that only Ottla writes. It stores the highest assigned schema id of each context in which that id's schema has been
    /// deleted.
    HighestIds,
}

/// The key of Ottla's `HighestIds` record. Other registries skip it as a NOOP. Its extra space makes it differ from their own NOOP
/// key, so that compaction does not replace it with one of theirs.
const HIGHEST_IDS: &[u8] = br#"{"keytype":"NOOP", "magic":0}"#;
pub(super) const TENANT: &str = "default";
const AVRO: &str = "AVRO";

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct KeyJson<'a> {
    #[serde(borrow)]
    keytype: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<Cow<'a, str>>,
    magic: i32,
}

impl EntryKey {
    /// `None` for a key that means nothing to this registry.
    pub(super) fn read(bytes: &[u8]) -> serde_json::Result<Option<EntryKey>> {
        let key: KeyJson<'_> = serde_json::from_slice(bytes)?;
        let subject = Subject::new(key.subject.as_deref().unwrap_or_default());
        Ok(match &*key.keytype {
            "SCHEMA" => key.version.map(|version| EntryKey::Schema(subject, version)),
            "CONFIG" => Some(EntryKey::Settings(subject)),
            "MODE" => Some(EntryKey::Mode(subject)),
            "DELETE_SUBJECT" => Some(EntryKey::DeleteSubject(subject)),
            "CLEAR_SUBJECT" => Some(EntryKey::ClearSubject(subject)),
            "CONTEXT" => key.context.map(|context| EntryKey::Context(context.into_owned())),
            _ => (bytes == HIGHEST_IDS).then_some(EntryKey::HighestIds),
        })
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        fn of<'a>(keytype: &'a str, subject: &'a Subject) -> KeyJson<'a> {
            let subject = named(subject).map(Cow::from);
            KeyJson { keytype: keytype.into(), subject, ..KeyJson::default() }
        }
        json(&match self {
            EntryKey::Schema(subject, version) => {
                KeyJson { version: Some(*version), magic: 1, ..of("SCHEMA", subject) }
            }
            EntryKey::Settings(subject) => of("CONFIG", subject),
            EntryKey::Mode(subject) => of("MODE", subject),
            EntryKey::DeleteSubject(subject) => of("DELETE_SUBJECT", subject),
            EntryKey::ClearSubject(subject) => of("CLEAR_SUBJECT", subject),
            EntryKey::Context(context) => KeyJson {
                keytype: "CONTEXT".into(),
                tenant: Some(TENANT.into()),
                context: Some(context.into()),
                ..KeyJson::default()
            },
            EntryKey::HighestIds => return HIGHEST_IDS.to_vec(),
        })
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SchemaJson<'a> {
    #[serde(skip_deserializing)]
    subject: &'a str,
    #[serde(skip_deserializing)]
    version: i32,
    pub(super) id: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    md5: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_type: Option<Cow<'a, str>>,
    #[serde(default, deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    references: Vec<SchemaReference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    metadata: Option<Box<ContractMetadata>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rule_set: Option<Box<ContractRules>>,
    schema: Cow<'a, str>,
    #[serde(default, deserialize_with = "or_default")]
    pub(super) deleted: bool,
}

impl<'a> SchemaJson<'a> {
    pub(super) fn new(
        subject: &'a Subject,
        version: i32,
        id: i32,
        schema: &'a StoredSchema,
    ) -> Self {
        SchemaJson {
            subject: subject.as_str(),
            version,
            id,
            md5: (schema.guid != schema.digest()).then(|| BASE64_STANDARD.encode(schema.guid.0)),
            schema_type: (&*schema.schema_type != AVRO).then(|| Cow::from(&*schema.schema_type)),
            references: schema.references.clone(),
            metadata: schema.metadata.clone(),
            rule_set: schema.rules.clone(),
            schema: Cow::from(&*schema.text),
            deleted: false,
        }
    }

    pub(super) fn into_stored(self) -> StoredSchema {
        let kind = self.schema_type.as_deref().unwrap_or(AVRO);
        let schema =
            StoredSchema::new(kind, &self.schema, self.references, self.metadata, self.rule_set);
        let read = |text: &str| {
            let in_base64 = || BASE64_STANDARD.decode(text).ok()?.try_into().ok().map(SchemaGuid);
            in_base64().or_else(|| SchemaGuid::parse(text))
        };
        let guid = self.md5.as_deref().and_then(read).unwrap_or(schema.guid);
        StoredSchema { guid, ..schema }
    }
}

/// The only field that is needed from a version whose other fields cannot be read.
#[derive(Deserialize)]
pub(super) struct IdJson {
    pub(super) id: i32,
}

/// The value of every record about a whole subject: its name, and one of the other fields.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct SubjectJson<'a> {
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub(super) subject: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) mode: Option<String>,
    #[serde(flatten)]
    pub(super) settings: SubjectSettings,
}

impl<'a> SubjectJson<'a> {
    pub(super) fn of(subject: &'a Subject) -> Self {
        SubjectJson { subject: named(subject), ..SubjectJson::default() }
    }
}

#[derive(Serialize)]
pub(super) struct ContextJson<'a> {
    pub(super) tenant: &'a str,
    pub(super) context: &'a str,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct HighestIdsJson {
    /// The highest assigned schema id of each context.
    pub(super) highest_ids: BTreeMap<String, i32>,
}

/// Records about the default context have no subject.
fn named(subject: &Subject) -> Option<&str> {
    Some(subject.as_str()).filter(|name| !name.is_empty())
}

pub(super) fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all keys of maps are strings")
}
