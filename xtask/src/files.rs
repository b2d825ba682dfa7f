//! Files and folders that tasks read and make. Each error names the path.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use harness::error_at;

/// The entries of a folder whose names have this ending, sorted.
pub(crate) fn list(folder: &Path, ending: &str) -> Result<Vec<PathBuf>, String> {
    let entries = fs::read_dir(folder).and_then(|all| all.map(|one| Ok(one?.path())).collect());
    let mut paths: Vec<PathBuf> = entries.map_err(error_at(folder))?;
    paths.retain(|path| path.to_string_lossy().ends_with(ending));
    paths.sort();
    Ok(paths)
}

/// The names of the files with this ending, without it, sorted.
pub(crate) fn stems(folder: &Path, ending: &str) -> Result<Vec<String>, String> {
    let stem = |path: &PathBuf| Some(path.file_stem()?.to_string_lossy().into_owned());
    let mut names: Vec<String> = list(folder, ending)?.iter().filter_map(stem).collect();
    names.sort();
    Ok(names)
}

pub(crate) fn create(path: PathBuf) -> Result<File, String> {
    File::create(&path).map_err(error_at(&path))
}

/// Creates a folder with its parents, and returns its canonical path.
pub(crate) fn folder(path: PathBuf) -> Result<PathBuf, String> {
    fs::create_dir_all(&path).and_then(|()| path.canonicalize()).map_err(error_at(&path))
}

/// Creates a temporary folder for the data and logs of a task.
pub(crate) fn scratch(task: &str) -> Result<PathBuf, String> {
    folder(std::env::temp_dir().join(format!("ottla-{task}-{}", std::process::id())))
}

/// Deletes a folder, or prints its `content` and its path.
pub(crate) fn delete_unless(keep: bool, folder: &Path, content: &str) {
    if keep {
        println!("{content}: {}", folder.display());
    } else {
        let _ = fs::remove_dir_all(folder);
    }
}
