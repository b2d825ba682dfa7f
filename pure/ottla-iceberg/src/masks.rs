//! The fields that a table leaves out, or keeps only as a keyed hash, so that it need not hold personal data.
//!
//! A path such as `customer.address` names a member of nested objects or maps. Lists on the way are passed through, and so is
//! JSON within a string. A member's name may have dots itself, and case is ignored. So a mask rather takes too much than too little.

mod json;
mod renames;
mod walk;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use hmac::{Hmac, KeyInit as _, Mac as _};
use ottla_schema::{JsonStyle, JsonVisitor, ParsedSchema};
use serde::{Deserialize, Serialize};
use sha2::Sha256;

use crate::fields::{FieldType, ValueField};
use crate::schema::Primitive;

pub(crate) use walk::MaskingVisitor;

/// The masks that a table stores. A run can add some, and never takes one away.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldMasks {
    /// By path, in lower case.
    pub fields: BTreeMap<String, MaskKind>,
    /// Identifies the key of the hashes. Those of two keys would not match, so the table takes only one.
    pub key_check: Option<String>,
    /// The names that the masked fields of Protobuf have had, by `MESSAGE=NUMBER`, after `key:` for a key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub names: BTreeMap<String, BTreeSet<String>>,
}

/// A later variant hides more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MaskKind {
    Hash,
    Omit,
}

/// A field as the command line names it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MaskedField {
    pub path: String,
    /// It ends with `?`: the user knows that the records so far may lack the field, and that earlier rows stay as they are.
    pub is_for_later: bool,
}

/// The key of HMAC-SHA-256.
#[derive(Clone)]
pub struct HashKey(Hmac<Sha256>);

/// The masks of one commit, as a tree of names.
#[derive(Default)]
pub(crate) struct MaskTree {
    pub(crate) value: MaskNode,
    pub(crate) of_key: Option<MaskKind>,
    pub(crate) of_headers: Option<MaskKind>,
    key: Option<HashKey>,
}

#[derive(Default)]
pub(crate) struct MaskNode {
    kind: Option<MaskKind>,
    members: Vec<(String, MaskNode)>,
}

/// These paths name a record's key and the values of its headers, and no field of its value.
pub(crate) const KEY_PATH: &str = "kafka_key";
pub(crate) const HEADERS_PATH: &str = "kafka_headers";

impl FieldMasks {
    pub fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    pub(crate) fn add(&mut self, path: &str, kind: MaskKind) {
        let stored = self.fields.entry(path.to_owned()).or_insert(kind);
        *stored = kind.max(*stored);
    }

    pub(crate) fn has_hashes(&self) -> bool {
        self.fields.values().any(|kind| *kind == MaskKind::Hash)
    }
}

impl FromStr for MaskedField {
    type Err = String;

    fn from_str(text: &str) -> Result<MaskedField, String> {
        let text = text.trim();
        let path =
            text.trim_end_matches('?').replace("[]", "").replace('"', "").to_ascii_lowercase();
        if path.split('.').any(str::is_empty) || path.contains(['*', '{']) {
            return Err("name a field such as email or customer.address".to_owned());
        }
        if path.split_once('.').is_some_and(|(first, _)| [KEY_PATH, HEADERS_PATH].contains(&first))
        {
            return Err("kafka_key and kafka_headers are hidden whole; a field of the key needs only its own name, with ? if the value lacks it".to_owned());
        }
        if path.split('.').next() == Some("kafka_value") {
            return Err("a field of the value needs only its own name, such as email".to_owned());
        }
        Ok(MaskedField { path, is_for_later: text.ends_with('?') })
    }
}

impl HashKey {
    /// # Errors
    /// If the secret is so short that its hashes could be guessed.
    pub fn new(secret: &[u8]) -> Result<HashKey, &'static str> {
        const SHORT: &str = "the key needs at least 16 bytes; make one with `openssl rand -hex 32`";
        let key = Hmac::new_from_slice(secret).map_err(|_| SHORT)?;
        if secret.len() < 16 { Err(SHORT) } else { Ok(HashKey(key)) }
    }

    /// The hash in hexadecimal digits.
    pub fn hash(&self, bytes: &[u8]) -> String {
        let digest = self.0.clone().chain_update(bytes).finalize().into_bytes();
        let digits = digest.iter().flat_map(|byte| [byte >> 4, byte & 15]);
        digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
    }

    pub(crate) fn check(&self) -> String {
        self.hash(b"ottla lake: the check of the key")[..16].to_owned()
    }
}

impl fmt::Debug for HashKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HashKey")
    }
}

impl MaskTree {
    /// Without a key, the fields that would be hashed are left out.
    pub(crate) fn new(masks: &FieldMasks, key: Option<&HashKey>) -> MaskTree {
        let mut tree = MaskTree { key: key.cloned(), ..MaskTree::default() };
        for (path, kind) in &masks.fields {
            let kind = Some(if key.is_some() { *kind } else { MaskKind::Omit });
            match path.as_str() {
                KEY_PATH => tree.of_key = kind,
                HEADERS_PATH => tree.of_headers = kind,
                _ => path.split('.').fold(&mut tree.value, MaskNode::add_member).kind = kind,
            }
        }
        tree
    }

    /// `None` if the kind is to leave the bytes out.
    pub(crate) fn hide(&self, kind: MaskKind, bytes: &[u8]) -> Option<String> {
        self.key.as_ref().filter(|_| kind == MaskKind::Hash).map(|key| key.hash(bytes))
    }
}

impl MaskNode {
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    fn add_member(&mut self, name: &str) -> &mut MaskNode {
        let at = self.members.iter().position(|(own, _)| own == name).unwrap_or_else(|| {
            self.members.push((name.to_owned(), MaskNode::default()));
            self.members.len() - 1
        });
        &mut self.members[at].1
    }

    fn member(&self, name: &str) -> Option<&MaskNode> {
        name.split('.').try_fold(self, |node, part| match node.kind {
            Some(_) => Some(node),
            None => {
                let mut members = node.members.iter();
                members.find(|(own, _)| own.eq_ignore_ascii_case(part)).map(|(_, inner)| inner)
            }
        })
    }

    /// Removes the fields that are left out, and makes text of those that are hashed.
    pub(crate) fn apply_to_fields(&self, fields: &mut Vec<ValueField>) {
        let is_omitted = |field: &ValueField| {
            self.member(&field.name).is_some_and(|node| node.kind == Some(MaskKind::Omit))
        };
        // Parquet has no struct without a column. These columns stay null.
        if !fields.iter().all(is_omitted) {
            fields.retain(|field| !is_omitted(field));
        }
        for field in fields {
            if let Some(node) = self.member(&field.name) {
                node.apply_to_type(&mut field.of);
            }
        }
    }

    pub(crate) fn apply_to_type(&self, of: &mut FieldType) {
        match of {
            _ if self.kind.is_some() => *of = FieldType::Primitive(Primitive::String),
            FieldType::Struct(fields) => self.apply_to_fields(fields),
            FieldType::List(element) => self.apply_to_type(element),
            // All entries of a map have one type, and a hash may not fit it.
            FieldType::Map(_) if !self.is_empty() => *of = FieldType::Json,
            _ => {}
        }
    }
}

/// Whether this type declares a field with this path.
pub(crate) fn type_has_path(of: &FieldType, path: &str) -> bool {
    match of {
        FieldType::Struct(fields) => fields_have_path(fields, path),
        FieldType::List(element) => type_has_path(element, path),
        _ => false,
    }
}

/// Whether a mask with this path would hide a part of a value of Avro or Protobuf.
pub(crate) fn value_has_path(
    schema: &ParsedSchema,
    (message, payload): (&[i32], &[u8]),
    path: &str,
) -> bool {
    let masked = |path: &str| {
        let fields = [(path.to_owned(), MaskKind::Omit)].into();
        let tree = MaskTree::new(&FieldMasks { fields, ..FieldMasks::default() }, None);
        let mut json = JsonVisitor::new(schema.format(), JsonStyle::Plain, payload.len());
        let mut masking = MaskingVisitor::new(&mut json, &tree, schema.format(), payload.len());
        schema.walk(message, payload, &mut masking).ok()?;
        Some(json.json.text)
    };
    // The second mask passes the same way, and ends at a name that no field has.
    masked(path).is_some_and(|text| Some(text) != masked(&format!("{path}\0")))
}

pub(crate) fn fields_have_path(fields: &[ValueField], path: &str) -> bool {
    fields.iter().any(|field| {
        path_within(&field.name, path)
            .is_some_and(|rest| rest.is_empty() || type_has_path(&field.of, rest))
    })
}

pub(crate) fn json_has_path(json: &serde_json::Value, path: &str) -> bool {
    use serde_json::Value;
    match json {
        Value::Array(items) => items.iter().any(|item| json_has_path(item, path)),
        Value::Object(members) => members.iter().any(|(name, inner)| {
            path_within(name, path)
                .is_some_and(|rest| rest.is_empty() || json_has_path(inner, rest))
        }),
        Value::String(text) => {
            serde_json::from_str(text).is_ok_and(|inner| json_has_path(&inner, path))
        }
        _ => false,
    }
}

/// The rest of a path that leads through the member `name`. It is empty if the path names that member, or a start of its name.
fn path_within<'a>(name: &str, path: &'a str) -> Option<&'a str> {
    let mut rest = path;
    for part in name.split('.') {
        let (first, after) = rest.split_once('.').unwrap_or((rest, ""));
        if !rest.is_empty() && !first.eq_ignore_ascii_case(part) {
            return None;
        }
        rest = after;
    }
    Some(rest)
}
