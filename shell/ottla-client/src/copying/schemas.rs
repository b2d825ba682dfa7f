//! Finds the schemas that records name, in the framing of Confluent's serializers.

use std::collections::BTreeMap;

use ottla_protocol::records::Record;
use serde_json::Value;

/// A record's reference to its schema. Other data can look like an id too, so it counts only if a registry knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NamedSchema {
    Id(i32),
    Guid([u8; 16]),
}

/// The definitions in a topic `_schemas`. A soft-deleted version still decodes its records, so it counts.
#[derive(Debug, Clone, Default)]
pub struct SchemaDefinitions(BTreeMap<(String, i64), (i32, SchemaDefinition)>);

/// The type, the text and the references of a schema.
type SchemaDefinition = [Value; 3];

impl NamedSchema {
    /// The schemas of a record's key and value.
    pub fn in_record(record: &Record) -> impl Iterator<Item = NamedSchema> {
        let headers =
            record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
        NamedSchema::in_fields([record.key.as_deref(), record.value.as_deref()], headers)
    }

    pub fn in_fields<'a>(
        payloads: [Option<&'a [u8]>; 2],
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> impl Iterator<Item = NamedSchema> {
        let id = |bytes: &[u8]| {
            let id = i32::from_be_bytes(*bytes.strip_prefix(&[0])?.first_chunk()?);
            (id > 0).then_some(NamedSchema::Id(id))
        };
        let guid = |bytes: &[u8]| match bytes.split_first()? {
            (1, rest) => rest.first_chunk().copied().map(NamedSchema::Guid),
            _ => None,
        };
        let headers = headers.filter(|(name, _)| HEADERS.contains(name));
        let guids = headers.filter_map(move |(_, value)| guid(value?));
        payloads.into_iter().flatten().filter_map(id).chain(guids)
    }
}

impl SchemaDefinitions {
    /// Applies the next record of the topic. Registries skip a record that they cannot read, and so does this.
    pub fn apply(&mut self, record: &Record) {
        let parse = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).ok();
        let Some(key) = record.key.as_deref().and_then(parse) else { return };
        let (Some("SCHEMA"), Some(subject), Some(version)) =
            (key["keytype"].as_str(), key["subject"].as_str(), key["version"].as_i64())
        else {
            return;
        };
        let key = (subject.to_owned(), version);
        let Some(bytes) = record.value.as_deref() else {
            self.0.remove(&key);
            return;
        };
        let Some(value) = parse(bytes) else { return };
        let Some(id) = value["id"].as_i64().and_then(|id| i32::try_from(id).ok()) else { return };
        let kind = value["schemaType"].as_str().unwrap_or("AVRO");
        let references = value["references"].as_array().cloned().unwrap_or_default();
        self.0.insert(key, (id, [kind.into(), value["schema"].clone(), references.into()]));
    }

    /// The ids of all schemas.
    pub fn ids(&self) -> impl Iterator<Item = i32> {
        self.0.values().map(|(id, _)| *id)
    }

    /// Says why records with this id would not decode with the registry of the `copy` as they do with this one.
    pub fn difference(&self, id: i32, copy: &SchemaDefinitions) -> Option<String> {
        let own = Vec::from_iter(self.0.iter().filter(|(_, one)| one.0 == id));
        let theirs = Vec::from_iter(copy.0.iter().filter(|(_, one)| one.0 == id));
        let ((subject, version), _) = own.first()?;
        let named = format!("its records name schema {id}, version {version} of \"{subject}\"");
        match theirs.first() {
            None => Some(format!("{named}, which the target lacks")),
            Some(_) if theirs.iter().any(|(_, one)| own.iter().any(|(_, own)| own == one)) => None,
            Some(((other, _), _)) => {
                Some(format!("{named}, but in the target that id is a schema of \"{other}\""))
            }
        }
    }
}

const HEADERS: [&[u8]; 2] = [b"__key_schema_id", b"__value_schema_id"];
