//! Recovery's work on a log's folder: finishing the cleaner's `.swap` files, marking missing files, and writing the log's identity
//! into `partition.metadata`.
//!
//! A `.swap` file is a compacted segment that is about to replace older segments.

use std::ops::Range;

use ottla_env::{Disk, Env};

use super::RecoveringLog;
use crate::error::DiskError;
use crate::repair::damage::MarkedRange;
use crate::repair::owner;
use crate::repair::owner::FolderOwner;
use crate::segment::names::{FileStage, SegmentFileKind, parse, staged};
use crate::volume::DeletedFolder;

impl<E: Env> RecoveringLog<E> {
    /// Whether the last segment is still a `.swap` file. That happens only if the files after it are missing.
    pub(crate) fn ends_with_swap(&self) -> bool {
        self.state.lock().segments.list.last().is_some_and(|last| last.is_swap)
    }

    /// Finishes the swaps that the checkpoint lists: removes the old segments, and renames the `.swap` files. A cleaned segment
    /// replaces all segments up to the next listed one, except those in the `gaps` (missing offset ranges).
    pub(crate) fn adopt_swaps(&self, gaps: &[Range<i64>]) -> Result<(), DiskError> {
        let mut written = self.files.lock();
        let swapped: Vec<(i64, i64)> = {
            let state = self.state.lock();
            let list = &state.segments.list;
            let ends = list.iter().skip(1).map(|next| next.base_offset);
            let all = list.iter().zip(ends.chain([state.offsets.log_end]));
            all.filter(|(one, _)| one.is_swap).map(|(one, end)| (one.base_offset, end)).collect()
        };
        if swapped.is_empty() {
            return Ok(());
        }
        let disk = self.volume.env.disk();
        let folder = self.folder();
        let entries = disk.read_dir(&folder).map_err(DiskError::at("list", &folder))?;
        // Remove files in ascending order, like the flusher. A missing first old segment shows that the swap has begun.
        for entry in &entries {
            let Some((found, kind, FileStage::Live)) = parse(&entry.name) else { continue };
            let is_first = || {
                let swap = staged(found, kind, FileStage::Swap);
                kind == SegmentFileKind::Log && entries.iter().any(|one| one.name == swap)
            };
            let is_replaced = |(from, to): &(i64, i64)| {
                (*from + 1..*to).contains(&found) && !gaps.iter().any(|gap| gap.contains(&found))
                    || *from == found && is_first()
            };
            if swapped.iter().any(is_replaced) {
                let path = folder.join(&entry.name);
                disk.remove_file(&path).map_err(DiskError::at("remove", &path))?;
            }
        }
        for (base_offset, _) in &swapped {
            self.rename_files(*base_offset, FileStage::Swap, FileStage::Live)?;
        }
        written.note_folder(&folder);
        let mut state = self.state.lock();
        state.segments.list.iter_mut().for_each(|one| one.is_swap = false);
        state.cleaning.free_after = 1;
        Ok(())
    }

    /// Marks the segment with these offsets as damaged, because recovery has found its file missing or too short.
    pub(crate) fn mark_absent(&self, offsets: Range<i64>) {
        tracing::error!(
            path = %self.log_path(offsets.start).display(),
            "the file with the offsets {} to {} of {} is gone or cut short; the node repairs it if a replica has them",
            offsets.start, offsets.end - 1, self.id
        );
        self.volume.damage.add(self.number, MarkedRange { offsets, bytes: 0, is_accepted: false });
    }

    /// Whether a flush would remove or rename files that the last checkpoint lists. Recovery does that only after its
    /// replay.
    pub(crate) fn flush_would_remove(&self) -> bool {
        let state = self.state.lock();
        let is_namesake = |deleted: &DeletedFolder| {
            (&deleted.id.topic, deleted.id.partition) == (&self.id.topic, self.id.partition)
        };
        !state.file_work.removed.is_empty()
            || state.segments.list.iter().any(|segment| segment.is_swap)
            || self.volume.deleted_folders.lock().iter().any(is_namesake)
    }

    /// Whether the folder names this log as its owner.
    pub(crate) fn owns_folder(&self) -> Result<bool, DiskError> {
        let found = owner::read(self.volume.env.disk(), &self.folder())?;
        Ok(found.is_some_and(|found| found.admits(self.owner())))
    }

    /// Writes this log's directory id and number into `partition.metadata`, if Kafka, an export or an earlier release left them
    /// out.
    pub(crate) fn claim_folder(&self) -> Result<(), DiskError> {
        let disk = self.volume.env.disk();
        let folder = self.folder();
        let nameless = FolderOwner { topic_id: self.id.topic_id, log: None };
        if self.has_folder() && owner::read(disk, &folder)? == Some(nameless) {
            owner::write(disk, &folder, self.owner())?;
        }
        Ok(())
    }
}
