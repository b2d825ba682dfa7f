//! Adopts a data directory of Apache Kafka: builds Ottla's checkpoint from Kafka's files. Until the checkpoint is written, this
//! only makes changes that Kafka's own startup would make, so Kafka can still start after an interruption.
//!
//! The *checkpoint* is the file with the state of all logs of a data directory. A *log number* identifies a log within its data
//! directory. An *export* is the opposite migration, from Ottla to Kafka.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_env::{Disk, FileKind};
use ottla_protocol::{Str, Uuid};
use ottla_repair::import::keep_start;
use ottla_trees::CollectTree;

use super::folder::DiskFolder;
use super::kafka_log::{FlushedPart, KafkaLog};
use super::{
    FENCE, KAFKAS_FILES, METADATA_FOLDER, leftovers, log_start_offsets, missing, refusal,
    unused_export,
};
use crate::config::LogConfig;
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::kafka_dir::dir_name::{self, DirName, DirRole};
use crate::kafka_dir::{
    CLEAN_SHUTDOWN, CLEANER_OFFSET_CHECKPOINT, LOG_START_CHECKPOINT, PARTITION_METADATA,
    RECOVERY_POINT_CHECKPOINT, REPLICATION_OFFSET_CHECKPOINT, TIER_START_CHECKPOINT,
    partition_metadata,
};
use crate::options::{DataDirOptions, TopicIdPartition};
use crate::repair::aside;
use crate::segment::names::{FileStage, SegmentFileKind};
use crate::write::checkpoint::{
    Builder, Checkpoint, CheckpointHeader, CopyState, FILE_NAME, PartitionRecord,
};

/// Kafka makes this folder if tiered storage is on.
const TIERED_FOLDER: &str = "remote-log-index-cache";

/// Adopts a directory without a checkpoint. Returns false if it has nothing of Kafka's.
pub(crate) fn adopt<D: Disk>(
    disk: &D,
    options: &DataDirOptions,
    directory: Uuid,
) -> Result<bool, OpenError> {
    let root = DiskFolder::new(disk, &options.path);
    let names = root.names()?;
    let is_kafkas =
        |name: &String| dir_name::parse(name).is_ok() || KAFKAS_FILES.contains(&&**name);
    if !names.iter().any(is_kafkas) {
        return Ok(false);
    }
    let is_first = options.dir_index.is_first();
    let folders = folders(&root, &names)?;
    check(&root, &folders, is_first)?;
    let Checkpoint { header, partitions } = match unused_export(disk, root.path())? {
        Some(exported) => with_metadata_log(&root, exported, options)?,
        None => from_kafkas_files(disk, options, directory, folders)?,
    };
    let has_fence = is_first && !partitions.is_empty();
    root.update_manifest(|manifest| {
        manifest.is_migrating = true;
        manifest.is_adopted |= has_fence;
    })?;
    if has_fence {
        super::fence(disk, root.path())?;
    }
    let mut builder = Builder::new();
    partitions.iter().for_each(|record| builder.push(record));
    root.write(FILE_NAME, &builder.finish(&CheckpointHeader { directory, ..header }))?;
    if let logs @ 1.. = partitions.len() {
        tracing::info!(path = %root.path().display(), logs, "adopted a data directory that Apache Kafka or a restore has written");
    }
    Ok(true)
}

/// Adds the metadata log to the checkpoint that an export has kept, for the case that Kafka never used the export.
fn with_metadata_log<D: Disk>(
    root: &DiskFolder<'_, D>,
    mut exported: Checkpoint,
    options: &DataDirOptions,
) -> Result<Checkpoint, OpenError> {
    if !options.dir_index.is_first() {
        return Ok(exported);
    }
    let offsets = KafkaOffsets { is_clean: true, ..KafkaOffsets::default() };
    let parsed = dir_name::parse(METADATA_FOLDER).expect("the folder has a partition's name");
    let record = match root.has(METADATA_FOLDER)? {
        true => partition(root, METADATA_FOLDER, &parsed, &offsets)?,
        false => None,
    };
    let log_end = record.as_ref().map(|record| record.log_end);
    missing::refuse_shorter_metadata(root, &offsets, log_end, options.is_controller)?;
    let number = exported.header.next_number;
    exported.header.next_number += 1;
    exported.partitions.extend(record.map(|record| PartitionRecord { number, ..record }));
    Ok(exported)
}

/// Builds a checkpoint by reading each partition folder, with the offsets from Kafka's checkpoint files.
fn from_kafkas_files<D: Disk>(
    disk: &D,
    options: &DataDirOptions,
    directory: Uuid,
    folders: Vec<(&str, DirName)>,
) -> Result<Checkpoint, OpenError> {
    let root = DiskFolder::new(disk, &options.path);
    let offsets = KafkaOffsets::read(&root)?;
    // Do not reuse the number of a log that was set aside in a `-stray` folder. Recovery would mistake the new log for that one,
    // and drop it.
    let entries = disk.read_dir(root.path()).map_err(DiskError::at("list", root.path()))?;
    let ended = aside::list(disk, root.path(), &entries)?.into_iter().filter_map(|note| note.ended);
    let used = ended.filter(|log| log.directory == directory).map(|log| log.number).max();
    let mut number = used.unwrap_or(0) + 1;
    let mut partitions = Vec::new();
    let mut found = BTreeMap::new();
    let mut pending_imports = Vec::new();
    for (name, parsed) in folders {
        if parsed.role == DirRole::Future {
            set_aside(&root, name)?;
            continue;
        }
        let guessed = offsets.of_imported_folder(&root, name)?;
        if let Some(mut record) =
            partition(&root, name, &parsed, guessed.as_ref().unwrap_or(&offsets))?
        {
            found.insert(name, (number, record.local_log_start..record.log_end));
            keep_start(&mut record, aside::read_note(disk, root.join(name).path())?.as_ref());
            clear_log_number(&root.join(name), record.id.topic_id)?;
            pending_imports.extend(guessed.map(|_| number));
            partitions.push(PartitionRecord { number, ..record });
            number += 1;
        }
    }
    if options.dir_index.is_first() {
        let log_end = found.get(METADATA_FOLDER).map(|(_, offsets)| offsets.end);
        missing::refuse_shorter_metadata(&root, &offsets, log_end, options.is_controller)?;
    }
    pending_imports.extend(missing::report_shorter_logs(disk, &root, &offsets, &found)?);
    root.update_manifest(|manifest| manifest.pending_imports = pending_imports)?;
    let header = CheckpointHeader {
        directory,
        epoch: 0,
        wal_start_lsn: 0,
        next_number: number,
        clean: true,
    };
    Ok(Checkpoint { header, partitions })
}

/// Reads a partition folder that no checkpoint describes. Only the end of its last segment may be torn. The caller must assign the
/// log number.
pub(crate) fn read_folder<D: Disk>(
    disk: &D,
    root: &std::path::Path,
    parsed: &DirName,
) -> Result<Option<PartitionRecord>, OpenError> {
    let root = DiskFolder::new(disk, root);
    let name = dir_name::current(&parsed.topic, parsed.partition);
    partition(&root, &name, parsed, &KafkaOffsets::guess(&root, &name)?)
}

/// Removes the directory id and log number from `partition.metadata`, because an adoption gives the log a new number.
///
/// A folder that recovery imports is different: it keeps them until a checkpoint lists it. Without them, it could be mistaken for
/// the folder of a deleted log of the same partition.
fn clear_log_number<D: Disk>(folder: &DiskFolder<'_, D>, topic_id: Uuid) -> Result<(), DiskError> {
    if folder.text(PARTITION_METADATA)?.lines().count() <= 2 {
        return Ok(());
    }
    folder.write(PARTITION_METADATA, partition_metadata::format(topic_id).as_bytes())
}

/// The folders of current and future replicas. A folder may be a link to another disk.
pub(super) fn folders<'a, D: Disk>(
    root: &DiskFolder<'_, D>,
    names: &'a [String],
) -> Result<Vec<(&'a str, DirName)>, DiskError> {
    let mut folders = Vec::new();
    for name in names {
        if let Ok(parsed @ DirName { role: DirRole::Current | DirRole::Future, .. }) =
            dir_name::parse(name)
            && root.metadata(name)?.is_none_or(|found| found.kind == FileKind::Dir)
        {
            folders.push((name.as_str(), parsed));
        }
    }
    Ok(folders)
}

/// Rejects a directory if Ottla could not serve all its records.
fn check<D: Disk>(
    root: &DiskFolder<'_, D>,
    folders: &[(&str, DirName)],
    is_first: bool,
) -> Result<(), OpenError> {
    let metadata = root.join(METADATA_FOLDER);
    if metadata.has(FENCE)? && !root.manifest()?.is_migrating {
        let what =
            format!("Ottla has used it last, but {FILE_NAME} and the write-ahead log are missing");
        return Err(OpenError::Corrupt { path: root.path().to_path_buf(), what });
    }
    let has_metadata = root.has(METADATA_FOLDER)? && !metadata.files()?.is_empty();
    check_local(root)?;
    let what = if is_first
        && !has_metadata
        && folders.iter().any(|(name, _)| *name != METADATA_FOLDER)
    {
        "it has partitions of Apache Kafka, but no metadata log that names their topics. Set log.dirs and \
         metadata.log.dir as Kafka had them. If Kafka ran with ZooKeeper, migrate it to KRaft with Kafka 3.9 first"
    } else if !is_first && has_metadata {
        "it has Kafka's metadata log, but is neither metadata.log.dir nor the first of log.dirs. Set both as Kafka had \
         them"
    } else {
        return Ok(());
    };
    Err(refusal(root.path(), what))
}

/// Refuses a directory whose logs may have remote segments.
pub(super) fn check_local<D: Disk>(root: &DiskFolder<'_, D>) -> Result<(), OpenError> {
    let what = "Kafka has used tiered storage here, and Ottla cannot read remote segments. If no topic has \
                remote.storage.enable=true, remove the folder remote-log-index-cache and start again";
    if root.has(TIERED_FOLDER)? { Err(refusal(root.path(), what)) } else { Ok(()) }
}

/// Cancels Kafka's move between directories by renaming the future replica to `-stray`. It would go stale, and a later start of
/// Kafka could mistake it for the current replica.
fn set_aside<D: Disk>(root: &DiskFolder<'_, D>, name: &str) -> Result<(), DiskError> {
    let stray = format!("{}-stray", name.trim_end_matches("-future"));
    tracing::warn!(
        path = %root.path().join(&stray).display(),
        "Kafka was moving a replica to this directory; the replica stays where it is; delete this copy only once that replica is online"
    );
    root.rename(name, &stray)
}

/// The state of a partition, without its number. `None` if Kafka had not finished making the folder.
fn partition<D: Disk>(
    root: &DiskFolder<'_, D>,
    name: &str,
    parsed: &DirName,
    offsets: &KafkaOffsets,
) -> Result<Option<PartitionRecord>, OpenError> {
    let folder = root.join(name);
    let is_metadata = name == METADATA_FOLDER;
    leftovers::clear(&folder)?;
    let bases = folder.offsets(SegmentFileKind::Log, FileStage::Live)?;
    let (Some(&first), Some(&last)) = (bases.first(), bases.last()) else { return Ok(None) };
    let of = |file: &BTreeMap<String, i64>| file.get(name).copied().unwrap_or(0);
    // Kafka's offset checkpoint files have no entry for the metadata log.
    let flushed = match is_metadata {
        true => FlushedPart { indexes: 0, records: last, is_guess: false },
        false => offsets.flushed(name),
    };
    let mut log = KafkaLog::read(&folder, &bases, flushed)?;
    let topic_id = match partition_metadata::parse(&folder.text(PARTITION_METADATA)?) {
        _ if is_metadata => Uuid::ONE,
        Ok(topic_id) => topic_id,
        Err(_) if log.log_end == 0 => return Ok(None),
        Err(_) => {
            let what = "it is missing or damaged, so the topic of these records is unknown. Restore it from another \
                        partition of the topic, or move the folder away";
            return Err(refusal(folder.path().join(PARTITION_METADATA), what));
        }
    };
    let local_log_start = match is_metadata {
        true => metadata_start(&folder, first, log.log_end)?,
        false => of(&offsets.local_log_starts).max(first),
    };
    if local_log_start > log.log_end {
        // A crash has lost the end of the log, and all remaining records are below the log start offset.
        log = KafkaLog::default();
        log.log_end = local_log_start;
    }
    let high_watermark = of(&offsets.high_watermarks).clamp(local_log_start, log.log_end);
    log.epochs.truncate_from_start(local_log_start);
    log.aborted.truncate_from_start(local_log_start);
    log.producers.on_high_watermark(high_watermark);
    Ok(Some(PartitionRecord {
        number: 0,
        id: TopicIdPartition {
            topic: Str::copy_from(&parsed.topic),
            topic_id,
            partition: parsed.partition,
        },
        applied_lsn: 0,
        local_log_start,
        high_watermark,
        log_end: log.log_end,
        segment_bytes: LogConfig::default().segment_bytes,
        has_folder: true,
        index_saved: !log.segments.is_empty(),
        // Assume followers until the broker sets the real value. Otherwise records above the high watermark would count as
        // committed.
        replicated: true,
        copying: CopyState::default(),
        epochs: log.epochs.entries().to_vec(),
        aborted: log.aborted.entries().to_vec(),
        // A tiered log that does not know its start waits until the bucket proves it. The bucket of a restored cluster has no
        // objects yet, and so never would.
        tier_start: offsets.tier_starts.contains_key(name).then_some(local_log_start),
        cleaned_end: Some(of(&offsets.cleaned))
            .filter(|end| (0..=log.log_end).contains(end))
            .unwrap_or(0),
        segments: log.segments,
        producers: log.producers,
    }))
}

/// The metadata log begins at 0, or at its oldest snapshot.
fn metadata_start<D: Disk>(
    folder: &DiskFolder<'_, D>,
    first: i64,
    log_end: i64,
) -> Result<i64, DiskError> {
    let end_of = |name: String| name.strip_suffix(".checkpoint")?.split_once('-')?.0.parse().ok();
    let oldest =
        folder.names()?.into_iter().filter_map(end_of).find(|end| (first..=log_end).contains(end));
    Ok(if first > 0 { oldest.unwrap_or(first) } else { first })
}

/// Kafka's offsets of all partitions, by the name of the folder.
#[derive(Default)]
pub(super) struct KafkaOffsets {
    pub(super) is_clean: bool,
    recovery_points: BTreeMap<String, i64>,
    high_watermarks: BTreeMap<String, i64>,
    local_log_starts: BTreeMap<String, i64>,
    tier_starts: BTreeMap<String, i64>,
    pub(super) cleaned: BTreeMap<String, i64>,
    /// True if these offsets are only assumed, because Kafka's checkpoint files do not list the folder.
    is_guess: bool,
}

impl KafkaOffsets {
    /// Assumed offsets for a folder that Kafka's files do not list: everything counts as flushed, except the last segment.
    fn guess<D: Disk>(root: &DiskFolder<'_, D>, name: &str) -> Result<KafkaOffsets, DiskError> {
        let last = root.join(name).offsets(SegmentFileKind::Log, FileStage::Live)?.pop();
        Ok(KafkaOffsets {
            recovery_points: BTreeMap::from([(name.to_owned(), last.unwrap_or(0))]),
            is_guess: true,
            ..KafkaOffsets::default()
        })
    }

    /// Assumed offsets for a folder that an operator has moved here or restored. `None` for a folder that Kafka's files describe.
    fn of_imported_folder<D: Disk>(
        &self,
        root: &DiskFolder<'_, D>,
        name: &str,
    ) -> Result<Option<KafkaOffsets>, DiskError> {
        // A folder that the recovery point checkpoint does not list counts as added by an operator only after a clean shutdown, or
        // if that file is missing. After a crash, the file lacks the newest partitions anyway.
        let is_unlisted = !self.recovery_points.contains_key(name)
            && (self.is_clean || !root.has(RECOVERY_POINT_CHECKPOINT)?);
        if name == METADATA_FOLDER || !is_unlisted && !root.join(name).has(aside::NOTE)? {
            return Ok(None);
        }
        let local_log_starts =
            self.local_log_starts.get(name).map(|start| (name.to_owned(), *start));
        Ok(Some(KafkaOffsets {
            local_log_starts: local_log_starts.collect_map(),
            ..KafkaOffsets::guess(root, name)?
        }))
    }

    pub(super) fn flushed(&self, folder: &str) -> FlushedPart {
        let recovery_point = self.recovery_points.get(folder).copied().unwrap_or(0);
        let end = if self.is_clean { i64::MAX } else { recovery_point };
        FlushedPart { indexes: end, records: end, is_guess: self.is_guess }
    }

    /// The offset range that each log with records had at the last shutdown. Empty unless that shutdown was clean.
    pub(super) fn bounds(&self) -> impl Iterator<Item = (&str, Range<i64>)> {
        let ends = self.recovery_points.iter().filter(|_| self.is_clean);
        ends.map(|(name, end)| {
            (&**name, self.local_log_starts.get(name).copied().unwrap_or(0)..*end)
        })
    }

    pub(super) fn read<D: Disk>(root: &DiskFolder<'_, D>) -> Result<KafkaOffsets, OpenError> {
        let read = |name: &str| -> Result<BTreeMap<String, i64>, OpenError> {
            let offsets = log_start_offsets::read(root, name)?;
            Ok(offsets
                .iter()
                .map(|one| (log_start_offsets::folder_of(one), one.offset))
                .collect_map())
        };
        Ok(KafkaOffsets {
            is_clean: root.has(CLEAN_SHUTDOWN)?,
            recovery_points: read(RECOVERY_POINT_CHECKPOINT)?,
            high_watermarks: read(REPLICATION_OFFSET_CHECKPOINT)?,
            local_log_starts: read(LOG_START_CHECKPOINT)?,
            tier_starts: read(TIER_START_CHECKPOINT)?,
            cleaned: read(CLEANER_OFFSET_CHECKPOINT)?,
            is_guess: false,
        })
    }
}
