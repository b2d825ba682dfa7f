//! `cargo xtask compatible`: checks that programs written for a release still compile with the current crates.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::differential::take;
use crate::{released, source};

const USAGE: &str = "usage: cargo xtask compatible [--short] [--release VERSION]

Compiles the example programs of each release with today's crates, then compares the whole public API.
  --short   only the programs";
/// The crates for users, and two crates whose types appear in their API.
const CRATES: [&str; 4] = ["ottla-client", "ottla-testing", "ottla-env", "ottla-protocol"];
/// Other libraries that the programs use.
const LIBRARIES: [&str; 4] = ["bytes", "parking_lot", "serde_json", "tokio"];
/// Folders with programs that use only the public API, and how each is compiled.
const PROGRAMS: [(&str, &str); 3] = [
    ("shell/ottla-client/examples", "--crate-type=bin"),
    ("conformance/loads/src/bin", "--crate-type=bin"),
    ("shell/ottla-testing/tests", "--test"),
];
/// A version that works with the current toolchain.
const CHECKER: &str = "cargo-semver-checks@0.52.0";

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let mut args = args.to_vec();
    let given = take(&mut args, "--release");
    if args.iter().any(|word| word != "--short") {
        return Err(USAGE.to_string());
    }
    let libraries = libraries()?;
    let mut compiled = BTreeSet::new();
    for release in given.as_deref().map_or(released::versions(), |one| vec![one]) {
        let files = harness::target().join("compatible").join(release);
        released::unpack(release, &files)?;
        compile_programs(release, &files, &libraries, &mut compiled)?;
        if args.is_empty() {
            compare(release, &files)?;
        }
    }
    Ok(())
}

/// Flags of `rustc` for today's libraries. They come from the build of the tests, so that nothing is built twice.
fn libraries() -> Result<Vec<String>, String> {
    let mut build = Command::new("cargo");
    build.args(["build", "--quiet", "--locked", "--workspace", "--lib", "--examples"]);
    build.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit());
    let built = build.current_dir(source::root()).output().map_err(|e| format!("cargo: {e}"))?;
    if !built.status.success() {
        return Err("the workspace does not build".to_string());
    }
    let text = String::from_utf8_lossy(&built.stdout);
    let messages: Vec<Value> = text.lines().flat_map(serde_json::from_str).collect();
    let files_of = |message: &Value| -> Vec<PathBuf> {
        let names = message["filenames"].as_array().into_iter().flatten();
        names.filter_map(Value::as_str).map(PathBuf::from).collect()
    };
    let flag = |name: &&str| {
        let name = name.replace('-', "_");
        let of_crate = messages.iter().filter(|message| message["target"]["name"] == name);
        let mut files = of_crate.flat_map(files_of);
        let file = files.find(|file| file.extension().is_some_and(|ending| ending == "rmeta"));
        Ok(format!(
            "--extern={name}={}",
            file.ok_or(format!("cargo did not build {name}"))?.display()
        ))
    };
    // Cargo keeps each crate in a folder of its own.
    let files = messages.iter().flat_map(files_of);
    let folders: BTreeSet<String> = files
        .filter_map(|file| Some(format!("-Ldependency={}", file.parent()?.display())))
        .collect();
    CRATES.iter().chain(&LIBRARIES).map(flag).chain(folders.into_iter().map(Ok)).collect()
}

/// Compiles the example programs of a release. Most releases have the same programs, so `compiled` remembers the texts that have
/// passed.
fn compile_programs(
    release: &str,
    files: &Path,
    libraries: &[String],
    compiled: &mut BTreeSet<Vec<u8>>,
) -> Result<(), String> {
    let mut count = 0;
    for (folder, kind) in PROGRAMS {
        // Not every release has every folder.
        for program in std::fs::read_dir(files.join(folder)).into_iter().flatten().flatten() {
            count += 1;
            let text = std::fs::read(program.path());
            if !compiled
                .insert(text.map_err(|error| format!("{}: {error}", program.path().display()))?)
            {
                continue;
            }
            let mut rustc = Command::new("rustc");
            rustc.args(["--edition=2024", "--emit=metadata", "--cap-lints=allow", kind]);
            rustc.args(libraries).arg("--out-dir").arg(files).arg(program.path());
            if !rustc.status().map_err(|error| format!("rustc: {error}"))?.success() {
                return Err(format!(
                    "{} of {release} does not compile",
                    program.file_name().display()
                ));
            }
        }
    }
    println!("{release}: {count} programs compile");
    if count == 0 { Err(format!("{release} has no programs")) } else { Ok(()) }
}

/// Compares the public API of each crate with that of the release. Additions are allowed.
fn compare(release: &str, files: &Path) -> Result<(), String> {
    install()?;
    let mut check = Command::new("cargo");
    check.args([
        "semver-checks",
        "--baseline-rev",
        released::commit(release),
        "--release-type",
        "minor",
    ]);
    let exists =
        |name: &&&str| ["pure", "shell"].iter().any(|wing| files.join(wing).join(name).is_dir());
    check.args(CRATES.iter().filter(exists).flat_map(|name| ["--package", name]));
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
    // The checker runs only for seconds, so build it without optimization to save time.
    install.envs([("CARGO_PROFILE_RELEASE_OPT_LEVEL", "0"), ("CARGO_PROFILE_RELEASE_LTO", "off")]);
    let installed = install.status();
    match installed {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("cargo install {CHECKER}: {status}")),
        Err(error) => Err(format!("cargo install {CHECKER}: {error}")),
    }
}
