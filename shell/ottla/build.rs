//! Tells the binary the commit that it is built from. Only this crate knows it, so a new commit rebuilds no other.
//!
//! Without git, or outside a clone, the binary has only its version. `BUILD_COMMIT` then names the commit.

#![allow(clippy::disallowed_macros, reason = "cargo reads the standard output of a build script")]

use std::path::Path;
use std::process::Command;

/// Digits of the commit that the binary shows.
const DIGITS: usize = 8;

fn main() {
    println!("cargo::rerun-if-env-changed=BUILD_COMMIT");
    let given = std::env::var("BUILD_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit: String = given.or_else(head).unwrap_or_default().chars().take(DIGITS).collect();
    let suffix = if commit.is_empty() { String::new() } else { format!(" ({commit})") };
    // Cargo passes these variables on to tests. They must not begin with `OTTLA_`, or a node would read them as settings.
    println!("cargo::rustc-env=OWN_COMMIT={commit}");
    println!("cargo::rustc-env=OWN_VERSION={}{suffix}", env!("CARGO_PKG_VERSION"));
}

/// The commit that is checked out. Cargo is told to ask again when it changes.
fn head() -> Option<String> {
    // Sources that were unpacked within another project's clone must not get its commit.
    if git(&["rev-parse", "--show-prefix"])? != "shell/ottla/" {
        return None;
    }
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    // A branch in `packed-refs` has no file of its own until its next commit, so also watch `logs/HEAD`, which changes then.
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        let file = git(&["rev-parse", "--git-path", name])?;
        // Watch only existing files, because Cargo would treat a missing file as changed at each build.
        if Path::new(&file).try_exists().ok()? {
            println!("cargo::rerun-if-changed={file}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let done = Command::new("git").args(arguments).output().ok()?;
    done.status.success().then(|| String::from_utf8_lossy(&done.stdout).trim().to_owned())
}
