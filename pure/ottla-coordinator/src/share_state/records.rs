//! Encodes and decodes the records of `__share_group_state`, as Kafka 4 writes them. A snapshot has the whole state of
//! a key, and each update after it is merged into that.
//!
//! A state that is too large for one record is written in parts: a snapshot with the first ranges, and updates with the rest.
//! Tagged fields on the first and the last part let Ottla keep the earlier state until it has replayed all parts (ADR 45).

use std::fmt;

use ottla_protocol::messages::{
    ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue,
};
use ottla_protocol::private_fields::{GivenUp, JobStamp, RemovedUnread, SnapshotPart};
use ottla_protocol::{Decoder, RawTaggedField, Str, Uuid};

use super::progress::{RECORD_RANGES_MAX, ShareProgress, StateRange, batches_of, ranges_of};
use crate::group::records::{decode_body, decode_value, encode, removed_if_any};
use crate::record::{CoordinatorRecord, GroupRecordError};

const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;

/// One partition as one share group reads it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShareStateKey {
    pub group: Str,
    pub topic_id: Uuid,
    pub partition: i32,
}

/// The state of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredShare {
    /// Rises with each snapshot.
    pub snapshot_epoch: i32,
    /// Set by the group's coordinator. It fences the writes from before a change of the start offset.
    pub state_epoch: i32,
    /// Epoch of the last leader that has read the state. It fences earlier leaders.
    pub leader_epoch: i32,
    /// Identifies the group coordinator's job that set the start offset. It fences earlier jobs.
    pub stamp: Option<JobStamp>,
    pub progress: ShareProgress,
    /// Set only in the result of a read. True if the share coordinator that responded can store only as many ranges as fit into one
    /// record, as Apache Kafka's does.
    pub is_narrow: bool,
    /// Set only in the result of a summary, if the records at the start offset are finished. A leader's write has the start offset
    /// from before its own changes, so this is usual.
    pub first_unfinished: Option<i64>,
}

pub(super) enum ShareStateRecord {
    Snapshot(StoredShare),
    /// A snapshot with only the first ranges.
    FirstPart(StoredShare),
    /// An update, which has no state epoch.
    Update(StoredShare),
    /// The update that completes a snapshot.
    LastPart(StoredShare),
    Removed,
}

impl ShareStateKey {
    /// Reads the key of FindCoordinator. A group id may have colons, so the text is split from its end.
    pub fn parse(text: &str) -> Option<Self> {
        let (rest, partition) = text.rsplit_once(':')?;
        let (group, topic_id) = rest.rsplit_once(':')?;
        let topic_id = topic_id.parse().ok()?;
        let partition = partition.parse().ok()?;
        (!group.trim().is_empty()).then(|| Self {
            group: Str::copy_from(group),
            topic_id,
            partition,
        })
    }
}

/// The text whose hash chooses the shard.
impl fmt::Display for ShareStateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.group, self.topic_id, self.partition)
    }
}

/// The state that a summary reports for a key without stored state.
impl Default for StoredShare {
    fn default() -> Self {
        Self {
            snapshot_epoch: 0,
            state_epoch: 0,
            leader_epoch: 0,
            stamp: None,
            progress: ShareProgress::at(-1),
            is_narrow: false,
            first_unfinished: None,
        }
    }
}

pub(super) fn decode(
    record: &CoordinatorRecord,
) -> Result<(ShareStateKey, ShareStateRecord), GroupRecordError> {
    let mut key = Decoder::new(record.key.clone());
    let kind = key.i16("type").map_err(|_| GroupRecordError::NoKey)?;
    if kind != SNAPSHOT && kind != UPDATE {
        return Err(GroupRecordError::UnknownType(kind));
    }
    // The keys of snapshots and of updates have the same fields, so one type decodes both.
    let key: ShareSnapshotKey = decode_body("ShareSnapshotKey", &mut key, 0)?;
    let key =
        ShareStateKey { group: key.group_id, topic_id: key.topic_id, partition: key.partition };
    macro_rules! stored {
        ($value:ident, $state_epoch:expr) => {
            StoredShare {
                snapshot_epoch: $value.snapshot_epoch,
                state_epoch: $state_epoch,
                leader_epoch: $value.leader_epoch,
                stamp: JobStamp::among(&$value.unknown_tagged_fields),
                progress: ShareProgress {
                    start_offset: $value.start_offset,
                    complete_count: $value.delivery_complete_count,
                    given_up: GivenUp::among(&$value.unknown_tagged_fields).unwrap_or(0),
                    removed_unread: RemovedUnread::among(&$value.unknown_tagged_fields)
                        .unwrap_or(0),
                    ranges: ranges_of!($value.state_batches),
                },
                is_narrow: false,
                first_unfinished: None,
            }
        };
    }
    let decoded = match &record.value {
        None if kind == SNAPSHOT => ShareStateRecord::Removed,
        None => {
            let reason = "an update has no value".to_owned();
            return Err(GroupRecordError::Malformed { kind: "ShareUpdateValue", reason });
        }
        Some(value) if kind == SNAPSHOT => {
            let value: ShareSnapshotValue = decode_value("ShareSnapshotValue", value)?;
            let stored = stored!(value, value.state_epoch);
            match SnapshotPart::is_among(&value.unknown_tagged_fields) {
                true => ShareStateRecord::FirstPart(stored),
                false => ShareStateRecord::Snapshot(stored),
            }
        }
        Some(value) => {
            let value: ShareUpdateValue = decode_value("ShareUpdateValue", value)?;
            match SnapshotPart::is_among(&value.unknown_tagged_fields) {
                true => ShareStateRecord::LastPart(stored!(value, 0)),
                false => ShareStateRecord::Update(stored!(value, 0)),
            }
        }
    };
    Ok((key, decoded))
}

/// The records of a snapshot. There is one, unless the ranges do not fit.
pub(super) fn snapshot(
    key: &ShareStateKey,
    stored: &StoredShare,
    wall_ms: i64,
) -> Vec<CoordinatorRecord> {
    let mut parts = stored.progress.ranges.chunks(RECORD_RANGES_MAX);
    let first = parts.next().unwrap_or_default();
    let fields = [
        stored.stamp.as_ref().map(JobStamp::field),
        given_up_if_any(stored.progress.given_up),
        (parts.len() > 0).then(SnapshotPart::field),
        removed_if_any(stored.progress.removed_unread),
    ];
    let value = ShareSnapshotValue {
        snapshot_epoch: stored.snapshot_epoch,
        state_epoch: stored.state_epoch,
        leader_epoch: stored.leader_epoch,
        start_offset: stored.progress.start_offset,
        delivery_complete_count: stored.progress.complete_count,
        create_timestamp: wall_ms,
        write_timestamp: wall_ms,
        state_batches: batches_of!(share_snapshot_value, first),
        unknown_tagged_fields: fields.into_iter().flatten().collect(),
    };
    let mut records =
        vec![CoordinatorRecord { value: Some(encode(0, &value, 0)), ..tombstone(key) }];
    while let Some(ranges) = parts.next() {
        records.push(update_with(
            key,
            stored,
            ranges,
            (parts.len() == 0).then(SnapshotPart::field),
        ));
    }
    records
}

/// The update record for a write whose result is `merged`. It has the merged start offset and count, and not those of the write,
/// because Kafka before 4.4 replays these values without comparing them with the stored ones.
pub(super) fn update(
    key: &ShareStateKey,
    merged: &StoredShare,
    write: &ShareProgress,
) -> CoordinatorRecord {
    update_with(key, merged, &write.normalized().ranges, count_fields(write))
}

fn update_with(
    key: &ShareStateKey,
    merged: &StoredShare,
    ranges: &[StateRange],
    fields: impl IntoIterator<Item = RawTaggedField>,
) -> CoordinatorRecord {
    let value = ShareUpdateValue {
        snapshot_epoch: merged.snapshot_epoch,
        leader_epoch: merged.leader_epoch,
        start_offset: merged.progress.start_offset,
        delivery_complete_count: merged.progress.complete_count,
        state_batches: batches_of!(share_update_value, ranges),
        unknown_tagged_fields: fields.into_iter().collect(),
    };
    let ShareStateKey { group: group_id, topic_id, partition } = key.clone();
    let key = ShareUpdateKey { group_id, topic_id, partition };
    CoordinatorRecord { key: encode(UPDATE, &key, 0), value: Some(encode(0, &value, 0)) }
}

pub(super) fn tombstone(key: &ShareStateKey) -> CoordinatorRecord {
    let ShareStateKey { group: group_id, topic_id, partition } = key.clone();
    let key = ShareSnapshotKey { group_id, topic_id, partition };
    CoordinatorRecord { key: encode(SNAPSHOT, &key, 0), value: None }
}

/// The tagged fields for those of Ottla's own counts that are not 0.
pub(super) fn count_fields(progress: &ShareProgress) -> impl Iterator<Item = RawTaggedField> {
    given_up_if_any(progress.given_up).into_iter().chain(removed_if_any(progress.removed_unread))
}

fn given_up_if_any(records: u64) -> Option<RawTaggedField> {
    (records > 0).then(|| GivenUp::field(records))
}
