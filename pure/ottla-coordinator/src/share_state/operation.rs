//! The five operations on the state of one share partition (initialize, read, write, delete, summarize), and how each is decided.
//!
//! A job is one round of initializations and deletions that a group coordinator runs for a share group. Its stamp is the position
//! in `__consumer_offsets` at which it began, so stamps tell which of two jobs is the later one.

use std::cmp::Ordering;

use ottla_metadata::controller::Refusal;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::ErrorCode;
use ottla_protocol::private_fields::JobStamp;

use super::progress::{RECORD_RANGES_MAX, STATE_RANGES_MAX, ShareProgress};
use super::records::{ShareStateKey, StoredShare};
use super::tree::RangeTree;

/// The leader epoch of a state that no partition leader has read yet. ReadShareGroupStateSummary shows it as 0, as in Kafka.
const UNREAD: i32 = -1;

/// One partition of a request to the share coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StateOperation {
    /// Replaces the state. If `is_once` is set, the sender never uses a state epoch for two different start offsets. A second
    /// request with the same epoch is then a delayed duplicate, and must not undo the progress since the first, unless its stamp is
    /// newer.
    Initialize { state_epoch: i32, start_offset: i64, is_once: bool, stamp: Option<JobStamp> },
    /// Returns the whole state, and fences earlier leaders.
    Read { leader_epoch: i32 },
    /// Merges a leader's progress into the state. `follows_read` says that the sender has read the state before. If the stored
    /// state has never been read, it must then belong to a new group of the same name, whose epochs started again, so the write is
    /// fenced.
    Write { state_epoch: i32, leader_epoch: i32, progress: ShareProgress, follows_read: bool },
    /// Removes the state, unless it was created by the same job of the group coordinator or by a later one, according to the stamp.
    Delete { stamp: Option<JobStamp> },
    /// Returns the state without its ranges.
    Summarize,
}

pub type StateRequest = (ShareStateKey, StateOperation);

/// The result of one operation. Only `Read` and `Summarize` return the stored state; the other operations return a default value.
pub type StateAnswer = Result<StoredShare, Refusal>;

/// The effect of an operation on a key's state.
pub(super) enum StateChange {
    Nothing,
    Replaced(StoredShare),
    /// The merged state without its ranges, and the write that led to it.
    Merged(StoredShare, ShareProgress),
    Removed,
}

/// Decides on one operation. `stored` is the key's present state, whose ranges are in `ranges`.
pub(super) fn decide(
    image: &MetadataImage,
    key: &ShareStateKey,
    stored: Option<&StoredShare>,
    ranges: &RangeTree,
    operation: StateOperation,
) -> Result<(StoredShare, StateChange), Refusal> {
    check(key, stored, &operation)?;
    if image.topics.partition(key.topic_id, key.partition).is_none() {
        return Err(Refusal::new(
            ErrorCode::UnknownTopicOrPartition,
            "The partition does not exist.",
        ));
    }
    let order = check_stamp(stored, &operation)?;
    let done = |change| Ok((StoredShare::default(), change));
    match (operation, stored) {
        (
            StateOperation::Initialize { state_epoch, is_once: true, start_offset, stamp },
            Some(stored),
        ) if state_epoch == stored.state_epoch && order != Some(Ordering::Greater) => {
            // The stamps cannot be compared, as when `__consumer_offsets` was recreated. A reset of the start offset may then be a
            // new request and not a duplicate, so fence it: its sender retries.
            let may_be_new = order.is_none() && stamp.is_some() && start_offset >= 0;
            if may_be_new { Err(replaced()) } else { done(StateChange::Nothing) }
        }
        (StateOperation::Initialize { state_epoch, start_offset, stamp, .. }, _) => {
            done(StateChange::Replaced(StoredShare {
                snapshot_epoch: stored.map_or(0, |stored| stored.snapshot_epoch.wrapping_add(1)),
                state_epoch,
                leader_epoch: stored.map_or(UNREAD, |stored| stored.leader_epoch),
                stamp,
                progress: ShareProgress::at(start_offset),
                is_narrow: false,
                first_unfinished: None,
            }))
        }
        (_, None) => done(StateChange::Nothing),
        // A job deletes before it initializes, so a deletion by the job that created this state is a delayed duplicate.
        (StateOperation::Delete { .. }, _) if order == Some(Ordering::Equal) => {
            done(StateChange::Nothing)
        }
        (StateOperation::Delete { .. }, Some(_)) => done(StateChange::Removed),
        (StateOperation::Summarize, Some(stored)) => {
            let leader_epoch = stored.leader_epoch.max(0);
            let start = stored.progress.start_offset;
            let first_unfinished =
                Some(ranges.first_unfinished(start)).filter(|first| *first > start);
            Ok((
                StoredShare { leader_epoch, first_unfinished, ..stored.clone() },
                StateChange::Nothing,
            ))
        }
        (StateOperation::Read { leader_epoch }, Some(stored)) => {
            let read = StoredShare { leader_epoch, ..stored.clone() };
            let change = match leader_epoch == stored.leader_epoch {
                true => StateChange::Nothing,
                false => StateChange::Merged(read.clone(), ShareProgress::at(-1)),
            };
            let progress = ShareProgress { ranges: ranges.to_vec(), ..read.progress };
            Ok((StoredShare { progress, ..read }, change))
        }
        (StateOperation::Write { progress, .. }, Some(stored)) => {
            let mut merged = stored.clone();
            merged.progress.merge_numbers(&progress);
            check_room(ranges, merged.progress.start_offset, &progress)?;
            done(StateChange::Merged(merged, progress))
        }
    }
}

fn check_room(ranges: &RangeTree, start: i64, write: &ShareProgress) -> Result<(), Refusal> {
    let overflows = || {
        let mut merged = ranges.clone();
        merged.merge(start, &write.ranges);
        merged.len() > STATE_RANGES_MAX
    };
    // Each range of a write adds at most two ranges to the state, so the exact count is needed only near the limit.
    if write.ranges.len() > RECORD_RANGES_MAX
        || ranges.len() + 2 * write.ranges.len() > STATE_RANGES_MAX && overflows()
    {
        let message = format!(
            "A write may have at most {RECORD_RANGES_MAX} ranges, and a partition's state {STATE_RANGES_MAX}."
        );
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}

/// Rejects an operation with a negative partition or epoch, or with an outdated epoch, and a read or write of a state that does not
/// exist. The checks are in the same order as Kafka's.
fn check(
    key: &ShareStateKey,
    stored: Option<&StoredShare>,
    operation: &StateOperation,
) -> Result<(), Refusal> {
    let (state_epoch, leader_epoch) = match *operation {
        StateOperation::Initialize { state_epoch, .. } => (Some(state_epoch), None),
        StateOperation::Read { leader_epoch } => (None, Some(leader_epoch)),
        StateOperation::Write { state_epoch, leader_epoch, .. } => {
            (Some(state_epoch), Some(leader_epoch))
        }
        StateOperation::Delete { .. } | StateOperation::Summarize => (None, None),
    };
    let invalid = |message| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    if [Some(key.partition), state_epoch, leader_epoch].into_iter().flatten().any(i32::is_negative)
    {
        return invalid("A partition or an epoch is negative.");
    }
    let Some(stored) = stored else {
        return leader_epoch
            .map_or(Ok(()), |_| invalid("The share group has no state for this partition."));
    };
    if leader_epoch.is_some_and(|epoch| epoch < stored.leader_epoch) {
        return Err(Refusal::new(
            ErrorCode::FencedLeaderEpoch,
            "The partition has a newer leader.",
        ));
    }
    let is_for_deleted = stored.leader_epoch == UNREAD
        && matches!(operation, StateOperation::Write { follows_read: true, .. });
    if is_for_deleted || state_epoch.is_some_and(|epoch| epoch < stored.state_epoch) {
        return Err(replaced());
    }
    Ok(())
}

/// Rejects an operation whose stamp is older than that of the stored state. Returns how the two stamps compare, if they can be
/// compared.
fn check_stamp(
    stored: Option<&StoredShare>,
    operation: &StateOperation,
) -> Result<Option<Ordering>, Refusal> {
    let (StateOperation::Initialize { stamp, .. } | StateOperation::Delete { stamp }) = *operation
    else {
        return Ok(None);
    };
    match JobStamp::compare(stamp, stored.and_then(|stored| stored.stamp)) {
        Some(Ordering::Less) => Err(replaced()),
        order => Ok(order),
    }
}

fn replaced() -> Refusal {
    Refusal::new(ErrorCode::FencedStateEpoch, "The group's coordinator has replaced the state.")
}
