//! `ottla schema diff`: the changed lines between two schemas, and whether each reads the data of the other.

use std::path::Path;
use std::time::Duration;

use clap::Args;
use ottla_admin::registry::{RegistryClient, escaped};
use ottla_schema::{CompatibilityLevel, ParsedSchema};
use serde_json::json;
use similar::DiffOp;
use similar::algorithms::{Capture, Compact, Replace, myers};

use super::SchemaFlags;
use super::file::{SchemaFileFlags, read_imports};
use crate::commands::topic::key_value;
use crate::commands::{CommandResult, Failure};
use crate::exit::{self, Exit};

/// `ottla schema diff ...`
#[derive(Debug, Args)]
pub struct SchemaDiff {
    /// Alone, its last two versions are compared.
    #[arg(required_unless_present = "files")]
    subject: Option<String>,
    /// One or two of them. One alone is compared with the latest version.
    #[arg(value_name = "VERSION|FILE", num_args = 0..=2)]
    sides: Vec<String>,
    /// Compare two files, and ask no registry.
    #[arg(long, num_args = 2, value_names = ["OLD", "NEW"], action = clap::ArgAction::Set, conflicts_with_all = ["subject", "reference"])]
    files: Vec<String>,
    /// With --files: the file of an import, a type or a $ref; repeat the flag for more, those that others need first.
    #[arg(long, value_name = "NAME=FILE", value_parser = key_value, conflicts_with = "subject")]
    import: Vec<(String, String)>,
    #[command(flatten)]
    source: SchemaFileFlags,
    #[command(flatten)]
    common: SchemaFlags,
}

/// Time limit for finding the shortest diff. After it, the diff is still correct, but may be longer than necessary.
const SEARCH_MAX: Duration = Duration::from_secs(2);
/// Unchanged lines around a change.
const CONTEXT_LINES: usize = 3;

/// A schema with its name in the output, and its version. A file counts as version 1.
type DiffSide = (String, i32, ParsedSchema);

pub(super) fn run(flags: &SchemaDiff) -> Exit {
    let Some(subject) = &flags.subject else {
        return flags.compare_files().unwrap_or_else(exit::report);
    };
    flags.common.run(async |registry| {
        let versions: Vec<i32> =
            registry.get(&format!("/subjects/{}/versions", escaped(subject))).await?;
        let (old, new) = match (&flags.sides[..], &versions[..]) {
            ([old, new], _) => (old.clone(), new.clone()),
            ([old], [.., latest]) if old.parse::<i32>().is_ok() => {
                (old.clone(), latest.to_string())
            }
            ([new], [.., latest]) => (latest.to_string(), new.clone()),
            (_, [.., before, latest]) => (before.to_string(), latest.to_string()),
            _ => {
                return Err(Failure::NotFound(format!(
                    "{subject} has only one version; name a file to compare it with"
                )));
            }
        };
        Ok(flags.report(
            &flags.side(registry, subject, &old).await?,
            &flags.side(registry, subject, &new).await?,
        ))
    })
}

impl SchemaDiff {
    async fn side(
        &self,
        registry: &RegistryClient,
        subject: &str,
        side: &str,
    ) -> CommandResult<DiffSide> {
        let (name, schema) = match side.parse().ok() {
            None if side != "latest" => {
                (side.to_owned(), self.source.for_registry(Path::new(side), registry).await?)
            }
            number => {
                (format!("{subject} version {side}"), registry.version(subject, number).await?)
            }
        };
        Ok((name, schema.version.unwrap_or(1), registry.parsed(&schema).await?))
    }

    fn compare_files(&self) -> CommandResult {
        let imports = read_imports(&self.import)?;
        let side = |file: &String| -> CommandResult<DiffSide> {
            let parsed = self.source.parsed(Path::new(file), &imports)?;
            Ok((
                file.clone(),
                1,
                parsed.map_err(|error| Failure::Other(format!("{file}: {error}")))?,
            ))
        };
        let [old, new] = &self.files[..] else {
            return Err(Failure::Input("--files takes two files".to_owned()));
        };
        Ok(self.report(&side(old)?, &side(new)?))
    }

    fn report(&self, (old_name, version, old): &DiffSide, (new_name, _, new): &DiffSide) -> Exit {
        let mut diff = hunks(&old.indented(), &new.indented());
        if !diff.is_empty() {
            diff.insert_str(0, &format!("--- {old_name}\n+++ {new_name}\n"));
        }
        let mut text =
            if diff.is_empty() { "the texts are the same\n".to_owned() } else { diff.clone() };
        let [backward, forward] =
            [CompatibilityLevel::Backward, CompatibilityLevel::Forward].map(|level| {
                let reasons = level.check(new, &[(*version, old)]);
                text += &if reasons.is_empty() {
                    format!("{level}: compatible\n")
                } else {
                    reasons.join("\n") + "\n"
                };
                reasons
            });
        self.common.print(&text, &json!({ "old": old_name, "new": new_name, "diff": diff, "backward": backward, "forward": forward }))
    }
}

/// Formats the changes as a unified diff. It avoids the library's `TextDiff`, which would compile all diff algorithms for each of
/// its line types and so enlarge the binary (ADR 31).
#[expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the library takes its deadline from this clock"
)]
fn hunks(old: &str, new: &str) -> String {
    let [old, new] = [old, new].map(|text| text.lines().collect::<Vec<_>>());
    let mut found = Compact::new(Replace::new(Capture::new()), &old, &new);
    let deadline = Some(std::time::Instant::now() + SEARCH_MAX);
    let Ok(()) = myers::diff_deadline(&mut found, &old, 0..old.len(), &new, 0..new.len(), deadline);
    let mut text = String::new();
    for hunk in found.into_inner().into_inner().into_grouped_ops(CONTEXT_LINES) {
        let [removed, added] = [DiffOp::old_range, DiffOp::new_range].map(|lines_of| {
            let start = lines_of(&hunk[0]).start;
            let count = hunk.iter().flat_map(lines_of).count();
            match count {
                0 => format!("{start},0"),
                1 => format!("{}", start + 1),
                _ => format!("{},{count}", start + 1),
            }
        });
        text += &format!("@@ -{removed} +{added} @@\n");
        for change in hunk.iter().flat_map(|operation| operation.iter_changes(&old, &new)) {
            text += &format!("{}{}\n", change.tag(), change.value());
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::hunks;

    /// The expected texts are those of `diff -u`.
    #[test]
    fn hunks_have_the_unified_format() {
        let old = "1\n2\n3\n4\n5\n6\n7\n8\n9\n";
        assert_eq!(hunks(old, old), "");
        assert_eq!(hunks("", "a\n"), "@@ -0,0 +1 @@\n+a\n");
        let expected = "@@ -1,4 +1,3 @@\n-1\n 2\n 3\n 4\n@@ -6,4 +5,4 @@\n 6\n 7\n 8\n-9\n+x\n";
        assert_eq!(hunks(old, "2\n3\n4\n5\n6\n7\n8\nx\n"), expected);
    }
}
