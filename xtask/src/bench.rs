//! `cargo xtask bench`: builds the broker and the load generator, then runs `bench/measure`.

use std::process::Command;

use crate::source;

/// Runs `bench/measure` with these arguments.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    if !args.iter().any(|arg| arg == "--help" || arg == "-h") {
        harness::cargo(&["build", "--release", "--locked", "-p", "ottla", "-p", "ottla-bench"])?;
    }
    harness::run(
        Command::new("python3").arg("bench/measure").args(args).current_dir(source::root()),
    )
}
