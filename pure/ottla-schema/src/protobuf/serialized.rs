//! Turns the serialized form, a `FileDescriptorProto` in base64, into text. Python's serializer registers that form.

use std::collections::BTreeSet;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ottla_trees::CollectTree;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage, Value};

use super::bounds::{check_bounds, each_option_list};
use super::builtin::with_confluent_meta;
use super::confluent_meta::with_sorted_params;
use super::print::{print_file, quoted};
use super::spelling::drop_usual_json_names;
use crate::error::SchemaError;

/// Decodes a serialized descriptor from base64, or returns `None` for `.proto` text. The two cannot be confused, because every
/// `.proto` text has a character outside the base64 alphabet.
pub(super) fn descriptor_bytes(
    text: &str,
) -> Result<Option<(Vec<u8>, FileDescriptorProto)>, SchemaError> {
    let Ok(bytes) = BASE64_STANDARD.decode(text.trim()) else { return Ok(None) };
    let mut file = FileDescriptorProto::decode(&*bytes).map_err(invalid)?;
    if bytes.is_empty() {
        return Err(SchemaError::new("the schema is empty"));
    }
    if !matches!(file.syntax(), "" | "proto2" | "proto3" | "editions") {
        return Err(invalid(format_args!("it has the syntax {:?}", file.syntax())));
    }
    let mut compiled = true;
    each_option_list(&mut file, &mut |options| compiled &= options.is_empty());
    if !compiled {
        return Err(invalid("it has uninterpreted options"));
    }
    check_bounds(&mut file)?;
    Ok(Some((bytes, file)))
}

/// `imports` has the files that the descriptor imports.
pub(super) fn text_of_descriptor(
    imports: &DescriptorPool,
    bytes: &[u8],
) -> Result<String, SchemaError> {
    let built_in = FileDescriptorProto::default().descriptor();
    let mut bare = FileDescriptorProto::decode(bytes).map_err(invalid)?;
    bare.source_code_info = None;
    // The file can define options that it uses itself. If it is invalid, compiling its text will say why.
    let mut pool = imports.clone();
    if pool.get_message_by_name(built_in.full_name()).is_some()
        && pool.add_file_descriptor_proto(bare).is_err()
    {
        pool = imports.clone();
    }
    let decode = |pool: &DescriptorPool| {
        let kind = pool.get_message_by_name(built_in.full_name());
        DynamicMessage::decode(kind.unwrap_or_else(|| built_in.clone()), bytes)
    };
    // Confluent's options count without their import too.
    let may_have_meta = bytes.windows(META_KEY.len()).any(|key| key == META_KEY);
    let with_meta = may_have_meta.then(|| decode(&with_confluent_meta(&pool)).ok()).flatten();
    let mut file = with_meta.map_or_else(|| decode(&pool), Ok).map_err(invalid)?;
    spell_options(&mut file)?;
    let edition = file.get_field_by_name("edition").and_then(|value| value.as_enum_number());
    let mut file: FileDescriptorProto = file.transcode_to().map_err(invalid)?;
    if file.syntax() == "editions" {
        // In a descriptor, edition 2023 has the number 1000, so adding 1023 gives the year.
        file.syntax = Some(edition.unwrap_or(0).saturating_add(1023).to_string());
    }
    // In the package `io.confluent`, the name `confluent.field_meta` would mean `io.confluent.field_meta`.
    let inner: BTreeSet<String> =
        file.package().split('.').skip(1).map(str::to_owned).collect_set();
    each_option_list(&mut file, &mut |options| {
        for part in
            options.iter_mut().flat_map(|option| &mut option.name).filter(|part| part.is_extension)
        {
            if part.name_part.split('.').next().is_some_and(|first| inner.contains(first)) {
                part.name_part.insert(0, '.');
            }
        }
    });
    // Map entry messages stay written out, as in Confluent's registry, because the serializer counts them in its message indexes.
    drop_usual_json_names(&mut file);
    Ok(print_file(&file, false))
}

/// Replaces the options of every declaration by their text, as the parser would have left them.
fn spell_options(declaration: &mut DynamicMessage) -> Result<(), SchemaError> {
    for (field, value) in declaration.fields_mut() {
        match value {
            Value::Message(options) if field.name() == "options" => {
                let plain = options
                    .fields()
                    .map(|(field, value)| (field.name().to_owned(), false, field.kind(), value));
                let custom = options.extensions().map(|(field, value)| {
                    (field.full_name().to_owned(), true, field.kind(), value)
                });
                let mut spelled = Vec::new();
                for (name_part, is_extension, kind, value) in plain.chain(custom) {
                    for item in value.as_list().unwrap_or(std::slice::from_ref(value)) {
                        let name = vec![NamePart { name_part: name_part.clone(), is_extension }];
                        let option = UninterpretedOption {
                            name,
                            identifier_value: Some(literal(&kind, item)),
                            ..Default::default()
                        };
                        option.encode_length_delimited(tagged(&mut spelled)).map_err(invalid)?;
                    }
                }
                *options =
                    DynamicMessage::decode(options.descriptor(), &*spelled).map_err(invalid)?;
            }
            Value::List(items) => {
                items.iter_mut().filter_map(Value::as_message_mut).try_for_each(spell_options)?
            }
            _ => {}
        }
    }
    Ok(())
}

/// Appends the wire tag of `uninterpreted_option`, which is field 999 in every options message.
fn tagged(out: &mut Vec<u8>) -> &mut Vec<u8> {
    prost_reflect::prost::encoding::encode_key(
        999,
        prost_reflect::prost::encoding::WireType::LengthDelimited,
        out,
    );
    out
}

fn literal(kind: &Kind, value: &Value) -> String {
    match value {
        Value::String(text) => quoted(text.as_bytes()),
        Value::Bytes(bytes) => quoted(bytes),
        Value::EnumNumber(number) => kind
            .as_enum()
            .and_then(|of| of.get_value(*number))
            .map_or(number.to_string(), |value| value.name().to_owned()),
        Value::Message(message) => {
            let options = prost_reflect::text_format::FormatOptions::new()
                .expand_any(false)
                .skip_unknown_fields(true);
            format!("{{ {} }}", with_sorted_params(&message.to_text_format_with_options(&options)))
        }
        Value::F32(number) => format!("{number:?}").to_ascii_lowercase(),
        Value::F64(number) => format!("{number:?}").to_ascii_lowercase(),
        other => other.to_string(),
    }
}

fn invalid(cause: impl std::fmt::Display) -> SchemaError {
    SchemaError::new(format_args!(
        "the schema is neither .proto text nor a valid FileDescriptorProto in base64: {cause}"
    ))
}

/// The wire tag of a message in field 1088, which is the number of Confluent's options.
const META_KEY: [u8; 2] = [0x82, 0x44];
