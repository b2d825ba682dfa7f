//! `ottla cluster health`: lists problems, the worst first, and exits with a number that scripts can test.

use std::time::Duration;

use ottla_client::Admin;
use ottla_client::admin::ClusterProblem;
use ottla_env::Env;
use ottla_env::os::OsEnv;
use serde_json::{Value, json};

use super::{CommandResult, Format, advise, facts, table};
use crate::exit::Exit;
use crate::output;

/// The time limit for checking whether `advise` would find risks. It is short so that the command ends within two seconds.
const ADVICE_MAX: Duration = Duration::from_millis(600);

pub(super) async fn health(admin: &Admin<OsEnv>, format: Format) -> CommandResult {
    let status = admin.cluster_status().await?;
    let problems = status.problems();
    // The status has only the topics that the user may describe.
    if problems.is_empty() {
        facts::all_topics(admin, &facts::responsive_brokers(&status), "DESCRIBE").await?;
    }
    let notes = status.notes();
    output::print(&match format {
        Format::Text => text(&problems, &notes),
        Format::Json => format!("{:#}\n", json(&problems, &notes)),
        Format::Jsonl => format!("{}\n", json(&problems, &notes)),
    });
    // The note about risks goes to standard error, because scripts compare standard output with "healthy".
    if problems.is_empty() && format == Format::Text {
        match admin.client().env().timeout(ADVICE_MAX, advise::risks(admin, &status)).await {
            Ok(Ok(risks)) if risks.is_empty() => {}
            Ok(Ok(_)) => {
                output::eprint_line("note: the set-up has risks; `ottla cluster advise` lists them")
            }
            _ => output::eprint_line("note: `ottla cluster advise` checks the set-up for risks"),
        }
    }
    Ok(if problems.is_empty() { Exit::Done } else { Exit::Failed })
}

fn text(problems: &[ClusterProblem], notes: &[String]) -> String {
    let mut text = String::new();
    if problems.is_empty() {
        text.push_str("healthy\n");
    } else {
        let mut table = table::table(&["COUNT", "PROBLEM", "WHERE"]);
        for problem in problems {
            let named = facts::named(&problem.places);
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
