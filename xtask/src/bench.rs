//! `cargo xtask bench`: builds the broker and the load generator, then runs `bench/measure`.

use std::process::Command;

use crate::source;

/// The flags that name a given binary, and the package that is built without each.
const PROGRAMS: [(&str, &str); 2] = [("--ottla", "ottla"), ("--generator", "ottla-bench")];

/// Runs `bench/measure` with these arguments.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let has = |flag: &str| args.iter().any(|arg| arg.split('=').next() == Some(flag));
    let missing = PROGRAMS.iter().filter(|(flag, _)| !has(flag));
    let packages: Vec<&str> = missing.flat_map(|(_, package)| ["-p", *package]).collect();
    if !packages.is_empty() && !has("--help") && !has("-h") {
        let mut words = vec!["build", "--release", "--locked"];
        words.extend(packages);
        harness::cargo(&words)?;
    }
    harness::run(
        Command::new("python3").arg("bench/measure").args(args).current_dir(source::root()),
    )
}
