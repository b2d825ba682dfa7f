//! A record that a member holds, and the ways to acknowledge it.

use std::ops::Deref;

use ottla_env::MonoTime;
use ottla_protocol::Uuid;

use crate::consumer::ConsumedRecord;
use crate::error::Result;
use crate::topic_partition::TopicPartition;

/// A record that is locked for this member. It has the fields of a [`ConsumedRecord`].
///
/// Accepting, releasing or rejecting uses it up, so it cannot be acknowledged twice. A record that is dropped is delivered
/// again when its lock expires.
#[derive(Debug)]
#[must_use = "accept, release or reject the record"]
pub struct LockedRecord {
    pub(super) record: ConsumedRecord,
    pub(super) delivery_count: i16,
    pub(super) origin: LockOrigin,
}

impl LockedRecord {
    /// The number of times that the record has been delivered, starting at 1. A leader change may lower it.
    pub fn delivery_count(&self) -> i16 {
        self.delivery_count
    }

    /// The id of the record's topic. A topic that is deleted and created again has another one.
    pub fn topic_id(&self) -> Uuid {
        self.origin.partition.0
    }
}

impl Deref for LockedRecord {
    type Target = ConsumedRecord;

    fn deref(&self) -> &ConsumedRecord {
        &self.record
    }
}

/// The kind of an acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[repr(i8)]
pub enum ShareAck {
    /// The record was processed, and is not delivered again.
    Accept = 1,
    /// The record is given back for another delivery, unless it has reached the group's delivery limit.
    Release = 2,
    /// The record cannot be processed, and is not delivered again.
    Reject = 3,
    /// The member is still working on the record, so its lock starts again (KIP-1222).
    Renew = 4,
}

/// The leader's response to the acknowledgement of one record.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct AckOutcome {
    /// The partition of the record.
    pub partition: TopicPartition,
    /// The record's offset in its partition.
    pub offset: i64,
    /// The acknowledgement that was sent.
    pub ack: ShareAck,
    /// `Ok` if the leader has stored the acknowledgement, or the group had finished the record already. After an error
    /// the acknowledgement may have counted or not.
    pub result: Result<()>,
}

/// A topic's id and a partition's number.
pub(super) type SharePartitionId = (Uuid, i32);

/// Identifies the lock on a record: the leader, the share session and the fetch that acquired it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LockOrigin {
    pub(super) broker: i32,
    pub(super) session: u64,
    pub(super) partition: SharePartitionId,
    /// Records with the same number were locked together, so they expire together.
    pub(super) lock: u64,
    /// The approximate time at which the lock expires unless it is renewed.
    pub(super) until: MonoTime,
}
