//! The file `ottla.absent`: the segments that a start has missed. Compaction may have emptied the last offsets of a
//! segment, so its file alone does not tell how much of a gap it fills when it is back.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use ottla_env::Disk;
use ottla_protocol::Uuid;

use crate::error::{DiskError, if_there};

pub(super) const FILE_NAME: &str = "ottla.absent";
const HEAD: &str =
    "# topic id, partition, base offset, size, offset after the segment\nversion 1\n";
const BYTES_MAX: u64 = 1 << 30;

/// The end of each absent segment of one log, by its base offset and size.
pub(super) type SegmentEnds = BTreeMap<(i64, u64), i64>;

/// By topic id and partition.
pub(super) type AbsentSegments = BTreeMap<(Uuid, i32), SegmentEnds>;

/// A line that cannot be read counts as missing: the gap then stays, which hides no loss.
pub(super) fn read<D: Disk>(disk: &D, root: &Path) -> Result<AbsentSegments, DiskError> {
    let path = root.join(FILE_NAME);
    let bytes = disk.read_file_if_any(&path, BYTES_MAX).map_err(DiskError::at("read", &path))?;
    let text = String::from_utf8_lossy(bytes.as_deref().unwrap_or_default());
    let mut absent = AbsentSegments::new();
    let mut add = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let [topic_id, partition, base_offset, size, end] = words[..] else { return None };
        let log = (topic_id.parse().ok()?, partition.parse().ok()?);
        let (file, end) = ((base_offset.parse().ok()?, size.parse().ok()?), end.parse().ok()?);
        absent.entry(log).or_default().insert(file, end)
    };
    for line in text.strip_prefix(HEAD).unwrap_or_default().lines() {
        add(line);
    }
    Ok(absent)
}

/// Replaces the file durably, or removes it if no segment is absent.
pub(super) fn write<D: Disk>(
    disk: &D,
    root: &Path,
    absent: &AbsentSegments,
) -> Result<(), DiskError> {
    let (path, mut text) = (root.join(FILE_NAME), HEAD.to_owned());
    if absent.is_empty() {
        return if_there(disk.remove_file(&path)).map(drop).map_err(DiskError::at("remove", &path));
    }
    for ((topic_id, partition), ends) in absent {
        for ((base_offset, size), end) in ends {
            // Writing to a string cannot fail.
            let _ = writeln!(text, "{topic_id} {partition} {base_offset} {size} {end}");
        }
    }
    disk.replace_file(&path, text.as_bytes()).map_err(DiskError::at("replace", &path))
}
