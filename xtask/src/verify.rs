//! `cargo xtask verify` runs the checks of CI and changes no file; `cargo xtask fix` changes files.

use std::process::Command;
use std::time::Instant;

use crate::{codegen, source, tidy};

#[derive(clap::Args)]
pub(crate) struct VerifyOptions {
    /// Leave out the tests
    #[arg(long)]
    quick: bool,
    /// Leave out clippy, as CI does when it lints while it builds the tests
    #[arg(long)]
    no_clippy: bool,
}

/// Runs fmt, clippy, deny, tidy and the tests.
pub(crate) fn verify(VerifyOptions { quick, no_clippy }: VerifyOptions) -> Result<(), String> {
    cargo(&["fmt", "--all", "--check"])?;
    tidy::run()?;
    check_unplanted()?;
    if !no_clippy {
        cargo(&["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"])?;
    }
    if Command::new("cargo").args(["deny", "--version"]).output().is_ok_and(|o| o.status.success())
    {
        cargo(&["deny", "check", "bans", "licenses", "sources"])?;
    } else {
        println!("SKIPPED deny: cargo-deny is not installed");
    }
    if quick { Ok(()) } else { cargo(&["test", "--workspace", "--locked"]) }
}

/// Formats, applies clippy's suggestions, and regenerates code.
pub(crate) fn fix() -> Result<(), String> {
    codegen::run(false)?;
    cargo(&["clippy", "--workspace", "--all-targets", "--fix", "--allow-dirty", "--allow-staged"])?;
    cargo(&["fmt", "--all"])
}

/// Checks that the default build of the binary has none of the deliberate bugs of `ottla-plant`, which exist only to test the
/// tests.
fn check_unplanted() -> Result<(), String> {
    let args =
        ["tree", "--locked", "-p", "ottla", "-e", "normal", "--prefix", "none", "-f", "{p}|{f}"];
    let tree = Command::new("cargo").args(args).current_dir(source::root()).output();
    let tree = tree.map_err(|error| format!("cargo tree: {error}"))?;
    let text = String::from_utf8_lossy(&tree.stdout);
    let plants: Vec<&str> = text.lines().filter(|line| line.starts_with("ottla-plant ")).collect();
    if plants.is_empty() {
        return Err("cargo tree does not list ottla-plant as a dependency of the binary".to_owned());
    }
    if plants.iter().any(|line| line.contains("|planted")) {
        return Err("the default build of the binary has planted bugs".to_owned());
    }
    Ok(())
}

fn cargo(args: &[&str]) -> Result<(), String> {
    println!("$ cargo {}", args.join(" "));
    let start = Instant::now();
    harness::cargo(args)?;
    println!("  {:.1} s", start.elapsed().as_secs_f64());
    Ok(())
}
