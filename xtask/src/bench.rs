//! `cargo xtask bench`: builds the broker and the load generator, then runs `bench/measure`.

use std::process::Command;

use crate::source;

/// Runs `bench/measure` with these arguments.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    if !args.iter().any(|arg| arg == "--help" || arg == "-h") {
        let build = ["build", "--release", "--locked", "-p", "ottla", "-p", "ottla-bench"];
        execute(Command::new("cargo").args(build))?;
    }
    execute(Command::new("python3").arg("bench/measure").args(args))
}

fn execute(command: &mut Command) -> Result<(), String> {
    let status = command
        .current_dir(source::root())
        .status()
        .map_err(|error| format!("cannot run {}: {error}", command.get_program().display()))?;
    if status.success() { Ok(()) } else { Err(format!("bench: {status}")) }
}
