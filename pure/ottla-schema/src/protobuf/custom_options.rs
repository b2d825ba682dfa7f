//! Resolves the custom options of a file one by one.
//!
//! Confluent's registry does not resolve options, so schemas in use have some that nothing defines. The descriptor pool takes all
//! options of a file or none. Without its tag, a serializer that reads the descriptor writes a field in the clear. So such a file is
//! compiled without custom options, and its descriptor then gets each one that does resolve.

use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{FileDescriptorProto, UninterpretedOption};
use prost_reflect::{
    DescriptorPool, DynamicMessage, ExtensionDescriptor, FileDescriptor, ReflectMessage as _, Value,
};

use super::builtin::{CONFLUENT_META, with_confluent_meta};
use super::confluent_meta::meta_entries;
use super::print::option_value;

/// The serialized descriptor of `resolved`, with the custom options of `written`.
pub(super) fn encode_with_options(
    resolved: &FileDescriptor,
    written: &FileDescriptorProto,
) -> Vec<u8> {
    let mut resolver =
        OptionResolver { pool: with_confluent_meta(resolved.parent_pool()), uses_meta: false };
    let mut file = resolved.file_descriptor_proto().transcode_to_dynamic();
    resolver.attach(written.package(), &mut file, &written.transcode_to_dynamic());
    // A reader of the descriptor needs the import, or it drops the option in turn.
    if resolver.uses_meta
        && !written.dependency.iter().any(|import| import == CONFLUENT_META)
        && let Some(imports) = file.get_field_by_name_mut("dependency").and_then(Value::as_list_mut)
    {
        imports.push(Value::String(CONFLUENT_META.to_owned()));
    }
    file.encode_to_vec()
}

struct OptionResolver {
    pool: DescriptorPool,
    uses_meta: bool,
}

impl OptionResolver {
    /// Visits a declaration and its members. Both descriptors have them in the same order.
    fn attach(&mut self, scope: &str, target: &mut DynamicMessage, written: &DynamicMessage) {
        // Asking for a field that the target lacks would set it, and readers reject an empty `syntax`.
        for (field, value) in
            written.fields().filter(|(field, _)| field.kind().as_message().is_some())
        {
            match (value, target.get_field_mut(&field)) {
                (Value::Message(options), Value::Message(into)) if field.name() == "options" => {
                    self.add_options(scope, into, options);
                }
                (Value::List(members), Value::List(into)) => {
                    for (member, into) in members.iter().zip(into) {
                        let (Value::Message(member), Value::Message(into)) = (member, into) else {
                            continue;
                        };
                        let name = member.get_field_by_name("name");
                        let name = name.as_deref().and_then(Value::as_str).unwrap_or_default();
                        self.attach(format!("{scope}.{name}").trim_matches('.'), into, member);
                    }
                }
                _ => {}
            }
        }
    }

    /// Each option is encoded by itself. A reader merges the parts of a message that comes several times.
    fn add_options(&mut self, scope: &str, into: &mut DynamicMessage, written: &DynamicMessage) {
        let Some(kind) = self.pool.get_message_by_name(written.descriptor().full_name()) else {
            return;
        };
        let list = written.get_field_by_name("uninterpreted_option");
        let list = list.as_deref().and_then(Value::as_list).unwrap_or_default();
        for option in list.iter().filter_map(|one| one.as_message()?.transcode_to().ok()) {
            let Some((extension, texts)) = self.as_text_format(scope, &option) else { continue };
            for text in texts {
                if let Ok(parsed) = DynamicMessage::parse_text_format(kind.clone(), &text)
                    && into.merge(&*parsed.encode_to_vec()).is_ok()
                {
                    self.uses_meta |= extension.parent_file().name() == CONFLUENT_META;
                }
            }
        }
    }

    /// The option in Protobuf's text format. One of Confluent's gives a text for each value, so that an unknown field costs no tag.
    fn as_text_format(
        &self,
        scope: &str,
        option: &UninterpretedOption,
    ) -> Option<(ExtensionDescriptor, Vec<String>)> {
        let (first, path) = option.name.split_first().filter(|(first, _)| first.is_extension)?;
        let extension = self.find(scope, &first.name_part)?;
        let mut head = format!("[{}]", extension.full_name());
        if let Some(entries) = meta_entries(option) {
            let texts =
                entries.iter().map(|(field, value)| format!("{head} {{ {field}: {value} }}"));
            return Some((extension, texts.collect()));
        }
        for part in path {
            head += &match part.is_extension {
                true => format!(" {{ [{}]", self.find(scope, &part.name_part)?.full_name()),
                false => format!(" {{ {}", part.name_part),
            };
        }
        let text = format!("{head}: {}{}", option_value(option), " }".repeat(path.len()));
        Some((extension, vec![text]))
    }

    /// Looks a name up from the innermost scope outwards.
    fn find(&self, scope: &str, name: &str) -> Option<ExtensionDescriptor> {
        let outer = scope.rmatch_indices('.').map(|(at, _)| &scope[..at]);
        let mut scopes = std::iter::once(scope).chain(outer);
        let inner =
            scopes.find_map(|one| self.pool.get_extension_by_name(&format!("{one}.{name}")));
        inner.or_else(|| self.pool.get_extension_by_name(name.trim_start_matches('.')))
    }
}
