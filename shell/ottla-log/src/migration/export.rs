//! Exports a data directory: turns a clean checkpoint into the files that Apache Kafka leaves after a clean shutdown. The
//! checkpoint is kept under another name, and stays valid until Kafka opens a partition.
//!
//! The *checkpoint* is the file with the state of all logs of a data directory. An *adoption* is the opposite migration, from Kafka
//! to Ottla.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ottla_env::Disk;
use ottla_protocol::Uuid;
use ottla_repair::extra_records::ExtraRecords;
use ottla_repair::wal_replay::{RecoveryCase, case_of};

use super::folder::{DiskFolder, lock};
use super::unused_export::{CLEAN_SHUTDOWN_TEXT, EXPORTED};
use super::{FENCE, METADATA_FOLDER, added_id, is_on_trial, refusal, segments};
use crate::epochs::EpochCache;
use crate::error::DiskError;
use crate::fault::OpenError;
use crate::kafka_dir::dir_name::{self, DirRole};
use crate::kafka_dir::offset_checkpoint::{self, PartitionOffset};
use crate::kafka_dir::{
    self, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA, epoch_checkpoint, partition_metadata,
};
use crate::read::index::TimeIndex;
use crate::repair::aside::log_files;
use crate::repair::manifest;
use crate::repair::survey::{DiskReader, survey};
use crate::segment::names::{FileStage, SegmentFileKind, name, staged};
use crate::write::checkpoint::{FILE_NAME, PartitionRecord, SegmentRecord};

/// Exports all directories of a node, which must have been closed cleanly. The first directory comes last, because it has the fence
/// file that keeps Kafka from starting. Returns the number of logs.
pub(crate) fn export<D: Disk>(disk: &D, roots: &[PathBuf]) -> Result<usize, OpenError> {
    let _locks = roots.iter().map(|root| lock(disk, root)).collect::<Result<Vec<_>, _>>()?;
    let logs = roots.iter().rev().map(|root| directory(disk, root)).sum::<Result<usize, _>>()?;
    // Remove the directory ids last, because a write-ahead log can only be read with its id. Keep them after `ottla storage stay`:
    // the cluster may have raised its feature levels, and its metadata then refers to these ids.
    if roots.len() > 1 && is_on_trial(disk, &roots[0], &manifest::read(disk, &roots[0])?)? {
        let roots: Vec<_> = roots.iter().map(|root| DiskFolder::new(disk, root)).collect();
        added_id::hide(&roots)?;
    }
    Ok(logs)
}

/// Whether Kafka has run on an exported directory. Kafka's start removes the clean shutdown file of the export, and its own
/// shutdown writes one with different content.
pub(crate) fn has_kafka_run<D: Disk>(disk: &D, root: &Path) -> Result<bool, DiskError> {
    let root = DiskFolder::new(disk, root);
    Ok(!root.has(FILE_NAME)?
        && root.has(kafka_dir::RECOVERY_POINT_CHECKPOINT)?
        && root.text(kafka_dir::CLEAN_SHUTDOWN)?.trim_end() != CLEAN_SHUTDOWN_TEXT.trim_end())
}

fn directory<D: Disk>(disk: &D, path: &Path) -> Result<usize, OpenError> {
    let root = DiskFolder::new(disk, path);
    // The directory id is only needed to read WAL groups, and a cleanly closed directory has none to read.
    let found = survey(disk, path, Uuid::ZERO)?;
    let is_clean = matches!(case_of(&found), RecoveryCase::Clean | RecoveryCase::New);
    let records = found.checkpoint.map(|checkpoint| checkpoint.partitions);
    let metadata = root.join(METADATA_FOLDER);
    let is_lost = records.is_none() && metadata.has(FENCE)? && !root.manifest()?.is_migrating;
    if !is_clean || is_lost || records.iter().flatten().any(|record| record.copying.is_copy) {
        let what = "its segments may lack records, because it was not closed in order. Start Ottla on it, solve the \
                    problem that its log names, stop it, and run `ottla storage export`";
        return Err(refusal(path, what));
    }
    if let Some(records) = &records {
        if let Some(record) =
            records.iter().find(|record| record.log_start_offset() < record.local_log_start)
        {
            let what = format!(
                "Apache Kafka cannot read the records that {} has only in the tier. Start Ottla, copy or delete \
                 them, stop it, and run `ottla storage export`",
                record.id
            );
            return Err(refusal(path, what));
        }
        refuse_extra_records(disk, path, records)?;
        root.update_manifest(|manifest| manifest.is_migrating = true)?;
        let pending_imports = root.manifest()?.pending_imports;
        for record in records {
            let folder = root.make(&record.id.to_string())?;
            partition(&folder, record)?;
            // The next adoption renumbers the logs, so the manifest's list of imported logs is lost. This empty file marks the log
            // as imported instead.
            if pending_imports.contains(&record.number) {
                folder.touch(crate::repair::aside::NOTE)?;
            }
        }
        write_offsets(&root, records)?;
        for name in root.names()? {
            if name == "wal"
                || dir_name::parse(&name).is_ok_and(|name| name.role == DirRole::Deleted)
            {
                root.remove_folder(&name)?;
            }
        }
        root.sync()?;
        root.remove(&format!("{FILE_NAME}.copy"))?;
        root.rename(FILE_NAME, EXPORTED)?;
    }
    root.sync()?;
    if root.has(METADATA_FOLDER)? {
        metadata.remove(FENCE)?;
        metadata.sync()?;
    }
    root.update_manifest(|manifest| manifest.is_migrating = false)?;
    Ok(records.map_or(0, |records| records.len()))
}

/// Rejects the export if a folder has records that its log does not list. The export removes unlisted files, and must not destroy
/// those that an operator added while the node ran.
fn refuse_extra_records<D: Disk>(
    disk: &D,
    root: &Path,
    records: &[PartitionRecord],
) -> Result<(), OpenError> {
    let mut gaps: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for loss in manifest::read(disk, root)?.losses {
        gaps.entry(loss.id).or_default().push(loss.offsets);
    }
    for record in records.iter().filter(|record| record.id.topic_id != Uuid::ONE) {
        let folder = root.join(record.id.to_string());
        let gaps = gaps.remove(&record.id).unwrap_or_default();
        let files = log_files(disk, &folder)?;
        let extra = ExtraRecords::find(files, &record.segments, record.log_end, &gaps, false, &[])
            .without_gap_fillers(&DiskReader(disk), &folder, &gaps)?;
        let longer = extra.longer.first().map(|segment| &segment.base_offset);
        if let Some(base_offset) = extra.files.first().map(|(base, _)| base).or(longer) {
            let what = "it got records while the node ran that are not part of the log. Start Ottla, which takes \
                        them in or sets them aside, stop it, and run `ottla storage export`";
            return Err(refusal(folder.join(name(*base_offset, SegmentFileKind::Log)), what));
        }
    }
    Ok(())
}

fn partition<D: Disk>(
    folder: &DiskFolder<'_, D>,
    record: &PartitionRecord,
) -> Result<(), OpenError> {
    for SegmentRecord { base_offset, .. } in record.segments.iter().filter(|one| one.is_swap) {
        for kind in SegmentFileKind::ALL {
            folder
                .rename(&staged(*base_offset, kind, FileStage::Swap), &name(*base_offset, kind))?;
        }
    }
    folder.remove_where(|file| file.stage != FileStage::Live || !file.is_in(&record.segments))?;
    let mut next_offset = None;
    for (index, one) in record.segments.iter().enumerate() {
        let has_indexes = record.index_saved || index + 1 < record.segments.len();
        next_offset = Some(segment(folder, one, has_indexes)?);
    }
    if let Some(last) = record.segments.last() {
        seal_time_index(folder, last)?;
    }
    // Kafka takes the log end offset from its last segment. If the batches end earlier, add an empty segment that begins there.
    if next_offset != Some(record.log_end) {
        segment(folder, &SegmentRecord::empty(record.log_end, 0), false)?;
    }
    segments::save_aborted(folder, &record.segments, &record.aborted)?;
    let topic_id = partition_metadata::format(record.id.topic_id);
    if folder.text(PARTITION_METADATA)? != topic_id {
        folder.write(PARTITION_METADATA, topic_id.as_bytes())?;
    }
    if record.log_end > 0 {
        folder.write(
            &name(record.log_end, SegmentFileKind::Snapshot),
            &record.producers.to_snapshot(),
        )?;
    }
    let epochs = EpochCache::from_entries(record.epochs.clone()).unwrap_or_default();
    Ok(folder.write(LEADER_EPOCH_CHECKPOINT, epoch_checkpoint::format(&epochs).as_bytes())?)
}

/// Truncates a segment's `.log` to the size in the checkpoint, and rebuilds its indexes if they do not match. Returns the offset
/// after its last batch.
fn segment<D: Disk>(
    folder: &DiskFolder<'_, D>,
    record: &SegmentRecord,
    has_indexes: bool,
) -> Result<i64, OpenError> {
    let log = name(record.base_offset, SegmentFileKind::Log);
    match folder.metadata(&log)?.map(|found| found.len) {
        None if record.size == 0 => folder.touch(&log)?,
        Some(size) if size == record.size => {}
        Some(size) if size > record.size => folder.truncate_and_sync(&log, record.size)?,
        size => {
            let what =
                format!("it has {} bytes, but {} were synced", size.unwrap_or(0), record.size);
            return Err(OpenError::Corrupt { path: folder.path().join(log), what });
        }
    }
    if has_indexes && let Some(found) = segments::read_summary(folder, record.base_offset)? {
        return Ok(found.next_offset);
    }
    let scanned = segments::scan(folder, record.base_offset, |_, _| {})?;
    scanned.check(folder)?;
    scanned.save(folder)?;
    Ok(scanned.found.next_offset)
}

/// Adds the segment's largest timestamp to its time index. Kafka takes the age of a segment from the last entry of that index, so
/// with an older entry its retention would delete records too early.
fn seal_time_index<D: Disk>(
    folder: &DiskFolder<'_, D>,
    last: &SegmentRecord,
) -> Result<(), DiskError> {
    let file = name(last.base_offset, SegmentFileKind::TimeIndex);
    let before = folder.read(&file)?.unwrap_or_default();
    let index = TimeIndex::decode_checked(&before, last.base_offset, i64::MAX);
    let mut index = index.unwrap_or(TimeIndex::new(last.base_offset));
    index.append(last.max_timestamp, last.max_timestamp_offset);
    let bytes = index.encode();
    if bytes == before { Ok(()) } else { folder.write(&file, &bytes) }
}

fn write_offsets<D: Disk>(
    root: &DiskFolder<'_, D>,
    records: &[PartitionRecord],
) -> Result<(), DiskError> {
    let write = |file: &str, offset: fn(&PartitionRecord) -> i64| {
        let listed =
            records.iter().filter(|record| record.id.topic_id != Uuid::ONE && offset(record) > 0);
        let lines = listed.map(|record| PartitionOffset {
            topic: record.id.topic.to_string(),
            partition: record.id.partition,
            offset: offset(record),
        });
        root.write(file, offset_checkpoint::format(&lines.collect::<Vec<_>>()).as_bytes())
    };
    write(kafka_dir::RECOVERY_POINT_CHECKPOINT, |record| record.log_end)?;
    write(kafka_dir::REPLICATION_OFFSET_CHECKPOINT, |record| {
        if record.replicated { record.high_watermark } else { record.log_end }
    })?;
    write(kafka_dir::LOG_START_CHECKPOINT, |record| record.local_log_start)?;
    write(kafka_dir::CLEANER_OFFSET_CHECKPOINT, |record| record.cleaned_end)?;
    root.write(kafka_dir::CLEAN_SHUTDOWN, CLEAN_SHUTDOWN_TEXT.as_bytes())
}
