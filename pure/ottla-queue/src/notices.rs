//! Events that a person must hear of, collected for the node's log, and the limits that a queue may reach.

use crate::dead_letters::DeathCause;

/// Records to which the same happened since the last notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueueNotice {
    pub kind: NoticeKind,
    pub records: u64,
    /// The offset of the first of them.
    pub offset: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoticeKind {
    GivenUp(DeathCause),
    /// The log start passed them before they were finished.
    Removed,
    /// A header with a time cannot be read.
    Unreadable,
    /// Their delay was shortened to fit the topic's retention.
    Shortened,
}

/// The reason why waiting records hold up others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueueLimit {
    /// The share coordinator stores no more ranges.
    StoredRanges,
    /// The partition or the node keeps no more ranges and keys in memory.
    Memory,
    /// Too many records wait for their keys.
    Keys,
}

/// The first notice is due at once. Later ones are summed up for this time.
const PAUSE_MS: i64 = 5000;

#[derive(Debug, Default)]
pub(crate) struct NoticeBoard {
    /// One of each kind at most.
    notices: Vec<QueueNotice>,
    quiet_until_ms: i64,
}

impl NoticeBoard {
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
