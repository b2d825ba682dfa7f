//! The folder of a log at a start: its owner, its swaps, and its files that are gone.

use std::ops::Range;

use ottla_env::{Disk, Env};

use super::RecoveringLog;
use crate::damage::DamageMark;
use crate::error::DiskError;
use crate::owner;
use crate::owner::FolderOwner;
use crate::segment::names::{FileStage, SegmentFileKind, parse, staged};
use crate::volume::DeletedFolder;

impl<E: Env> RecoveringLog<E> {
    /// Whether the last segment has the name of a swap, because the files behind it are missing.
    pub(crate) fn ends_with_swap(&self) -> bool {
        self.state.lock().segments.list.last().is_some_and(|last| last.is_swap)
    }

    /// Finishes the swaps of a checkpoint, at a start that has found them in the log's own folder. A cleaned segment stands
    /// for all segments up to the next one, except those in the `gaps`.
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
        // In the flusher's order: the first old segment goes first, which shows that a swap has begun.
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

    /// Marks the segment with these offsets, because a start has found that its file is gone or cut short.
    pub(crate) fn mark_absent(&self, offsets: Range<i64>) {
        tracing::error!(
            path = %self.log_path(offsets.start).display(),
            "the file with the offsets {} to {} of {} is gone or cut short; the node repairs it if a replica has them",
            offsets.start, offsets.end - 1, self.id
        );
        self.volume.damage.add(self.number, DamageMark { offsets, bytes: 0, is_accepted: false });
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

    /// Names this log in its folder, if Kafka, an export or an earlier release has left the name out.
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
