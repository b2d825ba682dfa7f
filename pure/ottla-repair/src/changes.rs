//! Summarizes what the write-ahead log's entries after the checkpoint do to the segments of one log.
//!
//! The *checkpoint* is the file with the state of all logs of a data directory. A *direct append* writes records straight to their
//! segment, and the write-ahead log only gets a reference to them.

use ottla_format::checkpoint::{CopyState, PartitionRecord, decode_name};
use ottla_format::id::TopicIdPartition;
use ottla_format::wal::entry::{EntryKind, OPEN_END, WalEntry};
use ottla_protocol::records::batches;

/// A partition's records that were appended directly to its segments since the checkpoint. The write-ahead log only refers to them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DirectAppends {
    /// The segments have all records below this offset.
    pub end: i64,
    /// The WAL entries refer to the records below this offset. Later ones were only found in the segments, and may never have been
    /// synced there. An open-ended entry (`flush=none`) promises no sync, so it counts for none of its records.
    pub referenced_end: i64,
    /// If `end` comes from a truncation, the batches that the truncation kept must extend at least to this offset. Otherwise it is
    /// 0.
    pub reached: i64,
    /// The segments may also have later records without a WAL entry (`flush=none`). `end` is then only an upper bound.
    pub is_open: bool,
    /// A later WAL entry deletes the partition. Its folder may belong to a new partition with the same name.
    pub is_deleted: bool,
    /// Records below this offset are deleted, so their absence is no loss.
    pub start: i64,
    /// The segments may have records below `end` for which the write-ahead log has no entry.
    pub has_unlogged: bool,
}

/// Changes of a partition's segments by entries after the checkpoint.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SegmentChanges {
    /// The partition, if the log was created after the checkpoint.
    pub created: Option<TopicIdPartition>,
    /// The checkpoint covers the partition's entries up to this position.
    pub(crate) applied_lsn: u64,
    /// The offset after the last record that was appended directly to the segments.
    pub(crate) stored_end: Option<i64>,
    pub is_deleted: bool,
    /// The first offset that was removed at the end of the log.
    pub(crate) removed_from: Option<i64>,
    /// The `extra` field of the Truncate entry at `removed_from`. The batches that the truncation kept extend at least to this
    /// offset.
    pub(crate) reached: i64,
    /// Segments with records at or after this offset may be shorter or missing.
    pub cut_from: Option<i64>,
    /// Records below this offset are deleted, so their absence is no loss.
    pub start: i64,
    /// The log end after the entries.
    pub(crate) log_end: i64,
    /// The size of the appended batches. `u64::MAX` if an entry refers to records in the segments.
    pub(crate) appended_bytes: u64,
    /// The log is a future replica (KIP-113): the copy of a replica in another directory.
    pub(crate) is_copy: bool,
}

impl SegmentChanges {
    /// The state before the first WAL entry. `record` is `None` for a log that is not in the checkpoint.
    pub(crate) fn after(record: Option<&PartitionRecord>) -> SegmentChanges {
        record.map_or_else(SegmentChanges::default, |record| SegmentChanges {
            applied_lsn: record.applied_lsn,
            log_end: record.log_end,
            is_copy: record.copying.is_copy,
            ..SegmentChanges::default()
        })
    }

    /// The directly appended records that the segments must have. After a truncation, a partition makes no direct appends until a
    /// checkpoint covers the truncation. So the segments have all such records below the lowest truncation offset.
    pub(crate) fn stored(&self) -> Option<DirectAppends> {
        let stored_end = if self.is_deleted { i64::MIN } else { self.stored_end? };
        let end = stored_end.min(self.removed_from.unwrap_or(i64::MAX));
        let is_open = stored_end == OPEN_END;
        let reached = if self.removed_from == Some(end) { self.reached } else { 0 };
        Some(DirectAppends {
            end,
            referenced_end: if is_open { i64::MIN } else { end },
            reached,
            is_open,
            is_deleted: self.is_deleted,
            start: self.start,
            has_unlogged: false,
        })
    }

    pub(crate) fn note(&mut self, entry: &WalEntry) {
        let offset = entry.head.offset;
        let lower =
            |known: Option<i64>, offset: i64| Some(known.map_or(offset, |known| known.min(offset)));
        let removed_from = match entry.head.kind {
            EntryKind::Truncate => Some(offset),
            EntryKind::Restart | EntryKind::Delete => Some(i64::MIN),
            _ => None,
        };
        if let Some(offset) = removed_from {
            self.cut_from = lower(self.cut_from, offset);
        }
        if entry.head.kind == EntryKind::LogStart {
            self.start = self.start.max(offset);
        }
        // An open-ended entry says that all later records are in the segments too. So it counts even if the checkpoint covers it.
        let is_open = entry.head.kind == EntryKind::Stored && entry.head.extra == OPEN_END;
        if entry.lsn <= self.applied_lsn && !is_open {
            return;
        }
        if entry.head.kind == EntryKind::Create {
            self.created = decode_name(&entry.payload).ok().map(|(id, _)| id);
        }
        self.is_deleted |= entry.head.kind == EntryKind::Delete;
        if removed_from.is_some_and(|offset| self.removed_from.is_none_or(|known| offset < known)) {
            self.removed_from = removed_from;
            self.reached =
                if entry.head.kind == EntryKind::Truncate { entry.head.extra } else { 0 };
        }
        if entry.head.kind == EntryKind::Stored {
            self.stored_end = self.stored_end.max(Some(entry.head.extra));
        }
        self.follow_log_end(entry);
    }

    fn follow_log_end(&mut self, WalEntry { head, payload, .. }: &WalEntry) {
        match head.kind {
            EntryKind::Append => {
                let last = batches(payload).map_while(Result::ok).last();
                self.log_end = last.map_or(self.log_end, |(header, _)| header.next_offset());
                self.appended_bytes = self.appended_bytes.saturating_add(payload.len() as u64);
            }
            EntryKind::Stored => {
                self.log_end = if head.extra == OPEN_END { head.offset } else { head.extra };
                self.appended_bytes = u64::MAX;
            }
            EntryKind::Truncate => self.log_end = self.log_end.min(head.offset),
            EntryKind::Restart => self.log_end = head.offset,
            EntryKind::Create | EntryKind::Move => {
                self.is_copy = CopyState::from_entry(head.offset, head.extra).is_copy;
            }
            _ => {}
        }
    }
}
