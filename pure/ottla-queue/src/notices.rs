//! Notices: events of a share partition that an operator should know of, collected for the node's log. Also names the limits that a
//! share partition may reach.

use crate::dead_letters::DeadLetterCause;

/// A number of records to which the same event has happened since the last notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueNotice {
    pub kind: NoticeKind,
    pub records: u64,
    /// The offset of the first of these records.
    pub offset: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoticeKind {
    GivenUp(DeadLetterCause),
    /// The records fell below the log start offset before they were finished.
    Removed,
    /// A header with an expiry time cannot be parsed.
    Unreadable,
    /// The records wait for a due time that is unreadable, or beyond the topic's retention.
    Unschedulable,
}

/// The limit that makes delayed or blocked records hold up the delivery of other records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueueLimit {
    /// The share coordinator cannot store more offset ranges.
    StoredRanges,
    /// The partition or the node cannot keep more offset ranges and keys in memory.
    Memory,
    /// Too many records wait for an older record with the same key.
    Keys,
}

/// The first notice is logged at once. Later events are collected for this long, and then logged together.
const PAUSE_MS: i64 = 5000;

#[derive(Debug, Default)]
pub(crate) struct PendingNotices {
    /// The notices that have not been logged yet, at most one of each kind.
    notices: Vec<QueueNotice>,
    quiet_until_ms: i64,
}

impl PendingNotices {
    pub(crate) fn post(&mut self, kind: NoticeKind, offset: i64, records: u64) {
        match self.notices.iter_mut().find(|notice| notice.kind == kind) {
            Some(notice) => notice.records += records,
            None if records > 0 => self.notices.push(QueueNotice { kind, records, offset }),
            None => {}
        }
    }

    pub(crate) fn due_ms(&self) -> Option<i64> {
        (!self.notices.is_empty()).then_some(self.quiet_until_ms)
    }

    pub(crate) fn take(&mut self, now_ms: i64, is_last: bool) -> Vec<QueueNotice> {
        if !self.due_ms().is_some_and(|due_ms| is_last || due_ms <= now_ms) {
            return Vec::new();
        }
        self.quiet_until_ms = now_ms + PAUSE_MS;
        std::mem::take(&mut self.notices)
    }
}
