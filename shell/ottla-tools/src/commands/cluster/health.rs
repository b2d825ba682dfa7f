//! `ottla cluster health`: lists problems, the worst first, and exits with a number that scripts can test.

use ottla_client::Admin;
use ottla_client::admin::ClusterProblem;
use ottla_env::os::OsEnv;
use serde_json::{Value, json};

use super::{CommandResult, Format, table};
use crate::exit::Exit;
use crate::output;

/// Partitions or nodes that one line names; the rest is only counted.
const NAMED_MAX: usize = 10;

pub(super) async fn health(admin: &Admin<OsEnv>, format: Format) -> CommandResult {
    let status = admin.cluster_status().await?;
    let (problems, notes) = (status.problems(), status.notes());
    output::print(&match format {
        Format::Text => text(&problems, &notes),
        Format::Json => format!("{:#}\n", json(&problems, &notes)),
        Format::Jsonl => format!("{}\n", json(&problems, &notes)),
    });
    Ok(if problems.is_empty() { Exit::Done } else { Exit::Failed })
}

fn text(problems: &[ClusterProblem], notes: &[String]) -> String {
    let mut text = String::new();
    if problems.is_empty() {
        text.push_str("healthy\n");
    } else {
        let mut table = table::table(&["COUNT", "PROBLEM", "WHERE"]);
        for problem in problems {
            let more = problem.places.len().saturating_sub(NAMED_MAX);
            let mut named = problem.places[..problem.places.len() - more].join(",");
            if more > 0 {
                named.push_str(&format!(" and {more} more"));
            }
            table.add_row([problem.places.len().to_string(), problem.problem.clone(), named]);
        }
        text.push_str(&table::text(&table));
    }
    notes.iter().for_each(|note| text.push_str(&format!("{note}\n")));
    text
}

fn json(problems: &[ClusterProblem], notes: &[String]) -> Value {
    let listed: Vec<Value> = problems
        .iter()
        .map(|problem| json!({ "problem": problem.problem, "of": problem.places }))
        .collect();
    json!({ "healthy": problems.is_empty(), "problems": listed, "notes": notes })
}
