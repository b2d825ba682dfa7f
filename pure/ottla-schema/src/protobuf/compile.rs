//! Compiles a `.proto` text or a serialized descriptor together with its imports. It opens no file.

use std::collections::BTreeSet;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, FileDescriptor};
use protox::file::File;

use super::bounds::{check_bounds, each_option_list};
use super::builtin::{builtin_file, well_known_file};
use super::print::print_file;
use super::serialized::{descriptor_bytes, text_of_descriptor};
use super::spelling::normalize;
use crate::error::SchemaError;

pub(crate) struct ProtobufSchema {
    /// The file with names and options as its text has them.
    pub(super) written: FileDescriptorProto,
    pub(super) resolved: FileDescriptor,
}

impl ProtobufSchema {
    pub(crate) fn parse(text: &str, references: &[(&str, &str)]) -> Result<Self, SchemaError> {
        // Confluent's registry does not resolve custom options, so schemas in use often lack the imports for them.
        Self::compile(text, references, true).or_else(|_| Self::compile(text, references, false))
    }

    pub(crate) fn canonical(&self) -> String {
        print_file(&self.written, false)
    }

    pub(crate) fn normalized(&self) -> String {
        let mut file = self.written.clone();
        normalize(&mut file, self.resolved.file_descriptor_proto());
        print_file(&file, true)
    }

    pub(crate) fn serialized(&self) -> String {
        BASE64_STANDARD.encode(self.resolved.encode_to_vec())
    }

    fn compile(
        text: &str,
        references: &[(&str, &str)],
        custom_options: bool,
    ) -> Result<Self, SchemaError> {
        let mut pool = DescriptorPool::new();
        for (name, text) in references {
            if pool.get_file_by_name(name).is_none() && well_known_file(name).is_none() {
                add(&mut pool, name, text, custom_options)
                    .map_err(|error| error.within(format_args!("reference {name}")))?;
            }
        }
        let name = (0..)
            .map(|tries| OWN_NAME.to_owned() + &"_".repeat(tries))
            .find(|name| pool.get_file_by_name(name).is_none());
        let name = name.unwrap_or_default();
        let written = add(&mut pool, &name, text, custom_options)?;
        let malformed = |entry: &prost_reflect::MessageDescriptor| {
            !entry.fields().map(|field| field.number()).eq([1, 2])
        };
        if let Some(entry) =
            pool.all_messages().find(|message| message.is_map_entry() && malformed(message))
        {
            return Err(SchemaError::new(format_args!(
                "the map entry {} must have the fields 1 and 2",
                entry.full_name()
            )));
        }
        let resolved = pool
            .get_file_by_name(&name)
            .ok_or_else(|| SchemaError::new("the file did not compile"))?;
        Ok(Self { written, resolved })
    }
}

/// Confluent's name for the file of the schema itself.
const OWN_NAME: &str = "default";

/// The library finds the line of each error by a search through the whole file, so only small files get lines.
const MAX_BYTES_FOR_LINES: usize = 32 << 10;

fn add(
    pool: &mut DescriptorPool,
    name: &str,
    text: &str,
    custom_options: bool,
) -> Result<FileDescriptorProto, SchemaError> {
    let printed = match descriptor_bytes(text)? {
        Some((bytes, file)) => {
            add_imports(pool, &file)?;
            Some(text_of_descriptor(pool, &bytes)?)
        }
        None => None,
    };
    let text = printed.as_deref().unwrap_or(text);
    let mut written: FileDescriptorProto =
        File::from_source(name, text).map_err(|error| syntax_error(&error, text))?.into();
    let lines = written.source_code_info.take().filter(|_| text.len() <= MAX_BYTES_FOR_LINES);
    check_bounds(&mut written)?;
    add_imports(pool, &written)?;
    let mut file = written.clone();
    if !custom_options {
        each_option_list(&mut file, &mut |options| {
            options.retain(|option| !option.name.iter().any(|part| part.is_extension))
        });
    }
    let Err(error) = pool.add_file_descriptor_proto(file.clone()) else { return Ok(written) };
    let error = pool
        .add_file_descriptor_proto(FileDescriptorProto { source_code_info: lines, ..file })
        .err()
        .unwrap_or(error);
    Err(match error.line() {
        Some(line) => SchemaError::new(format_args!("line {}: {error}", line + 1)),
        None => SchemaError::new(error),
    })
}

fn add_imports(pool: &mut DescriptorPool, file: &FileDescriptorProto) -> Result<(), SchemaError> {
    let mut seen = BTreeSet::new();
    for name in &file.dependency {
        if seen.insert(name) && pool.get_file_by_name(name).is_none() {
            let unknown = || {
                SchemaError::new(format_args!(
                    "the import {name:?} is unknown: add a reference with that name"
                ))
            };
            let builtin = builtin_file(name).ok_or_else(unknown)?;
            add_imports(pool, &builtin)?;
            pool.add_file_descriptor_proto(FileDescriptorProto {
                source_code_info: None,
                ..builtin
            })
            .map_err(SchemaError::new)?;
        }
    }
    Ok(())
}

fn syntax_error(error: &protox::Error, text: &str) -> SchemaError {
    if text.lines().any(|line| line.trim_start().starts_with("edition"))
        && error.to_string().contains("edition")
    {
        return SchemaError::new(
            "Protobuf editions are not supported: use syntax = \"proto3\" or \"proto2\"",
        );
    }
    // Only the debug form has the line and the column. The library gives a bad import the words of a bad group.
    let located = format!("{error:?}")
        .replace("invalid group name", "invalid group name, or an import with . or .. in its path");
    SchemaError::new(
        located
            .strip_prefix(OWN_NAME)
            .and_then(|rest| rest.strip_prefix(':'))
            .map_or(located.clone(), |rest| format!("line {rest}")),
    )
}
