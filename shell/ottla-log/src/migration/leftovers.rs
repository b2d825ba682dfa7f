//! Finishes or rolls back the work that Kafka's cleaner and retention left half done in a partition's folder, by Kafka's rules.
//!
//! A *swap* replaces old segments with a compacted one, whose files end in `.swap` until the swap is finished.

use ottla_env::Disk;

use super::folder::DiskFolder;
use crate::error::DiskError;
use crate::read::index::FileView;
use crate::segment::HeaderWalk;
use crate::segment::names::{FileStage, SegmentFileKind, name, staged};

/// Removes or renames all `.cleaned`, `.swap` and `.deleted` files, so that only live segments remain.
pub(super) fn clear<D: Disk>(folder: &DiskFolder<'_, D>) -> Result<(), DiskError> {
    let files = folder.files()?;
    if files.iter().all(|file| file.stage == FileStage::Live) {
        return Ok(());
    }
    // Kafka renames from `.cleaned` to `.swap` by falling offset. While a `.cleaned` file is left, the old segments are complete
    // and the new ones are not, so the swaps from there on are dropped.
    if let Some(first) = files.iter().find(|file| file.stage == FileStage::Cleaned) {
        folder.remove_where(|file| {
            file.stage == FileStage::Swap && file.base_offset >= first.base_offset
        })?;
    }
    folder.remove_where(|file| matches!(file.stage, FileStage::Cleaned | FileStage::Deleted))?;
    let is_ours = folder.has_owner()?;
    for base_offset in folder.offsets(SegmentFileKind::Log, FileStage::Swap)? {
        match is_ours && folder.has(&name(base_offset, SegmentFileKind::Log))? {
            true => drop_swap(folder, base_offset)?,
            false => swap_log(folder, base_offset)?,
        }
    }
    for file in folder.files()?.iter().filter(|file| file.stage == FileStage::Swap) {
        folder.rename(&file.name(), &name(file.base_offset, file.kind))?;
    }
    folder.sync()
}

/// Removes the `.swap` files of a segment that Ottla's cleaner wrote, while the first old segment that it replaces still exists.
///
/// Ottla can have several swaps pending at once, and only its checkpoint knows which old segments each one replaces. Without the
/// checkpoint, a swap only shows the range up to its last batch. Finishing it could leave an old segment with a value, while a
/// later swap removes the tombstone of that value. So a swap that has not begun is dropped, and the old segments stay.
fn drop_swap<D: Disk>(folder: &DiskFolder<'_, D>, base_offset: i64) -> Result<(), DiskError> {
    folder.remove_where(|file| {
        (file.base_offset, file.stage) == (base_offset, FileStage::Swap)
            && file.kind != SegmentFileKind::Log
    })?;
    folder.remove(&staged(base_offset, SegmentFileKind::Log, FileStage::Swap))
}

/// Finishes a swap: removes the segments that the cleaned one replaces, and gives its `.log` the final name. As in Kafka, the
/// `.log` is renamed before its indexes. So while it is a `.swap`, all files in its range with a final name are old ones.
fn swap_log<D: Disk>(folder: &DiskFolder<'_, D>, base_offset: i64) -> Result<(), DiskError> {
    let swap = staged(base_offset, SegmentFileKind::Log, FileStage::Swap);
    let last_offset = folder.with_file(&swap, |file, found| {
        let source = FileView { file, size: found.len };
        let mut walk = HeaderWalk::new(&source, 0);
        let mut last_offset = base_offset;
        while let Some((_, header)) = walk.next_batch()? {
            last_offset = header.last_offset();
        }
        Ok(last_offset)
    })?;
    folder.remove_where(|file| {
        let is_replaced = (base_offset..=last_offset).contains(&file.base_offset);
        is_replaced && file.stage == FileStage::Live && file.kind != SegmentFileKind::Snapshot
    })?;
    folder.rename(&swap, &name(base_offset, SegmentFileKind::Log))?;
    folder.sync()
}
