//! Orders the jobs that create and delete a group's state. Epochs cannot: they begin anew when a group is created again.

use std::cmp::Ordering;

use bytes::{Buf, BufMut};
use ottla_protocol::{RawTaggedField, Uuid};

/// Tag of Ottla's addition to a partition of a request, or to a snapshot. Kafka skips it.
pub(super) const ADDITION_TAG: u32 = 10_000;

/// The end of the group's partition of `__consumer_offsets` when a job began.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JobStamp {
    pub topic_id: Uuid,
    pub leader_epoch: i32,
    pub offset: i64,
}

impl JobStamp {
    /// `None` if one is unknown, or if they are of different logs.
    pub(super) fn compare(one: Option<Self>, other: Option<Self>) -> Option<Ordering> {
        let (one, other) = one.zip(other).filter(|(one, other)| one.topic_id == other.topic_id)?;
        Some((one.leader_epoch, one.offset).cmp(&(other.leader_epoch, other.offset)))
    }

    pub(super) fn field(self) -> RawTaggedField {
        let mut data = self.topic_id.0.to_vec();
        data.put_i32(self.leader_epoch);
        data.put_i64(self.offset);
        RawTaggedField { tag: ADDITION_TAG, data: data.into() }
    }

    /// The stamp among the tagged fields of a message. Kafka and earlier releases send none.
    pub(super) fn among(fields: &[RawTaggedField]) -> Option<Self> {
        let mut rest = &fields.iter().find(|field| field.tag == ADDITION_TAG)?.data[..];
        let topic_id = Uuid(rest.try_get_u128().ok()?.to_be_bytes());
        let (leader_epoch, offset) = (rest.try_get_i32().ok()?, rest.try_get_i64().ok()?);
        Some(Self { topic_id, leader_epoch, offset })
    }
}
