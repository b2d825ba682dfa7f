//! Prints a parsed file as `.proto` text without comments, in the layout that Confluent's registry answers with.

use std::collections::BTreeMap;

use ottla_trees::{CollectTree, IndirectSort};
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    ServiceDescriptorProto, UninterpretedOption,
};

/// The options of a declaration, each as `name = value`.
macro_rules! options {
    ($declaration:expr) => {
        $declaration
            .options
            .iter()
            .flat_map(|options| &options.uninterpreted_option)
            .map(option_text)
            .collect::<Vec<_>>()
    };
}

pub(super) fn print_file(file: &FileDescriptorProto, sort_imports: bool) -> String {
    let syntax = ProtoSyntax::of(file);
    let mut text = match syntax {
        ProtoSyntax::Two => "syntax = \"proto2\";\n".to_owned(),
        ProtoSyntax::Three => "syntax = \"proto3\";\n".to_owned(),
        ProtoSyntax::Edition => format!("edition = \"{}\";\n", file.syntax()),
    };
    if !file.package().is_empty() {
        text += &format!("package {};\n", file.package());
    }
    let public = file.public_dependency.iter().collect_set();
    let for_options = file.weak_dependency.iter().filter(|_| file.syntax() == "2024").collect_set();
    // protoc wants the imports of options after the others.
    let kind = |index| match index {
        _ if for_options.contains(&index) => (2, "option "),
        _ if public.contains(&index) => (1, "public "),
        _ => (0, ""),
    };
    let mut imports: Vec<_> =
        file.dependency.iter().zip(0..).map(|(name, index)| (kind(index), name)).collect();
    imports.indirect_sort_by_key(|(kind, name)| (*kind, sort_imports.then_some(*name)));
    let import = |((_, kind), name): ((u8, &str), &String)| {
        format!("import {kind}{};\n", quoted(name.as_bytes()))
    };
    let mut scope = ProtoScope::new(syntax, &file.message_type);
    let extensions = scope.extensions(&file.extension);
    text + &sections([
        imports.into_iter().map(import).collect(),
        statements(&options!(file)),
        scope.types(&file.message_type, &file.enum_type),
        extensions,
        file.service.iter().map(service).collect(),
    ])
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ProtoSyntax {
    Two,
    Three,
    /// The file uses an edition. The descriptor's `syntax` field then holds the edition's year.
    Edition,
}

impl ProtoSyntax {
    pub(super) fn of(file: &FileDescriptorProto) -> Self {
        match file.syntax() {
            "" | "proto2" => Self::Two,
            "proto3" => Self::Three,
            _ => Self::Edition,
        }
    }
}

/// The messages of a file or of a message. A map or a group prints its message inside its field.
struct ProtoScope<'a> {
    syntax: ProtoSyntax,
    unprinted: BTreeMap<&'a str, &'a DescriptorProto>,
}

impl<'a> ProtoScope<'a> {
    fn new(syntax: ProtoSyntax, messages: &'a [DescriptorProto]) -> Self {
        Self {
            syntax,
            unprinted: messages.iter().map(|message| (message.name(), message)).collect_map(),
        }
    }

    /// Prints the nested messages and enums. Call it after printing the fields, because a map or a group prints its own message.
    fn types(&self, messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) -> String {
        let left = messages.iter().filter(|message| self.unprinted.contains_key(message.name()));
        let printed = left.map(|message| {
            let head = format!("{}message {}", keyword(&options!(message)), message.name());
            block(&head, &message_body(message, self.syntax))
        });
        printed.chain(enums.iter().map(|one| enumeration(one, self.syntax))).collect()
    }

    fn extensions(&mut self, fields: &[FieldDescriptorProto]) -> String {
        let extend = |fields: &[FieldDescriptorProto]| {
            let body = fields.iter().map(|field| self.field(field, false)).collect();
            block(&format!("extend {}", fields[0].extendee()), &sections([body]))
        };
        fields.chunk_by(|a, b| a.extendee == b.extendee).map(extend).collect()
    }

    fn field(&mut self, field: &FieldDescriptorProto, in_oneof: bool) -> String {
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional
                if field.proto3_optional() || self.syntax == ProtoSyntax::Two && !in_oneof =>
            {
                "optional "
            }
            Label::Optional => "",
        };
        let name = field.name();
        let number = field.number();
        let options = bracketed(&field_options(field));
        let local = last_name(field.type_name());
        match self.unprinted.get(local).copied() {
            Some(group) if field.r#type() == Type::Group => {
                self.unprinted.remove(local);
                block(
                    &format!("{label}group {local} = {number}{options}"),
                    &message_body(group, self.syntax),
                )
            }
            Some(entry) if is_map_syntax(entry) && field.label() == Label::Repeated => {
                self.unprinted.remove(local);
                let types: Vec<_> = entry.field.iter().map(type_name).collect();
                format!("map<{}> {name} = {number}{options};\n", types.join(", "))
            }
            _ => format!("{label}{} {name} = {number}{options};\n", type_name(field)),
        }
    }
}

/// Whether the parser generated this message for a `map<K, V>`. An entry message that is written out in the text has its
/// `map_entry` option still uninterpreted.
pub(super) fn is_map_syntax(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

fn message_body(message: &DescriptorProto, syntax: ProtoSyntax) -> String {
    let mut scope = ProtoScope::new(syntax, &message.nested_type);
    let mut fields = String::new();
    let mut oneofs = Vec::new();
    let mut places = BTreeMap::new();
    for field in &message.field {
        let index = field.oneof_index.filter(|_| !field.proto3_optional());
        match index.and_then(|index| message.oneof_decl.get(usize::try_from(index).ok()?)) {
            Some(oneof) => {
                let place = *places.entry(index).or_insert(oneofs.len());
                if place == oneofs.len() {
                    oneofs.push((oneof, String::new()));
                }
                oneofs[place].1 += &scope.field(field, true);
            }
            None => fields += &scope.field(field, false),
        }
    }
    let oneofs = oneofs.into_iter().map(|(oneof, fields)| {
        block(&format!("oneof {}", oneof.name()), &sections([statements(&options!(oneof)), fields]))
    });
    let ranges = message.extension_range.iter().map(|range| {
        format!(
            "extensions {}{};\n",
            span(range.start(), range.end().saturating_sub(1), MAX_FIELD_NUMBER),
            bracketed(&options!(range))
        )
    });
    let reserved = message
        .reserved_range
        .iter()
        .map(|range| span(range.start(), range.end().saturating_sub(1), MAX_FIELD_NUMBER));
    let extensions = scope.extensions(&message.extension);
    sections([
        reservations(reserved, &message.reserved_name, syntax),
        statements(&options!(message)),
        fields,
        oneofs.collect(),
        ranges.collect(),
        extensions,
        scope.types(&message.nested_type, &message.enum_type),
    ])
}

fn enumeration(one: &EnumDescriptorProto, syntax: ProtoSyntax) -> String {
    let reserved =
        one.reserved_range.iter().map(|range| span(range.start(), range.end(), i32::MAX));
    let values = one.value.iter().map(|value| {
        format!("{} = {}{};\n", value.name(), value.number(), bracketed(&options!(value)))
    });
    let body = reservations(reserved, &one.reserved_name, syntax)
        + &statements(&options!(one))
        + &values.collect::<String>();
    block(&format!("{}enum {}", keyword(&options!(one)), one.name()), &sections([body]))
}

fn service(service: &ServiceDescriptorProto) -> String {
    let stream = |streams: bool| if streams { "stream " } else { "" };
    let methods = service.method.iter().map(|method| {
        let sends = stream(method.client_streaming());
        let gets = stream(method.server_streaming());
        let head = format!(
            "rpc {} ({sends}{}) returns ({gets}{})",
            method.name(),
            method.input_type(),
            method.output_type()
        );
        match statements(&options!(method)) {
            none if none.is_empty() => head + ";\n",
            options => block(&head, &sections([options])),
        }
    });
    block(
        &format!("service {}", service.name()),
        &sections([statements(&options!(service)), methods.collect()]),
    )
}

fn field_options(field: &FieldDescriptorProto) -> Vec<String> {
    let mut options = options!(field);
    options.extend(field.default_value.as_ref().map(|value| {
        match (field.r#type.map(|_| field.r#type()), value.parse::<f64>()) {
            (Some(Type::String), _) => format!("default = {}", quoted(value.as_bytes())),
            // A descriptor stores the default of a bytes field already escaped.
            (Some(Type::Bytes), _) => format!("default = \"{value}\""),
            (Some(Type::Float | Type::Double), Ok(number)) if number.abs() >= 1e16 => {
                format!("default = {number:?}")
            }
            _ => format!("default = {value}"),
        }
    }));
    options.extend(
        field.json_name.as_ref().map(|name| format!("json_name = {}", quoted(name.as_bytes()))),
    );
    options
}

pub(super) fn option_text(option: &UninterpretedOption) -> String {
    format!("{} = {}", option_name(option), option_value(option))
}

pub(super) fn option_value(option: &UninterpretedOption) -> String {
    (option.identifier_value.clone())
        .or(option.positive_int_value.map(|number| number.to_string()))
        .or(option.negative_int_value.map(|number| number.to_string()))
        .or(option.double_value.map(|number| format!("{number:?}")))
        .or(option.string_value.as_deref().map(quoted))
        .unwrap_or_else(|| format!("{{ {} }}", option.aggregate_value()))
}

pub(super) fn option_name(option: &UninterpretedOption) -> String {
    let parts = option.name.iter().map(|part| {
        if part.is_extension { format!("({})", part.name_part) } else { part.name_part.clone() }
    });
    parts.collect::<Vec<_>>().join(".")
}

fn type_name(field: &FieldDescriptorProto) -> String {
    field.type_name.clone().unwrap_or_else(|| {
        field.r#type().as_str_name().trim_start_matches("TYPE_").to_ascii_lowercase()
    })
}

pub(super) fn last_name(full: &str) -> &str {
    full.rsplit_once('.').map_or(full, |(_, last)| last)
}

const MAX_FIELD_NUMBER: i32 = (1 << 29) - 1;

fn span(first: i32, last: i32, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last >= max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}

fn reservations(
    spans: impl Iterator<Item = String>,
    names: &[String],
    syntax: ProtoSyntax,
) -> String {
    let is_bare = syntax == ProtoSyntax::Edition;
    spans
        .chain(
            names.iter().map(|name| if is_bare { name.clone() } else { quoted(name.as_bytes()) }),
        )
        .map(|one| format!("reserved {one};\n"))
        .collect()
}

/// The parser gets `export` and `local` of edition 2024 as the value of an option with this name.
pub(super) const VISIBILITY: &str = "VISIBILITY";

/// The keyword that an option stands for.
pub(super) fn visibility(option: &str) -> Option<&str> {
    let word = option.strip_prefix(VISIBILITY)?.strip_prefix(" = ")?;
    matches!(word, "export" | "local").then_some(word)
}

/// The text before `message` or `enum`.
fn keyword(options: &[String]) -> String {
    options
        .iter()
        .find_map(|one| visibility(one))
        .map(|word| format!("{word} "))
        .unwrap_or_default()
}

fn statements(options: &[String]) -> String {
    let spelled = options.iter().filter(|option| visibility(option).is_none());
    spelled.map(|option| format!("option {option};\n")).collect()
}

fn bracketed(options: &[String]) -> String {
    match options {
        [] => String::new(),
        [only] => format!(" [{only}]"),
        _ => format!(" [\n  {}\n]", options.join(",\n  ")),
    }
}

/// A printed file without the options in brackets, and without the values in braces of other options.
pub(crate) fn without_options(text: &str) -> String {
    let mut kept = String::new();
    let mut depth = 0_usize;
    let mut is_in_string = false;
    let mut is_escaped = false;
    for letter in text.chars() {
        match letter {
            _ if std::mem::take(&mut is_escaped) => {}
            '\\' => is_escaped = is_in_string,
            '"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            '[' => depth += 1,
            '{' if depth > 0 || kept.ends_with("= ") => depth += 1,
            ']' | '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        kept.extend((depth == 0).then_some(letter));
    }
    kept
}

/// Starts each part that is not empty with a line break.
fn sections<const N: usize>(parts: [String; N]) -> String {
    parts.iter().filter(|part| !part.is_empty()).flat_map(|part| ["\n", part]).collect()
}

fn block(head: &str, body: &str) -> String {
    let indented: String = body
        .split_inclusive('\n')
        .flat_map(|line| [if line == "\n" { "" } else { "  " }, line])
        .collect();
    format!("{head} {{{indented}}}\n")
}

pub(super) fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '"' | '\\' | '\n' | '\r' | '\t' => text.extend(letter.escape_default()),
                _ if letter.is_ascii_control() => text += &format!("\\{:03o}", u32::from(letter)),
                _ => text.push(letter),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    text + "\""
}
