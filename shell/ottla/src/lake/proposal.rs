//! `ottla lake --propose-columns`: prints the columns that fit a sample of a topic.

use ottla_env::os::OsEnv;
use ottla_iceberg::proposal::ColumnProposal;
use ottla_metadata::topic_name;
use ottla_tools::commands::endpoint;
use ottla_tools::exit::Exit;
use ottla_tools::output::{self, escape_control};

use super::flags::LakeFlags;

/// Standard output gets only the value for `--columns`, so that a script can pass it on.
pub(super) async fn print(env: &OsEnv, flags: &LakeFlags) -> Result<Exit, (Exit, String)> {
    let topic = match &flags.topics[..] {
        [topic] if topic_name::validate(topic).is_ok() => topic,
        _ => {
            return Err((
                Exit::Usage,
                "--propose-columns takes the name of one topic, and no pattern".to_owned(),
            ));
        }
    };
    let client = endpoint::connect(env, &flags.cluster).await?;
    let sample = ottla_lake::sample_values(&client, &topic.clone().into()).await;
    let sample = sample.map_err(|error| (endpoint::exit_of(&error), error.to_string()))?;
    let ColumnProposal { columns, whole_numbers, unknown } =
        sample.propose().map_err(|fault| (Exit::Failed, format!("{topic}: {fault}")))?;
    if columns == Default::default() {
        let count = sample.objects + sample.others;
        return Err((
            Exit::Failed,
            format!(
                "none of the {count} newest values of {topic} is a JSON object with a field; values of Avro and Protobuf get their columns without a flag"
            ),
        ));
    }
    output::print(&format!("{columns}\n"));
    let note = |text: String| output::eprint_line(&escape_control(&text));
    note(format!(
        "These columns fit the {} newest JSON objects. Check them, and pass them in quotes to --columns.",
        sample.objects
    ));
    if sample.has_schema {
        note("These values have a JSON Schema, which may allow more than this sample shows. Prefer --json-schema with a file of that schema.".to_owned());
    }
    if !whole_numbers.is_empty() {
        note(format!(
            "Write double for long if one of these may get a fraction: {}",
            whole_numbers.join(", ")
        ));
    }
    if !unknown.is_empty() {
        note(format!("These were always null or empty, and are left out: {}", unknown.join(", ")));
    }
    if sample.others > 0 {
        note(format!("Values that are not a JSON object: {}", sample.others));
    }
    Ok(Exit::Done)
}
