//! The repository's files, as git lists them.

use std::process::Command;

pub(crate) use harness::root;

/// One text file of the repository.
pub(crate) struct Source {
    /// Path below the root, with forward slashes.
    pub(crate) path: String,
    /// Content of the file.
    pub(crate) text: String,
}

impl Source {
    /// Whether `cargo xtask codegen` wrote the file.
    pub(crate) fn is_generated(&self) -> bool {
        self.path.contains("/generated/")
    }

    /// Whether the file is compiled only for tests.
    pub(crate) fn is_test(&self) -> bool {
        self.path.contains("/tests/") || self.path.ends_with("/tests.rs")
    }
}

/// Files with one of these endings that git tracks, and new ones that it does not ignore.
pub(crate) fn files(endings: &[&str]) -> Result<Vec<Source>, String> {
    let listing = ["ls-files", "--cached", "--others", "--exclude-standard"];
    let names = harness::output(Command::new("git").args(listing).current_dir(root()))?;
    let mut found = Vec::new();
    for path in names.lines().filter(|name| endings.iter().any(|end| name.ends_with(end))) {
        // Git still lists files that are deleted but not committed.
        if let Ok(text) = std::fs::read_to_string(root().join(path)) {
            found.push(Source { path: path.to_string(), text });
        }
    }
    Ok(found)
}
