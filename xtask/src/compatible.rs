//! `cargo xtask compatible`: checks that programs written for a release still compile with the current crates.

use std::process::Command;

use crate::source;

/// The released commit whose public API is kept.
const RELEASE: &str = "cfbf547";
/// The client crate, and two crates whose types appear in its API.
const CRATES: [&str; 3] = ["ottla-client", "ottla-env", "ottla-protocol"];
/// A version that works with the current toolchain.
const CHECKER: &str = "cargo-semver-checks@0.51.0";

/// Compares the public API of each crate with that of the release. Additions are allowed.
pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let release = match args {
        [] => RELEASE,
        [flag, release] if flag == "--release" => release.as_str(),
        _ => return Err("usage: cargo xtask compatible [--release COMMIT]".to_string()),
    };
    install()?;
    let mut check = Command::new("cargo");
    check.args(["semver-checks", "--baseline-rev", release, "--release-type", "minor"]);
    check.args(CRATES.iter().flat_map(|name| ["--package", name]));
    match check.current_dir(source::root()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => Err(format!(
            "programs written for {release} would not compile: keep the old name \
             (deprecated, if it must go one day) beside the new one"
        )),
        Err(error) => Err(format!("cargo semver-checks: {error}")),
    }
}

fn install() -> Result<(), String> {
    let there = Command::new("cargo").args(["semver-checks", "--version"]).output();
    if there.is_ok_and(|output| output.status.success()) {
        return Ok(());
    }
    println!("installing {CHECKER}");
    let mut install = Command::new("cargo");
    install.args(["install", "--quiet", "--locked", "--no-default-features", CHECKER]);
    // It runs only for seconds, so save time on building it.
    install.envs([("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0"), ("CARGO_PROFILE_RELEASE_LTO", "off")]);
    let installed = install.status();
    match installed {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("cargo install {CHECKER}: {status}")),
        Err(error) => Err(format!("cargo install {CHECKER}: {error}")),
    }
}
