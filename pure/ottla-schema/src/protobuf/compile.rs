//! Compiles a `.proto` text or a serialized descriptor together with its imports. It opens no file.
//!
//! The "pool" is the `DescriptorPool` of `prost-reflect`, which holds the files once their names are resolved.

use std::collections::BTreeSet;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, FieldDescriptor, FileDescriptor};
use protox::file::File;

use super::bounds::{check_bounds, each_option_list};
use super::builtin::{builtin_file, well_known_file};
use super::confluent_meta::with_sorted_params;
use super::custom_options::encode_with_options;
use super::editions::{self, is_map_entry};
use super::option_lists::expand_lists;
use super::print::print_file;
use super::serialized::{descriptor_bytes, text_of_descriptor};
use super::spelling::{drop_usual_json_names, normalize, shorten_maps};
use crate::error::SchemaError;

pub(crate) struct ProtobufSchema {
    /// The file with names and options as its text has them.
    pub(super) written: FileDescriptorProto,
    pub(super) resolved: FileDescriptor,
    /// The full names of the fields with implicit presence, in files that were converted to proto2 for the descriptor pool.
    implicit: BTreeSet<String>,
    is_from_descriptor: bool,
    /// False if `resolved` was compiled without custom options, because one of them does not resolve.
    has_custom_options: bool,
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
        let mut bytes = match self.has_custom_options {
            true => self.resolved.encode_to_vec(),
            false => encode_with_options(&self.resolved, &self.written),
        };
        if self.written.syntax() == "proto3"
            && self.resolved.file_descriptor_proto().syntax() != "proto3"
        {
            // Append the field `syntax = "proto3"`, because the descriptor pool holds this file as proto2 (see `editions`).
            bytes.extend(b"\x62\x06proto3");
        }
        BASE64_STANDARD.encode(bytes)
    }

    /// Prints the schema without the `json_name` options that equal their default. A client that sends this schema as a descriptor
    /// gets that text.
    pub(crate) fn without_usual_json_names(&self) -> String {
        let mut file = self.written.clone();
        drop_usual_json_names(&mut file);
        each_option_list(&mut file, &mut |options| {
            for text in options.iter_mut().filter_map(|option| option.aggregate_value.as_mut()) {
                *text = with_sorted_params(text);
            }
        });
        print_file(&file, false)
    }

    /// For a schema that came as a descriptor, returns its text with the map entry messages written as `map<K, V>`. The flag says
    /// whether message paths (Confluent's message indexes) mean the same in that text.
    pub(crate) fn with_short_maps(&self) -> Option<(String, bool)> {
        let mut file = self.is_from_descriptor.then(|| self.written.clone())?;
        let keeps_paths = !file.message_type.iter().any(has_message_beside_map);
        file.message_type.iter_mut().for_each(shorten_maps);
        Some((print_file(&file, false), keeps_paths))
    }

    /// Whether JSON leaves the field out while it is not set.
    pub(super) fn has_presence(&self, field: &FieldDescriptor) -> bool {
        field.supports_presence()
            && (!self.implicit.contains(field.full_name()) || field.kind().as_message().is_some())
    }

    /// Estimates the memory of the parsed schema, without its texts. Each schema has its own copy of the files that it imports.
    pub(crate) fn memory_bytes(&self) -> usize {
        let pool = self.resolved.parent_pool();
        let size = |name: &str, members: usize| (2 + members) * (900 + 2 * name.len());
        let messages = pool.all_messages().map(|one| size(one.full_name(), one.fields().len()));
        let enums = pool.all_enums().map(|one| size(one.full_name(), one.values().len()));
        messages.chain(enums).sum::<usize>() + size("", pool.all_extensions().len())
    }

    pub(crate) fn field_names(&self) -> Vec<&str> {
        let fields = self.written.message_type.iter().flat_map(|message| &message.field);
        fields.map(|field| field.name()).collect()
    }

    fn compile(
        text: &str,
        references: &[(&str, &str)],
        custom_options: bool,
    ) -> Result<Self, SchemaError> {
        let mut files = ProtoFiles { custom_options, ..ProtoFiles::default() };
        for (name, text) in references {
            if files.pool.get_file_by_name(name).is_none() && well_known_file(name).is_none() {
                files
                    .add(name, text)
                    .map_err(|error| error.within(format_args!("reference {name}")))?;
                files.references.push((*name).to_owned());
            }
        }
        let name = (0..)
            .map(|tries| OWN_NAME.to_owned() + &"_".repeat(tries))
            .find(|name| files.pool.get_file_by_name(name).is_none());
        let name = name.unwrap_or_default();
        let (written, is_from_descriptor) = files.add(&name, text)?;
        let ProtoFiles { pool, implicit, .. } = files;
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
        Ok(Self {
            written,
            resolved,
            implicit,
            is_from_descriptor,
            has_custom_options: custom_options,
        })
    }
}

/// Confluent's name for the file of the schema itself.
const OWN_NAME: &str = "default";

/// Errors get line numbers only in files up to this size, because the library searches the whole file for the line of each error.
const MAX_BYTES_FOR_LINES: usize = 32 << 10;

/// The maximum number of imports that match no schema reference. Each gets a placeholder file that stands for all references.
const UNKNOWN_IMPORTS_MAX: usize = 100;

/// The files of one schema, while they are compiled.
#[derive(Default)]
struct ProtoFiles {
    pool: DescriptorPool,
    custom_options: bool,
    implicit: BTreeSet<String>,
    references: Vec<String>,
    unknown_imports: Vec<String>,
}

impl ProtoFiles {
    /// Returns the file as it is written, and whether it came as a descriptor.
    fn add(&mut self, name: &str, text: &str) -> Result<(FileDescriptorProto, bool), SchemaError> {
        let printed = match descriptor_bytes(text)? {
            Some((bytes, file)) => {
                self.add_imports(&file)?;
                Some(text_of_descriptor(&self.pool, &bytes)?)
            }
            None => None,
        };
        let text = printed.as_deref().unwrap_or(text);
        let (edition, rewritten) = editions::as_proto3(text)?.unzip();
        let source = rewritten.as_deref().unwrap_or(text);
        let parsed = File::from_source(name, source).or_else(|error| match expand_lists(source) {
            Some(expanded) => File::from_source(name, &expanded),
            None => Err(error),
        });
        let mut written: FileDescriptorProto = parsed.map_err(|error| syntax_error(&error))?.into();
        let lines = written.source_code_info.take().filter(|_| text.len() <= MAX_BYTES_FOR_LINES);
        edition.into_iter().for_each(|edition| editions::restore(&mut written, edition));
        check_bounds(&mut written)?;
        if written.dependency.iter().any(|import| import == name) {
            return Err(SchemaError::new(format_args!("the file imports itself, as {name:?}")));
        }
        self.add_imports(&written)?;
        let mut file = written.clone();
        editions::lower(&mut file, &mut self.implicit);
        if !self.custom_options {
            each_option_list(&mut file, &mut |options| {
                options.retain(|option| !option.name.iter().any(|part| part.is_extension))
            });
        }
        let Err(error) = self.pool.add_file_descriptor_proto(file.clone()) else {
            return Ok((written, printed.is_some()));
        };
        let located = FileDescriptorProto { source_code_info: lines, ..file };
        let error = self.pool.add_file_descriptor_proto(located).err().unwrap_or(error);
        let place = error.line().zip(error.column());
        let place = place.map(|(line, column)| format!("line {}:{}: ", line + 1, column + 1));
        let cause = self.unknown_imports.first().map(|name| format!("; {}", unknown_import(name)));
        Err(SchemaError::new(format_args!(
            "{}{error}{}",
            place.unwrap_or_default(),
            cause.unwrap_or_default()
        )))
    }

    fn add_imports(&mut self, file: &FileDescriptorProto) -> Result<(), SchemaError> {
        for name in &file.dependency {
            if self.pool.get_file_by_name(name).is_none() {
                let import = builtin_file(name).map_or_else(|| self.stand_in(name), Ok)?;
                self.add_imports(&import)?;
                let import = FileDescriptorProto { source_code_info: None, ..import };
                self.pool.add_file_descriptor_proto(import).map_err(SchemaError::new)?;
            }
        }
        Ok(())
    }

    /// Creates a placeholder for an import without a reference of that name. Confluent's registry allows this too: the import may
    /// provide only options, and a type may come from any reference.
    fn stand_in(&mut self, name: &str) -> Result<FileDescriptorProto, SchemaError> {
        if self.unknown_imports.len() == UNKNOWN_IMPORTS_MAX {
            return Err(SchemaError::new(unknown_import(name)));
        }
        self.unknown_imports.push(name.to_owned());
        Ok(FileDescriptorProto {
            name: Some(name.to_owned()),
            dependency: self.references.clone(),
            public_dependency: (0..).take(self.references.len()).collect(),
            ..FileDescriptorProto::default()
        })
    }
}

fn unknown_import(name: &str) -> String {
    format!("the import {name:?} is unknown: add a reference with that name")
}

fn has_message_beside_map(message: &DescriptorProto) -> bool {
    let entries = message.nested_type.iter().filter(|nested| is_map_entry(nested)).count();
    (1..message.nested_type.len()).contains(&entries)
        || message.nested_type.iter().any(has_message_beside_map)
}

fn syntax_error(error: &protox::Error) -> SchemaError {
    // Only the error's debug form has the line and the column. The library reports a bad import path as "invalid group name".
    let located = format!("{error:?}")
        .replace("invalid group name", "invalid group name, or an import with . or .. in its path");
    SchemaError::new(
        located
            .strip_prefix(OWN_NAME)
            .and_then(|rest| rest.strip_prefix(':'))
            .map_or(located.clone(), |rest| format!("line {rest}")),
    )
}
