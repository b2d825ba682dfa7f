//! Files that a command line names, in the encodings that editors and shells write.

use std::path::Path;

use ottla_config::parse::text::{Unmarked, decode};
use ottla_env::Disk as _;
use ottla_env::os::OsDisk;

use crate::error::{ScriptResult, fail};

/// Largest file that is read.
pub(crate) const FILE_BYTES_MAX: u64 = 256 << 20;

pub(crate) fn bytes(path: &str) -> ScriptResult<Vec<u8>> {
    OsDisk
        .read_file(Path::new(path), FILE_BYTES_MAX)
        .or_else(|error| fail(format!("cannot read {path}: {error}")))
}

pub(crate) fn text(path: &str) -> ScriptResult<String> {
    decode(path, &bytes(path)?, Unmarked::Latin1).or_else(|error| fail(error.to_string()))
}
