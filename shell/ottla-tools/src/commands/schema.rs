//! `ottla schema`: lists, shows, adds, checks, compares and deletes the schemas of a registry.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use hyper::Method;
use ottla_admin::registry::{FetchedSchema, RegistryClient, escaped, level};
use ottla_schema::CompatibilityLevel;
use serde_json::{Value, json};

use super::registry::{RegistryFinder, RegistryFlags};
use super::{ClusterFlags, CommandResult, Failure, Format, table};
use crate::exit::Exit;
use crate::output;

mod check;
mod diff;
mod file;

use check::SchemaFileCheck;
use diff::SchemaDiff;
use file::SchemaFileFlags;

/// `ottla schema ...`
#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// List the subjects, or the versions of one.
    #[command(alias = "ls")]
    List {
        subject: Option<String>,
        /// Include those that are deleted, but not permanently.
        #[arg(long)]
        deleted: bool,
        #[command(flatten)]
        common: SchemaFlags,
    },
    /// Print a schema.
    #[command(alias = "get", alias = "describe")]
    Show {
        #[arg(required_unless_present = "id")]
        subject: Option<String>,
        /// By default the latest.
        #[arg(long = "version", value_name = "N")]
        number: Option<i32>,
        /// The id that a record has, in place of a subject.
        #[arg(long, conflicts_with_all = ["subject", "number"])]
        id: Option<i32>,
        #[command(flatten)]
        common: SchemaFlags,
    },
    /// Register a file as the next version of a subject, unless the subject has that schema.
    #[command(alias = "create", alias = "register")]
    Add {
        /// For a topic, serializers use TOPIC-value and TOPIC-key.
        subject: String,
        file: PathBuf,
        /// Sort properties, options and imports before comparing and storing.
        #[arg(long)]
        normalize: bool,
        #[command(flatten)]
        source: SchemaFileFlags,
        #[command(flatten)]
        common: SchemaFlags,
    },
    /// Check that a file is valid and fits a subject or other files; exit with 1 if not.
    Check(SchemaFileCheck),
    /// Show the changes between two versions or files, and whether each reads the other's data.
    Diff(SchemaDiff),
    /// Show or set the compatibility level of a subject.
    Level {
        subject: String,
        /// BACKWARD, FORWARD, FULL, each also with _TRANSITIVE, or NONE.
        #[arg(value_parser = level)]
        level: Option<CompatibilityLevel>,
        #[command(flatten)]
        common: SchemaFlags,
    },
    /// Delete a subject or one version. Records stay readable.
    #[command(alias = "rm")]
    Delete {
        subject: String,
        #[arg(long = "version", value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
        number: Option<i32>,
        /// Remove the schemas for good. Records that use them can then not be decoded.
        #[arg(long)]
        permanent: bool,
        #[command(flatten)]
        common: SchemaFlags,
    },
}

/// Flags of every schema command.
#[derive(Debug, Args)]
pub struct SchemaFlags {
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    registry: RegistryFlags,
    #[command(flatten)]
    connection: ClusterFlags,
}

impl SchemaFlags {
    fn run(&self, work: impl AsyncFnOnce(&RegistryClient) -> CommandResult) -> Exit {
        self.run_changing(false, work)
    }

    fn run_changing(
        &self,
        changes: bool,
        work: impl AsyncFnOnce(&RegistryClient) -> CommandResult,
    ) -> Exit {
        ClusterFlags::run_unconnected(|env| async move {
            let registry = RegistryFinder::new(env, &self.registry, &self.connection)?;
            work(&registry.located(&self.connection, changes).await?).await
        })
    }

    /// Prints one result as this text or as this object.
    fn print(&self, text: &str, object: &Value) -> Exit {
        output::print(&match self.output {
            Format::Text => text.to_owned(),
            Format::Json => format!("{object:#}\n"),
            Format::Jsonl => format!("{object}\n"),
        });
        Exit::Done
    }
}

pub fn run(command: &SchemaCommand) -> Exit {
    match command {
        SchemaCommand::List { subject, deleted, common } => common.run(async |registry| {
            output::print(&match subject {
                Some(subject) => versions(registry, subject, *deleted, common.output).await?,
                None => subjects(registry, *deleted, common.output).await?,
            });
            Ok(Exit::Done)
        }),
        SchemaCommand::Show { subject, number, id, common } => common.run(async |registry| {
            let found = match id {
                Some(id) => FetchedSchema {
                    id: Some(*id),
                    ..registry.get(&format!("/schemas/ids/{id}")).await?
                },
                None => registry.version(subject.as_deref().unwrap_or_default(), *number).await?,
            };
            // Another registry may hold a schema that Ottla cannot parse.
            let text = registry
                .parsed(&found)
                .await
                .map_or_else(|_| format!("{}\n", found.schema), |parsed| parsed.indented());
            Ok(common.print(&text, &described(&found)))
        }),
        SchemaCommand::Add { subject, file, normalize, source, common } => {
            common.run_changing(true, async |registry| {
                let added = registry
                    .add(subject, &source.for_registry(file, registry).await?, *normalize)
                    .await?;
                let version = added.version.unwrap_or_default();
                let id = added.id.unwrap_or_default();
                let text = format!(
                    "{} has this schema as version {version}, with id {id}\n",
                    output::escape_control(subject)
                );
                Ok(common
                    .print(&text, &json!({ "subject": subject, "version": version, "id": id })))
            })
        }
        SchemaCommand::Check(flags) => check::run(flags),
        SchemaCommand::Diff(flags) => diff::run(flags),
        SchemaCommand::Level { subject, level, common } => {
            common.run_changing(level.is_some(), async |registry| {
                let level = registry.subject_level(subject, *level).await?;
                Ok(common.print(
                    &format!("{}\n", level.as_str().unwrap_or("-")),
                    &json!({ "subject": subject, "level": level }),
                ))
            })
        }
        SchemaCommand::Delete { subject, number, permanent, common } => {
            common.run_changing(true, async |registry| {
                let versions = delete(registry, subject, *number, *permanent).await?;
                let what = number
                    .map_or(subject.clone(), |number| format!("version {number} of {subject}"));
                let text = format!(
                    "{} deleted{}\n",
                    output::escape_control(&what),
                    if *permanent { " permanently" } else { "" }
                );
                Ok(common.print(
                    &text,
                    &json!({ "subject": subject, "versions": versions, "permanent": permanent }),
                ))
            })
        }
    }
}

async fn subjects(
    registry: &RegistryClient,
    deleted: bool,
    format: Format,
) -> CommandResult<String> {
    let mut names: Vec<String> = registry.get(&format!("/subjects?deleted={deleted}")).await?;
    names.sort();
    let mut table = table::table(&["SUBJECT"]);
    names.iter().for_each(|name| table.add_row([name]));
    Ok(format.list(&table, names.iter().map(|name| json!({ "subject": name })).collect()))
}

async fn versions(
    registry: &RegistryClient,
    subject: &str,
    deleted: bool,
    format: Format,
) -> CommandResult<String> {
    let path = format!("/subjects/{}/versions", escaped(subject));
    let mut table = table::table(&["VERSION", "ID", "TYPE"]);
    let mut objects = Vec::new();
    for number in registry.get::<Vec<i32>>(&format!("{path}?deleted={deleted}")).await? {
        let found: FetchedSchema = registry.get(&format!("{path}/{number}?deleted=true")).await?;
        table.add_row([
            &number.to_string(),
            &found.id.unwrap_or_default().to_string(),
            found.type_name(),
        ]);
        objects.push(described(&found));
    }
    Ok(format.list(&table, objects))
}

/// The registry allows a permanent deletion only after a soft deletion.
async fn delete(
    registry: &RegistryClient,
    subject: &str,
    number: Option<i32>,
    permanent: bool,
) -> CommandResult<Value> {
    let path = format!(
        "/subjects/{}{}",
        escaped(subject),
        number.map(|number| format!("/versions/{number}")).unwrap_or_default()
    );
    let deleted: Value = match registry.call(Method::DELETE, &path, None).await {
        Ok(_) | Err(Failure::NotFound(_)) if permanent => {
            registry.call(Method::DELETE, &format!("{path}?permanent=true"), None).await?
        }
        soft => soft?,
    };
    Ok(if deleted.is_array() { deleted } else { json!([deleted]) })
}

fn described(found: &FetchedSchema) -> Value {
    let FetchedSchema { subject, version, id, references, schema, .. } = found;
    json!({ "subject": subject, "version": version, "id": id, "type": found.type_name(), "references": references, "schema": schema })
}
