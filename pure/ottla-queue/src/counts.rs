//! Numbers of records by state, for people. They travel in a tagged field of DescribeGroups, which Apache Kafka ignores.
//! A node sends the field only if the request has it.

use bytes::{Buf, BufMut};
use ottla_protocol::{RawTaggedField, Uuid};

/// Far above the tags that Kafka gives out.
const TAG: u32 = 10_001;

/// The records of one partition of a share group, as its leader sees them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueueCounts {
    pub group: String,
    pub topic_id: Uuid,
    pub partition: i32,
    /// The first unfinished offset.
    pub start_offset: i64,
    /// Records that workers hold.
    pub held: u64,
    /// Records whose time has not come, as far as the leader has read.
    pub delayed: u64,
    /// Records that wait for their next delivery.
    pub backing_off: u64,
    /// Records that wait for an older record of their key.
    pub blocked: u64,
    /// Unfinished records with a failed delivery.
    pub retried: u64,
    /// Records that were given up since the group's start offset was set.
    pub dead: u64,
    /// Records whose dead letter is not written yet.
    pub dead_unwritten: u64,
}

impl QueueCounts {
    /// Records that no worker can get yet.
    pub fn waiting(&self) -> u64 {
        self.delayed + self.backing_off + self.blocked
    }

    /// The field with these counts. A request has one without any. A change of its layout needs a new tag.
    pub fn field(counts: &[QueueCounts]) -> RawTaggedField {
        let mut data = Vec::new();
        for one in counts {
            data.put_u32(one.group.len() as u32);
            data.put_slice(one.group.as_bytes());
            data.put_slice(&one.topic_id.0);
            data.put_i32(one.partition);
            data.put_i64(one.start_offset);
            let QueueCounts { held, delayed, backing_off, blocked, retried, dead, .. } = *one;
            for number in [held, delayed, backing_off, blocked, retried, dead, one.dead_unwritten] {
                data.put_u64(number);
            }
        }
        RawTaggedField { tag: TAG, data: data.into() }
    }

    /// The counts among the tagged fields of a message. `None` without the field, or if it cannot be read.
    pub fn among(fields: &[RawTaggedField]) -> Option<Vec<QueueCounts>> {
        let mut rest = &fields.iter().find(|field| field.tag == TAG)?.data[..];
        let mut counts = Vec::new();
        while !rest.is_empty() {
            counts.push(Self::read(&mut rest)?);
        }
        Some(counts)
    }

    fn read(rest: &mut &[u8]) -> Option<QueueCounts> {
        let length = rest.try_get_u32().ok()? as usize;
        let group = String::from_utf8_lossy(rest.split_off(..length)?).into_owned();
        let topic_id = Uuid(rest.try_get_u128().ok()?.to_be_bytes());
        let (partition, start_offset) = (rest.try_get_i32().ok()?, rest.try_get_i64().ok()?);
        let mut number = || rest.try_get_u64().ok();
        Some(QueueCounts {
            group,
            topic_id,
            partition,
            start_offset,
            held: number()?,
            delayed: number()?,
            backing_off: number()?,
            blocked: number()?,
            retried: number()?,
            dead: number()?,
            dead_unwritten: number()?,
        })
    }
}

/// Records by the event that happened to them, for the metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueTotals {
    pub delivered: u64,
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub renewed: u64,
    /// Their lock ended without an acknowledgement.
    pub timed_out: u64,
    /// They were rejected, reached the delivery limit, or outlived their time to live.
    pub dead: u64,
    /// The log start passed them before they were finished.
    pub removed: u64,
    /// A header with a time cannot be read.
    pub unreadable: u64,
    /// Their delay was shortened to fit the topic's retention.
    pub shortened: u64,
}

impl std::ops::AddAssign for QueueTotals {
    fn add_assign(&mut self, more: Self) {
        self.delivered += more.delivered;
        self.accepted += more.accepted;
        self.released += more.released;
        self.rejected += more.rejected;
        self.renewed += more.renewed;
        self.timed_out += more.timed_out;
        self.dead += more.dead;
        self.removed += more.removed;
        self.unreadable += more.unreadable;
        self.shortened += more.shortened;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_survive_their_field_and_a_cut_field_is_none() {
        let one = QueueCounts {
            group: "a:b\n".into(),
            topic_id: Uuid([7; 16]),
            partition: 1,
            start_offset: 2,
            held: 3,
            delayed: 4,
            backing_off: 5,
            blocked: 6,
            retried: 7,
            dead: 8,
            dead_unwritten: 9,
        };
        let counts = vec![one, QueueCounts::default()];
        let mut field = QueueCounts::field(&counts);
        assert_eq!(QueueCounts::among(std::slice::from_ref(&field)), Some(counts));
        field.data.truncate(field.data.len() - 1);
        assert_eq!(QueueCounts::among(&[field]), None);
        assert_eq!(QueueCounts::among(&[]), None);
    }
}
