//! Handles holes in the write-ahead log (WAL): writes that were durable, and that the disk has lost or damaged.
//!
//! Startup also replays the WAL groups after such a hole, because they have acknowledged records. It reads the records of the hole
//! from the segments. The hole may also have held a truncation or a deletion. The later entries then contradict the log, so the
//! lost entry is inferred from the first of them. Otherwise startup would have to refuse the directory.
//!
//! A *WAL group* is one write to the write-ahead log (WAL).

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_format::checkpoint::{decode_name, encode_name};
use ottla_format::id::TopicIdPartition;
use ottla_format::wal::entry::{EntryHead, EntryKind, WalEntry};
use ottla_format::wal::found::FoundGroup;
use ottla_format::wal::group::PAGE_BYTES;

use crate::changes::SegmentChanges;

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct WalDamage {
    /// The position of the first group after each hole.
    pub resumes_at: Vec<u64>,
    /// The newest WAL file is missing, cut short or unreadable, so the write-ahead log may have had more groups than were found.
    pub lacks_end: bool,
    /// The entries that must have been lost in the holes. Each is replayed just before the entry whose end position is its key in
    /// this map.
    pub inferred: BTreeMap<u64, WalEntry>,
}

impl WalDamage {
    pub fn exists(&self) -> bool {
        self.lacks_end || !self.resumes_at.is_empty()
    }
}

/// The positions at which the `groups` resume after holes. Empty if a power cut explains the first hole.
///
/// A power cut can leave a hole only with `flush=none`, where WAL groups reach the disk in any order. With `flush=wal`, each group
/// is durable before the next is written. Such groups are recognized because they fill whole pages.
pub(crate) fn durable_holes(groups: &[FoundGroup], start_lsn: u64) -> Vec<u64> {
    let mut end_lsn = start_lsn;
    let mut holes = Vec::new();
    for FoundGroup { header, .. } in groups {
        holes.extend((header.start_lsn > end_lsn).then_some(end_lsn..header.start_lsn));
        end_lsn = end_lsn.max(header.end_lsn());
    }
    let fills_pages = |group: &FoundGroup| {
        group.position.is_multiple_of(PAGE_BYTES)
            && (group.header.padded_bytes as usize).is_multiple_of(PAGE_BYTES)
    };
    let was_durable = holes.first().is_some_and(|first| {
        groups.iter().all(fills_pages)
            || groups.iter().any(|group| group.header.durable_lsn > first.start)
    });
    if !was_durable {
        return Vec::new();
    }
    holes.into_iter().map(|hole| hole.end).collect()
}

/// The entry that must have been lost in a hole, if `next` contradicts the `changes` so far. `log_named` finds the log that uses the
/// folder of a partition.
pub(crate) fn infer(
    next: &WalEntry,
    changes: &SegmentChanges,
    log_named: impl FnOnce(&TopicIdPartition) -> Option<(u64, TopicIdPartition)>,
) -> Option<WalEntry> {
    let lost = |kind, number, offset, payload| WalEntry {
        head: EntryHead { kind, number, offset, extra: 0 },
        payload,
        lsn: next.lsn - 1,
    };
    match next.head.kind {
        _ if next.lsn <= changes.applied_lsn => None,
        EntryKind::Append | EntryKind::Stored => {
            let is_append = next.head.kind == EntryKind::Append;
            let before = if is_append { next.head.log_end_before() } else { None };
            let log_end = before.unwrap_or(next.head.offset);
            (log_end < changes.log_end)
                .then(|| lost(EntryKind::Truncate, next.head.number, log_end, Bytes::new()))
        }
        EntryKind::Create => {
            let (id, segment_bytes) = decode_name(&next.payload).ok()?;
            let (number, old) = log_named(&id).filter(|(number, _)| *number != next.head.number)?;
            Some(lost(EntryKind::Delete, number, 0, encode_name(&old, segment_bytes).into()))
        }
        _ => None,
    }
}
