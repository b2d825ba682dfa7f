//! The parts of `--help` that clap does not make: the groups of commands, and the examples.

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Command, CommandFactory};

use super::Cli;

/// If the parser has answered `line` with a help page, returns that page with its groups and examples. They are added only now, so
/// that other command lines do not pay for them.
pub(crate) fn complete(error: clap::Error, line: &[OsString]) -> clap::Error {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let root = with_examples(Cli::command(), "");
            let template = root_template(&root);
            root.help_template(template).try_get_matches_from(line).err().unwrap_or(error)
        }
        _ => error,
    }
}

/// Ends the help of a command and of its subcommands with their examples. `path` has the command's words after `ottla`.
fn with_examples(command: Command, path: &str) -> Command {
    let command = command.mut_subcommands(|subcommand| {
        let path = format!("{path} {}", subcommand.get_name());
        with_examples(subcommand, path.trim_start())
    });
    let Some(examples) = examples(path) else { return command };
    let header = command.get_styles().get_header();
    let lines: String = examples.lines().map(|line| format!("\n  {line}")).collect();
    let text = format!("{header}Examples:{header:#}{lines}");
    command.after_help(text)
}

/// The examples of a command, as lines of a shell with their comments.
pub(crate) fn examples(path: &str) -> Option<&'static str> {
    let title = format!("[{}]", format!("ottla {path}").trim_end());
    let mut sections = include_str!("examples.txt").split("\n\n");
    sections.find_map(|section| Some(section.strip_prefix(&title)?.trim()))
}

fn root_template(root: &Command) -> String {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let mut page = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for (title, names) in GROUPS {
        // A build may lack some commands.
        let commands = Vec::from_iter(names.iter().filter_map(|name| root.find_subcommand(name)));
        if !commands.is_empty() {
            page += &format!("\n{header}{title}:{header:#}\n");
        }
        for command in commands {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            let name = command.get_name();
            page += &format!("  {literal}{name:NAME_COLUMNS$}{literal:#}{}\n", wrapped(&about));
        }
    }
    page + &format!(
        "\n`ottla help COMMAND` explains a command.\n\n{header}Options for running a node:{header:#}\n{{options}}{{after-help}}"
    )
}

/// Breaks the text of a command into lines that fit beside the names.
fn wrapped(about: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in about.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.len() < ABOUT_COLUMNS => {
                *line += &format!(" {word}")
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines.join(&format!("\n  {:NAME_COLUMNS$}", ""))
}

const GROUPS: [(&str, &[&str]); 6] = [
    ("Topics and records", &["topic", "produce", "consume", "group", "queue", "schema", "txn"]),
    (
        "Nodes and clusters",
        &["server", "cluster", "apply", "config", "top", "health", "perf", "storage"],
    ),
    ("Copies of your data", &["backup", "mirror", "lake"]),
    ("Security", &["user", "acl", "quota", "token", "cert"]),
    ("Your connection", &["profile", "login", "logout"]),
    ("This program", &["scripts", "completion", "man", "version"]),
];

/// With the indentation, a line has at most 80 columns.
const NAME_COLUMNS: usize = 12;
const ABOUT_COLUMNS: usize = 66;

#[cfg(all(test, feature = "schemas", feature = "tools", feature = "backup", feature = "lake"))]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_in_one_group() {
        let root = Cli::command();
        let mut commands = Vec::from_iter(root.get_subcommands().map(Command::get_name));
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }
}
