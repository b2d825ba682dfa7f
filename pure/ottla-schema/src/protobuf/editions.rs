//! Rewrites `.proto` files that the Protobuf libraries reject into a form that they accept. This concerns files with editions, and
//! proto3 files with similar field names such as `id` and `_id`.
//!
//! The parser gets an edition as proto3. The pool gets both kinds as proto2, which has every feature but implicit presence.

use std::collections::BTreeSet;

use ottla_trees::CollectTree;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

use super::bounds::each_option_list;
use super::print::{ProtoSyntax, VISIBILITY, last_name, option_name, option_text, visibility};
use super::spelling::camel_case;
use crate::error::SchemaError;
use crate::json_text::{comment_length, string_length};

/// The option `default` is renamed to this before parsing, because the parser rejects it in proto3.
const HIDDEN_DEFAULT: &str = "DEFAULT";

/// The edition of a text that has one, and the text as proto3. Lines stay as they are.
pub(super) fn as_proto3(text: &str) -> Result<Option<(String, String)>, SchemaError> {
    let mut tokens = tokens(text).peekable();
    let (Some((_, "edition")), Some((_, "=")), Some((at, quoted))) =
        (tokens.next(), tokens.next(), tokens.next())
    else {
        return Ok(None);
    };
    let edition = quoted.trim_matches(['"', '\'']);
    if !matches!(edition, "2023" | "2024") {
        return Err(SchemaError::new(format_args!("the edition {quoted} is not 2023 or 2024")));
    }
    let mut rewritten = "\n".repeat(text[..at].matches('\n').count()) + "syntax = \"proto3\"";
    let mut copied = at + quoted.len();
    let mut before = "";
    let mut is_reserving = false;
    let is_2024 = edition == "2024";
    let mut keyword = None;
    while let Some((at, token)) = tokens.next() {
        let after = tokens.peek().map_or("", |(_, next)| next);
        let replacement = match (before, token, after) {
            ("[" | ",", "default", "=") => Some(HIDDEN_DEFAULT.to_owned()),
            ("reserved" | ",", name, "," | ";") if is_reserving && is_word(name) => {
                Some(format!("\"{name}\""))
            }
            // The parser does not know `import option`. So it is passed as `import weak`, which edition 2024 has dropped.
            ("import", "option", _) if is_2024 => Some("weak  ".to_owned()),
            ("import", "weak", _) if is_2024 => Some("    ".to_owned()),
            (";" | "{" | "}", "export" | "local", "message" | "enum")
                if is_2024 && tokens.clone().nth(2).is_some_and(|(_, sign)| sign == "{") =>
            {
                keyword = Some(token);
                Some(" ".repeat(token.len()))
            }
            (_, "{", _) => keyword.take().map(|word| format!("{{option {VISIBILITY} = {word};")),
            _ => None,
        };
        if let Some(replacement) = replacement {
            rewritten.extend([&text[copied..at], &replacement]);
            copied = at + token.len();
        }
        is_reserving = token != ";" && (is_reserving || token == "reserved" && is_word(after));
        before = token;
    }
    Ok(Some((edition.to_owned(), rewritten + &text[copied..])))
}

/// Undoes [`as_proto3`] in the parsed file. Its `syntax` is then the edition.
pub(super) fn restore(file: &mut FileDescriptorProto, edition: String) {
    file.syntax = Some(edition);
    each_option_list(file, &mut |options| {
        let names = options.iter_mut().flat_map(|option| &mut option.name);
        for part in names.filter(|part| !part.is_extension && part.name_part == HIDDEN_DEFAULT) {
            part.name_part = "default".to_owned();
        }
    });
}

/// Converts a file into a form that the descriptor pool accepts, if necessary proto2. Adds the full names of the fields that lose
/// their implicit presence to `implicit`.
pub(super) fn lower(file: &mut FileDescriptorProto, implicit: &mut BTreeSet<String>) {
    file.message_type.iter_mut().for_each(part_json_names);
    match ProtoSyntax::of(file) {
        ProtoSyntax::Two => return,
        ProtoSyntax::Three if !file.message_type.iter().any(has_similar_names) => return,
        _ => {}
    }
    let is_implicit = file.syntax() == "proto3";
    let defaults = FieldFeatures { is_implicit, is_packed: true, ..FieldFeatures::default() };
    let features = defaults.with(file.options.iter().flat_map(|own| &own.uninterpreted_option));
    let package = file.package().to_owned();
    for message in &mut file.message_type {
        lower_message(message, &package, features, implicit);
    }
    file.extension.iter_mut().for_each(|field| _ = lower_field(field, features, false));
    let is_2024 = file.syntax() == "2024";
    each_option_list(file, &mut |options| {
        options.retain(|option| !is_2024 || visibility(&option_text(option)).is_none());
        options.retain(|option| {
            let first = option.name.first().filter(|part| !part.is_extension);
            !first.is_some_and(|part| matches!(&*part.name_part, "features" | "default"))
        });
    });
    file.syntax = None;
}

/// The features that change the bytes or the JSON of a field.
#[derive(Clone, Copy, Default)]
struct FieldFeatures {
    is_implicit: bool,
    is_required: bool,
    is_packed: bool,
    is_delimited: bool,
}

impl FieldFeatures {
    /// Reads both `features.a = B` and `features = { a: B }`.
    fn with<'a>(mut self, options: impl Iterator<Item = &'a UninterpretedOption>) -> Self {
        for text in options.map(option_text).filter(|text| text.starts_with("features")) {
            for (_, word) in tokens(&text) {
                match word {
                    "EXPLICIT" | "IMPLICIT" | "LEGACY_REQUIRED" => {
                        self.is_implicit = word == "IMPLICIT";
                        self.is_required = word == "LEGACY_REQUIRED";
                    }
                    "PACKED" | "EXPANDED" => self.is_packed = word == "PACKED",
                    "DELIMITED" | "LENGTH_PREFIXED" => self.is_delimited = word == "DELIMITED",
                    _ => {}
                }
            }
        }
        self
    }
}

fn lower_message(
    message: &mut DescriptorProto,
    scope: &str,
    features: FieldFeatures,
    implicit: &mut BTreeSet<String>,
) {
    let name = format!("{scope}.{}", message.name()).trim_start_matches('.').to_owned();
    let entries = message.nested_type.iter().filter(|nested| is_map_entry(nested));
    let entries: BTreeSet<String> = entries.map(|entry| entry.name().to_owned()).collect_set();
    let is_entry = is_map_entry(message);
    for field in &mut message.field {
        let is_of_map = is_entry || entries.contains(last_name(field.type_name()));
        if lower_field(field, features, is_of_map) {
            implicit.insert(format!("{name}.{}", field.name()));
        }
    }
    message.extension.iter_mut().for_each(|field| _ = lower_field(field, features, false));
    for nested in &mut message.nested_type {
        lower_message(nested, &name, features, implicit);
    }
}

/// Returns whether the field has implicit presence, unless it is a message.
fn lower_field(field: &mut FieldDescriptorProto, outer: FieldFeatures, is_of_map: bool) -> bool {
    let own = || field.options.iter().flat_map(|options| &options.uninterpreted_option);
    let features = outer.with(own());
    let says_packed = own().any(|one| option_name(one) == "packed");
    let is_list = field.label() == Label::Repeated;
    if field.type_name.is_some() && features.is_delimited && !is_of_map {
        field.set_type(Type::Group);
    }
    // Every reader takes a list of enums in both encodings, so a named type need not be resolved here.
    let is_number =
        field.type_name.is_none() && !matches!(field.r#type(), Type::String | Type::Bytes);
    if is_list && is_number && features.is_packed && !says_packed {
        field.options.get_or_insert_default().packed = Some(true);
    }
    if features.is_required && !is_list {
        field.set_label(Label::Required);
    }
    features.is_implicit && !is_list && field.oneof_index.is_none()
}

pub(super) fn is_map_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| {
        let mut spelled = options.uninterpreted_option.iter().map(option_text);
        options.map_entry() || spelled.any(|text| text == "map_entry = true")
    })
}

/// Whether two fields have names that differ only in case and underscores. The library rejects that, although protoc no longer
/// does.
fn has_similar_names(message: &DescriptorProto) -> bool {
    let names = message.field.iter().map(|field| field.name().replace('_', "").to_lowercase());
    names.collect_set().len() < message.field.len()
        || message.nested_type.iter().any(has_similar_names)
}

/// Resolves clashes of JSON names, which proto2 allows: `a_b` and `aB` would both be `aB`. Each such field gets its declared name
/// as its JSON name.
fn part_json_names(message: &mut DescriptorProto) {
    let usual = |field: &FieldDescriptorProto| camel_case(field.name(), false);
    let mut seen = BTreeSet::new();
    let names = message.field.iter().filter(|field| field.json_name.is_none()).map(usual);
    let twice = names.filter(|name| !seen.insert(name.clone())).collect_set();
    for field in message.field.iter_mut().filter(|field| twice.contains(&usual(field))) {
        field.json_name = field.json_name.take().or(field.name.clone());
    }
    message.nested_type.iter_mut().for_each(part_json_names);
}

/// Splits a text into words, strings and single punctuation characters, each with its byte offset.
pub(super) fn tokens(text: &str) -> impl Iterator<Item = (usize, &str)> + Clone {
    let bytes = text.as_bytes();
    let mut at = 0;
    std::iter::from_fn(move || {
        while let Some(skipped) = comment_length(&bytes[at..])
            .or(bytes.get(at).filter(|byte| byte.is_ascii_whitespace()).map(|_| 1))
        {
            at += skipped;
        }
        let word =
            bytes[at..].iter().take_while(|byte| byte.is_ascii_alphanumeric() || **byte == b'_');
        let length = match bytes.get(at)? {
            b'"' | b'\'' => string_length(&bytes[at..]),
            _ => word.count().max(1),
        };
        let start = at;
        at = text.ceil_char_boundary(at + length);
        Some((start, &text[start..at]))
    })
}

fn is_word(token: &str) -> bool {
    token.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
}
