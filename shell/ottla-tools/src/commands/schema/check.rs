//! `ottla schema check`: says by its exit code whether a file is valid and compatible. It changes nothing.

use std::path::PathBuf;

use clap::Args;
use hyper::Method;
use ottla_admin::registry::{RegistryClient, escaped, level};
use ottla_schema::{CompatibilityLevel, ParsedSchema};
use serde::Deserialize;
use serde_json::json;

use super::SchemaFlags;
use super::file::{SchemaFileFlags, read_imports};
use crate::commands::topic::key_value;
use crate::commands::{CommandResult, Failure};
use crate::exit::{self, Exit};
use crate::output;

/// `ottla schema check ...`
#[derive(Debug, Args)]
#[command(allow_missing_positional = true)]
pub struct SchemaFileCheck {
    /// The subject whose versions and level count. Without one, no registry is asked.
    #[arg(conflicts_with_all = ["against", "level", "import"])]
    subject: Option<String>,
    file: PathBuf,
    /// An earlier version's file; repeat the flag for more, oldest first.
    #[arg(long, value_name = "FILE")]
    against: Vec<PathBuf>,
    /// The level for --against. By default BACKWARD_TRANSITIVE: the file must read the data of each.
    #[arg(long, requires = "against", value_parser = level)]
    level: Option<CompatibilityLevel>,
    /// The file of an import, a type or a $ref; repeat the flag for more, those that others need first.
    #[arg(long, value_name = "NAME=FILE", value_parser = key_value)]
    import: Vec<(String, String)>,
    #[command(flatten)]
    source: SchemaFileFlags,
    #[command(flatten)]
    common: SchemaFlags,
}

#[derive(Deserialize)]
struct CompatibilityAnswer {
    is_compatible: bool,
    #[serde(default)]
    messages: Vec<String>,
}

pub(super) fn run(flags: &SchemaFileCheck) -> Exit {
    match &flags.subject {
        Some(subject) => flags
            .common
            .run(async |registry| Ok(flags.report(&flags.ask(registry, subject).await?))),
        None => flags.compare_files().map_or_else(exit::report, |reasons| flags.report(&reasons)),
    }
}

impl SchemaFileCheck {
    async fn ask(&self, registry: &RegistryClient, subject: &str) -> CommandResult<Vec<String>> {
        let schema = self.source.for_registry(&self.file, registry).await?;
        match registry.version(subject, None).await {
            // A first version is always compatible, but a misspelled subject must not pass silently.
            Err(Failure::NotFound(_)) => {
                output::eprint_line(&format!(
                    "note: {subject} has no version yet, so the file only has to be valid"
                ));
                return registry.parsed(&schema).await.map(|parsed| flaws(&parsed, None));
            }
            latest => latest?,
        };
        let path = format!("/compatibility/subjects/{}/versions", escaped(subject));
        let ask = async |query: &str| {
            let path = format!("{path}{query}");
            registry.call::<CompatibilityAnswer>(Method::POST, &path, Some(json!(schema))).await
        };
        // Only the question without reasons fails for an invalid schema, which has another exit code than an incompatible one.
        if ask("").await?.is_compatible {
            return Ok(Vec::new());
        }
        Ok(match ask("?verbose=true").await? {
            CompatibilityAnswer { is_compatible: true, .. } => Vec::new(),
            CompatibilityAnswer { messages, .. } if messages.is_empty() => {
                vec!["the registry gives no reason".to_owned()]
            }
            CompatibilityAnswer { messages, .. } => messages,
        })
    }

    fn compare_files(&self) -> CommandResult<Vec<String>> {
        if !self.source.reference.is_empty() {
            return Err(Failure::Input(
                "--reference needs a subject; without one, use --import NAME=FILE".to_owned(),
            ));
        }
        let imports = read_imports(&self.import)?;
        let mut earlier = Vec::new();
        for (file, version) in self.against.iter().zip(1..) {
            let parsed = self.source.parsed(file, &imports)?;
            earlier.push((
                version,
                parsed.map_err(|error| Failure::Input(format!("{}: {error}", file.display())))?,
            ));
        }
        let newest_first: Vec<_> =
            earlier.iter().rev().map(|(version, schema)| (*version, schema)).collect();
        Ok(match self.source.parsed(&self.file, &imports)? {
            Ok(new) => {
                let level = self.level.unwrap_or(CompatibilityLevel::BackwardTransitive);
                let latest = newest_first.first().map(|(_, schema)| *schema);
                [flaws(&new, latest), level.check(&new, &newest_first)].concat()
            }
            Err(error) => vec![format!("invalid schema: {error}")],
        })
    }

    fn report(&self, reasons: &[String]) -> Exit {
        let file = self.file.display().to_string();
        let compared = self.subject.is_some() || !self.against.is_empty();
        let verdict = match (reasons.is_empty(), compared) {
            (true, true) => "is compatible",
            (true, false) => "is valid",
            (false, _) => "is refused",
        };
        let lines: String = reasons
            .iter()
            .map(|reason| format!("  {}\n", output::escape_control(reason)))
            .collect();
        self.common.print(
            &format!("{file} {verdict}\n{lines}"),
            &json!({ "file": file, "ok": reasons.is_empty(), "reasons": reasons }),
        );
        if reasons.is_empty() { Exit::Done } else { Exit::Failed }
    }
}

/// Returns the flaws of the new schema. As in the registry, a flaw is allowed if the latest version has it too.
fn flaws(new: &ParsedSchema, latest: Option<&ParsedSchema>) -> Vec<String> {
    let old = latest.map(ParsedSchema::flaws).unwrap_or_default();
    let own = new.flaws().into_iter().filter(|flaw| !old.contains(flaw));
    own.map(|flaw| format!("invalid schema: {flaw}")).collect()
}
