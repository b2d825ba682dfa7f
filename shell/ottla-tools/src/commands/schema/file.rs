//! The flags that give the type and the references of a schema's file.

use std::path::Path;

use clap::Args;
use ottla_admin::registry::{FetchedSchema, NamedVersion, RegistryClient};
use ottla_admin::schema_file::{guessed_format, read_text};
use ottla_schema::{ParsedSchema, SchemaError, SchemaFormat};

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

fn format(name: &str) -> Result<SchemaFormat, &'static str> {
    SchemaFormat::from_name(name).ok_or("use avro, protobuf or json")
}
