//! Finds the message of a record, and converts its payload by Protobuf's JSON mapping.
//!
//! A "path" is Confluent's list of message indexes. It precedes the payload, and says which message of the `.proto` file the
//! payload is.

use prost_reflect::prost::Message;
use prost_reflect::prost_types::DescriptorProto;
use prost_reflect::{DynamicMessage, MessageDescriptor};

use super::compile::ProtobufSchema;
use super::decode::ProtobufDecoder;
use super::print::is_map_syntax;
use super::wire::{check_message, check_outline};
use crate::error::PayloadError;
use crate::json_text::JsonText;
use crate::value_walk::ValueVisitor;

/// The maximum number of candidate messages that are tried for one path.
const READINGS_MAX: usize = 16;

impl ProtobufSchema {
    pub(crate) fn validate(&self, path: &[i32], payload: &[u8]) -> Result<(), PayloadError> {
        let mut checks = self.messages_at(path).into_iter().map(|of| check_message(&of, payload));
        let first = checks.next().ok_or_else(|| no_message(path))?;
        first.or_else(|error| checks.find(Result::is_ok).unwrap_or(Err(error)))
    }

    pub(crate) fn walk(
        &self,
        path: &[i32],
        payload: &[u8],
        visitor: &mut dyn ValueVisitor,
    ) -> Result<(), PayloadError> {
        ProtobufDecoder::whole(self, visitor, &self.message_of(path, payload)?, payload)
    }

    pub(crate) fn encode(&self, path: &[i32], json: &str) -> Result<Vec<u8>, PayloadError> {
        let of = self.messages_at(path).into_iter().next().ok_or_else(|| no_message(path))?;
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

    /// The one message that the path can mean and that the payload is valid for.
    fn message_of(&self, path: &[i32], payload: &[u8]) -> Result<MessageDescriptor, PayloadError> {
        let mut fitting = Vec::new();
        let mut refusal = None;
        for of in self.messages_at(path) {
            match check_outline(&of, payload) {
                Ok(knows_all) => fitting.push((of, knows_all)),
                Err(error) => refusal = refusal.or(Some(error)),
            }
        }
        if fitting.iter().any(|(_, knows_all)| *knows_all) {
            fitting.retain(|(_, knows_all)| *knows_all);
        }
        match &fitting[..] {
            [] => Err(refusal.unwrap_or_else(|| no_message(path))),
            [(only, _)] => Ok(only.clone()),
            [(one, _), (other, _), ..] => Err(PayloadError::new(format_args!(
                "the message path {path:?} can mean {} or {}: serializers differ in whether they count a map \
                 among the nested messages. Declare these messages at the top level of the schema",
                one.full_name(),
                other.full_name()
            ))),
        }
    }

    /// The messages that a path can mean. The first is the one found by counting messages in the `.proto` text, as Java's
    /// deserializer does.
    ///
    /// Most serializers count the messages of a descriptor instead. There each `map<K, V>` has its own entry message, at a position
    /// that the text does not show.
    pub(crate) fn messages_at(&self, path: &[i32]) -> Vec<MessageDescriptor> {
        let mut readings = vec![(self.written.package().to_owned(), &self.written.message_type)];
        for index in if path.is_empty() { &[0] } else { path } {
            let Ok(index) = usize::try_from(*index) else { return Vec::new() };
            let deeper = readings.iter().flat_map(|(scope, among)| {
                let (among, scope): (&Vec<DescriptorProto>, _) = (*among, scope.clone());
                // Skip the count of map entry messages at the top level: a file has none there, and may have thousands of messages.
                let is_file = std::ptr::eq(among, &self.written.message_type);
                let maps = if is_file { 0 } else { among.len() - declared(among).count() };
                let places = std::iter::once(index).chain(index.saturating_sub(maps)..index);
                let at = move |place| {
                    if maps == 0 { among.get(place) } else { declared(among).nth(place) }
                };
                let found = places.take(READINGS_MAX).filter_map(at);
                found.map(move |one| (format!("{scope}.{}", one.name()), &one.nested_type))
            });
            readings = deeper.take(READINGS_MAX).collect();
        }
        let pool = self.resolved.parent_pool();
        let names = readings.iter().map(|(name, _)| name.trim_start_matches('.'));
        names.filter_map(|name| pool.get_message_by_name(name)).collect()
    }
}

fn no_message(path: &[i32]) -> PayloadError {
    PayloadError::new(format_args!("the schema has no message at the path {path:?}"))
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
