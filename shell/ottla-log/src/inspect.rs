//! The operator's work on a data directory whose node does not run: `ottla storage check`, `accept` and `aside`.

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
use ottla_repair::session::{RecoveryCase, case_of};
use ottla_repair::survey::SurveyedLog;

use crate::aside::{self, AsideLog, AsideReason, log_files};
use crate::data_dir::read_identity;
use crate::error::{DiskError, SYNC, if_there};
use crate::fault::OpenError;
use crate::index::FileView;
use crate::kafka_dir::METADATA_FOLDER;
use crate::kafka_dir::dir_name::{self, DirRole};
use crate::ledger::{Ledger, RemovalReason};
use crate::loss::Loss;
use crate::owner;
use crate::owner::{FolderOwner, LogIdentity};
use crate::producers::{Producers, end_marker};
use crate::segment::names::{SegmentFileKind, name};
use crate::segment::scan;
use crate::survey::{self, DiskReader, list_folders, survey};
use crate::{handover, last_run, manifest};

/// The content of a data directory.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Inventory {
    /// False for a new directory, and for one that Apache Kafka has used last. Only `aside` and earlier `losses` are known then.
    pub has_checkpoint: bool,
    /// The node stopped in order, so the write-ahead log has no records of its own.
    pub is_clean: bool,
    pub logs: usize,
    /// Size of the segments that the checkpoint lists and the folders have.
    pub bytes: u64,
    pub losses: Vec<Loss>,
    /// Folders and segments with records that no log accounts for. The next start takes them in or sets them aside.
    pub unknown: Vec<PathBuf>,
    pub aside: Vec<AsideLog>,
    /// The next start replaces the manifest, and forgets its content.
    pub has_damaged_manifest: bool,
    /// The write-ahead log has lost writes, or has a flipped bit.
    pub has_damaged_wal: bool,
    /// The steps of the next start in this directory, before it is settled with the node's other ones.
    pub repairs: Vec<StartRepair>,
}

/// Compares a directory with its checkpoint and its write-ahead log, as a start does. Changes nothing.
///
/// # Errors
/// If the node runs, if a start would refuse the directory, and those of the disk.
pub fn check<D: Disk>(disk: &D, root: &Path) -> Result<Inventory, OpenError> {
    let _lock = handover::lock(disk, root)?;
    let (mut inventory, _) = take_stock(disk, root)?;
    inventory.losses.retain(Loss::is_awaited);
    Ok(inventory)
}

/// The files that are damaged or missing, and have a whole copy. The next start writes them again. Changes nothing.
///
/// # Errors
/// If the node runs, and those of the disk.
pub fn damaged_copies<D: Disk>(disk: &D, root: &Path) -> Result<Vec<PathBuf>, OpenError> {
    let _lock = handover::lock(disk, root)?;
    let found = [crate::checkpoint::damaged(disk, root)?, crate::wal::damaged_epoch(disk, root)?];
    Ok(found.into_iter().flatten().collect())
}

/// Also returns the plan, unless the directory has no checkpoint. In that plan a missing segment is a gap, also if a start would
/// mark it: the operator must know of it, and may accept its loss.
fn take_stock<D: Disk>(disk: &D, root: &Path) -> Result<(Inventory, Option<StartPlan>), OpenError> {
    let (manifest, sources) = manifest::read_files(disk, root)?;
    let directory =
        read_identity(disk, root)?.and_then(|found| found.directory_id).unwrap_or(Uuid::ZERO);
    let mut found = survey(disk, root, directory)?;
    last_run::refuse_lost_session(disk, root)?;
    if found.checkpoint.is_none() {
        found.checkpoint = handover::unused_export(disk, root)?;
    }
    let aside = found.aside.iter().map(|note| note.log.clone()).collect();
    let mut inventory =
        Inventory { aside, has_damaged_manifest: sources.is_damaged, ..Inventory::default() };
    inventory.has_damaged_wal =
        found.wal_damage.exists() || found.groups.iter().any(|group| group.flipped.is_some());
    // An export keeps the list of losses, and the next adoption goes on with it.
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
            StartRepair::SetSurplusAside { log, surplus } => {
                let folder = root.join(log.id.to_string());
                inventory.unknown.extend(
                    surplus
                        .base_offsets()
                        .map(|base| folder.join(name(base, SegmentFileKind::Log))),
                );
            }
            StartRepair::TakeIn { folder, .. } | StartRepair::SetFolderAside { folder, .. } => {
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
/// If the node runs, and those of the disk.
pub fn accept<D: Disk>(disk: &D, root: &Path, topic: Option<&str>) -> Result<Vec<Loss>, OpenError> {
    let _lock = handover::lock(disk, root)?;
    let is_meant = |loss: &Loss| topic.is_none_or(|topic| topic == &*loss.id.topic);
    let (Inventory { losses: mut accepted, .. }, plan) = take_stock(disk, root)?;
    accepted.retain(|loss| is_meant(loss) && loss.is_awaited());
    let gaps: Vec<Loss> =
        accepted.iter().map(|loss| Loss { is_accepted: true, ..loss.clone() }).collect();
    // Every gap stays on record. Only a start can tell that one has ended: it replays the log, and lists files that are back.
    let recorded = manifest::read(disk, root)?.losses;
    let mut kept = recorded.clone();
    mark_accepted(&mut kept, &gaps);
    let listed: BTreeSet<_> = kept.iter().map(Loss::key).collect();
    kept.extend(gaps.into_iter().filter(|gap| !listed.contains(&gap.key())));
    if kept != recorded {
        refuse_open_end(disk, root, &accepted, &recorded)?;
        // The next start finds these losses on record, so it would not know that they are new.
        last_run::confess(disk, root)?;
        manifest::update(disk, root, |manifest| {
            manifest.losses = kept;
            if let Some(plan) = plan.filter(|plan| plan.findings.has_new_absent) {
                manifest.absent = plan.findings.absent;
            }
        })?;
    }
    Ok(accepted)
}

/// Accepts that the newest file of the write-ahead log is gone. Returns its path. An empty file takes its place, so the next start
/// goes on, and still knows that writes are lost.
///
/// # Errors
/// If the node runs, and those of the disk.
pub fn accept_lost_wal<D: Disk>(disk: &D, root: &Path) -> Result<Option<PathBuf>, OpenError> {
    let _lock = handover::lock(disk, root)?;
    let found = survey(disk, root, Uuid::ZERO)?;
    let Some(note) = found.lost_file().filter(|_| found.wal_damage.lacks_end) else {
        return Ok(None);
    };
    let path = note.path.with_extension("wal");
    disk.replace_file(&path, &[]).map_err(DiskError::at("write", &path))?;
    Ok(Some(path))
}

/// Only a start closes a gap at the end of a log. Without that, Apache Kafka would give these offsets to new records.
fn refuse_open_end<D: Disk>(
    disk: &D,
    root: &Path,
    losses: &[Loss],
    recorded: &[Loss],
) -> Result<(), OpenError> {
    let Some(exported) = handover::unused_export(disk, root)? else { return Ok(()) };
    let ends: BTreeSet<_> = exported.partitions.iter().map(|log| (&log.id, log.log_end)).collect();
    let known: BTreeSet<_> = recorded.iter().map(|loss| (&loss.id, loss.offsets.end)).collect();
    let mut gaps = losses.iter().map(|loss| (&loss.id, loss.offsets.end));
    let Some((id, _)) = gaps.find(|end| ends.contains(end) && !known.contains(end)) else {
        return Ok(());
    };
    let what = "its last files have gone since the export. Start the node, stop it, and accept the loss then";
    Err(OpenError::Foreign { path: root.join(id.to_string()), what: what.to_owned() })
}

/// Sets the metadata log aside with its snapshots, so that the next start begins an empty one. Then calls `renew`, while no
/// node can start. The partitions stay.
///
/// # Errors
/// If the node runs or the directory has no checkpoint, and those of the disk. The call may be repeated.
pub fn give_up_metadata<E: Env>(
    env: &E,
    root: &Path,
    reason: AsideReason,
    renew: impl FnOnce(&Path) -> io::Result<()>,
) -> Result<AsideLog, OpenError> {
    let disk = env.disk();
    let folder = root.join(METADATA_FOLDER);
    let _lock = handover::lock(disk, root)?;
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
    aside::shelve(disk, &folder, &note)?;
    let renewed = disk.create_dir_all(&folder).and_then(|()| renew(&folder));
    renewed.map_err(DiskError::at("write", &folder))?;
    disk.sync_dir(root).map_err(DiskError::at(SYNC, root))?;
    Ok(note.log)
}

/// The set-aside logs of a directory. The node may be running.
///
/// # Errors
/// Those of the disk.
pub fn aside_logs<D: Disk>(disk: &D, root: &Path) -> Result<Vec<AsideLog>, DiskError> {
    let entries = disk.read_dir(root).map_err(DiskError::at("list", root))?;
    Ok(aside::list(disk, root, &entries)?.into_iter().map(|note| note.log).collect())
}

/// Removes a set-aside log. The node may be running.
///
/// # Errors
/// Those of the disk.
pub fn drop_aside<E: Env>(env: &E, log: &AsideLog) -> Result<(), DiskError> {
    let disk = env.disk();
    let doomed = aside::doomed_path(env, log);
    disk.rename(&log.path, &doomed).map_err(DiskError::at("rename", &log.path))?;
    Ledger::default().note(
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

/// Gives a set-aside log the name of its partition again, so that the next start takes it in with its offsets.
///
/// # Errors
/// If the node runs or did not stop in order, if the partition has other records or another topic id here, and those of
/// the disk.
pub fn restore_aside<D: Disk>(disk: &D, log: &AsideLog) -> Result<(), OpenError> {
    let root = log.path.parent().unwrap_or(&log.path);
    let _lock = handover::lock(disk, root)?;
    let refuse =
        |what: &str| Err(OpenError::Foreign { path: log.path.clone(), what: what.to_owned() });
    if log.topic_id == Uuid::ONE {
        return refuse(
            "metadata that was given up cannot come back; the node copies it from the controllers",
        );
    }
    let found = survey(disk, root, Uuid::ZERO)?;
    // The end of an interrupted export or adoption would remove the folder's note.
    if manifest::read(disk, root)?.is_handing_over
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
    let is_taken_for_kafka = found.checkpoint.is_none() && is_outrun(disk, root, &files, log)?;
    if is_taken
        || is_taken_for_kafka
        || log.topic_id.is_zero()
        || files.iter().any(|(_, size)| *size > 0)
    {
        return refuse(TAKEN);
    }
    aside::read_note(disk, &log.path)?.map_or(Ok(()), |note| aside::finish(disk, &note))?;
    // The folder has no records.
    if_there(disk.remove_dir_all(&folder)).map_err(DiskError::at("remove", &folder))?;
    owner::write(disk, &log.path, FolderOwner { topic_id: log.topic_id, log: None })?;
    disk.rename(&log.path, &folder).map_err(DiskError::at("rename", &log.path))?;
    Ok(disk.sync_dir(root).map_err(DiskError::at(SYNC, root))?)
}

/// Checks that another directory of the node has no later log of the partition of `log`. A start would take the restored
/// folder for that log's, and apply its start.
///
/// # Errors
/// If it has one, and those of the disk.
pub fn check_unrivalled<D: Disk>(disk: &D, root: &Path, log: &AsideLog) -> Result<(), OpenError> {
    let name = dir_name::current(&log.topic, log.partition);
    let losses = manifest::read(disk, root)?.losses;
    // After an interrupted move by hand, the old log waits for these very records.
    let is_awaited = |one: &SurveyedLog| {
        let covers = |gap: &Range<i64>| {
            // A moved folder has lost its log start, and gets it back from the old log.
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
        || handover::log_start(disk, root, &name)? > 0
    {
        let hint = ". After an export, try again after `ottla storage stay`, a start and a stop";
        let what = [TAKEN, if found.checkpoint.is_none() { hint } else { "" }].concat();
        return Err(OpenError::Foreign { path: log.path.clone(), what });
    }
    Ok(())
}

/// Whether an exported log with these `files` has another topic id, or has deleted offsets of `log`. An adoption would
/// then drop the restored records.
fn is_outrun<D: Disk>(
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
    let start =
        start.max(handover::log_start(disk, root, &dir_name::current(&log.topic, log.partition))?);
    Ok(owner.is_some_and(|owner| owner.topic_id != log.topic_id) || start > log.offsets.start)
}

/// Calls `visit` for the batches of a set-aside log, except markers and the records of transactions that did not commit
/// in it. Ends early if `visit` returns false. The first batch may begin before the log's start. Returns the offsets
/// at which it has left out the records of a transaction, because a missing file may have aborted it.
///
/// # Errors
/// If a segment is damaged, and those of the disk.
pub fn read_aside<D: Disk>(
    disk: &D,
    log: &AsideLog,
    mut visit: impl FnMut(&BatchHeader, &Bytes) -> bool,
) -> Result<Vec<Range<i64>>, DiskError> {
    let mut producers = Producers::new();
    let mut committed = BTreeSet::new();
    let mut doubted = Vec::new();
    let bases: BTreeSet<i64> =
        aside::log_files(disk, &log.path)?.iter().map(|file| file.0).collect();
    let mut next = 0;
    let first_pass = each_batch(disk, &log.path, |header, batch| {
        // Compaction leaves holes between two files too, but a damaged or missing one may have aborted the open transactions.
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
    // Damage ends both passes at the same batch, and the second one reports it.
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
        let mut goes_on = true;
        let scanned = disk.open(&path, &OpenOptions::read_only()).and_then(|file| {
            let damage = scan(
                &FileView { file: &file, size: size.min(file.len()?) },
                0,
                |position, header, batch| {
                    goes_on = visit(header, batch);
                    if goes_on { Ok(()) } else { Err(crate::error::Corruption::new(position, "")) }
                },
            )?;
            damage
                .filter(|_| goes_on)
                .map_or(Ok(()), |damage| Err(io::Error::new(io::ErrorKind::InvalidData, damage)))
        });
        scanned.map_err(DiskError::at("read", &path))?;
        if !goes_on {
            break;
        }
    }
    Ok(())
}
