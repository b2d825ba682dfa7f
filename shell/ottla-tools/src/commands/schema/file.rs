//! Reads a schema from a user's file, with its type and its references.

use std::io::Read;
use std::path::Path;

use clap::Args;
use ottla_config::parse::text::{Unmarked, decode};
use ottla_env::os::open_input;
use ottla_schema::limits::MAX_SCHEMA_BYTES;
use ottla_schema::{ParsedSchema, SchemaError, SchemaFormat};
use serde_json::Value;

use crate::commands::registry::{FetchedSchema, NamedVersion, RegistryClient};
use crate::commands::topic::key_value;
use crate::commands::{CommandResult, Failure};

/// How to understand a schema's file.
#[derive(Debug, Args)]
pub struct SchemaFileFlags {
    /// avro, protobuf or json. By default the file's name or its text decides.
    #[arg(short = 't', long = "type", value_name = "TYPE", value_parser = format)]
    format: Option<SchemaFormat>,
    /// An import, a type or a $ref that comes from another subject, by default from its latest version; repeat the flag
    /// for more.
    #[arg(short, long, value_name = "NAME=SUBJECT[@VERSION]", value_parser = key_value)]
    pub(super) reference: Vec<(String, String)>,
}

impl SchemaFileFlags {
    /// The file as the body of a request.
    pub(super) async fn for_registry(
        &self,
        path: &Path,
        registry: &RegistryClient,
    ) -> CommandResult<FetchedSchema> {
        let (format, schema) = self.read(path)?;
        let mut references = Vec::new();
        for (name, target) in &self.reference {
            let FetchedSchema { subject, version, .. } = registry.named_version(target).await?;
            references.push(NamedVersion {
                name: name.clone(),
                subject: subject.unwrap_or_default(),
                version: version.unwrap_or_default(),
            });
        }
        Ok(FetchedSchema {
            schema_type: Some(format.name().to_owned()),
            references,
            schema,
            ..FetchedSchema::default()
        })
    }

    /// Parses the file without a registry. `imports` has the name and the text of each schema that the file refers to.
    pub(super) fn parsed(
        &self,
        path: &Path,
        imports: &[(String, String)],
    ) -> CommandResult<Result<ParsedSchema, SchemaError>> {
        let (format, text) = self.read(path)?;
        Ok(ParsedSchema::parse(
            format,
            &text,
            &imports.iter().map(|(name, text)| (&**name, &**text)).collect::<Vec<_>>(),
        ))
    }

    fn read(&self, path: &Path) -> CommandResult<(SchemaFormat, String)> {
        let text = read_text(path)?;
        let unclear = || {
            Failure::Input(format!(
                "cannot tell the type of {}: add --type avro, protobuf or json",
                path.display()
            ))
        };
        Ok((self.format.or_else(|| guessed_format(path, &text)).ok_or_else(unclear)?, text))
    }
}

/// Reads the files of `--import NAME=FILE`.
pub(super) fn read_imports(imports: &[(String, String)]) -> CommandResult<Vec<(String, String)>> {
    imports.iter().map(|(name, file)| Ok((name.clone(), read_text(Path::new(file))?))).collect()
}

pub(in crate::commands) fn read_text(path: &Path) -> CommandResult<String> {
    let name = path.display().to_string();
    let mut bytes = Vec::new();
    let unreadable =
        |fault: &dyn std::fmt::Display| Failure::Input(format!("cannot read {name}: {fault}"));
    let file = open_input(if name == "-" { Path::new("/dev/stdin") } else { path });
    file.and_then(|file| file.take(MAX_SCHEMA_BYTES as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| unreadable(&error))?;
    if bytes.len() > MAX_SCHEMA_BYTES {
        return Err(unreadable(&format_args!("a schema has at most {MAX_SCHEMA_BYTES} bytes")));
    }
    let text =
        decode(&name, &bytes, Unmarked::Utf8).map_err(|error| Failure::Input(error.to_string()))?;
    // With carriage returns alone as line ends, the first comment would extend over the rest of the file.
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Guesses the schema format from the file's name and content. The extension is not enough: Avro schemas are stored in `.json`
/// files too, and some texts are valid both as Avro and as JSON Schema.
pub(in crate::commands) fn guessed_format(path: &Path, text: &str) -> Option<SchemaFormat> {
    match path
        .extension()
        .and_then(|extension| extension.to_str())
        .map(str::to_ascii_lowercase)
        .as_deref()
    {
        Some("avsc" | "avro") => return Some(SchemaFormat::Avro),
        Some("proto") => return Some(SchemaFormat::Protobuf),
        _ => {}
    }
    let Ok(json) = serde_json::from_str::<Value>(text) else {
        // Choose the most likely format, so that its parser reports the syntax error with its line and column.
        let begins = |word| text.lines().any(|line| line.trim_start().starts_with(word));
        return match () {
            () if ["syntax", "edition", "message "].into_iter().any(begins) => {
                Some(SchemaFormat::Protobuf)
            }
            () if ["fields", "symbols"].iter().any(|key| text.contains(key))
                && !text.contains("$schema") =>
            {
                Some(SchemaFormat::Avro)
            }
            () => text.contains(['{', '[']).then_some(SchemaFormat::Json),
        };
    };
    let has = |keywords: &[&str]| keywords.iter().any(|keyword| json.get(keyword).is_some());
    if json.is_array()
        || json.is_string()
        || has(&["fields", "symbols", "size", "values", "logicalType"])
    {
        return Some(SchemaFormat::Avro);
    }
    let is_json = json["type"] == "object"
        || has(&["$schema", "$id", "$ref", "properties", "oneOf", "anyOf", "allOf"]);
    is_json.then_some(SchemaFormat::Json)
}

fn format(name: &str) -> Result<SchemaFormat, &'static str> {
    SchemaFormat::from_name(name).ok_or("use avro, protobuf or json")
}
