//! Replays the write-ahead log into the logs of the checkpoint. It removes and renames no folder.
//!
//! The *checkpoint* is the file with the state of all logs of a data directory. A *WAL group* is one write to the write-ahead log
//! (WAL). A *log number* identifies a log within its data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use ottla_env::{Disk, Env, File};
use ottla_repair::plan::StartPlan;
use ottla_repair::wal_damage::WalDamage;

use super::direct_appends::{DirectAppendReplay, EntryReplayError};
use super::flushed;
use crate::config::LogConfig;
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::partition::{PartitionLog, RecoveringLog};
use crate::registry::LogRegistry;
use crate::volume::{DeletedFolder, Volume};
use crate::write::checkpoint::{CheckpointError, decode_name};
use crate::write::wal::{EntryKind, FoundGroup, WalEntry, WalFile, entries, read_payloads};

/// Replays the first `groups` WAL groups, and adds the missing offset ranges that this finds to the plan.
pub(super) fn replay<E: Env>(
    volume: &Arc<Volume<E>>,
    registry: &LogRegistry<E>,
    plan: &mut StartPlan,
    groups: usize,
    cut: &BTreeSet<u64>,
) -> Result<ReplayTotals, OpenError> {
    let StartPlan { survey, findings, .. } = plan;
    let groups = &survey.groups[..groups];
    let mut replay = Replay {
        volume,
        registry,
        stored: DirectAppendReplay::new(survey.stored.clone(), findings),
        in_memory: 0,
        ended: &survey.ended,
        cut,
        gaps: findings.gaps.clone(),
        damage: &survey.wal_damage,
    };
    for (number, id) in &survey.recreated {
        tracing::warn!(partition = %id, "the write-ahead log lacks the creation of this log, so it comes from its folder");
        let config = Arc::new(LogConfig::default());
        registry.insert(PartitionLog::new(id.clone(), *number, volume.clone(), config));
    }
    sync_groups(volume.env.disk(), volume.path(), &survey.files, groups)?;
    let totals = replay.groups(&survey.files, groups)?;
    replay.stored.end(registry, findings).map_err(|error| error.at(volume.path()))?;
    findings.unknown_ends = replay.stored.unknown_ends(survey.wal_damage.lacks_end);
    replay.gaps.clone_from(&findings.gaps);
    for log in registry.all().into_iter().map(RecoveringLog) {
        log.end_replay();
        replay.adopt_swaps(&log)?;
    }
    Ok(totals)
}

/// Number and size of the replayed entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ReplayTotals {
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

/// Syncs the WAL groups that will be replayed. After a killed process they may be only in the page cache. A power cut must not lose
/// them once their entries have changed other files.
fn sync_groups<D: Disk>(
    disk: &D,
    root: &Path,
    files: &[WalFile],
    groups: &[FoundGroup],
) -> Result<(), DiskError> {
    // A killed process may also have renamed the checkpoint without syncing the directory.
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
    stored: DirectAppendReplay,
    in_memory: usize,
    /// Numbers of logs that are set aside.
    ended: &'a BTreeSet<u64>,
    /// Numbers of the logs that a later entry truncates below their checkpointed end.
    cut: &'a BTreeSet<u64>,
    /// The offsets whose files are missing, by the number of each log that may lack files.
    gaps: BTreeMap<u64, Vec<Range<i64>>>,
    damage: &'a WalDamage,
}

impl<E: Env> Replay<'_, E> {
    /// Finishes the cleaner's pending swaps of a log. Skips a log that a later entry deletes, because its folder may belong to a
    /// newer log.
    fn adopt_swaps(&self, log: &RecoveringLog<E>) -> Result<(), DiskError> {
        if self.stored.is_deleted_later(log.number()) {
            return Ok(());
        }
        log.adopt_swaps(self.gaps.get(&log.number()).map_or(&[], Vec::as_slice))
    }

    /// Replays the entries of these WAL groups.
    fn groups(
        &mut self,
        files: &[WalFile],
        mut groups: &[FoundGroup],
    ) -> Result<ReplayTotals, OpenError> {
        // If the last segment is a `.swap` file, finish the swap first, because the replay reads that segment and appends after it.
        for log in
            self.registry.all().into_iter().map(RecoveringLog).filter(RecoveringLog::ends_with_swap)
        {
            self.adopt_swaps(&log)?;
        }
        let mut totals = ReplayTotals::default();
        while !groups.is_empty() {
            let payloads = read_payloads(self.volume.env.disk(), files, groups)?;
            let (read, later) = groups.split_at(payloads.len());
            for (group, payload) in read.iter().zip(&payloads) {
                let path = &files[group.file].path;
                let corrupt = |what| OpenError::Corrupt { path: path.clone(), what };
                if self.damage.resumes_at.contains(&group.header.start_lsn) {
                    self.stored.pass_hole();
                }
                for entry in entries(payload, group.header.start_lsn).map_err(corrupt)? {
                    totals.bytes += entry.payload.len() as u64;
                    totals.entries += 1;
                    let damage = self.damage;
                    for entry in damage.inferred.get(&entry.lsn).into_iter().chain([&entry]) {
                        self.entry(entry).map_err(|error| error.at(path))?;
                    }
                }
                self.flush_if_large()?;
            }
            groups = later;
        }
        Ok(totals)
    }

    fn entry(&mut self, entry: &WalEntry) -> Result<(), EntryReplayError> {
        let number = entry.head.number;
        let known = self.registry.by_number(number).map(RecoveringLog);
        match (entry.head.kind, known) {
            _ if self.ended.contains(&number) => {}
            (EntryKind::Create, None) => {
                let (id, segment_bytes) = decode_name(&entry.payload).map_err(malformed)?;
                let config = LogConfig { segment_bytes, ..LogConfig::default() };
                let partition = RecoveringLog(PartitionLog::new(
                    id,
                    number,
                    self.volume.clone(),
                    Arc::new(config),
                ));
                partition.replay(entry)?;
                self.registry.insert(partition.0);
            }
            // The entry deletes a partition that the checkpoint no longer has. Its folder may still exist, and must then be
            // removed.
            (EntryKind::Delete, None) => {
                let (id, _) = decode_name(&entry.payload).map_err(malformed)?;
                let taken = self.registry.all().iter().any(|other| {
                    other.id().topic == id.topic && other.id().partition == id.partition
                });
                if !taken {
                    self.volume.deleted_folders.lock().push(DeletedFolder { lsn: 0, id, number });
                }
            }
            // The partition was deleted before the checkpoint was written, or the entry is not for a particular partition.
            (_, None) => {}
            (kind, Some(partition)) => {
                if !self.stored.bridge_hole(&partition, entry)? {
                    return Ok(());
                }
                if kind == EntryKind::Truncate {
                    // Finish pending swaps first, because the truncation reads the segments that the checkpoint lists.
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

    /// Flushes the replayed records to segments once they take as much memory as would trigger a flush in a running log.
    fn flush_if_large(&mut self) -> Result<(), OpenError> {
        if (self.in_memory as u64) < self.volume.options.flush_bytes {
            return Ok(());
        }
        self.in_memory = 0;
        let dirty = std::mem::take(&mut *self.volume.dirty.lock());
        for number in dirty {
            let Some(partition) = self.registry.by_number(number).map(RecoveringLog) else {
                continue;
            };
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
}

fn malformed(error: CheckpointError) -> EntryReplayError {
    EntryReplayError::Malformed(format!("{error:?}"))
}
