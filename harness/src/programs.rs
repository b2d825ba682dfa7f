//! Finds and builds the programs of this repository.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::command::{error_at, run};

/// Root directory of the repository.
pub fn root() -> PathBuf {
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
    manifest.parent().unwrap_or(manifest).to_path_buf()
}

/// Cargo's target directory.
pub fn target() -> PathBuf {
    root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into()))
}

/// The absolute path of the given binary, or of a release build, which this call makes.
pub fn ottla_binary(given: Option<impl AsRef<Path>>) -> Result<PathBuf, String> {
    let Some(path) = given.as_ref().map(AsRef::as_ref) else {
        cargo(&["build", "--release", "--locked", "-p", "ottla"])?;
        return Ok(target().join("release/ottla"));
    };
    path.canonicalize().map_err(error_at(path))
}

/// Builds a program without optimization, unless `PROGRAMS_BUILT` is set. `.ci/run` sets it after it has built all programs,
/// because a build of one package would choose other features and would wait for the builds in the background.
pub fn debug_program(package: &str, name: &str) -> Result<PathBuf, String> {
    if std::env::var_os("PROGRAMS_BUILT").is_none() {
        cargo(&["build", "--quiet", "--locked", "-p", package, "--bin", name])?;
    }
    Ok(target().join("debug").join(name))
}

/// Runs cargo in the root directory.
pub fn cargo(args: &[&str]) -> Result<(), String> {
    run(Command::new("cargo").args(args).current_dir(root()))
}
