//! Scripts written for an earlier release still work: every command and flag of each release exists.

use std::collections::BTreeSet;

use clap::{Arg, ArgAction, CommandFactory};

use super::Cli;

/// Every command, flag, argument and listed value of the releases, one per line. `RELEASE=1` adds those of today.
const RELEASED: &str = include_str!("released.txt");

#[test]
fn every_command_and_flag_of_a_release_is_still_there() {
    let mut words = BTreeSet::new();
    collect(&Cli::command(), "ottla", &mut words);
    let missing: Vec<&str> = RELEASED.lines().filter(|line| !words.contains(*line)).collect();
    assert!(missing.is_empty(), "missing: {missing:#?}\nthere are: {words:#?}");
    if std::env::var_os("RELEASE").is_some() {
        let lines: String = words.iter().flat_map(|word| [word, "\n"]).collect();
        std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/src/cli/released.txt"), lines)
            .unwrap();
    }
}

/// Collects the words of a command and of its subcommands.
fn collect(command: &clap::Command, path: &str, words: &mut BTreeSet<String>) {
    for argument in command.get_arguments() {
        spellings(argument).iter().for_each(|spelling| {
            words.insert(format!("{path} {spelling}"));
        });
    }
    for subcommand in command.get_subcommands() {
        for name in std::iter::once(subcommand.get_name()).chain(subcommand.get_all_aliases()) {
            let path = format!("{path} {name}");
            collect(subcommand, &path, words);
            words.insert(path);
        }
    }
}

/// Every way to write an argument: its names, whether a value follows, and the possible values.
fn spellings(argument: &Arg) -> Vec<String> {
    let takes_value = matches!(argument.get_action(), ArgAction::Set | ArgAction::Append);
    let mut names: Vec<String> = Vec::new();
    names.extend(
        argument.get_short_and_visible_aliases().into_iter().flatten().map(|c| format!("-{c}")),
    );
    names.extend(argument.get_long().map(|name| format!("--{name}")));
    names.extend(argument.get_all_aliases().into_iter().flatten().map(|name| format!("--{name}")));
    if argument.is_positional() {
        names.push("<argument>".to_owned());
    }
    let values = if takes_value { argument.get_possible_values() } else { Vec::new() };
    let mut spellings = Vec::new();
    for name in names {
        spellings.extend(values.iter().map(|value| format!("{name} {}", value.get_name())));
        spellings.push(if takes_value && name.starts_with('-') {
            format!("{name} VALUE")
        } else {
            name
        });
    }
    spellings
}
