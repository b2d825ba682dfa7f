//! Masks the fields of a JSON text. All else keeps its order and its digits.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::{MaskKind, MaskNode, MaskTree};
use crate::json_shredder::whole_json;

/// Lists may nest without end, and each level takes a frame of the stack.
const DEPTH_MAX: usize = 64;

impl MaskTree {
    /// # Errors
    /// If the text is no object and no list. It cannot be shown then that it lacks the fields.
    pub(crate) fn mask_json(&self, text: &str) -> Result<String, String> {
        let json = whole_json(text.trim_start_matches('\u{feff}'))?;
        if !json.starts_with(['{', '[']) && json != "null" {
            return Err("this JSON is not an object".to_owned());
        }
        let mut out = String::with_capacity(json.len());
        self.write_masked(&self.value, json, DEPTH_MAX, &mut out)?;
        Ok(out)
    }

    /// The hash of a string is that of its content, so that it equals that of the same field in Avro, or of a record's key.
    pub(crate) fn hash_json(&self, json: &str) -> Option<String> {
        let content = serde_json::from_str::<String>(json).ok();
        let hash = self.hide(MaskKind::Hash, content.as_deref().unwrap_or(json).as_bytes());
        hash.filter(|_| json != "null")
    }

    /// Masks the JSON within a string, as an outbox or a database's column of JSON has it. Returns `None` for any other text.
    pub(crate) fn mask_text(&self, node: &MaskNode, text: &str) -> Result<Option<String>, String> {
        if node.is_empty() || !text.trim_start().starts_with(['{', '[']) {
            return Ok(None);
        }
        let mut out = String::with_capacity(text.len());
        self.write_masked(node, whole_json(text.trim())?, DEPTH_MAX, &mut out)?;
        Ok(Some(out))
    }

    fn write_masked(
        &self,
        node: &MaskNode,
        json: &str,
        depth: usize,
        out: &mut String,
    ) -> Result<(), String> {
        let depth = depth.checked_sub(1).ok_or("this JSON has too many levels")?;
        let invalid = |error| format!("this is not JSON: {error}");
        let mut separator = "";
        if node.kind.is_some() {
            out.push_str(
                &self.hash_json(json).map_or("null".to_owned(), |hash| format!("\"{hash}\"")),
            );
        } else if json.starts_with('[') {
            out.push('[');
            for item in serde_json::from_str::<Vec<&RawValue>>(json).map_err(invalid)? {
                out.push_str(std::mem::replace(&mut separator, ","));
                self.write_masked(node, item.get(), depth, out)?;
            }
            out.push(']');
        } else if json.starts_with('{') {
            out.push('{');
            for (name, value) in serde_json::from_str::<JsonMembers<'_>>(json).map_err(invalid)?.0 {
                let member = node.member(&name);
                if member.is_some_and(|member| member.kind == Some(MaskKind::Omit)) {
                    continue;
                }
                out.push_str(std::mem::replace(&mut separator, ","));
                out.push_str(&serde_json::Value::String(name).to_string());
                out.push(':');
                match member {
                    Some(member) => self.write_masked(member, value.get(), depth, out)?,
                    None => out.push_str(value.get()),
                }
            }
            out.push('}');
        } else if let Ok(text) = serde_json::from_str::<String>(json)
            && let Some(masked) = self.mask_text(node, &text)?
        {
            out.push_str(&serde_json::Value::String(masked).to_string());
        } else {
            out.push_str(json);
        }
        Ok(())
    }
}

/// The members of an object in their order, also those whose name is repeated.
struct JsonMembers<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for JsonMembers<'de> {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        json.deserialize_map(JsonMembers(Vec::new()))
    }
}

impl<'de> Visitor<'de> for JsonMembers<'de> {
    type Value = JsonMembers<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut object: A) -> Result<Self::Value, A::Error> {
        while let Some(member) = object.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
