//! Rewrites a file into one spelling. The order of messages stays, because a record names its message by position.

use ottla_trees::{CollectTree, IndirectSort};
use prost_reflect::prost_types::field_descriptor_proto::Label;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
};

use super::bounds::each_option_list;
use super::confluent_meta::join_meta;
use super::print::{last_name, option_name};

/// Gives every type its full name, and sorts fields, values, options and reservations.
pub(super) fn normalize(file: &mut FileDescriptorProto, resolved: &FileDescriptorProto) {
    for (service, resolved) in file.service.iter_mut().zip(&resolved.service) {
        for (method, resolved) in service.method.iter_mut().zip(&resolved.method) {
            (method.input_type, method.output_type) =
                (resolved.input_type.clone(), resolved.output_type.clone());
        }
    }
    normalize_fields(&mut file.extension, &resolved.extension);
    normalize_types(&mut file.message_type, &mut file.enum_type, &resolved.message_type);
    each_option_list(file, &mut join_meta);
    each_option_list(file, &mut |options| options.sort_by_cached_key(option_name));
    drop_usual_json_names(file);
    file.message_type.iter_mut().for_each(shorten_maps);
}

fn normalize_types(
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    resolved: &[DescriptorProto],
) {
    for one in enums {
        // The first value is the default, and the first name of a number is the one in JSON.
        one.value.get_mut(1..).unwrap_or_default().indirect_sort_by_key(|value| value.number);
        one.reserved_range.indirect_sort_by_key(|range| range.start);
        one.reserved_name.sort();
    }
    for (message, resolved) in messages.iter_mut().zip(resolved) {
        normalize_fields(&mut message.field, &resolved.field);
        normalize_fields(&mut message.extension, &resolved.extension);
        message.reserved_range.indirect_sort_by_key(|range| range.start);
        message.extension_range.indirect_sort_by_key(|range| range.start);
        message.reserved_name.sort();
        normalize_types(&mut message.nested_type, &mut message.enum_type, &resolved.nested_type);
    }
}

fn normalize_fields(fields: &mut [FieldDescriptorProto], resolved: &[FieldDescriptorProto]) {
    for (field, resolved) in fields.iter_mut().zip(resolved) {
        (field.type_name, field.extendee) = (resolved.type_name.clone(), resolved.extendee.clone());
    }
    fields.indirect_sort_by(|a, b| (&a.extendee, a.number).cmp(&(&b.extendee, b.number)));
}

/// Drops each `json_name` that is the default.
pub(super) fn drop_usual_json_names(file: &mut FileDescriptorProto) {
    file.extension.iter_mut().for_each(|field| field.json_name = None);
    file.message_type.iter_mut().for_each(drop_json_names);
}

fn drop_json_names(message: &mut DescriptorProto) {
    message.extension.iter_mut().for_each(|field| field.json_name = None);
    for field in &mut message.field {
        let usual = camel_case(field.name(), false);
        field.json_name.take_if(|name| *name == usual);
    }
    message.nested_type.iter_mut().for_each(drop_json_names);
}

/// Turns spelled-out map entries into `map<K, V>`.
pub(super) fn shorten_maps(message: &mut DescriptorProto) {
    let lists = message.field.iter().filter(|field| field.label() == Label::Repeated);
    let lists = lists
        .map(|field| (camel_case(field.name(), true) + "Entry", last_name(field.type_name())))
        .collect_map();
    for entry in &mut message.nested_type {
        let is_listed = entry.field.len() == 2 && lists.get(entry.name()) == Some(&entry.name());
        let Some(options) = entry.options.as_mut().filter(|_| is_listed) else { continue };
        match options.uninterpreted_option.as_slice() {
            [only] if option_name(only) == "map_entry" && only.identifier_value() == "true" => {
                (options.map_entry, options.uninterpreted_option) = (Some(true), Vec::new());
            }
            _ => {}
        }
    }
    message.nested_type.iter_mut().for_each(shorten_maps);
}

pub(super) fn camel_case(name: &str, mut upper: bool) -> String {
    let mut camel = String::new();
    for letter in name.chars() {
        if letter != '_' {
            camel.push(if upper { letter.to_ascii_uppercase() } else { letter });
        }
        upper = letter == '_';
    }
    camel
}
