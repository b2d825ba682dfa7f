//! Keeps a second copy, `<name>.copy`, of the small files without which a directory cannot open.
//!
//! The copy is written first, so it is never older than the main file. Each of the two is valid from the moment it is written.

use std::path::{Path, PathBuf};

use ottla_env::Disk;

use crate::error::DiskError;
use crate::fault::OpenError;

pub(crate) fn copy_of(path: &Path) -> PathBuf {
    let mut copy = path.as_os_str().to_owned();
    copy.push(".copy");
    copy.into()
}

/// Replaces the file and its second copy durably.
pub(crate) fn replace<D: Disk>(disk: &D, path: &Path, bytes: &[u8]) -> Result<(), DiskError> {
    [&copy_of(path), path]
        .into_iter()
        .try_for_each(|path| disk.replace_file(path, bytes).map_err(DiskError::at("replace", path)))
}

/// Reads the file, or its second copy if the file is damaged. If the file is missing, the copy is used only if `is_expected` says
/// that the file should exist.
pub(crate) fn read<T>(
    path: &Path,
    is_expected: impl FnOnce() -> Result<bool, DiskError>,
    read_one: impl Fn(PathBuf) -> Result<Option<T>, OpenError>,
) -> Result<Option<T>, OpenError> {
    match read_one(path.to_path_buf()) {
        Ok(None) if is_expected()? => read_one(copy_of(path)),
        Err(error) if is_damage(&error) => {
            read_one(copy_of(path)).ok().flatten().map(Some).ok_or(error)
        }
        found => found,
    }
}

fn is_damage(error: &OpenError) -> bool {
    !matches!(error, OpenError::Disk { error, .. } if !error.is_bad_sector())
}

/// The bytes of the file and of its copy. `None` for one that is missing or lies on a bad sector.
pub(crate) fn both<D: Disk>(
    disk: &D,
    path: &Path,
    bytes_max: u64,
) -> Result<[Option<Vec<u8>>; 2], DiskError> {
    let read = |path: &Path| match disk
        .read_file_if_any(path, bytes_max)
        .map_err(DiskError::at("read", path))
    {
        Err(error)
            if error.is_bad_sector() || error.source.kind() == std::io::ErrorKind::InvalidData =>
        {
            Ok(None)
        }
        read => read,
    };
    Ok([read(path)?, read(&copy_of(path))?])
}

/// The path of the file or of its copy, if that one is damaged and the other is intact. A missing copy does not count, because
/// older releases wrote none.
pub(crate) fn damaged<D: Disk>(
    disk: &D,
    path: &Path,
    bytes_max: u64,
    is_whole: fn(&[u8]) -> bool,
) -> Result<Option<PathBuf>, DiskError> {
    let copy = copy_of(path);
    let has_copy = disk.try_exists(&copy).map_err(DiskError::at("look at", &copy))?;
    let are_whole = both(disk, path, bytes_max)?.map(|one| one.is_some_and(|one| is_whole(&one)));
    Ok(match are_whole {
        [false, true] => Some(path.to_path_buf()),
        [true, false] if has_copy => Some(copy),
        _ => None,
    })
}

/// Makes the file and its copy equal again, if one of them is intact. Nobody else may write them meanwhile.
pub(crate) fn repair<D: Disk>(
    disk: &D,
    path: &Path,
    bytes_max: u64,
    is_whole: fn(&[u8]) -> bool,
) -> Result<(), DiskError> {
    let [own, copy] = both(disk, path, bytes_max)?;
    if own == copy {
        return Ok(());
    }
    let whole = |bytes: Option<Vec<u8>>| bytes.filter(|bytes| is_whole(bytes));
    if let Some(own) = whole(own) {
        let copy = copy_of(path);
        return disk.replace_file(&copy, &own).map_err(DiskError::at("replace", &copy));
    }
    let Some(copy) = whole(copy) else { return Ok(()) };
    disk.replace_file(path, &copy).map_err(DiskError::at("replace", path))?;
    tracing::warn!(path = %path.display(), "restored a damaged or missing file from its copy; check the disk");
    Ok(())
}
