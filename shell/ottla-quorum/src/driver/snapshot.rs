//! Snapshots of the metadata in Kafka's format (KIP-630): files `<end offset>-<epoch>.checkpoint` beside the log,
//! made of record batches. The first batch has the header and the voters (KIP-853), the last one the footer.
//!
//! A file ends in `.part` until all of it is on stable storage.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use bytes::{Bytes, BytesMut};
use ottla_env::{Disk, Env, File, FileKind, OpenOptions, open_read};
use ottla_log::error::DiskError;
use ottla_log::{DataDir, LogError, read_small_file};
use ottla_metadata::MetadataRecord;
use ottla_protocol::ErrorCode;
use ottla_protocol::records::control::ControlRecord;
use ottla_protocol::records::{BatchError, batches, records, verify_crc};
use ottla_raft::lineage::{self, Lineage};
use ottla_raft::settings::BATCH_BYTES_MAX;
use ottla_raft::snapshots::{self, SnapshotFit};
use ottla_raft::{OffsetAndEpoch, RaftAction, RaftEvent, VoterSet, voter_sources};
use ottla_trees::IndirectSort;

use super::retry::may_succeed_later;
use super::{RaftDriver, retry};
use crate::metadata_log::MetadataLog;
use crate::start_error::{RaftStartError, file_error};

mod write;

pub use write::write_first;
pub(crate) use write::{encode, format, write_at};

const SUFFIX: &str = ".checkpoint";
const PART: &str = ".part";
/// Size limit: a snapshot is read into memory as a whole. No real cluster has this much metadata.
const BYTES_MAX: u64 = 8 << 30;
/// The offset and epoch in the name of the bootstrap snapshot, which `format` creates. That file has the first voters, and since
/// Kafka 4.4 the first records (KIP-1170). It replaces no part of the log.
const BOOTSTRAP: OffsetAndEpoch = OffsetAndEpoch { offset: 0, epoch: 0 };
/// The file in the data directory in which older versions of Kafka's storage tool stored the first records.
const BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";

/// A snapshot on the disk. It has all metadata from records below `at.offset`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SnapshotFile {
    at: OffsetAndEpoch,
    path: PathBuf,
}

/// The reason why a snapshot cannot be read.
#[derive(Debug)]
pub enum SnapshotError {
    Io(std::io::Error),
    Batch(BatchError),
    Record(ottla_metadata::MetadataRecordError),
    /// The header or the footer is missing.
    Incomplete,
    Stopped,
}

impl std::fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Io(error) => error.fmt(f),
            Self::Batch(error) => error.fmt(f),
            Self::Record(error) => error.fmt(f),
            Self::Incomplete => {
                f.write_str("the header or the footer is missing: the file is incomplete")
            }
            Self::Stopped => f.write_str("this node stops"),
        }
    }
}

impl From<BatchError> for SnapshotError {
    fn from(error: BatchError) -> Self {
        Self::Batch(error)
    }
}

impl SnapshotFile {
    pub(crate) fn new(folder: &Path, at: OffsetAndEpoch) -> Self {
        Self { at, path: folder.join(name(at)) }
    }

    /// Reads all metadata records of the snapshot.
    pub(crate) async fn records<E: Env>(
        &self,
        env: &E,
    ) -> Result<Vec<MetadataRecord>, SnapshotError> {
        let disk = env.disk().clone();
        let path = self.path.clone();
        let read = move || -> Result<Vec<MetadataRecord>, SnapshotError> {
            let whole = disk.read_file(&path, BYTES_MAX).map_err(SnapshotError::Io)?;
            Ok(Contents::of(&Bytes::from(whole))?.records)
        };
        env.run_blocking(read).await.map_err(|_| SnapshotError::Stopped)?
    }
}

/// The contents of a snapshot.
#[derive(Default)]
struct Contents {
    lineage: Lineage,
    voters: Option<VoterSet>,
    records: Vec<MetadataRecord>,
}

impl Contents {
    /// Reads a whole snapshot and checks the CRC of each batch.
    fn of(whole: &Bytes) -> Result<Self, SnapshotError> {
        let mut contents = Contents::default();
        let mut begun = false;
        let mut ended = false;
        for batch in batches(whole) {
            let (header, batch) = batch?;
            verify_crc(&batch)?;
            if ended {
                return Err(SnapshotError::Incomplete);
            }
            for record in records(&header, &batch, BATCH_BYTES_MAX)? {
                let record = record?;
                if !header.is_control() {
                    let value = record.value.unwrap_or_default();
                    let record = MetadataRecord::decode(value).map_err(SnapshotError::Record)?;
                    contents.records.push(record);
                    continue;
                }
                match ControlRecord::parse(&record)? {
                    ControlRecord::SnapshotHeader(header) => {
                        begun = true;
                        contents.lineage = lineage::of_fields(&header.unknown_tagged_fields);
                    }
                    ControlRecord::SnapshotFooter(_) => ended = true,
                    ControlRecord::KRaftVoters(set) => {
                        contents.voters = Some(voter_sources::of_record(&set));
                    }
                    _ => {}
                }
            }
            if !begun {
                return Err(SnapshotError::Incomplete);
            }
        }
        if ended { Ok(contents) } else { Err(SnapshotError::Incomplete) }
    }
}

/// The metadata records of a whole snapshot.
pub(crate) fn records_of(whole: &Bytes) -> Result<Vec<MetadataRecord>, SnapshotError> {
    Ok(Contents::of(whole)?.records)
}

/// The latest snapshot in the folder.
pub(crate) fn latest<E: Env>(
    env: &E,
    folder: &Path,
) -> Result<Option<OffsetAndEpoch>, RaftStartError> {
    Ok(list(env, folder, 0)?.pop())
}

fn name(at: OffsetAndEpoch) -> String {
    format!("{:020}-{:010}{SUFFIX}", at.offset, at.epoch)
}

fn parse_name(name: &str) -> Option<OffsetAndEpoch> {
    let (offset, epoch) = name.strip_suffix(SUFFIX)?.split_once('-')?;
    let digits =
        |text: &str, count| text.len() == count && text.bytes().all(|b| b.is_ascii_digit());
    let fits = digits(offset, 20) && digits(epoch, 10);
    fits.then_some(OffsetAndEpoch::new(offset.parse().ok()?, epoch.parse().ok()?))
}

/// Lists the snapshots on the disk, the oldest first, and makes the log continue from the latest.
pub(crate) async fn open<E: Env>(
    env: &E,
    data_dir: &DataDir<E>,
    log: &MetadataLog<E>,
    folder: &Path,
) -> Result<Vec<OffsetAndEpoch>, RaftStartError> {
    let mut found = list(env, folder, i64::MAX)?;
    found.retain(|at| *at != BOOTSTRAP);
    let view = log.view(&found);
    match snapshots::fit(&view, log.committed) {
        SnapshotFit::Continued => {}
        SnapshotFit::Restart(offset) => restart(env, data_dir, log, offset).await?,
        SnapshotFit::Gap(snapshot_end) => {
            return Err(RaftStartError::Gap { log_start: view.start, snapshot_end });
        }
    }
    let start = log.partition.offsets().local_log_start_offset.get();
    found.retain(|at| at.offset >= start);
    Ok(found)
}

/// Lists the snapshots in the folder, the oldest first. Deletes the incomplete ones that end below `parts_below`.
fn list<E: Env>(
    env: &E,
    folder: &Path,
    parts_below: i64,
) -> Result<Vec<OffsetAndEpoch>, RaftStartError> {
    let disk = env.disk();
    let mut found = Vec::new();
    for entry in disk.read_dir(folder).map_err(|error| file_error(folder, &error))? {
        let path = folder.join(&entry.name);
        let part = entry.name.strip_suffix(PART).and_then(parse_name);
        if entry.kind == FileKind::File && part.is_some_and(|at| at.offset < parts_below) {
            disk.remove_file(&path).map_err(|error| file_error(&path, &error))?;
        }
        if entry.kind == FileKind::File {
            found.extend(parse_name(&entry.name));
        }
    }
    found.indirect_sort_by_key(|at| (at.offset, at.epoch));
    Ok(found)
}

/// Whether this directory was formatted, by Kafka's storage tool or by a node that started a new quorum.
pub(super) fn is_formatted<E: Env>(
    env: &E,
    root: &Path,
    folder: &Path,
) -> Result<bool, RaftStartError> {
    for path in [folder.join(name(BOOTSTRAP)), root.join(BOOTSTRAP_FILE)] {
        if env.disk().try_exists(&path).map_err(|error| file_error(&path, &error))? {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn restart<E: Env>(
    env: &E,
    data_dir: &DataDir<E>,
    log: &MetadataLog<E>,
    offset: i64,
) -> Result<(), RaftStartError> {
    let lsn = loop {
        match log.partition.restart_at(offset) {
            Err(error) if may_succeed_later(&error) => retry::wait_for_space(env, data_dir).await,
            outcome => break outcome?,
        }
    };
    let failed = |failed| RaftStartError::Log(LogError::Failed(failed));
    data_dir.wait_stable(lsn).await.map_err(failed)
}

/// The voter set in the latest snapshot, or in the bootstrap snapshot if there is no other. It is returned with the last offset
/// that the snapshot covers.
pub(super) fn voters<E: Env>(
    env: &E,
    folder: &Path,
    latest: Option<OffsetAndEpoch>,
) -> Result<Option<(i64, VoterSet)>, RaftStartError> {
    let at = latest.unwrap_or(BOOTSTRAP);
    let path = folder.join(name(at));
    if !env.disk().try_exists(&path).map_err(|error| file_error(&path, &error))? {
        return Ok(None);
    }
    let whole = read_small_file(env.disk(), &path, BYTES_MAX);
    let whole = whole.map_err(|error| RaftStartError::Disk(error.into()))?.unwrap_or_default();
    let contents = Contents::of(&Bytes::from(whole));
    let contents = contents.map_err(|error| {
        let what = format!("the snapshot is damaged: {error}");
        RaftStartError::File { path: path.clone(), what }
    })?;
    Ok(contents.voters.map(|voters| (at.offset - 1, voters)))
}

impl<E: Env> RaftDriver<E> {
    /// The first records of a new cluster, from Kafka's storage tool. Empty if Ottla formatted the directory.
    pub async fn formatted(&self) -> Result<Vec<MetadataRecord>, SnapshotError> {
        let places = [self.folder.join(name(BOOTSTRAP)), self.data_dir.path().join(BOOTSTRAP_FILE)];
        for path in places {
            if !self.env.disk().try_exists(&path).map_err(SnapshotError::Io)? {
                continue;
            }
            let records = SnapshotFile { at: BOOTSTRAP, path }.records(&self.env).await?;
            if !records.is_empty() {
                return Ok(records);
            }
        }
        Ok(Vec::new())
    }

    /// The metadata records of the newest snapshot, and the offset at which it ends. A read that fails for want of file
    /// descriptors is repeated until it succeeds. `None` if there is no snapshot.
    pub async fn read_latest_snapshot(&self) -> Result<Option<(i64, Vec<MetadataRecord>)>, String> {
        loop {
            let Some(latest) = self.latest_snapshot() else { return Ok(None) };
            let read = |disk: &E::Disk, path: &Path| {
                disk.read_file(path, BYTES_MAX).map(|whole| Contents::of(&Bytes::from(whole)))
            };
            match self.retry("read", &latest.path, read).await {
                Ok(Ok(contents)) => return Ok(Some((latest.at.offset, contents.records))),
                Ok(Err(error)) => return Err(format!("{}: {error}", latest.path.display())),
                // A newer snapshot has replaced this one, and its file was deleted.
                Err(_) if self.latest_snapshot().is_some_and(|newer| newer != latest) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Why the newest snapshot cannot be loaded, if it cannot.
    pub async fn snapshot_damage(&self) -> Option<String> {
        let latest = self.latest_snapshot()?;
        let disk = self.env.disk().clone();
        let path = latest.path.clone();
        let check =
            move || match disk.read_file(&path, BYTES_MAX).map_err(DiskError::at("read", &path)) {
                Ok(whole) => Contents::of(&Bytes::from(whole))
                    .err()
                    .map(|error| format!("{}: {error}", path.display())),
                Err(error) => (!error.passes()).then(|| error.to_string()),
            };
        let damage = self.env.run_blocking(check).await.ok()??;
        // A newer snapshot may have replaced it meanwhile.
        self.latest_snapshot().is_some_and(|now| now == latest).then_some(damage)
    }

    /// The leader epoch of the record before `offset`, also if a snapshot has replaced it.
    pub fn epoch_before(&self, offset: i64) -> Option<i32> {
        let of_snapshot = self
            .latest_snapshot()
            .filter(|latest| latest.at.offset == offset)
            .map(|latest| latest.at.epoch);
        of_snapshot.or_else(|| self.log().epoch_before(offset))
    }

    /// Reads a part of a snapshot for another replica. Returns it with the size of the whole file. SNAPSHOT_NOT_FOUND
    /// only if there is no such file.
    pub(super) async fn read_snapshot(
        &self,
        at: OffsetAndEpoch,
        position: i64,
        max_bytes: i32,
    ) -> Result<(i64, Bytes), ErrorCode> {
        let position = u64::try_from(position).map_err(|_| ErrorCode::PositionOutOfRange)?;
        let wanted = usize::try_from(max_bytes).unwrap_or(0);
        let disk = self.env.disk().clone();
        let path = self.folder.join(name(at));
        let read = move || -> Result<(i64, Bytes), ErrorCode> {
            let file = open_read(&disk, &path).map_err(|error| match error.kind() {
                ErrorKind::NotFound => ErrorCode::SnapshotNotFound,
                _ => ErrorCode::KafkaStorageError,
            })?;
            let size = file.len().map_err(|_| ErrorCode::KafkaStorageError)?;
            let left = size.checked_sub(position).filter(|left| *left > 0);
            let left = left.ok_or(ErrorCode::PositionOutOfRange)?;
            let mut piece = BytesMut::zeroed(wanted.min(usize::try_from(left).unwrap_or(wanted)));
            file.read_exact_at(&mut piece, position).map_err(|_| ErrorCode::KafkaStorageError)?;
            Ok((i64::try_from(size).unwrap_or(i64::MAX), piece.freeze()))
        };
        self.env.run_blocking(read).await.map_err(|_| ErrorCode::BrokerNotAvailable)?
    }

    /// Carries out an action of the state machine for a snapshot that is being copied from the leader.
    pub(super) async fn carry_out_snapshot(&self, action: RaftAction) -> Result<(), String> {
        match action {
            RaftAction::WriteSnapshot { snapshot, position, bytes, last } => {
                self.write_piece(snapshot, position, bytes).await?;
                if last {
                    self.install(snapshot).await?;
                }
            }
            RaftAction::RestartAt(at) => {
                let restarted = restart(&self.env, &self.data_dir, &self.log, at.offset).await;
                restarted.map_err(|error| error.to_string())?;
                self.core.lock().undurable.clear();
                self.view.send_modify(|view| {
                    (view.log_start, view.log_end) = (at.offset, at.offset);
                });
                tracing::info!(
                    offset = at.offset,
                    "replaced the metadata log by a snapshot, because the leader has deleted the \
                     older records"
                );
            }
            _ => {}
        }
        Ok(())
    }

    async fn write_piece(
        &self,
        at: OffsetAndEpoch,
        position: i64,
        bytes: Bytes,
    ) -> Result<(), String> {
        let path = self.folder.join(name(at) + PART);
        let options = OpenOptions { truncate: position == 0, ..OpenOptions::read_write_create() };
        let position = u64::try_from(position).unwrap_or(0);
        let write = move |disk: &E::Disk, path: &Path| {
            disk.open(path, &options)?.write_all_at(&bytes, position)
        };
        self.retry("write", &path, write).await
    }

    /// Verifies a completely fetched snapshot and renames it to its final name. A damaged one is fetched again. One that does not
    /// continue this node's log is never renamed, because the next startup would load it.
    async fn install(&self, at: OffsetAndEpoch) -> Result<(), String> {
        let partial = self.folder.join(name(at) + PART);
        let file = self.retry("open", &partial, open_read).await?;
        // No retry: after a failed sync, the data in memory may never reach the disk.
        let synced = self.env.run_blocking(move || file.sync_all()).await;
        let synced = synced.map_err(|error| error.to_string())?;
        synced.map_err(|error| format!("cannot sync {}: {error}", partial.display()))?;
        let read = |disk: &E::Disk, path: &Path| {
            disk.read_file(path, BYTES_MAX).map(|whole| Contents::of(&Bytes::from(whole)))
        };
        let contents = self.retry("read", &partial, read).await?;
        let is_admitted = match &contents {
            Ok(contents) => self.admits_snapshot(at, &contents.lineage).await,
            Err(_) => false,
        };
        let folder = self.folder.clone();
        let place = move |disk: &E::Disk, partial: &Path| match is_admitted {
            // An earlier attempt may have renamed the file, and then failed to sync the folder.
            true if disk.try_exists(partial)? => {
                disk.rename(partial, &folder.join(name(at)))?;
                disk.sync_dir(&folder)
            }
            true => disk.sync_dir(&folder),
            false => disk.remove_file(partial),
        };
        self.retry("rename", &partial, place).await?;
        match contents {
            Ok(_) if !is_admitted => self.step(RaftEvent::SnapshotRefused { snapshot: at }),
            Ok(Contents { voters, .. }) => {
                let voters = voters.map(|voters| (at.offset - 1, voters));
                self.step(RaftEvent::SnapshotInstalled { snapshot: at, voters });
            }
            Err(error) => {
                tracing::warn!(
                    %error,
                    "the metadata snapshot from the leader is damaged; it is fetched again"
                );
                self.step(RaftEvent::SnapshotRefused { snapshot: at });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
