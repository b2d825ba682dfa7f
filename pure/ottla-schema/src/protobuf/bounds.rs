//! Checks the limits of a parsed `.proto` file before `prost-reflect` resolves it, because that library does not bound its own time
//! or stack depth.

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    UninterpretedOption,
};

use crate::error::SchemaError;
use crate::json_text::string_length;
use crate::limits::{MAX_FULL_NAME_BYTES, MAX_OPTION_DEPTH, MAX_PROTOBUF_MEMBERS};

pub(super) fn check_bounds(file: &mut FileDescriptorProto) -> Result<(), SchemaError> {
    // The library keeps every prefix of the package, also in a file without members.
    check_members(0, std::iter::once(file.package()))?;
    let scope = file.package().len();
    check_members(scope, file.service.iter().map(|service| service.name()))?;
    for service in &file.service {
        check_members(
            scope + service.name().len(),
            service.method.iter().map(|method| method.name()),
        )?;
    }
    check_members(scope, file.extension.iter().map(|field| field.name()))?;
    check_types(scope, &file.message_type, &file.enum_type)?;
    let mut deepest = 0;
    each_option_list(file, &mut |options| {
        deepest = options.iter().map(depth).fold(deepest, usize::max)
    });
    if deepest > MAX_OPTION_DEPTH {
        return Err(SchemaError::new(format_args!(
            "an option nests deeper than {MAX_OPTION_DEPTH} levels"
        )));
    }
    Ok(())
}

fn check_types(
    scope: usize,
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
) -> Result<(), SchemaError> {
    check_members(
        scope,
        messages.iter().map(|message| message.name()).chain(enums.iter().map(|one| one.name())),
    )?;
    for one in enums {
        check_members(scope, one.value.iter().map(|value| value.name()))?;
        check_members(scope, one.reserved_range.iter().map(|_| ""))?;
    }
    for message in messages {
        let scope = scope + 1 + message.name().len();
        check_members(
            scope,
            message.field.iter().chain(&message.extension).map(|field| field.name()),
        )?;
        check_members(scope, message.oneof_decl.iter().map(|oneof| oneof.name()))?;
        check_members(
            scope,
            std::iter::repeat_n("", message.reserved_range.len() + message.extension_range.len()),
        )?;
        check_types(scope, &message.nested_type, &message.enum_type)?;
    }
    Ok(())
}

fn check_members<'a>(
    scope: usize,
    names: impl Iterator<Item = &'a str>,
) -> Result<(), SchemaError> {
    for (index, name) in names.enumerate() {
        if index == MAX_PROTOBUF_MEMBERS {
            return Err(SchemaError::new(format_args!(
                "a file, a message or an enum has over {MAX_PROTOBUF_MEMBERS} members"
            )));
        }
        if scope + name.len() >= MAX_FULL_NAME_BYTES {
            return Err(SchemaError::new(format_args!(
                "the full name of {name:?} is longer than {MAX_FULL_NAME_BYTES} bytes"
            )));
        }
    }
    Ok(())
}

fn depth(option: &UninterpretedOption) -> usize {
    let text = option.aggregate_value().as_bytes();
    let mut at = 0;
    let mut level = 0_usize;
    let mut deepest = 0;
    while let Some(byte) = text.get(at) {
        match byte {
            b'{' | b'<' => level += 1,
            b'}' | b'>' => level = level.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(level);
        at += if matches!(byte, b'"' | b'\'') { string_length(&text[at..]) } else { 1 };
    }
    option.name.len() + deepest
}

type OptionVisit<'a> = &'a mut dyn FnMut(&mut Vec<UninterpretedOption>);

/// Visits the options of every declaration in the file, as the parser left them.
pub(super) fn each_option_list(file: &mut FileDescriptorProto, visit: OptionVisit) {
    file.options.iter_mut().for_each(|options| visit(&mut options.uninterpreted_option));
    for service in &mut file.service {
        service.options.iter_mut().for_each(|options| visit(&mut options.uninterpreted_option));
        service
            .method
            .iter_mut()
            .flat_map(|method| &mut method.options)
            .for_each(|options| visit(&mut options.uninterpreted_option));
    }
    in_fields(&mut file.extension, visit);
    in_types(&mut file.message_type, &mut file.enum_type, visit);
}

fn in_types(
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    visit: OptionVisit,
) {
    for one in enums {
        one.options.iter_mut().for_each(|options| visit(&mut options.uninterpreted_option));
        one.value
            .iter_mut()
            .flat_map(|value| &mut value.options)
            .for_each(|options| visit(&mut options.uninterpreted_option));
    }
    for message in messages {
        message.options.iter_mut().for_each(|options| visit(&mut options.uninterpreted_option));
        let oneofs = message.oneof_decl.iter_mut().flat_map(|oneof| &mut oneof.options);
        oneofs.for_each(|options| visit(&mut options.uninterpreted_option));
        let ranges = message.extension_range.iter_mut().flat_map(|range| &mut range.options);
        ranges.for_each(|options| visit(&mut options.uninterpreted_option));
        in_fields(&mut message.field, visit);
        in_fields(&mut message.extension, visit);
        in_types(&mut message.nested_type, &mut message.enum_type, visit);
    }
}

fn in_fields(fields: &mut [FieldDescriptorProto], visit: OptionVisit) {
    fields
        .iter_mut()
        .flat_map(|field| &mut field.options)
        .for_each(|options| visit(&mut options.uninterpreted_option));
}
