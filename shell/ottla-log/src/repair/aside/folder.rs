//! Creates, completes, lists and reads the `-stray` folders in which records are set aside instead of deleted.
//!
//! Each folder has a *note*, the file `ottla.aside`, which says what the records are and why they were set aside. Every step is
//! idempotent, so it can be repeated after a crash.

use std::io;
use std::path::{Path, PathBuf};

use ottla_env::{Disk, Entry, Env, File, FileKind, OpenOptions};
use ottla_protocol::Uuid;
use ottla_protocol::records::BatchHeader;

use super::{AsideLog, AsideNote, AsideReason, NOTE};
use crate::error::{DiskError, SYNC, if_there};
use crate::kafka_dir::dir_name::{self, DirName, DirRole};
use crate::read::index::FileView;
use crate::repair::owner;
use crate::segment::names::{self, FileStage, SegmentFileKind, name};
use crate::segment::{CheckedWalk, SegmentPart};

/// Name of the file for records that were only in memory. [`finish`] renames it to become the last segment.
pub(crate) const TAIL: &str = "ottla.tail";
const NOTE_BYTES_MAX: u64 = 64 << 20;
/// A copied segment ends after this many bytes.
const SEGMENT_BYTES: u64 = 1 << 30;
const COPY_BYTES: usize = 1 << 20;

/// A new, unique path for a folder of a partition, with the suffix of `role` (such as `-stray`).
pub(crate) fn unique_path<E: Env>(env: &E, root: &Path, of: (&str, i32), role: DirRole) -> PathBuf {
    let unique = format!("{:016x}{:016x}", env.random_u64(), env.random_u64());
    root.join(dir_name::suffixed(of.0, of.1, &unique, role))
}

/// A new path ending in `-delete`, to which a set-aside log is renamed before it is removed.
pub(crate) fn deleted_path<E: Env>(env: &E, log: &AsideLog) -> PathBuf {
    let root = log.path.parent().unwrap_or(&log.path);
    unique_path(env, root, (&log.topic, log.partition), DirRole::Deleted)
}

/// Writes the note into `folder`, then renames the folder to the `-stray` path that the note names. The caller must sync the data
/// directory.
pub(crate) fn rename_to_stray<D: Disk>(
    disk: &D,
    folder: &Path,
    note: &AsideNote,
) -> Result<(), DiskError> {
    write_note(disk, folder, note)?;
    disk.rename(folder, &note.log.path).map_err(DiskError::at("rename", folder))
}

fn write_note<D: Disk>(disk: &D, folder: &Path, note: &AsideNote) -> Result<(), DiskError> {
    let path = folder.join(NOTE);
    disk.replace_file(&path, note.text().as_bytes()).map_err(DiskError::at("replace", &path))
}

/// Does the renames, truncations and deletions of files that the log had left to its next flush. Afterwards the segment files
/// contain exactly the records that the log had when it was set aside.
pub(crate) fn finish<D: Disk>(disk: &D, note: &AsideNote) -> Result<(), DiskError> {
    let (Some(segments), folder) = (&note.unfinished, &note.log.path) else { return Ok(()) };
    let mut renamed = Vec::new();
    for segment in segments {
        let from = folder.join(&segment.file);
        let to = folder.join(name(segment.base_offset, SegmentFileKind::Log));
        if from != to {
            if_there(disk.rename(&from, &to)).map_err(DiskError::at("rename", &from))?;
            renamed.push(segment.base_offset);
        }
        let cut = disk.open(&to, &OpenOptions::read_write()).and_then(|file| {
            if file.len()? > segment.size {
                file.set_len(segment.size)?;
                file.sync_all()?;
            }
            Ok(())
        });
        if_there(cut).map_err(DiskError::at("cut", &to))?;
    }
    for entry in disk.read_dir(folder).map_err(DiskError::at("list", folder))? {
        let Some((base_offset, kind, stage)) = names::parse(&entry.name) else { continue };
        let is_listed = segments.binary_search_by_key(&base_offset, |one| one.base_offset).is_ok();
        let fits = kind == SegmentFileKind::Log || !renamed.contains(&base_offset);
        if !(is_listed && fits && stage == FileStage::Live) {
            let path = folder.join(&entry.name);
            disk.remove_file(&path).map_err(DiskError::at("remove", &path))?;
        }
    }
    disk.sync_dir(folder).map_err(DiskError::at(SYNC, folder))?;
    write_note(disk, folder, &AsideNote { unfinished: None, ..note.clone() })
}

/// Path and size of each segment of a set-aside log. It also works if [`finish`] has not run yet.
pub(crate) fn segments<D: Disk>(disk: &D, folder: &Path) -> Result<Vec<(PathBuf, u64)>, DiskError> {
    let path = |base_offset| folder.join(name(base_offset, SegmentFileKind::Log));
    let Some(kept) = read_note(disk, folder)?.and_then(|note| note.unfinished) else {
        let files = log_files(disk, folder)?.into_iter();
        return Ok(files.map(|(base_offset, size)| (path(base_offset), size)).collect());
    };
    let mut segments = Vec::new();
    for segment in kept.iter().filter(|segment| segment.size > 0) {
        let first = folder.join(&segment.file);
        let is_there = disk.try_exists(&first).map_err(DiskError::at("look at", &first))?;
        segments.push((if is_there { first } else { path(segment.base_offset) }, segment.size));
    }
    Ok(segments)
}

/// The set-aside logs among the `entries` of a directory. Changes nothing.
pub(crate) fn list<D: Disk>(
    disk: &D,
    root: &Path,
    entries: &[Entry],
) -> Result<Vec<AsideNote>, DiskError> {
    let mut notes = Vec::new();
    for entry in entries
        .iter()
        .filter(|entry| entry.kind != FileKind::File && entry.name.ends_with("-stray"))
    {
        let Ok(parsed) = dir_name::parse(&entry.name) else { continue };
        let folder = root.join(&entry.name);
        // A partition's folder may be a link, and its target may be gone.
        if !disk.try_exists(&folder).map_err(DiskError::at("look at", &folder))? {
            continue;
        }
        notes.push(match read_note(disk, &folder)? {
            Some(note) => note,
            None => note_of_folder(disk, &folder, &parsed)?,
        });
    }
    Ok(notes)
}

/// Reads the folder's `ottla.aside`. `None` if the file is missing or damaged.
pub(crate) fn read_note<D: Disk>(disk: &D, folder: &Path) -> Result<Option<AsideNote>, DiskError> {
    let path = folder.join(NOTE);
    let bytes =
        disk.read_file_if_any(&path, NOTE_BYTES_MAX).map_err(DiskError::at("read", &path))?;
    Ok(AsideNote::parse(&String::from_utf8_lossy(&bytes.unwrap_or_default()), folder))
}

/// Removes `ottla.aside` from a restored folder, once a checkpoint lists the folder. Otherwise, if an operator later renamed the
/// folder to `-stray`, the old note would let it expire. The caller must sync the folder.
pub(crate) fn forget_note<D: Disk>(disk: &D, folder: &Path) -> Result<(), DiskError> {
    let path = folder.join(NOTE);
    if_there(disk.remove_file(&path)).map_err(DiskError::at("remove", &path))
}

/// Builds a note from the files alone, for a folder that has none.
pub(crate) fn note_of_folder<D: Disk>(
    disk: &D,
    folder: &Path,
    name: &DirName,
) -> Result<AsideNote, DiskError> {
    let files = log_files(disk, folder)?;
    let base = |file: Option<&(i64, u64)>| file.map_or(0, |(base_offset, _)| *base_offset);
    let log = AsideLog {
        topic: name.topic.clone(),
        partition: name.partition,
        topic_id: owner::read(disk, folder)?.map_or(Uuid::ZERO, |owner| owner.topic_id),
        path: folder.to_path_buf(),
        reason: AsideReason::Unexplained,
        since_ms: disk.metadata(folder).map_err(DiskError::at("look at", folder))?.modified_ms,
        bytes: files.iter().map(|(_, size)| size).sum(),
        offsets: base(files.first())..base(files.last()),
    };
    Ok(AsideNote { log, ended: None, unfinished: None })
}

/// Base offset and length of each `.log` file in a folder, by rising offset. None if the folder does not exist.
pub(crate) fn log_files<D: Disk>(disk: &D, folder: &Path) -> Result<Vec<(i64, u64)>, DiskError> {
    files_in_stages(disk, folder, &[FileStage::Live])
}

/// Whether a folder has records. `.swap` files count too, because after a crash during cleaning they may hold all the records.
pub(crate) fn has_records<D: Disk>(disk: &D, folder: &Path) -> Result<bool, DiskError> {
    let files = files_in_stages(disk, folder, &[FileStage::Live, FileStage::Swap])?;
    Ok(files.iter().any(|(_, size)| *size > 0))
}

fn files_in_stages<D: Disk>(
    disk: &D,
    folder: &Path,
    stages: &[FileStage],
) -> Result<Vec<(i64, u64)>, DiskError> {
    let entries = match disk.read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries.map_err(DiskError::at("list", folder))?,
    };
    let mut files = Vec::new();
    for entry in entries {
        if let Some((base_offset, SegmentFileKind::Log, stage)) = names::parse(&entry.name)
            && stages.contains(&stage)
        {
            let path = folder.join(&entry.name);
            files.push((
                base_offset,
                disk.metadata(&path).map_err(DiskError::at("look at", &path))?.len,
            ));
        }
    }
    Ok(files)
}

/// Writes batches to new segments without indexes.
pub(crate) struct AsideWriter<'a, D: Disk> {
    disk: &'a D,
    folder: &'a Path,
    /// The last segment: its file, its base offset and its size.
    last: Option<(D::File, i64, u64)>,
    pub(crate) bytes: u64,
}

impl<'a, D: Disk> AsideWriter<'a, D> {
    pub(crate) fn new(disk: &'a D, folder: &'a Path) -> Self {
        AsideWriter { disk, folder, last: None, bytes: 0 }
    }

    pub(crate) fn push(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), DiskError> {
        let fits = |(_, base_offset, size): &(D::File, i64, u64)| {
            *size < SEGMENT_BYTES && header.last_offset() - base_offset <= i64::from(i32::MAX)
        };
        if !self.last.as_ref().is_some_and(fits) {
            self.sync()?;
            let path = self.folder.join(name(header.base_offset, SegmentFileKind::Log));
            let file = self.disk.open(&path, &OpenOptions::read_write_create());
            self.last =
                Some((file.map_err(DiskError::at("create", &path))?, header.base_offset, 0));
        }
        let (file, _, size) = self.last.as_mut().expect("a segment was begun above");
        file.write_all_at(batch, *size).map_err(DiskError::at("write", self.folder))?;
        *size += batch.len() as u64;
        self.bytes += batch.len() as u64;
        Ok(())
    }

    /// Syncs the current segment, and makes the next batch begin a new one.
    pub(crate) fn end_segment(&mut self) -> Result<(), DiskError> {
        self.sync()?;
        self.last = None;
        Ok(())
    }

    pub(crate) fn sync(&self) -> Result<(), DiskError> {
        let Some((file, ..)) = &self.last else { return Ok(()) };
        file.sync_all().map_err(DiskError::at(SYNC, self.folder))
    }
}

/// Copies a file and syncs the copy. Returns its size.
pub(crate) fn copy_file<D: Disk>(disk: &D, from: &Path, to: &Path) -> Result<u64, DiskError> {
    let copy = || {
        let from = disk.open(from, &OpenOptions::read_only())?;
        let to = disk.open(to, &OpenOptions::read_write_create())?;
        let size = from.len()?;
        for position in (0..size).step_by(COPY_BYTES) {
            let mut piece = vec![0; COPY_BYTES.min((size - position) as usize)];
            from.read_exact_at(&mut piece, position)?;
            to.write_all_at(&piece, position)?;
        }
        to.sync_all().map(|()| size)
    };
    copy().map_err(DiskError::at("copy", from))
}

const DAMAGED: &str = ".damaged";

/// Copies a damaged segment to `folder`, because the batches after the damage may still be intact. The copy gets the suffix
/// `.damaged`, so that no reader mistakes it for a segment. If the segment is missing, the copy is an empty file. Returns the size
/// of the copy.
pub(crate) fn keep_damaged<D: Disk>(disk: &D, log: &Path, folder: &Path) -> Result<u64, DiskError> {
    let name = log.file_name().unwrap_or_default().to_string_lossy();
    let copy = folder.join(format!("{name}{DAMAGED}"));
    match disk.try_exists(log).map_err(DiskError::at("look at", log))? {
        true => copy_file(disk, log, &copy),
        false => disk.replace_file(&copy, &[]).map(|()| 0).map_err(DiskError::at("write", &copy)),
    }
}

/// The header of the intact batch with the highest offset in a set-aside log, including the copies of damaged segments. Filler
/// batches, which recovery wrote in place of missing records, are ignored because no other replica has them.
pub(crate) fn last_batch<D: Disk>(
    disk: &D,
    log: &AsideLog,
) -> Result<Option<BatchHeader>, DiskError> {
    let last_in = |path: &Path, size: u64| {
        let walked = disk.open(path, &OpenOptions::read_only()).and_then(|file| {
            let source = FileView { file: &file, size: size.min(file.len()?) };
            let mut walk = CheckedWalk::new(0, 0..i64::MAX, Vec::new());
            let mut last = None;
            while let Some(part) = walk.next_part(&source)? {
                if let SegmentPart::Whole(header, batch) = part
                    && !crate::producers::is_filler_batch(
                        &header,
                        crate::producers::end_marker(&header, &batch).ok().flatten(),
                    )
                {
                    last = Some(header);
                }
            }
            Ok(last)
        });
        walked.map_err(DiskError::at("read", path))
    };
    let mut whole = segments(disk, &log.path)?;
    let mut last = None;
    while let (None, Some((path, size))) = (last, whole.pop()) {
        last = last_in(&path, size)?;
    }
    let entries = disk.read_dir(&log.path).map_err(DiskError::at("list", &log.path))?;
    for entry in entries.iter().filter(|entry| entry.name.ends_with(DAMAGED)) {
        let other = last_in(&log.path.join(&entry.name), u64::MAX)?;
        last = last.into_iter().chain(other).max_by_key(|header| header.base_offset);
    }
    Ok(last)
}
