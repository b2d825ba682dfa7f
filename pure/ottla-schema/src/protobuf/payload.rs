//! Finds the message of a record, and converts its payload by Protobuf's JSON mapping.

use std::io;

use prost_reflect::prost::Message;
use prost_reflect::prost_types::DescriptorProto;
use prost_reflect::{DynamicMessage, MessageDescriptor, SerializeOptions};

use super::compile::ProtobufSchema;
use super::print::is_map_syntax;
use super::wire::check_message;
use crate::error::PayloadError;
use crate::format::JsonStyle;
use crate::json_text::JsonText;
use crate::limits::MAX_CONVERTED_BYTES;

impl ProtobufSchema {
    pub(crate) fn validate(&self, path: &[i32], payload: &[u8]) -> Result<(), PayloadError> {
        self.message_of(path, payload).map(drop)
    }

    pub(crate) fn to_json(
        &self,
        style: JsonStyle,
        path: &[i32],
        payload: &[u8],
    ) -> Result<String, PayloadError> {
        let of = self.message_of(path, payload)?;
        let message = DynamicMessage::decode(of.clone(), payload).map_err(PayloadError::new)?;
        let options = SerializeOptions::new()
            .skip_default_fields(false)
            .use_proto_field_name(style == JsonStyle::Plain);
        let mut serializer = serde_json::Serializer::new(BoundedJson(Vec::new()));
        message.serialize_with_options(&mut serializer, &options).map_err(PayloadError::new)?;
        let json = String::from_utf8(serializer.into_inner().0).map_err(PayloadError::new)?;
        let Ok(mut parsed) = JsonText::parse(&json) else { return Ok(json) };
        sort_maps(&of, &mut parsed);
        Ok(parsed.to_string())
    }

    pub(crate) fn encode(&self, path: &[i32], json: &str) -> Result<Vec<u8>, PayloadError> {
        let of = self.message_at(path, false)?;
        let mut deserializer = serde_json::Deserializer::from_str(json);
        let message = DynamicMessage::deserialize(of.clone(), &mut deserializer)
            .and_then(|message| deserializer.end().map(|()| message));
        let payload = message
            .map_err(|error| name_the_field(&of, json, PayloadError::new(error)))?
            .encode_to_vec();
        check_message(&of, &payload).map(|()| payload)
    }

    /// The path of a message, by its name with or without the package.
    pub(crate) fn path_of(&self, name: &str) -> Option<Vec<i32>> {
        let name = name.trim_start_matches('.');
        let local = name
            .strip_prefix(self.written.package())
            .and_then(|rest| rest.strip_prefix('.'))
            .unwrap_or(name);
        let mut among = &self.written.message_type;
        let step = |name| {
            let (message, index) =
                declared(among).zip(0..).find(|(message, _)| message.name() == name)?;
            among = &message.nested_type;
            Some(index)
        };
        local.split('.').map(step).collect()
    }

    /// The message that the payload is valid for. In a path, Java's serializer counts only the messages of the text, and
    /// others count the entries of maps too.
    fn message_of(&self, path: &[i32], payload: &[u8]) -> Result<MessageDescriptor, PayloadError> {
        let fitting = |counts_maps| {
            let of = self.message_at(path, counts_maps)?;
            check_message(&of, payload).map(|()| of)
        };
        fitting(false).or_else(|error| {
            if path.len() > 1 {
                fitting(true).ok().filter(|of| !of.is_map_entry()).ok_or(error)
            } else {
                Err(error)
            }
        })
    }

    fn message_at(
        &self,
        path: &[i32],
        counts_maps: bool,
    ) -> Result<MessageDescriptor, PayloadError> {
        let unknown =
            || PayloadError::new(format_args!("the schema has no message at the path {path:?}"));
        let (mut among, mut name) = (&self.written.message_type, self.written.package().to_owned());
        for index in if path.is_empty() { &[0] } else { path } {
            let index = usize::try_from(*index).map_err(|_| unknown())?;
            let message = if counts_maps { among.get(index) } else { declared(among).nth(index) };
            let message = message.ok_or_else(unknown)?;
            name.extend([".", message.name()]);
            among = &message.nested_type;
        }
        self.resolved
            .parent_pool()
            .get_message_by_name(name.trim_start_matches('.'))
            .ok_or_else(unknown)
    }
}

fn declared(messages: &[DescriptorProto]) -> impl Iterator<Item = &DescriptorProto> {
    messages.iter().filter(|message| !is_map_syntax(message))
}

/// The library's error has only a column, so this looks for the top-level member that fails alone.
fn name_the_field(of: &MessageDescriptor, json: &str, error: PayloadError) -> PayloadError {
    let Ok(JsonText::Object(members)) = JsonText::parse(json) else { return error };
    let fails = |member: &&(String, JsonText)| {
        let alone = JsonText::Object(vec![(*member).clone()]).to_string();
        DynamicMessage::deserialize(of.clone(), &mut serde_json::Deserializer::from_str(&alone))
            .is_err()
    };
    match members.iter().find(fails) {
        Some((name, _)) => error.in_field(name),
        None => error,
    }
}

/// The library keeps a map in the order of a random hash, but one payload must always give the same text.
fn sort_maps(of: &MessageDescriptor, json: &mut JsonText) {
    if of.package_name() == "google.protobuf" {
        *json = json.sorted();
        return;
    }
    match json {
        JsonText::Array(items) => items.iter_mut().for_each(|item| sort_maps(of, item)),
        JsonText::Object(members) if of.is_map_entry() => {
            members.sort_by(|a, b| a.0.cmp(&b.0));
            if let Some(of) = of.map_entry_value_field().kind().as_message() {
                members.iter_mut().for_each(|(_, value)| sort_maps(of, value));
            }
        }
        JsonText::Object(members) => {
            for (name, value) in members {
                let kind = of
                    .get_field_by_name(name)
                    .or_else(|| of.get_field_by_json_name(name))
                    .map(|field| field.kind());
                kind.iter()
                    .filter_map(|kind| kind.as_message())
                    .for_each(|of| sort_maps(of, value));
            }
        }
        _ => {}
    }
}

struct BoundedJson(Vec<u8>);

impl io::Write for BoundedJson {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > MAX_CONVERTED_BYTES {
            return Err(io::Error::other(format!(
                "the JSON is longer than {MAX_CONVERTED_BYTES} bytes"
            )));
        }
        self.0.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
