//! Acts on the differences between the checkpoint and the files, once the replay has succeeded: makes the node say that it
//! has lost records, takes unknown folders in or sets them aside, and writes the list of losses.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_env::{Disk, Entry, Env, FileKind, OpenOptions};
use ottla_protocol::Uuid;

use crate::aside::{has_records, read_note};
use crate::checkpoint::PartitionRecord;
use crate::error::{DiskError, SYNC};
use crate::fault::OpenError;
use crate::index::FileView;
use crate::kafka_dir::METADATA_FOLDER;
use crate::kafka_dir::dir_name::{self, DirName, DirRole};
use crate::loss::{self, Loss, merged, without};
use crate::owner::FolderOwner;
use crate::partition::{PartitionLog, is_stand_in, remove_if_empty, set_unknown_aside};
use crate::recovery::absent;
use crate::recovery::compare::metadata_lost;
use crate::recovery::findings::Findings;
use crate::registry::LogRegistry;
use crate::segment::HeaderWalk;
use crate::segment::names::{self, SegmentFileKind};
use crate::volume::Volume;

/// A directory after its replay.
pub(super) struct Mending<'a, E: Env> {
    pub(super) volume: &'a Arc<Volume<E>>,
    pub(super) registry: &'a LogRegistry<E>,
    pub(super) readers: FolderReaders<E::Disk>,
    pub(super) findings: Findings,
    /// The last session did not stop in order.
    pub(super) follows_crash: bool,
    /// Numbers of the logs that were made from unknown folders.
    pub(super) taken_in: Vec<u64>,
}

/// The handover's ways to read files that no checkpoint describes. It builds on recovery, so they come as arguments.
pub(crate) struct FolderReaders<D> {
    pub(crate) read_folder: ReadFolder<D>,
    pub(crate) reindex: fn(&D, &Path, i64) -> Result<(), OpenError>,
}

type ReadFolder<D> = fn(&D, &Path, &DirName) -> Result<Option<PartitionRecord>, OpenError>;
type Log<E> = Arc<PartitionLog<E>>;
/// A folder with records, and the log that has its name.
type UnknownFolder<E> = (DirName, Option<Log<E>>);

impl<E: Env> Mending<'_, E> {
    /// `entries` are the names in the directory, and `known` the losses in its file. Returns the losses if the file must
    /// get them once the new checkpoint is durable.
    pub(super) fn run(
        &mut self,
        entries: &[Entry],
        known: &[Loss],
        has_lost_groups: bool,
    ) -> Result<Option<Vec<Loss>>, OpenError> {
        let (disk, root) = (self.volume.env.disk(), self.volume.path());
        let mut empty = Vec::new();
        let unknown = self.unknown_folders(entries, &mut empty)?;
        let retired = loss::read_retired(disk, root)?;
        let key = |loss: &Loss| {
            (loss.id.topic_id, loss.id.partition, loss.offsets.start, loss.offsets.end)
        };
        let old: BTreeSet<_> = known.iter().map(key).collect();
        // A follower with a gap is about to be cut back to it, so it must not count as in sync.
        let is_replicated = |loss: &Loss| {
            self.registry
                .by_id(loss.id.topic_id, loss.id.partition)
                .is_some_and(|log| log.is_replicated())
        };
        let matters =
            |loss: &Loss| !old.contains(&key(loss)) || loss.is_awaited() && is_replicated(loss);
        if has_lost_groups || !unknown.is_empty() || self.losses(known)?.iter().any(matters) {
            loss::confess(disk, root)?;
        }
        for (name, log) in &unknown {
            if !self.take_in(name, log.as_ref())? {
                set_unknown_aside(self.volume, name)?;
            }
        }
        if !unknown.is_empty() {
            self.shelve_damaged()?;
        }
        self.remove_empty(&empty)?;
        self.save_absent(entries)?;
        retired.iter().flatten().for_each(|unshared| self.copy_aside(unshared));
        let losses = self.losses(known)?;
        // Until a checkpoint lists the files that are back, only their gaps make a start read them.
        let new: BTreeSet<_> = losses.iter().map(key).collect();
        let ended = self.findings.earlier.iter().filter(|loss| !new.contains(&key(loss)));
        let recorded: Vec<Loss> = losses.iter().chain(ended).cloned().collect();
        if recorded != known || retired.is_some() {
            loss::write(disk, root, &recorded)?;
        }
        let later = (recorded != losses).then(|| losses.clone());
        for loss in losses.iter().filter(|loss| loss.is_awaited()) {
            tracing::error!(topic_id = %loss.id.topic_id, "{loss}");
        }
        self.volume.losses.fill(losses);
        *self.volume.earlier_gaps.lock() = std::mem::take(&mut self.findings.earlier);
        for (number, broken) in &self.findings.with_surplus {
            let Some(log) = self.registry.by_number(*number) else { continue };
            let gaps = self.findings.gaps.get(number).map_or(&[][..], Vec::as_slice);
            log.set_surplus_aside(gaps, self.follows_crash, broken)?;
        }
        self.make_emptied_files()?;
        self.reindex()?;
        Ok(later)
    }

    /// Readers open the file of each segment, also of one without records.
    fn make_emptied_files(&self) -> Result<(), DiskError> {
        let disk = self.volume.env.disk();
        for (number, base_offset) in &self.findings.fileless {
            let log = self.registry.by_number(*number).filter(|log| log.is_sealed(*base_offset));
            let Some(log) = log.filter(|log| log.has_folder()) else { continue };
            let path = log.folder().join(names::name(*base_offset, SegmentFileKind::Log));
            if !disk.try_exists(&path).map_err(DiskError::at("look at", &path))? {
                self.volume.handles.fresh(&path)?;
            }
        }
        Ok(())
    }

    fn reindex(&self) -> Result<(), OpenError> {
        let disk = self.volume.env.disk();
        for (number, base_offset) in &self.findings.unindexed {
            if let Some(log) =
                self.registry.by_number(*number).filter(|log| log.is_sealed(*base_offset))
            {
                (self.readers.reindex)(disk, &log.folder(), *base_offset)?;
            }
        }
        Ok(())
    }

    /// The new checkpoint forgets the missing segments, so this comes before it.
    fn save_absent(&self, entries: &[Entry]) -> Result<(), DiskError> {
        let (disk, root, absent) =
            (self.volume.env.disk(), self.volume.path(), &self.findings.absent);
        if absent.is_empty() && entries.iter().any(|one| one.name == absent::FILE_NAME) {
            return absent::write(disk, root, absent);
        }
        self.findings.save_new_absent(disk, root)
    }

    /// This only tidies, so a folder that cannot be removed stays.
    fn remove_empty(&self, empty: &[PathBuf]) -> Result<(), DiskError> {
        let (disk, root) = (self.volume.env.disk(), self.volume.path());
        for error in empty.iter().filter_map(|folder| remove_if_empty(disk, root, folder).err()) {
            if error.doing == SYNC {
                return Err(error);
            }
            tracing::warn!(%error, "cannot remove an empty folder that belongs to no log");
        }
        Ok(())
    }

    /// No state protects these records from a leader that lacks them, so they get a copy.
    fn copy_aside(&self, Loss { id, offsets, .. }: &Loss) {
        let Some(log) = self.registry.by_id(id.topic_id, id.partition) else { return };
        if let Err(error) = log.copy_aside(offsets.clone()) {
            tracing::error!(
                partition = %id, %error,
                "other replicas may lack the offsets {} to {}; copy the partition's folder to keep them",
                offsets.start, offsets.end - 1
            );
        }
    }

    fn losses(&self, known: &[Loss]) -> Result<Vec<Loss>, OpenError> {
        let mut losses = Vec::new();
        for (number, gaps) in &self.findings.gaps {
            let Some(log) = self.registry.by_number(*number) else { continue };
            for offsets in merged(gaps.clone()) {
                if log.id().topic_id == Uuid::ONE {
                    return Err(metadata_lost(log.folder(), &offsets));
                }
                let (id, path) = (log.id().clone(), self.volume.path().to_path_buf());
                losses.push(Loss { id, path, offsets, is_accepted: false });
            }
        }
        loss::mark_accepted(&mut losses, known);
        Ok(losses)
    }

    /// Folders with records that no log of the directory accounts for, each with the log that has its name. Those without
    /// records and without a log go to `empty`.
    fn unknown_folders(
        &self,
        entries: &[Entry],
        empty: &mut Vec<PathBuf>,
    ) -> Result<Vec<UnknownFolder<E>>, DiskError> {
        let all = self.registry.all();
        let by_name: HashMap<_, _> =
            all.iter().map(|log| ((&*log.id().topic, log.id().partition), log)).collect();
        let mut unknown = Vec::new();
        for entry in entries.iter().filter(|entry| entry.kind != FileKind::File) {
            let Ok(name @ DirName { role: DirRole::Current, .. }) = dir_name::parse(&entry.name)
            else {
                continue;
            };
            let log = by_name.get(&(&*name.topic, name.partition)).copied();
            let folder = self.volume.path().join(&entry.name);
            let is_known = match log {
                Some(log) => log.has_folder() || log.has_only_leftovers(self.follows_crash)?,
                None => {
                    let (disk, of) = (self.volume.env.disk(), (&*name.topic, name.partition));
                    if entry.name == METADATA_FOLDER
                        || self.volume.was_deleted(of, FolderOwner::read(disk, &folder)?)
                            && !self.volume.was_put_back(&folder)?
                    {
                        continue;
                    }
                    let is_empty = !has_records(disk, &folder)?;
                    empty.extend((is_empty && entry.kind == FileKind::Dir).then_some(folder));
                    is_empty
                }
            };
            if !is_known {
                unknown.push((name, log.cloned()));
            }
        }
        Ok(unknown)
    }

    /// Makes a log of a folder if that hides no record and revives none. Returns whether it did.
    fn take_in(&mut self, name: &DirName, empty: Option<&Log<E>>) -> Result<bool, OpenError> {
        let (volume, disk) = (self.volume, self.volume.env.disk());
        let folder = volume.folder(&name.topic, name.partition);
        let Some(owner) = FolderOwner::read(disk, &folder)? else { return Ok(false) };
        if !self.may_take_in(name, &owner, empty) {
            return Ok(false);
        }
        let mut record = match (self.readers.read_folder)(disk, volume.path(), name) {
            Ok(Some(record)) => record,
            Err(error @ OpenError::Disk { .. }) => return Err(error),
            Ok(None) | Err(_) => return Ok(false),
        };
        keep_start(disk, &folder, &mut record)?;
        let found = record.log_start..record.log_end;
        let mut stand_ins = Vec::new();
        for segment in &record.segments {
            stand_ins.extend(is_stand_in(disk, &folder, segment)?.then_some(segment.base_offset));
        }
        let mut gaps = match missing_segments(disk, &folder, &record, &stand_ins) {
            // Readers report the damage.
            Err(error) if error.source.kind() == std::io::ErrorKind::InvalidData => Vec::new(),
            gaps => gaps?,
        };
        record.number = empty.map_or_else(|| self.registry.take_number(), |log| log.number());
        // The empty log may have deleted other records than those of a folder that was set aside.
        let is_restored = read_note(disk, &folder)?.is_some();
        // An empty copy only gives way: the original in the other directory has the bounds.
        if let Some(log) = empty.filter(|log| !log.is_copy())
            && (!self.continue_log(&mut record, log)
                || is_restored && record.log_start > found.start)
        {
            return Ok(false);
        }
        let number = record.number;
        let Some(log) = PartitionLog::restore(record, volume.clone()) else { return Ok(false) };
        gaps.retain(|gap| gap.end > log.offsets().log_start);
        let known = self.findings.gaps.remove(&number).unwrap_or_default();
        gaps.extend(without(&merged(known), std::slice::from_ref(&found)));
        // A stand-in has the markers only for the gap that it was written for.
        let earlier = volume.options.node_losses.iter().filter(|(id, _)| id == log.id());
        let earlier = merged(earlier.map(|(_, offsets)| offsets.clone()).collect());
        let is_unseen = |gap: &&Range<i64>| {
            !stand_ins.iter().any(|base| gap.contains(base))
                || !earlier.is_empty() && !earlier.contains(gap)
        };
        self.findings.changed.insert(number, gaps.iter().filter(is_unseen).cloned().collect());
        self.findings.gaps.insert(number, gaps);
        tracing::warn!(
            path = %folder.display(), from = found.start, to = found.end,
            "took in a folder that was moved or put back by hand"
        );
        self.registry.insert(log);
        self.taken_in.push(number);
        Ok(true)
    }

    /// Whether the folder of `owner` may become a log, in place of `known` if the directory has one of that name.
    fn may_take_in(&self, name: &DirName, owner: &FolderOwner, known: Option<&Log<E>>) -> bool {
        // Otherwise this directory has deleted its own log of that number.
        let is_foreign = owner.log.is_none_or(|log| log.directory != self.volume.directory_id);
        match known {
            Some(log) => {
                log.id().topic_id == owner.topic_id
                    && log.size_in_bytes() == 0
                    && (is_foreign || !log.is_copy())
            }
            None => is_foreign && self.registry.by_id(owner.topic_id, name.partition).is_none(),
        }
    }

    /// Reports the copy that reading a damaged folder has set aside.
    fn shelve_damaged(&self) -> Result<(), DiskError> {
        let (disk, root, shelf) = (self.volume.env.disk(), self.volume.path(), &self.volume.shelf);
        let mut entries = disk.read_dir(root).map_err(DiskError::at("list", root))?;
        let known: BTreeSet<_> = shelf.logs().into_iter().map(|log| log.path).collect();
        entries.retain(|entry| !known.contains(&root.join(&entry.name)));
        shelf.fill(crate::aside::list(disk, root, &entries)?.into_iter().map(|note| note.log));
        Ok(())
    }

    /// Gives a folder's record the bounds of the empty log that it replaces. False if that log has deleted its records.
    fn continue_log(&self, record: &mut PartitionRecord, log: &PartitionLog<E>) -> bool {
        let offsets = log.offsets();
        let gaps = self.findings.gaps.get(&log.number()).into_iter().flatten();
        let log_start = gaps.map(|gap: &Range<i64>| gap.start).fold(offsets.log_start, i64::min);
        if log_start >= record.log_end {
            return false;
        }
        record.log_start = record.log_start.max(log_start);
        record.log_end = record.log_end.max(offsets.log_end);
        record.high_watermark = record.log_start;
        (record.replicated, record.copying) = (log.is_replicated(), log.copying());
        true
    }
}

/// Gives the log of a restored folder the start that it had when it was set aside.
pub(crate) fn keep_start<D: Disk>(
    disk: &D,
    folder: &Path,
    record: &mut PartitionRecord,
) -> Result<(), DiskError> {
    let start = read_note(disk, folder)?.map(|note| note.log.offsets.start);
    if let Some(start) = start.filter(|start| (record.log_start..record.log_end).contains(start)) {
        (record.log_start, record.high_watermark) = (start, record.high_watermark.max(start));
    }
    Ok(())
}

/// The offsets between the segments of a folder that none of them has. Compaction leaves such holes too, so a folder with
/// its traces within a segment has none.
fn missing_segments<D: Disk>(
    disk: &D,
    folder: &Path,
    record: &PartitionRecord,
    stand_ins: &[i64],
) -> Result<Vec<Range<i64>>, DiskError> {
    let mut present = Vec::new();
    for segment in record.segments.iter().filter(|one| !stand_ins.contains(&one.base_offset)) {
        let path = folder.join(names::name(segment.base_offset, SegmentFileKind::Log));
        let unread = |error| DiskError::at("read", &path)(error);
        let file = disk.open(&path, &OpenOptions::read_only()).map_err(unread)?;
        let source = FileView { file: &file, size: segment.size };
        let (mut walk, mut end) = (HeaderWalk::new(&source, 0), segment.base_offset);
        while let Some((_, header)) = walk.next_batch().map_err(unread)? {
            if header.base_offset > end || header.records_count <= header.last_offset_delta {
                return Ok(Vec::new());
            }
            end = header.next_offset();
        }
        if segment.size == 0 && segment.base_offset < record.log_end {
            return Ok(Vec::new());
        }
        present.push(segment.base_offset..end);
    }
    Ok(without(std::slice::from_ref(&(record.log_start..record.log_end)), &present))
}
