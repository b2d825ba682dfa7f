//! Files that a person names on a command line.

use std::io::{self, Read};
use std::path::Path;

/// Opens a file to read it from its beginning to its end. Unlike a file of [`crate::Disk`] it may be a pipe, such as
/// `/dev/stdin` or a shell's `<(…)`.
///
/// # Errors
/// The file cannot be opened.
#[expect(clippy::disallowed_types, reason = "this crate is the one that opens files")]
pub fn open_input(path: &Path) -> io::Result<impl Read + Send + use<>> {
    std::fs::File::open(path)
}
