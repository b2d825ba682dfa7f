//! Applies a recovery plan: restores the partitions, replays entries into segments, syncs them, replaces the
//! checkpoint, and begins a session.
//!
//! Folders are removed and renamed only after the replay. Until the checkpoint is replaced, nothing changes that the old checkpoint or the write-ahead log refers to. An
//! interrupted recovery can therefore be repeated: it writes the same bytes again.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_env::{Disk, Env, File, FileKind};
use ottla_plant::{Plant, planted};

use crate::checkpoint::{Builder, CheckpointError, CheckpointHeader, PartitionRecord, decode_name};
use crate::config::LogConfig;
use crate::error::{DiskError, if_there};
use crate::fault::OpenError;
use crate::flusher::{sync_all, write_checkpoint};
use crate::kafka_dir::dir_name::{DirRole, parse};
use crate::partition::{FlushError, PartitionLog};
use crate::recovery::compare::{ComparisonTerms, compare};
use crate::recovery::mend::{FolderReaders, Mending};
use crate::recovery::plan::RecoveryCase;
use crate::recovery::stored::{EntryReplayError, StoredReplay};
use crate::recovery::survey::Survey;
use crate::registry::LogRegistry;
use crate::removal::remove_deleted_folders;
use crate::unsynced::Unsynced;
use crate::volume::{DeletedFolder, Volume};
use crate::wal::{EntryKind, EpochFile, FoundGroup, WalEntry, WalFile, entries, read_payloads};

/// Number and size of the replayed entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ReplayTotals {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

/// End of the old session and start of the new one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SessionStart {
    /// Epoch of the old session.
    pub(crate) old_epoch: u64,
    pub(crate) end_lsn: u64,
    pub(crate) start_lsn: u64,
}

/// Restores all partitions and begins a new session.
pub(crate) fn apply<E: Env>(
    volume: &Arc<Volume<E>>,
    registry: &LogRegistry<E>,
    mut survey: Survey,
    case: RecoveryCase,
    groups: usize,
    begin: &SessionStart,
    readers: FolderReaders<E::Disk>,
) -> Result<ReplayTotals, OpenError> {
    let (disk, root, directory) = (volume.env.disk(), volume.path(), volume.directory_id);
    let known = crate::loss::read(disk, root)?;
    *volume.replayed_starts.lock() = survey.log_starts();
    let follows_crash = case != RecoveryCase::Clean;
    let terms = ComparisonTerms { follows_crash, may_mark: true };
    let mut findings = compare(disk, root, directory, &mut survey, &known, terms)?;
    let cut = survey.cut_logs();
    let Survey {
        checkpoint, files, groups: found, stored, aside, ended, lists_ended, entries, ..
    } = survey;
    volume.shelf.fill(aside.iter().map(|note| note.log.clone()));
    let records = checkpoint.map(|checkpoint| checkpoint.partitions).unwrap_or_default();
    restore(volume, registry, records, &findings.marked)?;
    let mut replay = Replay {
        volume,
        registry,
        written: Unsynced::default(),
        stored: StoredReplay::new(stored, &findings),
        in_memory: 0,
        ended,
        cut,
        gaps: findings.gaps.clone(),
    };
    sync_groups(disk, root, &files, &found[..groups])?;
    let recovered = replay.groups(&files, &found[..groups])?;
    replay.stored.end(registry, &mut findings).map_err(|error| error.at(root))?;
    replay.gaps.clone_from(&findings.gaps);
    for partition in registry.all() {
        partition.end_replay();
        replay.adopt_swaps(&partition)?;
    }
    aside.iter().try_for_each(|note| crate::aside::finish(disk, note))?;
    let mut mending =
        Mending { volume, registry, readers, findings, follows_crash, taken_in: Vec::new() };
    let losses = mending.run(&entries, &known, case == RecoveryCase::ReplayToHole)?;
    let Mending { findings, taken_in, .. } = mending;
    let unsettled = [&crate::arrivals::read(disk, root)?, &taken_in[..]].concat();
    if !taken_in.is_empty() {
        crate::arrivals::write(disk, root, &unsettled)?;
    }
    *volume.unsettled.lock() = unsettled;
    if follows_crash || lists_ended || findings.differs || !taken_in.is_empty() {
        // The logs that were taken in are among them.
        replay.gaps = findings.gaps;
        replay.finish(begin, directory, &findings.changed)?;
    }
    name_folders(disk, registry, &taken_in, &findings.nameless)?;
    losses.map_or(Ok(()), |losses| crate::loss::write(disk, root, &losses))?;
    *volume.taken_in.lock() = taken_in;
    volume.is_recovering.store(false, Ordering::Release);
    remove_later_files(disk, &files, begin.end_lsn)?;
    begin_session(volume, begin)?;
    volume.wal.adopt(files.into_iter().map(|file| file.path).collect())?;
    Ok(recovered)
}

/// Makes the logs of the checkpoint, with marks on the segments whose files lack bytes.
fn restore<E: Env>(
    volume: &Arc<Volume<E>>,
    registry: &LogRegistry<E>,
    records: Vec<PartitionRecord>,
    marked: &[(u64, Range<i64>)],
) -> Result<(), OpenError> {
    for record in records {
        let name = record.id.to_string();
        let partition = PartitionLog::restore(record, volume.clone()).ok_or_else(|| {
            let what = format!("the leader epochs of {name} are out of order");
            OpenError::Corrupt { path: volume.path().to_path_buf(), what }
        })?;
        registry.insert(partition);
    }
    for (number, offsets) in marked {
        registry.by_number(*number).into_iter().for_each(|log| log.mark_absent(offsets.clone()));
    }
    Ok(())
}

/// Names each log in its folder. A person may move a folder, and one without a name would pass for that of a copy or of a
/// deleted log. Until the checkpoint has the logs that were `taken_in`, their folders must look unknown to the next start.
fn name_folders<E: Env>(
    disk: &E::Disk,
    registry: &LogRegistry<E>,
    taken_in: &[u64],
    nameless: &[u64],
) -> Result<(), DiskError> {
    for log in taken_in.iter().filter_map(|number| registry.by_number(*number)) {
        crate::aside::forget_note(disk, &log.folder())?;
        log.owner().write(disk, &log.folder())?;
    }
    let mut others = nameless.iter().filter_map(|number| registry.by_number(*number));
    others.try_for_each(|log| log.claim_folder())
}

/// Syncs the groups that will be replayed. After a killed process they may be in the page cache only, and a power cut
/// must not lose them once files were changed by their entries.
fn sync_groups<D: Disk>(
    disk: &D,
    root: &Path,
    files: &[WalFile],
    groups: &[FoundGroup],
) -> Result<(), DiskError> {
    // A killed process may not have synced the checkpoint's name either.
    disk.sync_dir(root).map_err(DiskError::at("sync", root))?;
    let mut last = None;
    for group in groups {
        if last.replace(group.file) == Some(group.file) {
            continue;
        }
        let path = &files[group.file].path;
        let file = disk
            .open(path, &ottla_env::OpenOptions::read_write())
            .map_err(DiskError::at("open", path))?;
        file.sync_data().map_err(DiskError::at("sync", path))?;
        if let Some(folder) = path.parent() {
            disk.sync_dir(folder).map_err(DiskError::at("sync", folder))?;
        }
    }
    Ok(())
}

struct Replay<'a, E: Env> {
    volume: &'a Arc<Volume<E>>,
    registry: &'a LogRegistry<E>,
    written: Unsynced,
    stored: StoredReplay,
    in_memory: usize,
    /// Numbers of logs that are set aside.
    ended: BTreeSet<u64>,
    /// See [`Survey::cut_logs`].
    cut: BTreeSet<u64>,
    /// The offsets whose files are missing, by the number of each log that may lack files.
    gaps: BTreeMap<u64, Vec<Range<i64>>>,
}

impl<E: Env> Replay<'_, E> {
    /// Finishes the swaps of a log, unless a later entry deletes it: its folder may belong to a newer one.
    fn adopt_swaps(&self, log: &PartitionLog<E>) -> Result<(), DiskError> {
        if self.stored.is_doomed(log.number()) {
            return Ok(());
        }
        log.adopt_swaps(self.gaps.get(&log.number()).map_or(&[], Vec::as_slice))
    }

    /// Replays the entries of groups.
    fn groups(
        &mut self,
        files: &[WalFile],
        mut groups: &[FoundGroup],
    ) -> Result<ReplayTotals, OpenError> {
        // The replay reads the last segment and goes on behind it.
        for log in self.registry.all().iter().filter(|log| log.ends_with_swap()) {
            self.adopt_swaps(log)?;
        }
        let mut totals = ReplayTotals::default();
        while !groups.is_empty() {
            let payloads = read_payloads(self.volume.env.disk(), files, groups)?;
            let (read, later) = groups.split_at(payloads.len());
            for (group, payload) in read.iter().zip(&payloads) {
                let path = &files[group.file].path;
                let corrupt = |what| OpenError::Corrupt { path: path.clone(), what };
                for entry in entries(payload, group.header.start_lsn).map_err(corrupt)? {
                    totals.bytes += entry.payload.len() as u64;
                    totals.entries += 1;
                    self.entry(&entry).map_err(|error| error.at(path))?;
                }
                self.flush_if_large()?;
            }
            groups = later;
        }
        Ok(totals)
    }

    fn entry(&mut self, entry: &WalEntry) -> Result<(), EntryReplayError> {
        let number = entry.head.number;
        let known = self.registry.by_number(number);
        match (entry.head.kind, known) {
            _ if self.ended.contains(&number) => {}
            (EntryKind::Create, None) => {
                let (id, segment_bytes) = decode_name(&entry.payload).map_err(malformed)?;
                let config = LogConfig { segment_bytes, ..LogConfig::default() };
                let partition =
                    PartitionLog::new(id, number, self.volume.clone(), Arc::new(config));
                partition.replay(entry)?;
                self.registry.insert(partition);
            }
            // The checkpoint does not have the partition, but its folder may still exist.
            (EntryKind::Delete, None) => {
                let (id, _) = decode_name(&entry.payload).map_err(malformed)?;
                let taken = self.registry.all().iter().any(|other| {
                    other.id().topic == id.topic && other.id().partition == id.partition
                });
                if !taken {
                    self.volume.deleted_folders.lock().push(DeletedFolder { lsn: 0, id, number });
                }
            }
            // The partition was deleted before the checkpoint was written, or the entry belongs to no single one.
            (_, None) => {}
            (kind, Some(partition)) => {
                if kind == EntryKind::Truncate {
                    // The truncation reads the segments that the checkpoint lists.
                    self.adopt_swaps(&partition)?;
                }
                if !self.stored.replay(&partition, entry)? {
                    self.in_memory += partition.replay(entry)?;
                }
                if partition.is_deleted() {
                    self.registry.remove(number);
                }
            }
        }
        Ok(())
    }

    /// Writes the records in memory to segments, after as many bytes as a running log does.
    fn flush_if_large(&mut self) -> Result<(), OpenError> {
        if (self.in_memory as u64) < self.volume.options.flush_bytes {
            return Ok(());
        }
        self.in_memory = 0;
        let dirty = std::mem::take(&mut *self.volume.dirty.lock());
        for number in dirty {
            let Some(partition) = self.registry.by_number(number) else { continue };
            if self.stored.needs_segments(&partition)
                || partition.flush_would_remove()
                || self.cut.contains(&number)
                || self.gaps.contains_key(&number)
            {
                self.volume.dirty.lock().push(number);
                continue;
            }
            flushed(partition.flush(None))?;
            partition.evict(0);
        }
        Ok(())
    }

    /// Writes all partitions to segments, syncs them, and writes a clean checkpoint.
    fn finish(
        mut self,
        begin: &SessionStart,
        directory: ottla_protocol::Uuid,
        changed: &BTreeMap<u64, Vec<Range<i64>>>,
    ) -> Result<(), DiskError> {
        self.remove_strays()?;
        remove_deleted_folders(self.volume, u64::MAX, &mut self.written)?;
        self.volume.dirty.lock().clear();
        let mut builder = Builder::new();
        for partition in self.registry.all() {
            if self.gaps.contains_key(&partition.number()) {
                flushed(partition.close_gaps().map(|()| 0))?;
            }
            if let Some(unseen) = changed.get(&partition.number()) {
                flushed(partition.settle_outcomes(unseen).map(|()| 0))?;
            }
            if !planted(Plant::AheadKept) {
                partition.note_ahead()?;
            }
            flushed(partition.flush(Some(&mut builder)))?;
            partition.evict(0);
        }
        sync_all(self.volume, self.registry.all().into_iter(), &mut self.written)?;
        let header = CheckpointHeader {
            directory,
            epoch: begin.old_epoch,
            wal_start_lsn: begin.end_lsn,
            next_number: self.registry.next_number(),
            clean: true,
        };
        write_checkpoint(self.volume, &builder.finish(&header))?;
        for partition in self.registry.all() {
            flushed(partition.end_recovery().map(|()| 0))?;
        }
        Ok(())
    }

    /// Removes folders of interrupted deletions. Also removes log files of partitions that have no folder according to
    /// the log: a flush wrote them, and their records are not in the write-ahead log or were truncated.
    fn remove_strays(&mut self) -> Result<(), DiskError> {
        let (disk, root) = (self.volume.env.disk(), self.volume.path());
        let all = self.registry.all();
        let unwritten = all.iter().filter(|partition| !partition.has_folder());
        let unwritten: HashMap<String, _> =
            unwritten.map(|partition| (partition.id().to_string(), partition)).collect();
        for entry in disk.read_dir(root).map_err(DiskError::at("list", root))? {
            let deleted = parse(&entry.name).is_ok_and(|name| name.role == DirRole::Deleted);
            if entry.kind == FileKind::Dir && deleted {
                let path = root.join(&entry.name);
                // Clearing the folder of the same partition, below, may have removed this one already.
                if_there(disk.remove_dir_all(&path)).map_err(DiskError::at("remove", &path))?;
                self.written.note_folder(root);
            }
            if let Some(partition) = unwritten.get(&entry.name) {
                partition.clear_folder()?;
                self.written.note_folder(root);
            }
        }
        Ok(())
    }
}

/// Removes write-ahead files that begin behind the replayed entries. If a backup was unpacked over the directory, they have
/// groups with the epoch of the new session, so they must not be used again.
fn remove_later_files<D: Disk>(disk: &D, files: &[WalFile], end_lsn: u64) -> Result<(), DiskError> {
    let later = &files[files.partition_point(|file| file.start_lsn < end_lsn)..];
    for WalFile { path, .. } in later {
        if_there(disk.remove_file(path)).map_err(DiskError::at("remove", path))?;
    }
    let Some(folder) = later.first().and_then(|file| file.path.parent()) else { return Ok(()) };
    disk.sync_dir(folder).map_err(DiskError::at("sync", folder))
}

/// Begins the new session. From here on, groups of earlier sessions are ignored.
fn begin_session<E: Env>(volume: &Volume<E>, begin: &SessionStart) -> Result<(), DiskError> {
    let (disk, folder) = (volume.env.disk(), volume.path().join("wal"));
    if !disk.try_exists(&folder).map_err(DiskError::at("look at", &folder))? {
        disk.create_dir_all(&folder).map_err(DiskError::at("create", &folder))?;
        disk.sync_dir(volume.path()).map_err(DiskError::at("sync", volume.path()))?;
    }
    if planted(Plant::SessionNotBegun) && begin.old_epoch > 0 {
        return Ok(());
    }
    EpochFile { epoch: begin.old_epoch + 1, start_lsn: begin.start_lsn }.write(disk, volume.path())
}

fn malformed(error: CheckpointError) -> EntryReplayError {
    EntryReplayError::Malformed(format!("{error:?}"))
}

fn flushed(result: Result<u64, FlushError>) -> Result<u64, DiskError> {
    match result {
        Ok(bytes) => Ok(bytes),
        Err(FlushError::Disk(error)) => Err(error),
        Err(FlushError::NotDurable(_)) => unreachable!("replayed entries are durable"),
    }
}
