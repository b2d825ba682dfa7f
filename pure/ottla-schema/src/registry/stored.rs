//! A schema as the registry keeps it: its text, unparsed.

use std::fmt;
use std::sync::OnceLock;

use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};

use super::contract::{ContractMetadata, ContractRules};

/// A schema as it is stored under its id: its type, text, references, metadata and rules.
#[derive(Debug)]
pub struct StoredSchema {
    /// The schema type: `AVRO`, `PROTOBUF` or `JSON`. A `_schemas` topic from another registry may contain other types too.
    pub schema_type: Box<str>,
    pub text: Box<str>,
    pub references: Vec<SchemaReference>,
    pub metadata: Option<Box<ContractMetadata>>,
    pub rules: Option<Box<ContractRules>>,
    pub guid: SchemaGuid,
    /// The digests of the schema's text. They are computed when the schema is first compared with another.
    pub(super) forms: OnceLock<TextForms>,
    /// The record name of an Avro or JSON schema. It is computed when a record first needs it.
    pub(super) name: OnceLock<Option<String>>,
}

/// Digests of the canonical and the normalized text.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TextForms {
    pub(super) own: [SchemaGuid; 2],
    /// The same digests for the text that a generated class would send.
    pub(super) generated: [SchemaGuid; 2],
}

/// A schema that another one imports.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SchemaReference {
    /// The name under which it is imported.
    pub name: String,
    pub subject: String,
    pub version: i32,
}

/// The MD5 digest of a schema's content. Unlike the id, it is the same in every registry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaGuid(pub [u8; 16]);

impl StoredSchema {
    pub(super) fn new(
        schema_type: &str,
        text: &str,
        references: Vec<SchemaReference>,
        metadata: Option<Box<ContractMetadata>>,
        rules: Option<Box<ContractRules>>,
    ) -> StoredSchema {
        let schema_type = schema_type.into();
        let text = text.into();
        let guid = SchemaGuid::default();
        let forms = OnceLock::new();
        let name = OnceLock::new();
        let schema =
            StoredSchema { schema_type, text, references, metadata, rules, guid, forms, name };
        StoredSchema { guid: schema.digest(), ..schema }
    }

    /// The guid that follows from the content.
    pub(super) fn digest(&self) -> SchemaGuid {
        self.digest_with(false)
    }

    /// The guids by which records may name this schema. Ottla 0.3 gave another one to a schema with rules.
    pub(super) fn guids(&self) -> impl Iterator<Item = SchemaGuid> {
        std::iter::once(self.guid).chain(self.rules.iter().map(|_| self.digest_with(true)))
    }

    fn digest_with(&self, unset_flags: bool) -> SchemaGuid {
        let mut digest = Md5::new();
        digest.update(self.text.as_bytes());
        for reference in &self.references {
            digest.update(&reference.name);
            digest.update(&reference.subject);
            digest.update(reference.version.to_be_bytes());
        }
        if let Some(metadata) = &self.metadata {
            digest.update([1]);
            metadata.hash_into(&mut digest);
        }
        if let Some(rules) = &self.rules {
            digest.update([1]);
            rules.hash_into(&mut digest, unset_flags);
        }
        SchemaGuid(digest.finalize().into())
    }

    /// Compares the content. Equal guids are not enough: MD5 has collisions, and the type is not part of it.
    pub(super) fn is_same(&self, other: &StoredSchema) -> bool {
        (&self.schema_type, &self.text, &self.references, &self.metadata, &self.rules)
            == (&other.schema_type, &other.text, &other.references, &other.metadata, &other.rules)
    }

    /// The value of a property of the metadata.
    pub fn property(&self, key: &str) -> Option<&str> {
        self.metadata.as_ref()?.properties.get(key).map(String::as_str)
    }
}

impl SchemaGuid {
    /// Reads 32 hexadecimal digits, with or without the dashes of a UUID.
    pub fn parse(text: &str) -> Option<SchemaGuid> {
        let digits = text.replace('-', "");
        let is_hex = digits.len() == 32 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        let number = u128::from_str_radix(&digits, 16).ok().filter(|_| is_hex)?;
        Some(SchemaGuid(number.to_be_bytes()))
    }

    pub(super) fn of_text(text: &str) -> SchemaGuid {
        SchemaGuid(Md5::digest(text).into())
    }
}

impl fmt::Display for SchemaGuid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}
