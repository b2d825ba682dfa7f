//! Accepts the flags that the users of Kafka's scripts type: `--topic NAME` and `--group NAME` where a command takes the bare name, and
//! `--from-beginning`. A command line is rewritten only after the parser has rejected such a flag, so no valid line changes its meaning.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, Parser};

use crate::cli::{Cli, help};

pub(crate) fn parse(mut line: Vec<OsString>) -> Result<Cli, clap::Error> {
    // Each rewrite removes one flag.
    loop {
        match Cli::try_parse_from(&line) {
            Err(error) if error.kind() == ErrorKind::UnknownArgument => {
                let flag =
                    error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
                rewrite(&mut line, &flag).ok_or_else(|| with_advice(error, &flag))?;
            }
            Err(error) => return Err(help::complete(error, &line)),
            parsed => return parsed,
        }
    }
}

/// Kafka's script resets no offset without `--execute`. So its flags get advice, and a habitual dry run moves nothing.
fn with_advice(mut error: clap::Error, flag: &str) -> clap::Error {
    let advice = match flag {
        "--to-earliest" | "--to-latest" | "--to-offset" | "--to-datetime" | "--execute" => {
            "a reset of offsets takes --to beginning, end, OFFSET or @TIME. It acts at once, unless it has --dry-run"
        }
        "--shift-by" => "`ottla kafka-consumer-groups --reset-offsets` takes this flag",
        "--allow-principal" | "--deny-principal" => {
            "the user needs no such flag; --help shows how this command takes it"
        }
        _ => return error,
    };
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![advice.into()]));
    error
}

fn rewrite(line: &mut Vec<OsString>, flag: &str) -> Option<()> {
    let root = Cli::command();
    let mut path = vec![&root];
    while let Some(next) = line.get(path.len()).and_then(|word| path.last()?.find_subcommand(word))
    {
        path.push(next);
    }
    let command = path.last()?;
    let at = line.iter().position(|word| word.to_string_lossy().split('=').next() == Some(flag))?;
    let family = path.get(1)?.get_name();
    if line[at] == "--from-beginning"
        && matches!(family, "consume" | "queue")
        && command.get_arguments().any(|one| one.get_long() == Some("from"))
    {
        line[at] = "--from=beginning".into();
        return Some(());
    }
    let noun = flag.strip_prefix("--").filter(|noun| matches!(*noun, "topic" | "group"))?;
    let first = command.get_positionals().next()?.get_id().as_str();
    if !(first.starts_with(noun) || family == noun) {
        return None;
    }
    let name = match line.remove(at).to_str()?.split_once('=') {
        Some((_, name)) => name.into(),
        None => (at < line.len()).then(|| line.remove(at))?,
    };
    // Such a name would become a flag.
    let is_name = !name.as_encoded_bytes().starts_with(b"-");
    is_name.then(|| line.insert(path.len(), name))
}
