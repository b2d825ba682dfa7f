//! Inspects and repairs a data directory while its node is stopped. This implements `ottla storage check`, `accept` and `aside`.
//!
//! A *loss* is a range of offsets whose segment files are missing. The node waits for those records until the operator *accepts*
//! the loss. A *set-aside* log is a `-stray` folder with records that the node could not prove safe to delete.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ottla_env::{Disk, Env, File, OpenOptions};
use ottla_protocol::Uuid;
use ottla_protocol::records::BatchHeader;
use ottla_repair::loss::mark_accepted;
use ottla_repair::plan::StartPlan;
pub use ottla_repair::plan::StartRepair;
use ottla_repair::survey::SurveyedLog;
use ottla_repair::wal_replay::{RecoveryCase, case_of};
use ottla_trees::CollectTree;

use crate::data_dir::read_identity;
use crate::error::{DiskError, SYNC, if_there};
use crate::fault::OpenError;
use crate::kafka_dir::METADATA_FOLDER;
use crate::kafka_dir::dir_name::{self, DirRole};
use crate::migration;
use crate::producers::{Producers, end_marker};
use crate::read::index::FileView;
use crate::repair::aside::{self, AsideLog, AsideReason, log_files};
use crate::repair::last_run;
use crate::repair::loss::Loss;
use crate::repair::manifest;
use crate::repair::owner;
use crate::repair::owner::{FolderOwner, LogIdentity};
use crate::repair::removal_log::{RemovalLog, RemovalReason};
use crate::repair::survey::{self, DiskReader, list_folders, survey};
use crate::segment::names::{SegmentFileKind, name};
use crate::segment::scan;

/// The content of a data directory.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Inventory {
    /// False for a new directory, and for one that Apache Kafka has used last. Only `aside` and earlier `losses` are known then.
    pub has_checkpoint: bool,
    /// The node shut down cleanly, so all records are in segments.
    pub is_clean: bool,
    pub logs: usize,
    /// The total size of the segments that are both listed in the checkpoint and present on disk.
    pub bytes: u64,
    pub losses: Vec<Loss>,
    /// Folders and segments with records that belong to no log. The next start imports them or sets them aside.
    pub unknown: Vec<PathBuf>,
    pub aside: Vec<AsideLog>,
    /// The manifest is damaged. The next start replaces it, and its content is lost.
    pub has_damaged_manifest: bool,
    /// The write-ahead log has lost writes, or has a flipped bit.
    pub has_damaged_wal: bool,
    /// The repairs that the next start would make in this directory alone. Repairs that depend on the node's other directories are
    /// not included.
    pub repairs: Vec<StartRepair>,
}

/// Compares a directory with its checkpoint and its write-ahead log, as recovery does. Changes nothing.
///
/// # Errors
/// If the node runs, if recovery would reject the directory, or if a disk operation fails.
pub fn check<D: Disk>(disk: &D, root: &Path) -> Result<Inventory, OpenError> {
    let _lock = migration::lock(disk, root)?;
    let (mut inventory, _) = build_inventory(disk, root)?;
    inventory.losses.retain(Loss::is_awaited);
    Ok(inventory)
}

/// The files that are damaged or missing, but have an intact second copy. The next start restores them. Changes nothing.
///
/// # Errors
/// If the node runs, or if a disk operation fails.
pub fn damaged_copies<D: Disk>(disk: &D, root: &Path) -> Result<Vec<PathBuf>, OpenError> {
    let _lock = migration::lock(disk, root)?;
    let found = [
        crate::write::checkpoint::damaged(disk, root)?,
        crate::write::wal::damaged_epoch(disk, root)?,
    ];
    Ok(found.into_iter().flatten().collect())
}

/// Builds the inventory, and the recovery plan if the directory has a checkpoint. In this plan every missing segment is a loss,
/// even if recovery would only mark it for repair from a replica. The operator must see it, and may accept the loss.
fn build_inventory<D: Disk>(
    disk: &D,
    root: &Path,
) -> Result<(Inventory, Option<StartPlan>), OpenError> {
    let (manifest, sources) = manifest::read_files(disk, root)?;
    let directory =
        read_identity(disk, root)?.and_then(|found| found.directory_id).unwrap_or(Uuid::ZERO);
    let mut found = survey(disk, root, directory)?;
    last_run::refuse_missing_wal(disk, root)?;
    if found.checkpoint.is_none() {
        found.checkpoint = migration::unused_export(disk, root)?;
    }
    let aside = found.aside.iter().map(|note| note.log.clone()).collect();
    let mut inventory =
        Inventory { aside, has_damaged_manifest: sources.is_damaged, ..Inventory::default() };
    inventory.has_damaged_wal =
        found.wal_damage.exists() || found.groups.iter().any(|group| group.flipped.is_some());
    // The directory may have been exported to Kafka's format. Its manifest then still lists the losses, and Ottla's next start uses
    // that list.
    if case_of(&found) == RecoveryCase::New {
        return Ok((Inventory { losses: manifest.losses, ..inventory }, None));
    }
    survey::complete(disk, root, &mut found, manifest)?;
    let others = found.names.iter().filter(|name| !found.folders.contains_key(&name.text));
    let others = list_folders(disk, root, others.map(|name| name.text.clone()))?;
    found.folders.extend(others);
    let reader = DiskReader(disk);
    inventory.repairs =
        StartPlan::new(found.clone(), root, directory, true, &reader)?.forecast(&reader)?.1;
    let mut plan = StartPlan::new(found, root, directory, false, &reader)?;
    let (logs, repairs) = plan.forecast(&reader)?;
    inventory.has_checkpoint = true;
    inventory.is_clean = !plan.follows_crash();
    inventory.logs = logs.len();
    inventory.bytes = logs.values().map(|log| log.bytes).sum();
    let mut folders = Vec::new();
    for repair in repairs {
        match repair {
            StartRepair::NameGap(loss) => inventory.losses.push(loss),
            StartRepair::SetExtraRecordsAside { log, extra: records } => {
                let folder = root.join(log.id.to_string());
                inventory.unknown.extend(
                    records
                        .base_offsets()
                        .map(|base| folder.join(name(base, SegmentFileKind::Log))),
                );
            }
            StartRepair::ImportFolder { folder, .. }
            | StartRepair::SetFolderAside { folder, .. } => {
                folders.push(root.join(dir_name::current(&folder.topic, folder.partition)));
            }
            _ => {}
        }
    }
    inventory.unknown.extend(folders);
    Ok((inventory, Some(plan)))
}

/// Whether a read has found invalid bytes. The next read would find them too.
fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

/// Accepts the losses that [`check`] finds, of one topic or of all. Returns them.
///
/// # Errors
/// If the node runs, or if a disk operation fails.
pub fn accept<D: Disk>(disk: &D, root: &Path, topic: Option<&str>) -> Result<Vec<Loss>, OpenError> {
    let _lock = migration::lock(disk, root)?;
    let is_meant = |loss: &Loss| topic.is_none_or(|topic| topic == &*loss.id.topic);
    let (Inventory { losses: mut accepted, .. }, plan) = build_inventory(disk, root)?;
    accepted.retain(|loss| is_meant(loss) && loss.is_awaited());
    let gaps: Vec<Loss> =
        accepted.iter().map(|loss| Loss { is_accepted: true, ..loss.clone() }).collect();
    // Keep every recorded loss. Only recovery can tell that one is over, because it replays the write-ahead log and finds the files
    // that were put back.
    let recorded = manifest::read(disk, root)?.losses;
    let mut kept = recorded.clone();
    mark_accepted(&mut kept, &gaps);
    let listed = kept.iter().map(Loss::key).collect_set();
    kept.extend(gaps.into_iter().filter(|gap| !listed.contains(&gap.key())));
    if kept != recorded {
        refuse_open_end(disk, root, &accepted, &recorded)?;
        // The next start finds these losses already recorded, and would not treat them as new. So make it register as after an
        // unclean shutdown.
        last_run::report_unclean_shutdown(disk, root)?;
        manifest::update(disk, root, |manifest| {
            manifest.losses = kept;
            if let Some(plan) = plan.filter(|plan| plan.findings.has_new_absent) {
                manifest.absent = plan.findings.absent;
            }
        })?;
    }
    Ok(accepted)
}

/// Accepts that the newest file of the write-ahead log is lost, and returns its path. An empty file takes its place, so that the
/// next start succeeds and still knows that writes were lost.
///
/// # Errors
/// If the node runs, or if a disk operation fails.
pub fn accept_lost_wal<D: Disk>(disk: &D, root: &Path) -> Result<Option<PathBuf>, OpenError> {
    let _lock = migration::lock(disk, root)?;
    let found = survey(disk, root, Uuid::ZERO)?;
    if !found.wal_damage.lacks_end {
        return Ok(None);
    }
    let Some(note) = found.lost_file() else {
        return Ok(None);
    };
    let path = note.path.with_extension("wal");
    disk.replace_file(&path, &[]).map_err(DiskError::at("write", &path))?;
    Ok(Some(path))
}

/// Rejects accepting a new loss at the end of an exported log. Only recovery writes the filler batch that preserves the log end
/// offset. Without it, Apache Kafka would reuse those offsets for new records.
fn refuse_open_end<D: Disk>(
    disk: &D,
    root: &Path,
    losses: &[Loss],
    recorded: &[Loss],
) -> Result<(), OpenError> {
    let Some(exported) = migration::unused_export(disk, root)? else { return Ok(()) };
    let ends = exported.partitions.iter().map(|log| (&log.id, log.log_end)).collect_set();
    let known = recorded.iter().map(|loss| (&loss.id, loss.offsets.end)).collect_set();
    let mut gaps = losses.iter().map(|loss| (&loss.id, loss.offsets.end));
    let Some((id, _)) = gaps.find(|end| ends.contains(end) && !known.contains(end)) else {
        return Ok(());
    };
    let what = "its last files have gone since the export. Start the node, stop it, and accept the loss then";
    Err(OpenError::Foreign { path: root.join(id.to_string()), what: what.to_owned() })
}

/// Sets the metadata log aside with its snapshots, so that the next start begins an empty one. Then calls `renew` with the new
/// folder, while it still holds the directory's lock. The partitions stay.
///
/// # Errors
/// If the node runs or the directory has no checkpoint, or if a disk operation fails. The call may be repeated.
pub fn give_up_metadata<E: Env>(
    env: &E,
    root: &Path,
    reason: AsideReason,
    renew: impl FnOnce(&Path) -> io::Result<()>,
) -> Result<AsideLog, OpenError> {
    let disk = env.disk();
    let folder = root.join(METADATA_FOLDER);
    let _lock = migration::lock(disk, root)?;
    let directory =
        read_identity(disk, root)?.and_then(|found| found.directory_id).unwrap_or(Uuid::ZERO);
    let found = survey(disk, root, directory)?;
    if found.checkpoint.is_none() {
        let what = "the command needs a directory that Ottla keeps, not one of Apache Kafka or after an export".to_owned();
        return Err(OpenError::Foreign { path: root.to_path_buf(), what });
    }
    let number =
        found.logs().filter(|log| log.id.topic_id == Uuid::ONE).last().map(|log| log.number);
    disk.create_dir_all(&folder).map_err(DiskError::at("create", &folder))?;
    let name = dir_name::parse(METADATA_FOLDER).expect("the folder has a partition's name");
    let mut note = aside::note_of_folder(disk, &folder, &name)?;
    note.log.topic_id = Uuid::ONE;
    note.log.reason = reason;
    note.log.since_ms = env.wall_ms();
    note.log.path = aside::unique_path(env, root, (&name.topic, name.partition), DirRole::Stray);
    note.ended = number.map(|number| LogIdentity { directory, number });
    aside::rename_to_stray(disk, &folder, &note)?;
    let renewed = disk.create_dir_all(&folder).and_then(|()| renew(&folder));
    renewed.map_err(DiskError::at("write", &folder))?;
    disk.sync_dir(root).map_err(DiskError::at(SYNC, root))?;
    Ok(note.log)
}

/// The set-aside logs of a directory. The node may be running.
///
/// # Errors
/// If a disk operation fails.
pub fn aside_logs<D: Disk>(disk: &D, root: &Path) -> Result<Vec<AsideLog>, DiskError> {
    let entries = disk.read_dir(root).map_err(DiskError::at("list", root))?;
    Ok(aside::list(disk, root, &entries)?.into_iter().map(|note| note.log).collect())
}

/// Removes a set-aside log. The node may be running.
///
/// # Errors
/// If a disk operation fails.
pub fn drop_aside<E: Env>(env: &E, log: &AsideLog) -> Result<(), DiskError> {
    let disk = env.disk();
    let doomed = aside::deleted_path(env, log);
    disk.rename(&log.path, &doomed).map_err(DiskError::at("rename", &log.path))?;
    RemovalLog::default().note(
        &log.path.display(),
        log.offsets.clone(),
        RemovalReason::Operator,
        env.wall_ms(),
    );
    if_there(disk.remove_dir_all(&doomed)).map_err(DiskError::at("remove", &doomed))
}

const TAKEN: &str = "its partition has another topic id, other records or later offsets on this node, so it cannot keep \
                     its offsets. Copy its records instead: `ottla storage aside read NAME | ottla produce TOPIC --input \
                     jsonl --keep-timestamp`";

/// Renames a set-aside log back to its partition's folder, so that the next start imports it with its original offsets.
///
/// # Errors
/// If the node runs or did not shut down cleanly, if the partition has other records or another topic id here, or if a disk
/// operation fails.
pub fn restore_aside<D: Disk>(disk: &D, log: &AsideLog) -> Result<(), OpenError> {
    let root = log.path.parent().unwrap_or(&log.path);
    let _lock = migration::lock(disk, root)?;
    let refuse =
        |what: &str| Err(OpenError::Foreign { path: log.path.clone(), what: what.to_owned() });
    if log.topic_id == Uuid::ONE {
        return refuse(
            "metadata that was given up cannot come back; the node copies it from the controllers",
        );
    }
    let found = survey(disk, root, Uuid::ZERO)?;
    // Finishing an interrupted export or adoption would remove the folder's `ottla.aside`, which has its log start offset.
    if manifest::read(disk, root)?.is_migrating
        || !matches!(case_of(&found), RecoveryCase::Clean | RecoveryCase::New)
    {
        return refuse("the node did not stop in order; start it, stop it, and try again");
    }
    let folder = root.join(dir_name::current(&log.topic, log.partition));
    let is_namesake =
        |one: &SurveyedLog| (&*one.id.topic, one.id.partition) == (&*log.topic, log.partition);
    let is_taken = found
        .logs()
        .find(is_namesake)
        .is_some_and(|one| one.id.topic_id != log.topic_id || one.bytes > 0);
    let files = log_files(disk, &folder)?;
    let is_taken_for_kafka =
        found.checkpoint.is_none() && conflicts_with_export(disk, root, &files, log)?;
    if is_taken
        || is_taken_for_kafka
        || log.topic_id.is_zero()
        || files.iter().any(|(_, size)| *size > 0)
    {
        return refuse(TAKEN);
    }
    aside::read_note(disk, &log.path)?.map_or(Ok(()), |note| aside::finish(disk, &note))?;
    // The checks above have shown that the existing folder has no records.
    if_there(disk.remove_dir_all(&folder)).map_err(DiskError::at("remove", &folder))?;
    owner::write(disk, &log.path, FolderOwner { topic_id: log.topic_id, log: None })?;
    disk.rename(&log.path, &folder).map_err(DiskError::at("rename", &log.path))?;
    Ok(disk.sync_dir(root).map_err(DiskError::at(SYNC, root))?)
}

/// Checks that another directory of the node, `root`, has no newer log of the same partition as `log`. Recovery would mistake the
/// restored folder for that log's moved folder, and apply that log's start offset to it.
///
/// # Errors
/// If there is such a log, or a disk operation fails.
pub fn check_no_newer_log<D: Disk>(disk: &D, root: &Path, log: &AsideLog) -> Result<(), OpenError> {
    let name = dir_name::current(&log.topic, log.partition);
    let losses = manifest::read(disk, root)?.losses;
    // An empty log that is missing exactly these records is not a conflict. It remains from an operator's interrupted move of the
    // folder.
    let is_awaited = |one: &SurveyedLog| {
        let covers = |gap: &Range<i64>| {
            // A moved folder has lost its log start offset, so it may begin before the missing range. It gets the offset back from
            // the old log.
            let was_moved =
                matches!(log.reason, AsideReason::Duplicate | AsideReason::UnknownFolder);
            (gap.start <= log.offsets.start || was_moved) && gap.end >= one.log_end
        };
        one.bytes == 0 && losses.iter().any(|loss| loss.id == one.id && covers(&loss.offsets))
    };
    let is_used =
        |one: &SurveyedLog| one.id.to_string() == name && one.log_end > 0 && !is_awaited(one);
    let found = survey(disk, root, Uuid::ZERO)?;
    if found.logs().any(|one| is_used(&one))
        || aside::has_records(disk, &root.join(&name))?
        || found.checkpoint.is_none()
            && log_files(disk, &root.join(&name))?.iter().any(|(base_offset, _)| *base_offset > 0)
        || migration::local_log_start(disk, root, &name)? > 0
    {
        let hint = ". After an export, try again after `ottla storage stay`, a start and a stop";
        let what = [TAKEN, if found.checkpoint.is_none() { hint } else { "" }].concat();
        return Err(OpenError::Foreign { path: log.path.clone(), what });
    }
    Ok(())
}

/// Whether an exported log with these `files` has another topic id, or has deleted offsets of `log`. An adoption would
/// then drop the restored records.
fn conflicts_with_export<D: Disk>(
    disk: &D,
    root: &Path,
    files: &[(i64, u64)],
    log: &AsideLog,
) -> Result<bool, OpenError> {
    let owner = owner::read(disk, &root.join(dir_name::current(&log.topic, log.partition)))?;
    let losses = manifest::read(disk, root)?.losses;
    let is_own =
        |loss: &&Loss| (loss.id.topic_id, loss.id.partition) == (log.topic_id, log.partition);
    let gaps = losses.iter().filter(is_own);
    let end = files.last().map_or(0, |(base_offset, _)| *base_offset);
    let start = gaps.map(|loss| loss.offsets.start).fold(end, i64::min);
    let start = start.max(migration::local_log_start(
        disk,
        root,
        &dir_name::current(&log.topic, log.partition),
    )?);
    Ok(owner.is_some_and(|owner| owner.topic_id != log.topic_id) || start > log.offsets.start)
}

/// Calls `visit` for the batches of a set-aside log, except transaction markers and transactional records without a commit in this
/// log. Stops early if `visit` returns false. The first batch may begin before the log start offset.
///
/// Returns the offset ranges in which it skipped a transaction whose outcome is unknown, because its marker may be in a missing
/// file.
///
/// # Errors
/// If a segment is damaged, or if a disk operation fails.
pub fn read_aside<D: Disk>(
    disk: &D,
    log: &AsideLog,
    mut visit: impl FnMut(&BatchHeader, &Bytes) -> bool,
) -> Result<Vec<Range<i64>>, DiskError> {
    let mut producers = Producers::new();
    let mut committed = BTreeSet::new();
    let mut doubted = Vec::new();
    let bases: BTreeSet<i64> =
        aside::log_files(disk, &log.path)?.iter().map(|file| file.0).collect_set();
    let mut next = 0;
    let first_pass = each_batch(disk, &log.path, |header, batch| {
        // Offsets are skipped between two files. That may be compaction, but a damaged or missing file could also have aborted the
        // open transactions, so treat their outcome as unknown.
        let hole = std::mem::replace(&mut next, header.next_offset())..header.base_offset;
        if !hole.is_empty() && bases.range(hole.start..=hole.end).next().is_some() {
            let open = producers.iter().filter_map(|(_, state)| state.transaction_start);
            doubted.extend(open.map(|first| first..hole.start));
            producers = Producers::new();
        }
        let ended = producers.apply(header, end_marker(header, batch).ok().flatten());
        committed.extend(
            ended
                .filter(|ended| !ended.aborted)
                .map(|one| (one.producer_id, one.last_offset, one.first_offset)),
        );
        true
    });
    // A damaged batch stops both passes over the log at the same place, so leave it to the second pass to report the damage.
    if first_pass.as_ref().is_err_and(|error| !is_damage(&error.source)) {
        return first_pass.map(|()| doubted);
    }
    each_batch(disk, &log.path, |header, batch| {
        let next = committed.range((header.producer_id, header.base_offset, 0)..).next();
        let has_committed = next.is_some_and(|(id, _, first)| {
            *id == header.producer_id && *first <= header.base_offset
        });
        let is_hidden = header.is_control() || header.is_transactional() && !has_committed;
        is_hidden || visit(header, batch)
    })?;
    Ok(doubted)
}

fn each_batch<D: Disk>(
    disk: &D,
    folder: &Path,
    mut visit: impl FnMut(&BatchHeader, &Bytes) -> bool,
) -> Result<(), DiskError> {
    for (path, size) in aside::segments(disk, folder)? {
        let mut may_continue = true;
        let scanned = disk.open(&path, &OpenOptions::read_only()).and_then(|file| {
            let damage = scan(
                &FileView { file: &file, size: size.min(file.len()?) },
                0,
                |position, header, batch| {
                    may_continue = visit(header, batch);
                    if may_continue {
                        Ok(())
                    } else {
                        Err(crate::error::Corruption::new(position, ""))
                    }
                },
            )?;
            match damage {
                Some(damage) if may_continue => {
                    Err(io::Error::new(io::ErrorKind::InvalidData, damage))
                }
                _ => Ok(()),
            }
        });
        scanned.map_err(DiskError::at("read", &path))?;
        if !may_continue {
            break;
        }
    }
    Ok(())
}
