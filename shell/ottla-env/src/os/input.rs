//! Reads input files that a user names. They may be pipes, such as `/dev/stdin` or a shell's `<(…)`.

#![expect(clippy::disallowed_types, reason = "this crate is the one that opens files")]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::file::uninterrupted;

/// Opens a file to read it from its beginning to its end.
///
/// # Errors
/// The file cannot be opened.
pub fn open_input(path: &Path) -> io::Result<impl Read + Send + use<>> {
    open(path)
}

/// Reads a whole file or pipe of at most `limit` bytes. Memory grows only with the bytes that arrive.
///
/// # Errors
/// Those of open(2) and read(2), `OutOfMemory`, and `InvalidData` if there is more than `limit`.
pub fn read_input(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    read_all(open(path)?, path, limit)
}

fn read_all(mut file: File, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let found = file.metadata()?;
    if found.is_file() && found.len() > limit {
        return Err(too_long(path, limit));
    }
    let mut bytes = Vec::new();
    // Check for excess bytes with a separate read, because one more byte in the buffer could double its size.
    (&mut file).take(limit).read_to_end(&mut bytes)?;
    if bytes.len() as u64 == limit && io::copy(&mut file.take(1), &mut io::sink())? > 0 {
        return Err(too_long(path, limit));
    }
    Ok(bytes)
}

/// Whether a second reader of the path may get other bytes than the first, although nobody has changed it.
///
/// # Errors
/// Those of stat(2).
pub fn is_pipe(path: &Path) -> io::Result<bool> {
    if is_stdin(path) || path.starts_with("/dev/fd") {
        return Ok(true);
    }
    let found = uninterrupted(|| fs::metadata(path))?;
    Ok(!found.is_file() && !found.is_dir())
}

/// Reads a pipe on the first call, and returns the same bytes on all later calls. Settings, keystores and truststores are reloaded
/// while a process runs. A second read of the pipe would return nothing, which would turn off the security that they configure.
pub(super) fn read_once(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    type Outcome = Result<Vec<u8>, (io::ErrorKind, String)>;
    static READ: Mutex<BTreeMap<PathBuf, Outcome>> = Mutex::new(BTreeMap::new());
    let mut read = READ.lock();
    if read.len() >= PIPES_MAX && !read.contains_key(path) {
        return Err(io::Error::other(format!(
            "this process has read {PIPES_MAX} pipes; use a file"
        )));
    }
    if !read.contains_key(path) {
        // A failed open has taken no byte, so the next call may try again.
        let bytes = read_all(open(path)?, path, limit);
        read.insert(path.to_owned(), bytes.map_err(|error| (error.kind(), error.to_string())));
    }
    match &read[path] {
        Ok(bytes) if bytes.len() as u64 > limit => Err(too_long(path, limit)),
        Ok(bytes) => Ok(bytes.clone()),
        Err((kind, text)) => Err(io::Error::new(*kind, text.clone())),
    }
}

/// The maximum number of pipes whose content a process keeps in memory.
const PIPES_MAX: usize = 64;

fn open(path: &Path) -> io::Result<File> {
    // Linux cannot open standard input by its name if it is a socket, or the pipe of another user.
    if is_stdin(path) {
        Ok(io::stdin().as_fd().try_clone_to_owned()?.into())
    } else {
        File::open(path)
    }
}

fn is_stdin(path: &Path) -> bool {
    path == Path::new("/dev/stdin") || path == Path::new("/dev/fd/0")
}

pub(super) fn too_long(path: &Path, limit: u64) -> io::Error {
    let size = if limit.is_multiple_of(1 << 20) {
        format!("{} MiB", limit >> 20)
    } else {
        format!("{limit} bytes")
    };
    io::Error::new(io::ErrorKind::InvalidData, format!("{} is larger than {size}", path.display()))
}
