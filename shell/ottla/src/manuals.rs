//! Shell completion and man pages. Both come from the definition of the command line.

use std::path::Path;

use clap::CommandFactory;
use clap_complete::CompleteEnv;
use clap_complete::env::Shells;
use ottla_env::Disk;
use ottla_env::os::OsDisk;
use ottla_tools::exit::Exit;
use ottla_tools::output;

use crate::cli::Cli;

#[cfg(feature = "tools")]
mod live_names;

/// The shell sets this variable when it asks for completions.
const VARIABLE: &str = "OTTLA_COMPLETE";

/// If a shell asks for completions, answers and ends the process.
pub(crate) fn complete() {
    #[cfg(feature = "tools")]
    let definition = || live_names::with_live_names(Cli::command(), "");
    #[cfg(not(feature = "tools"))]
    let definition = Cli::command;
    CompleteEnv::with_factory(definition).var(VARIABLE).complete();
}

/// `ottla completion SHELL`: prints the script that makes the shell ask.
pub(crate) fn completion(shell: &str) -> Exit {
    let mut script = Vec::new();
    let shells = Shells::builtins();
    let shell = shells.completer(shell);
    match shell
        .map(|shell| shell.write_registration(VARIABLE, "ottla", "ottla", "ottla", &mut script))
    {
        Some(Ok(())) => {
            output::print(&String::from_utf8_lossy(&script));
            Exit::Done
        }
        _ => Exit::Failed,
    }
}

/// `ottla man DIR`: writes a page for each command.
pub(crate) fn man(folder: &Path) -> Exit {
    match OsDisk
        .create_dir_all(folder)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), folder))
    {
        Ok(()) => Exit::Done,
        Err(error) => {
            output::eprint_line(&format!("error: cannot write to {}: {error}", folder.display()));
            Exit::Failed
        }
    }
}
