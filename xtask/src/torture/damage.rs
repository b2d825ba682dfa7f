//! The control run, which shows that the checks detect data loss. It destroys acknowledged records, as a disk would that loses
//! synced data.

use std::fs;
use std::path::Path;

use harness::error_at;

/// The maximum number of WAL groups (writes of the write-ahead log) to erase. It is enough to lose records, but not their topics.
const GROUPS: usize = 8;
/// A WAL group begins at a multiple of this with [`MAGIC`]; see docs/storage-format.md.
const ALIGNMENT: usize = 64;
const MAGIC: &[u8] = b"OWAL";

/// Erases the headers of the last writes (WAL groups) of the write-ahead log. Returns their number.
pub(crate) fn cut_last_groups(data: &Path) -> Result<usize, String> {
    let mut groups = Vec::new();
    let mut files = Vec::new();
    for path in crate::files::list(&data.join("wal"), ".wal")? {
        let bytes = fs::read(&path).map_err(error_at(&path))?;
        for at in (0..bytes.len().saturating_sub(ALIGNMENT)).step_by(ALIGNMENT) {
            if bytes[at..].starts_with(MAGIC) {
                // Sort by WAL epoch, then by position in it.
                groups.push((number(&bytes, at + 32), number(&bytes, at + 16), files.len(), at));
            }
        }
        files.push((path, bytes));
    }
    groups.sort_unstable();
    let session = groups.last().map_or(0, |group| group.0);
    let last: Vec<_> =
        groups.iter().rev().take(GROUPS).filter(|group| group.0 == session).collect();
    for (_, _, file, at) in &last {
        files[*file].1[*at..*at + ALIGNMENT].fill(0);
    }
    for (path, bytes) in files {
        fs::write(&path, bytes).map_err(error_at(&path))?;
    }
    Ok(last.len())
}

fn number(bytes: &[u8], at: usize) -> u64 {
    u64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}
