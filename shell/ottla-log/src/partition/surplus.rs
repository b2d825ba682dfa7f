//! Records in a log's own folder that a start cannot take in. A person has put them there, so they are set aside. Each step
//! may be repeated.

use std::io;
use std::ops::Range;
use std::path::Path;

use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_protocol::Uuid;
use ottla_protocol::records::BATCH_HEADER_SIZE;

use super::{PartitionLog, is_stand_in};
use crate::aside::{self, AsideNote, AsideReason, AsideWriter, log_files};
use crate::checkpoint::SegmentRecord;
use crate::error::{DiskError, SYNC};
use crate::index::{FileView, ReadAt};
use crate::segment::HeaderWalk;
use crate::segment::names::{SegmentFileKind, name};

/// The records in a log's folder that do not belong to the log.
pub(crate) struct Surplus<'a> {
    /// Base offset and length of whole files.
    pub(crate) files: Vec<(i64, u64)>,
    /// The segments whose files go on behind them.
    pub(crate) longer: Vec<&'a SegmentRecord>,
}

impl<'a> Surplus<'a> {
    /// Finds unlisted `files` in the `gaps` and between the segments, and the records behind a segment's end. After a crash, only
    /// those in the gaps count, and the ends of the `broken` files, which reach into a gap. The others are the node's own, and
    /// were replaced or never acknowledged.
    pub(crate) fn find(
        mut files: Vec<(i64, u64)>,
        listed: &'a [SegmentRecord],
        log_end: i64,
        gaps: &[Range<i64>],
        follows_crash: bool,
        broken: &[i64],
    ) -> Self {
        let counted = files.iter().filter(|(base, _)| !follows_crash || broken.contains(base));
        let longer = counted.filter_map(|(base, size)| {
            let at = listed.binary_search_by_key(base, |one| one.base_offset).ok()?;
            Some(&listed[at]).filter(|one| !one.is_swap && *size > one.size)
        });
        let longer = longer.collect();
        // The files that a cleaned segment replaces are there until it has its final name.
        let from =
            if listed.iter().any(|one| one.is_swap) { listed.last() } else { listed.first() };
        let from = from.map_or(log_end, |one| one.base_offset);
        files.retain(|(base, size)| {
            let is_foreign =
                !follows_crash && *base >= from || gaps.iter().any(|gap| gap.contains(base));
            let is_listed = listed.binary_search_by_key(base, |one| one.base_offset).is_ok();
            // The empty batch at the end of a gap is no record.
            is_foreign && !is_listed && *size > BATCH_HEADER_SIZE as u64
        });
        Surplus { files, longer }
    }

    /// Leaves out the stand-ins of gaps that have been filled. They have no records, and the start removes them.
    pub(crate) fn without_stand_ins<D: Disk>(
        self,
        disk: &D,
        folder: &Path,
        gaps: &[Range<i64>],
    ) -> Result<Self, DiskError> {
        let mut files = Vec::new();
        for (base_offset, size) in self.files {
            let segment = SegmentRecord { size, ..SegmentRecord::empty(base_offset, 0) };
            if gaps.iter().any(|gap| gap.contains(&base_offset))
                || !is_stand_in(disk, folder, &segment)?
            {
                files.push((base_offset, size));
            }
        }
        Ok(Surplus { files, ..self })
    }
}

impl<E: Env> PartitionLog<E> {
    /// Sets the [`Surplus`] aside.
    pub(crate) fn set_surplus_aside(
        &self,
        gaps: &[Range<i64>],
        follows_crash: bool,
        broken: &[i64],
    ) -> Result<(), DiskError> {
        if !self.has_folder() || self.id.topic_id == Uuid::ONE || follows_crash && gaps.is_empty() {
            return Ok(());
        }
        let (listed, log_end) = {
            let state = self.state.lock();
            (state.segments.list.to_vec(), state.offsets.log_end)
        };
        let disk = self.volume.env.disk();
        let files = log_files(disk, &self.folder())?;
        let Surplus { files, longer } =
            Surplus::find(files, &listed, log_end, gaps, follows_crash, broken).without_stand_ins(
                disk,
                &self.folder(),
                gaps,
            )?;
        if files.is_empty() && longer.is_empty() {
            return Ok(());
        }
        let shelved = self.in_new_folder(|folder| {
            let mut whole = files.clone();
            for segment in &longer {
                whole.extend(self.copy_behind(segment, folder)?);
            }
            self.shelve_surplus(folder, &whole, files.is_empty())
        })?;
        let Some(note) = shelved else { return Ok(()) };
        // The files move last, because a start removes the folder under its first name.
        self.sync_root()?;
        for (base_offset, _) in files {
            let (from, to) = (
                self.log_path(base_offset),
                note.log.path.join(name(base_offset, SegmentFileKind::Log)),
            );
            disk.rename(&from, &to).map_err(DiskError::at("rename", &from))?;
        }
        for folder in [&note.log.path, &self.folder()] {
            disk.sync_dir(folder).map_err(DiskError::at(SYNC, folder))?;
        }
        self.volume.shelf.add(note.log, 0, None);
        longer.into_iter().try_for_each(|segment| self.cut_to(segment, &mut self.files.lock()))
    }

    /// Sets `folder` aside with a note that also covers the `files` that are no segments in it. Removes it if there are no records.
    fn shelve_surplus(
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
        // The copy of a segment that was cut short has a part of the first missing batch.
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
        aside::shelve(disk, folder, &note).map(|()| Some(note))
    }

    /// Copies the batches behind a segment's end to `folder`, and the whole file if no whole batches follow there: it may be a
    /// compacted one. Returns the base offset and size of that copy.
    fn copy_behind(
        &self,
        segment: &SegmentRecord,
        folder: &Path,
    ) -> Result<Option<(i64, u64)>, DiskError> {
        let (disk, path) = (self.volume.env.disk(), self.log_path(segment.base_offset));
        let unread = |error| DiskError::at("read", &path)(error);
        let file = disk.open(&path, &OpenOptions::read_only()).map_err(unread)?;
        let source = FileView { file: &file, size: file.len().map_err(unread)? };
        let (mut walk, mut writer) =
            (HeaderWalk::new(&source, segment.size), AsideWriter::new(disk, folder));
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
