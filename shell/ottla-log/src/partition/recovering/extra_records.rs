//! Moves unexpected records from a log's own folder to a `-stray` folder, if recovery cannot fit them into the log.

use std::io;
use std::path::Path;

use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_repair::extra_records::ExtraRecords;

use super::RecoveringLog;
use crate::error::{DiskError, SYNC};
use crate::read::index::{FileView, ReadAt};
use crate::repair::aside::{self, AsideNote, AsideReason, AsideWriter, log_files};
use crate::segment::HeaderWalk;
use crate::segment::names::{SegmentFileKind, name};
use crate::write::checkpoint::SegmentRecord;

impl<E: Env> RecoveringLog<E> {
    /// Sets the unexpected records aside: whole files that the log does not list, and the extra bytes of segments that are too
    /// long.
    pub(crate) fn set_extra_records_aside(
        &self,
        ExtraRecords { files, longer }: ExtraRecords,
    ) -> Result<(), DiskError> {
        let disk = self.volume.env.disk();
        let aside_note = self.in_new_folder(|folder| {
            let mut whole = files.clone();
            for segment in &longer {
                whole.extend(self.copy_extra_bytes(segment, folder)?);
            }
            self.finish_stray_folder(folder, &whole, files.is_empty())
        })?;
        let Some(note) = aside_note else { return Ok(()) };
        // Move the files only once the new folder's `-stray` name is durable. Under its temporary name, the next start would delete
        // it.
        self.sync_root()?;
        for (base_offset, _) in files {
            let from = self.log_path(base_offset);
            let to = note.log.path.join(name(base_offset, SegmentFileKind::Log));
            disk.rename(&from, &to).map_err(DiskError::at("rename", &from))?;
        }
        for folder in [&note.log.path, &self.folder()] {
            disk.sync_dir(folder).map_err(DiskError::at(SYNC, folder))?;
        }
        self.volume.aside_logs.add(note.log, 0, None);
        longer.iter().try_for_each(|segment| self.truncate_file_to(segment, &mut self.files.lock()))
    }

    /// Writes the note `ottla.aside` into `folder`, and renames the folder to end in `-stray`. The note also covers `files`, which
    /// the caller moves there afterwards. If there are no records at all, this removes the folder instead.
    fn finish_stray_folder(
        &self,
        folder: &Path,
        files: &[(i64, u64)],
        has_only_copies: bool,
    ) -> Result<Option<AsideNote>, DiskError> {
        let disk = self.volume.env.disk();
        let mut all = [&log_files(disk, folder)?[..], files].concat();
        all.sort_unstable();
        let (Some(first), Some(last)) = (all.first(), all.last()) else {
            return disk
                .remove_dir_all(folder)
                .map(|()| None)
                .map_err(DiskError::at("remove", folder));
        };
        let bytes = all.iter().map(|(_, size)| size).sum();
        // If the last file is the copy of a segment that was cut short, it ends with an incomplete batch, the first one of the gap.
        // Report that as damage.
        let gap =
            self.gaps().into_iter().map(|gap| gap.offsets.start).find(|start| *start >= last.0);
        let is_cut = |start: &i64| {
            let state = self.state.lock();
            let mut bases = state.segments.list.iter().map(|one| one.base_offset);
            has_only_copies && !bases.any(|base| last.0 < base && base < *start)
        };
        let log = match gap.filter(is_cut) {
            Some(start) => self.aside_log(AsideReason::Damaged, first.0..start + 1, bytes),
            None => self.aside_log(AsideReason::UnknownSegments, first.0..last.0, bytes),
        };
        let note = AsideNote { log, ended: None, unfinished: None };
        aside::rename_to_stray(disk, folder, &note).map(|()| Some(note))
    }

    /// Copies the batches after a segment's recorded end to `folder`. If the bytes there are no valid batches, the file may be a
    /// differently compacted version, so it is copied whole. Only then does this return its base offset and size.
    fn copy_extra_bytes(
        &self,
        segment: &SegmentRecord,
        folder: &Path,
    ) -> Result<Option<(i64, u64)>, DiskError> {
        let disk = self.volume.env.disk();
        let path = self.log_path(segment.base_offset);
        let unread = |error| DiskError::at("read", &path)(error);
        let file = disk.open(&path, &OpenOptions::read_only()).map_err(unread)?;
        let source = FileView { file: &file, size: file.len().map_err(unread)? };
        let mut walk = HeaderWalk::new(&source, segment.size);
        let mut writer = AsideWriter::new(disk, folder);
        loop {
            match walk.next_batch() {
                Ok(Some((position, header))) => {
                    let mut batch = vec![0; header.size_in_bytes()];
                    source.read_exact_at(&mut batch, position).map_err(unread)?;
                    writer.push(&header, &batch)?;
                }
                Err(error) if error.kind() != io::ErrorKind::InvalidData => {
                    return Err(unread(error));
                }
                Ok(None) => return writer.sync().map(|()| None),
                Err(_) => {
                    let size = aside::keep_damaged(disk, &path, folder)?;
                    return writer.sync().map(|()| Some((segment.base_offset, size)));
                }
            }
        }
    }
}
