//! Reads the small files that the flags of `queue push` name. They hold secrets, so no message quotes their content.

use std::path::Path;

use ottla_admin::{CommandResult, Failure};
use ottla_config::parse::text::{Unmarked, decode};
use ottla_env::os::read_input;

/// The text of a file, in any encoding that editors write, without white space at its ends.
pub(crate) fn read_text(path: &Path) -> CommandResult<String> {
    let name = path.display().to_string();
    let bytes = read_input(path, FILE_BYTES_MAX)
        .map_err(|error| Failure::Input(format!("cannot read {name}: {error}")))?;
    let text =
        decode(&name, &bytes, Unmarked::Utf8).map_err(|error| Failure::Input(error.to_string()))?;
    Ok(text.trim().to_owned())
}

/// The argument itself, or the text of the file if it is `@FILE`.
pub(crate) fn text_or_file(argument: &str) -> CommandResult<String> {
    match argument.strip_prefix('@') {
        Some(path) => read_text(Path::new(path)),
        None => Ok(argument.to_owned()),
    }
}

const FILE_BYTES_MAX: u64 = 4 << 20;
