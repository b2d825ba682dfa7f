//! Reads the quorum's files at startup, and recovers from a damaged file if the other files have the same content.
//!
//! The log and the snapshots overlap, because the log is kept from the second-latest snapshot on. So the log can replace a damaged
//! snapshot, and the latest snapshot can replace damaged records below its end. Other damage is an error, after which the node may
//! fetch the metadata from its peers.

use std::io;
use std::path::Path;

use ottla_env::{Disk, Env};
use ottla_log::{INCOMPLETE_METADATA, read_small_file};
use ottla_protocol::records::{BatchError, batches};
use ottla_raft::opening::{LoggedVoters, with_incomplete_log};
use ottla_raft::{ElectionState, NodeId, OffsetAndEpoch, VoterSet, quorum_state, voter_sources};

use super::snapshot;
use crate::metadata_log::MetadataLog;
use crate::start_error::{RaftStartError, file_error};

/// Bytes to read at a time when the log is searched for sets of voters.
const READ_BYTES: usize = 1 << 20;

/// The text of `quorum-state`, and its content. `None` if the file is missing or damaged.
pub(super) fn read_election<E: Env>(
    env: &E,
    folder: &Path,
) -> Result<Option<(Vec<u8>, ElectionState)>, RaftStartError> {
    let path = folder.join(quorum_state::FILE);
    let read = read_small_file(env.disk(), &path, quorum_state::BYTES_MAX);
    let Some(text) = read.map_err(|error| RaftStartError::Disk(error.into()))? else {
        return Ok(None);
    };
    match quorum_state::parse(&text) {
        Ok(election) => Ok(Some((text, election))),
        Err(what) => {
            tracing::warn!(
                path = %path.display(), what,
                "replaces a damaged file. The node gives no vote in the epochs in which it may have voted; check the disk"
            );
            Ok(None)
        }
    }
}

/// Handles the marker file [`INCOMPLETE_METADATA`], which says that the log may have lost its last records: stores in the election
/// state that this node must not vote until it has caught up, and removes the file. `voters` are those of a static quorum.
pub(super) fn handle_incomplete_log<E: Env>(
    env: &E,
    folder: &Path,
    mut election: ElectionState,
    has_other_voters: bool,
    voters: Option<&[NodeId]>,
) -> Result<ElectionState, RaftStartError> {
    let mark = folder.join(INCOMPLETE_METADATA);
    if !env.disk().try_exists(&mark).map_err(|error| file_error(&mark, &error))? {
        return Ok(election);
    }
    if has_other_voters {
        election = with_incomplete_log(election);
        let path = folder.join(quorum_state::FILE);
        let text = quorum_state::format(&election, voters);
        env.disk()
            .replace_file(&path, text.as_bytes())
            .map_err(|error| file_error(&path, &error))?;
    }
    remove_mark(env.disk(), folder).map_err(|error| file_error(folder, &error))?;
    Ok(election)
}

pub(crate) fn remove_mark<D: Disk>(disk: &D, folder: &Path) -> io::Result<()> {
    match disk.remove_file(&folder.join(INCOMPLETE_METADATA)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| disk.sync_dir(folder)),
    }
}

/// Reads the voter sets from the latest intact snapshot and the log. Removes damaged snapshots from `snapshots`.
pub(super) async fn read_voters<E: Env>(
    env: &E,
    log: &MetadataLog<E>,
    folder: &Path,
    snapshots: &mut Vec<OffsetAndEpoch>,
) -> Result<LoggedVoters, RaftStartError> {
    let log_start = log.partition.offsets().local_log_start_offset.get();
    let mut replaced = Vec::new();
    let first = loop {
        let before = snapshots.iter().rev().nth(1).map_or(0, |before| before.offset);
        match snapshot::voters(env, folder, snapshots.last().copied()) {
            Err(RaftStartError::File { path, what })
                if !snapshots.is_empty() && log_start <= before =>
            {
                snapshots.pop();
                replaced.push((path, what));
            }
            first => break first?,
        }
    };
    let snapshot_end = snapshots.last().map_or(0, |latest| latest.offset);
    let logged = match voters_in(env, log, first.clone(), log_start).await {
        Err(error) if error.is_damage() && log_start < snapshot_end => {
            let logged = voters_in(env, log, first, snapshot_end).await?;
            tracing::warn!(
                snapshot_end,
                "a snapshot replaces damaged records of the metadata log; check the disk"
            );
            log.partition.advance_high_watermark(snapshot_end);
            log.partition.delete_records_before(snapshot_end)?;
            snapshots.retain(|at| at.offset >= snapshot_end);
            logged
        }
        logged => logged?,
    };
    // The damaged snapshots are deleted only now that the log has proven to have all of their content.
    for (path, what) in replaced {
        tracing::warn!(path = %path.display(), what, "the metadata log replaces a snapshot; check the disk");
        env.disk().remove_file(&path).map_err(|error| file_error(&path, &error))?;
    }
    Ok(logged)
}

/// Reads the voters from the log. `first` is the set in the latest snapshot. The search begins at `from`.
async fn voters_in<E: Env>(
    env: &E,
    log: &MetadataLog<E>,
    first: Option<(i64, VoterSet)>,
    mut from: i64,
) -> Result<LoggedVoters, RaftStartError> {
    let offsets = log.partition.offsets();
    let after = first.as_ref().map_or(i64::MIN, |(offset, _)| *offset);
    let mut sets = Vec::from_iter(first);
    let mut elected_by = None;
    while from < offsets.log_end {
        let read = log.read(env, from, READ_BYTES, offsets.log_end).await;
        let chunk = read.map_err(RaftStartError::Read)?;
        let before = from;
        for batch in batches(&chunk) {
            let damaged = |error| RaftStartError::Batch { offset: before, error };
            let (header, batch) = batch.map_err(damaged)?;
            let set = voter_sources::of_batch(&header, &batch).map_err(damaged)?;
            sets.extend(set.filter(|(offset, _)| *offset > after));
            elected_by =
                voter_sources::of_election(&header, &batch).map_err(damaged)?.or(elected_by);
            from = header.next_offset();
        }
        if from <= before {
            let error = BatchError::Truncated { needed: 1, remaining: 0 };
            return Err(RaftStartError::Batch { offset: from, error });
        }
    }
    Ok(LoggedVoters { sets, elected_by })
}
