//! Completes the names of topics and groups in the shell, by asking the cluster that the typed command line names.

use clap::Command;
use clap_complete::{ArgValueCandidates, CompletionCandidate};
use ottla_tools::commands::ClusterFlags;
use ottla_tools::commands::names::LiveNames;

pub(super) fn with_live_names(command: Command, parent: &str) -> Command {
    let name = command.get_name().to_owned();
    let command = command.mut_args(|argument| {
        let names = match argument.get_id().as_str() {
            _ if !argument.get_action().takes_values() => return argument,
            "topic" | "topics" => LiveNames::Topics,
            "name" | "names" if parent == "topic" && name != "create" => LiveNames::Topics,
            "group" | "groups" => LiveNames::Groups,
            _ => return argument,
        };
        argument.add(ArgValueCandidates::new(move || candidates(names)))
    });
    command.mut_subcommands(|subcommand| with_live_names(subcommand, &name))
}

fn candidates(names: LiveNames) -> Vec<CompletionCandidate> {
    let cluster = ClusterFlags {
        bootstrap: typed(&["-b", "--bootstrap", "--bootstrap-server", "--brokers"]),
        command_config: typed(&["--command-config"]).map(Into::into),
        profile: typed(&["--profile"]),
        ..ClusterFlags::default()
    };
    // Offer only names with harmless characters, because any client can choose a group's name and bash inserts it without quoting.
    let is_plain = |name: &String| name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c));
    let candidate = |name: String| CompletionCandidate::new(&name).hide(name.starts_with("__"));
    names.ask(&cluster).into_iter().filter(is_plain).map(candidate).collect()
}

/// The value of a flag on the line being typed.
fn typed(flags: &[&str]) -> Option<String> {
    let words: Vec<String> =
        std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    // Bash splits words at colons and equals signs.
    let line = words.join("\0").replace("\0:\0", ":").replace("\0=\0", "=");
    let mut words = line.split(['\0', '=']).skip_while(|word| !flags.contains(word));
    words.nth(1).map(str::to_owned)
}
