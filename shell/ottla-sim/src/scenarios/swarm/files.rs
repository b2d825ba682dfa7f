//! Reads the segment files of stopped nodes directly from their disks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ottla_env::sim::SimDisk;
use ottla_env::{Disk, Entry, FileKind};
use ottla_judge::watch::{Files, Stored};
use ottla_log::{AsideLog, AsideReason};
use ottla_protocol::records::{batches, records};

use super::recorder::name_of;
use super::replicas::hash;

/// Larger than any segment.
pub(super) const SEGMENT_MAX: u64 = 1 << 30;

/// The files of every partition on one disk, by the name of its folder.
pub(super) fn read(disk: &SimDisk, root: &Path) -> Result<BTreeMap<String, Files>, String> {
    let failed = |error: std::io::Error| format!("{}: {error}", root.display());
    let folders = disk.read_dir(root).map_err(failed)?;
    let mut found = BTreeMap::new();
    for Entry { name, .. } in folders.into_iter().filter(is_partition) {
        let files = read_partition(disk, &root.join(&name)).map_err(failed)?;
        found.insert(name, files);
    }
    Ok(found)
}

/// Whether this is the folder of a current replica. Folders of deleted partitions and of future replicas have a suffix.
pub(super) fn is_partition(entry: &Entry) -> bool {
    let number = entry.name.rsplit_once('-').map_or("", |(_, number)| number);
    entry.kind == FileKind::Dir && number.parse::<i32>().is_ok()
}

fn read_partition(disk: &SimDisk, folder: &Path) -> std::io::Result<Files> {
    let mut found = Files::default();
    // File names are base offsets with leading zeroes, so they are sorted by offset.
    for Entry { name, .. } in disk.read_dir(folder)? {
        if !name.ends_with(".log") {
            continue;
        }
        add_batches(&mut found, &disk.read_file(&folder.join(name), SEGMENT_MAX)?.into());
    }
    Ok(found)
}

/// Adds the batches of a segment, up to the first damaged one.
pub(super) fn add_batches(found: &mut Files, bytes: &Bytes) {
    let mut taken = 0;
    for batch in batches(bytes) {
        let Ok((header, batch)) = batch else { break };
        if header.verify_crc(&batch).is_err() {
            break;
        }
        taken += batch.len();
        found.batches.push(Stored {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            hash: hash(&batch),
        });
    }
    found.trailing += bytes.len() - taken;
}

/// The segments in a folder, the oldest first.
pub(super) fn segments(disk: &SimDisk, folder: &Path) -> std::io::Result<Vec<PathBuf>> {
    let entries = disk.read_dir(folder)?.into_iter().filter(|entry| entry.name.ends_with(".log"));
    Ok(entries.map(|entry| folder.join(entry.name)).collect())
}

/// The name of each record in these segments, which is its value without the padding. A damaged batch is an error.
pub(super) fn values(disk: &SimDisk, segments: &[PathBuf]) -> std::io::Result<BTreeSet<String>> {
    read_values(disk, segments, false)
}

/// Like `values`, but ignores torn batches, which a node has after a power cut until its next start repairs them from the
/// write-ahead log.
pub(super) fn intact_values(
    disk: &SimDisk,
    segments: &[PathBuf],
) -> std::io::Result<BTreeSet<String>> {
    read_values(disk, segments, true)
}

/// The values in a `-stray` folder of `root`. Torn batches are ignored if the node found the folder without knowing the partition,
/// because it does not repair such a folder after a power cut.
pub(super) fn aside_values(
    disk: &SimDisk,
    root: &Path,
    folder: &Path,
) -> std::io::Result<BTreeSet<String>> {
    let logs = ottla_log::inspect::aside_logs(disk, root).map_err(std::io::Error::other)?;
    let is_unknown =
        |log: &AsideLog| log.path == folder && log.reason == AsideReason::UnknownFolder;
    read_values(disk, &segments(disk, folder)?, logs.iter().any(is_unknown))
}

fn read_values(
    disk: &SimDisk,
    segments: &[PathBuf],
    may_be_torn: bool,
) -> std::io::Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for segment in segments {
        let bytes = Bytes::from(disk.read_file(segment, SEGMENT_MAX)?);
        for (header, batch) in batches(&bytes).map_while(Result::ok) {
            match header.verify_crc(&batch) {
                Err(_) if may_be_torn => continue,
                checked => checked.map_err(|error| {
                    let path = segment.display();
                    let offset = header.base_offset;
                    std::io::Error::other(format!("offset {offset} in {path}: {error}"))
                })?,
            }
            let read = records(&header, &batch, SEGMENT_MAX as usize);
            for record in read.map_err(std::io::Error::other)? {
                let value = record.map_err(std::io::Error::other)?.value.unwrap_or_default();
                found.insert(name_of(&value).to_owned());
            }
        }
    }
    Ok(found)
}
