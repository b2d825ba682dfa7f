//! The releases, and their binaries, built from their commits, for tests of compatibility.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use harness::target;

use crate::source;

const RELEASES: &str = include_str!("../../RELEASES");

/// The versions of all releases, the oldest first.
pub(crate) fn versions() -> Vec<&'static str> {
    releases().map(|(version, _)| version).collect()
}

/// The commit of a version. Any other word is taken for a commit.
pub(crate) fn commit(release: &str) -> &str {
    releases().find(|(version, _)| *version == release).map_or(release, |(_, commit)| commit)
}

fn releases() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = RELEASES.lines().filter(|line| !line.starts_with('#'));
    lines.map(str::split_whitespace).filter_map(|mut words| words.next().zip(words.next()))
}

/// `cargo xtask released`, for checks in other languages.
pub(crate) fn print_binary(release: &str) -> Result<(), String> {
    binary(release).map(|path| println!("{}", path.display()))
}

/// The binary at this path, or that of a release, which is built once and kept beside the other builds.
pub(crate) fn binary(release: &str) -> Result<PathBuf, String> {
    let path = Path::new(release);
    if path.is_file() {
        return path.canonicalize().map_err(|error| format!("{release}: {error}"));
    }
    let home = target().join("released").join(release);
    let binary = home.join("target/debug/ottla");
    if binary.is_file() {
        return binary.canonicalize().map_err(|error| format!("{}: {error}", binary.display()));
    }
    let source = home.join("source");
    unpack(release, &source)?;
    eprintln!("building the release {release}");
    let status = Command::new("cargo")
        .args(["build", "--quiet", "--locked", "-p", "ottla"])
        // Do not optimize dependencies: the build takes far longer than the runs.
        .args(["--config", "profile.dev.package.\"*\".opt-level=0"])
        .args(["--config", "profile.dev.package.ottla-env.opt-level=0"])
        .args(["--config", "profile.dev.package.ottla-log.opt-level=0"])
        .args(["--config", "profile.dev.debug=false", "--config", "build.incremental=false"])
        .env("CARGO_TARGET_DIR", home.join("target"))
        .current_dir(&source)
        .status()
        .map_err(|error| format!("cargo: {error}"))?;
    if !status.success() {
        return Err(format!("the release {release} does not build: {status}"));
    }
    binary.canonicalize().map_err(|error| format!("{}: {error}", binary.display()))
}

/// Extracts the files of a release, without its history.
pub(crate) fn unpack(release: &str, into: &Path) -> Result<(), String> {
    std::fs::create_dir_all(into).map_err(|error| format!("{}: {error}", into.display()))?;
    let mut archive = Command::new("git")
        .args(["archive", "--format=tar", commit(release)])
        .current_dir(source::root())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("git archive: {error}"))?;
    let files = archive.stdout.take().ok_or("git archive wrote nothing")?;
    let unpacked = Command::new("tar").arg("-x").arg("-C").arg(into).stdin(files).status();
    let archived = archive.wait().map_err(|error| format!("git archive: {error}"))?;
    if !archived.success() {
        return Err(format!(
            "git does not know the release {release}; a shallow clone needs `git fetch --unshallow`"
        ));
    }
    match unpacked {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("tar: {status}")),
        Err(error) => Err(format!("tar: {error}")),
    }
}
