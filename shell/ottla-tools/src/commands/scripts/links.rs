//! `ottla scripts`: lists the names of Kafka's scripts, and makes links with them.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use ottla_env::Disk as _;
use ottla_env::os::OsDisk;

use super::{NODE_SCRIPTS, SERVER_SCRIPTS};
use crate::commands::{CommandResult, Failure};
use crate::exit::{self, Exit};
use crate::output;
use crate::scripts::SCRIPTS;

#[derive(Debug, Subcommand)]
pub enum ScriptsCommand {
    /// Print the names that this program answers to.
    List,
    /// Make symbolic links to this program with the names of Kafka's scripts, with and without `.sh`.
    Link(LinkFlags),
}

#[derive(Debug, Args)]
pub struct LinkFlags {
    /// Directory for the links. It is created if it is missing.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Path that the links point to, if it differs from the path of this program.
    #[arg(long, value_name = "PATH")]
    target: Option<PathBuf>,
    /// Replace files that have these names.
    #[arg(long)]
    force: bool,
}

pub fn run(command: &ScriptsCommand) -> Exit {
    match command {
        ScriptsCommand::List => {
            output::print(&(names().join("\n") + "\n"));
            Exit::Done
        }
        ScriptsCommand::Link(flags) => link(flags).unwrap_or_else(exit::report),
    }
}

/// Returns the script names to link. kcat is left out, because it is not part of Kafka and a link would hide an installed kcat.
fn names() -> Vec<&'static str> {
    let names = SCRIPTS.iter().map(|script| script.name()).filter(|name| *name != "kcat");
    let mut names: Vec<_> = names.chain(NODE_SCRIPTS.iter().map(|(name, _)| *name)).collect();
    names.extend(SERVER_SCRIPTS);
    names.sort_unstable();
    names
}

fn link(flags: &LinkFlags) -> CommandResult {
    let target = flags.target.clone().map_or_else(std::env::current_exe, Ok)?;
    let failed =
        |path: &Path, error| Failure::Other(format!("cannot make {}: {error}", path.display()));
    OsDisk.create_dir_all(&flags.directory).map_err(|error| failed(&flags.directory, error))?;
    let with_ending =
        names().into_iter().filter(|name| name.contains('-')).map(|name| format!("{name}.sh"));
    // All names are checked first, so that a directory with Kafka's own scripts is not left half replaced.
    let mut missing = Vec::new();
    for name in names().into_iter().map(str::to_owned).chain(with_ending) {
        let path = flags.directory.join(name);
        match path.read_link() {
            Ok(found) if found == target => {}
            Err(error) if error.kind() == ErrorKind::NotFound => missing.push((path, false)),
            Err(error) if error.kind() != ErrorKind::InvalidInput => {
                return Err(failed(&path, error));
            }
            _ if flags.force => missing.push((path, true)),
            _ => {
                let text = format!("{} exists: use another directory, or --force", path.display());
                return Err(Failure::Other(text));
            }
        }
    }
    for (path, is_taken) in &missing {
        if *is_taken {
            OsDisk.remove_file(path).map_err(|error| failed(path, error))?;
        }
        std::os::unix::fs::symlink(&target, path).map_err(|error| failed(path, error))?;
    }
    output::eprint_line(&format!("made {} links in {}", missing.len(), flags.directory.display()));
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::super::CLASSES;
    use super::*;

    #[test]
    fn every_tool_of_kafka_has_its_class() {
        let mut tools = names();
        tools.retain(|name| {
            !SERVER_SCRIPTS.contains(name) && !["cub", "kafka-run-class"].contains(name)
        });
        assert_eq!(Vec::from_iter(CLASSES.iter().map(|(_, script)| *script)), tools);
    }
}
