//! The id of one delivery of a job, which is a record that was acquired from a share group. The id is no secret and grants nothing,
//! because the leader checks the caller's permissions.

use std::fmt;
use std::str::FromStr;

use ottla_protocol::Uuid;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct JobId {
    pub(super) topic_id: Uuid,
    pub(super) partition: i32,
    pub(super) offset: i64,
    pub(super) delivery: i16,
    /// The number of the lease under which the leader holds the record's acquisition lock.
    pub(super) lease: u32,
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let JobId { topic_id, partition, offset, delivery, lease } = self;
        write!(f, "{topic_id}.{partition}.{offset}.{delivery}.{lease}")
    }
}

impl FromStr for JobId {
    type Err = ();

    fn from_str(text: &str) -> Result<JobId, ()> {
        fn next<T: FromStr>(parts: &mut std::str::Split<'_, char>) -> Result<T, ()> {
            parts.next().ok_or(())?.parse().map_err(drop)
        }
        let parts = &mut text.split('.');
        let id = JobId {
            topic_id: next(parts)?,
            partition: next(parts)?,
            offset: next(parts)?,
            delivery: next(parts)?,
            lease: next(parts)?,
        };
        let is_valid =
            parts.next().is_none() && id.partition >= 0 && (0..i64::MAX).contains(&id.offset);
        is_valid.then_some(id).ok_or(())
    }
}
