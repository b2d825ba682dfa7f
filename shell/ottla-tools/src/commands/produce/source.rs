//! The file or the standard input that `produce` reads.

use std::io::{self, IsTerminal, Read};
use std::path::Path;
use std::sync::Arc;

use ottla_env::os::open_input;
use parking_lot::Mutex;

use crate::commands::text_input::read_some;
use crate::commands::{CommandResult, Failure};

#[derive(Clone)]
pub(super) struct InputSource {
    /// `None` for standard input.
    file: Option<Arc<Mutex<dyn Read + Send>>>,
    /// The size of the input in bytes. `None` for a pipe.
    pub(super) bytes: Option<u64>,
}

const PIECE_BYTES: usize = 64 << 10;

impl InputSource {
    /// Opens the file, or standard input if there is no path or the path is `-`.
    pub(super) fn open(path: Option<&Path>) -> CommandResult<InputSource> {
        let path = path.filter(|path| *path != Path::new("-"));
        let found = path.unwrap_or(Path::new("/dev/stdin")).metadata().ok();
        let bytes = found.as_ref().filter(|input| input.is_file()).map(|file| file.len());
        let Some(path) = path else { return Ok(InputSource { file: None, bytes }) };
        let file = match found.is_some_and(|input| input.is_dir()) {
            true => Err(io::ErrorKind::IsADirectory.into()),
            false => open_input(path),
        };
        let refusal = |error| Failure::Input(format!("cannot read {}: {error}", path.display()));
        Ok(InputSource { file: Some(Arc::new(Mutex::new(file.map_err(refusal)?))), bytes })
    }

    /// Waits for at least one byte. The result is empty at the end.
    pub(super) fn read_some(&self) -> io::Result<Vec<u8>> {
        let Some(file) = &self.file else { return read_some() };
        let mut some = vec![0; PIECE_BYTES];
        let count = file.lock().read(&mut some)?;
        some.truncate(count);
        Ok(some)
    }

    pub(super) fn is_typed(&self) -> bool {
        self.file.is_none() && io::stdin().is_terminal()
    }
}
