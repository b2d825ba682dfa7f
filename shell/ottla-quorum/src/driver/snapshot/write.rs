//! Writes snapshots, and deletes the records and older snapshots that a new one replaces.

use std::io::{Error, ErrorKind};
use std::path::Path;

use bytes::{Bytes, BytesMut};
use ottla_env::{Disk, Env};
use ottla_log::LogError;
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::METADATA_VERSION;
use ottla_protocol::messages::{KRaftVersionRecord, SnapshotFooterRecord, SnapshotHeaderRecord};
use ottla_protocol::private_fields::BatchPrint;
use ottla_protocol::records::control::{self, ControlRecord};
use ottla_protocol::records::{BatchBuilder, BatchOptions};
use ottla_raft::{OffsetAndEpoch, RaftEvent, VoterSet, lineage, snapshots, voter_sources};

use super::super::RaftDriver;
use super::{BOOTSTRAP, BYTES_MAX, Contents, PART, name};

/// A batch is closed once its records have this many bytes.
const BATCH_BYTES: usize = 512 << 10;

impl<E: Env> RaftDriver<E> {
    /// Writes `records` as the snapshot of all metadata below `at.offset`. Does nothing if there is a later snapshot, or if `at` is
    /// not committed on this node. With `replaces_all`, all earlier records and snapshots are deleted afterwards, because some of
    /// them are damaged.
    pub async fn take_snapshot(
        &self,
        at: OffsetAndEpoch,
        records: Vec<MetadataRecord>,
        replaces_all: bool,
    ) {
        let set = {
            let core = self.core.lock();
            let is_due =
                snapshots::is_due(core.raft.log(), core.raft.committed(), at.offset, replaces_all);
            if core.is_over || !is_due {
                return;
            }
            core.raft.voters_at(at.offset).cloned()
        };
        let Some(lineage) =
            self.lineage_below(at.offset).await.ok().or(replaces_all.then_some(None))
        else {
            return tracing::warn!(
                "cannot read the history of the metadata for a snapshot; the metadata log grows until one succeeds"
            );
        };
        // The lineage (the fingerprint of each epoch's first batch) is optional. Without it the snapshot is still correct, but a
        // node that fetches it cannot check it against its own log.
        let lineage = lineage.unwrap_or_default();
        let folder = self.folder.clone();
        let now_ms = self.env.wall_ms();
        let write = move |disk: &E::Disk, part: &Path| -> std::io::Result<()> {
            let whole = encode(at, now_ms, set.as_ref(), &lineage, &records)?;
            disk.replace_file(part, &whole)?;
            disk.rename(part, &folder.join(name(at)))?;
            disk.sync_dir(&folder)
        };
        match self.retry("write", &self.folder.join(name(at) + PART), write).await {
            Ok(()) => self.delete_replaced(at, replaces_all).await,
            // Nothing is lost, because the log still has all records. The next snapshot tries again.
            Err(error) => tracing::error!(
                error,
                "cannot write a snapshot of the metadata; the metadata log grows until one \
                 succeeds"
            ),
        }
    }

    /// Deletes the log below the previous snapshot or below this one, and all older snapshots.
    async fn delete_replaced(&self, at: OffsetAndEpoch, replaces_all: bool) {
        // This deletes only abandoned `.part` files: a snapshot that is being fetched never ends below one of this node's own.
        let on_disk = match super::list(&self.env, &self.folder, at.offset) {
            Ok(on_disk) => on_disk,
            Err(error) => {
                return tracing::error!(%error, "cannot list the metadata snapshots to delete old ones");
            }
        };
        let log_start = self.log.partition.offsets().local_log_start_offset.get();
        let kept_from = snapshots::kept_from(&on_disk, at.offset, replaces_all, log_start);
        if let Err(error) = self.log.partition.delete_records_before(kept_from) {
            if !matches!(error, LogError::Busy) {
                tracing::error!(
                    %error,
                    "cannot delete old records of the metadata log; the next snapshot tries again"
                );
            }
            return self.step(RaftEvent::SnapshotTaken { snapshot: at, log_start });
        }
        self.view.send_modify(|view| view.log_start = kept_from);
        self.step(RaftEvent::SnapshotTaken { snapshot: at, log_start: kept_from });
        for old in on_disk.iter().filter(|known| known.offset < kept_from) {
            let path = self.folder.join(name(*old));
            if let Err(error) = self.env.disk().remove_file(&path) {
                tracing::warn!(
                    %error, path = %path.display(),
                    "cannot delete an old metadata snapshot; the next snapshot tries again"
                );
            }
        }
    }
}

/// Writes the bootstrap snapshot for a quorum that begins with this node and that others may join, like Kafka's
/// `format --standalone`. It may be repeated after a crash. It keeps the records and voters that a storage tool wrote.
pub(crate) fn format<E: Env>(env: &E, folder: &Path, first: &VoterSet) -> std::io::Result<()> {
    let disk = env.disk();
    let path = folder.join(name(BOOTSTRAP));
    let mut known = Contents::default();
    if disk.is_shared()
        && let Some(whole) = disk.read_file_if_any(&path, BYTES_MAX)?
    {
        let damaged =
            |error| Error::new(ErrorKind::InvalidData, format!("its first snapshot: {error}"));
        known = Contents::of(&whole.into()).map_err(damaged)?;
    }
    let voters = known.voters.as_ref().unwrap_or(first);
    disk.replace_file(&path, &encode(BOOTSTRAP, env.wall_ms(), Some(voters), &[], &known.records)?)
}

/// Makes the folder of the metadata log, and writes a snapshot from before the first election.
pub fn write_first<E: Env>(
    env: &E,
    folder: &Path,
    end: i64,
    voters: Option<&VoterSet>,
    records: &[MetadataRecord],
) -> std::io::Result<()> {
    write_at(env, folder, OffsetAndEpoch { offset: end, ..BOOTSTRAP }, voters, records)
}

/// Makes the folder of the metadata log, and writes a snapshot into it while the node does not run.
pub(crate) fn write_at<E: Env>(
    env: &E,
    folder: &Path,
    at: OffsetAndEpoch,
    voters: Option<&VoterSet>,
    records: &[MetadataRecord],
) -> std::io::Result<()> {
    let whole = encode(at, env.wall_ms(), voters, &[], records)?;
    env.disk().create_dir_all(folder)?;
    env.disk().replace_file(&folder.join(name(at)), &whole)
}

/// Encodes a snapshot.
pub(crate) fn encode(
    at: OffsetAndEpoch,
    now_ms: i64,
    set: Option<&VoterSet>,
    lineage: &[BatchPrint],
    records: &[MetadataRecord],
) -> std::io::Result<Bytes> {
    let control = |options, records: &[ControlRecord]| {
        control::batch(options, now_ms, records).map_err(std::io::Error::other)
    };
    let mut whole = BytesMut::new();
    let level = metadata_version(records);
    let options = |base_offset: i64| BatchOptions {
        base_offset,
        leader_epoch: at.epoch,
        ..BatchOptions::default()
    };
    let header = SnapshotHeaderRecord {
        last_contained_log_timestamp: now_ms,
        unknown_tagged_fields: lineage::fields(lineage),
        ..SnapshotHeaderRecord::default()
    };
    let mut first = vec![ControlRecord::SnapshotHeader(header)];
    if let Some(set) = set {
        let k_raft_version = 1;
        let version = KRaftVersionRecord { k_raft_version, ..KRaftVersionRecord::default() };
        first.push(ControlRecord::KRaftVersion(version));
        first.push(ControlRecord::KRaftVoters(voter_sources::record_of(set)));
    }
    whole.extend_from_slice(&control(options(0), &first)?);
    let mut offset = i64::try_from(first.len()).unwrap_or(i64::MAX);
    let mut builder = BatchBuilder::new(options(offset));
    let mut bytes = 0;
    for record in records {
        let value = record.encode_at(level).map_err(std::io::Error::other)?;
        if bytes > 0 && bytes + value.len() > BATCH_BYTES {
            whole.extend_from_slice(&builder.build());
            builder = BatchBuilder::new(options(offset));
            bytes = 0;
        }
        builder.push(now_ms, None, Some(&value), &[]);
        bytes += value.len();
        offset += 1;
    }
    if bytes > 0 {
        whole.extend_from_slice(&builder.build());
    }
    let footer = [ControlRecord::SnapshotFooter(SnapshotFooterRecord::default())];
    whole.extend_from_slice(&control(options(offset), &footer)?);
    Ok(whole.freeze())
}

/// The `metadata.version` in the snapshot's own records. They are encoded at that level.
fn metadata_version(records: &[MetadataRecord]) -> i16 {
    let level = records.iter().find_map(|record| match record {
        MetadataRecord::FeatureLevel(record) if *record.name == *METADATA_VERSION => {
            Some(record.feature_level)
        }
        _ => None,
    });
    level.unwrap_or(i16::MAX)
}
