//! `Outside`: the functions through which config providers read environment variables and files. This crate does no I/O, so the
//! caller supplies them.

use std::io;
use std::path::{Path, PathBuf};

/// Functions that read the environment variables and the files of this process.
pub struct Outside {
    pub variable: fn(&str) -> Option<String>,
    pub file: fn(&Path) -> io::Result<Vec<u8>>,
    /// The absolute path without links and `..`.
    pub real_path: fn(&Path) -> io::Result<PathBuf>,
    /// Whether a regular expression matches a whole name. Fails if the expression is invalid.
    pub matches: fn(&str, &str) -> Result<bool, String>,
}

impl std::fmt::Debug for Outside {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Outside")
    }
}

/// Any two `Outside` values are equal, because a process has only one environment and one file system.
impl PartialEq for Outside {
    fn eq(&self, _: &Outside) -> bool {
        true
    }
}
