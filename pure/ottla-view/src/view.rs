//! The view of one topic: an in-memory table with the latest record of each key.
//!
//! The entries are stored in a "changelog", an in-memory list in the order of their changes, where each change has a sequence
//! number. The changelog also remembers deleted keys for a while, so that readers can learn about them.

use crate::changelog::{Changelog, Position};
use crate::entry::{Entry, EntryState, NewRecord};
use crate::key_index::KeyIndex;

/// The last record of each key. Each partition has its own keys, as in compaction, so one key can have several entries.
#[derive(Debug, Default)]
pub struct KeyView {
    pub(crate) log: Changelog,
    pub(crate) index: KeyIndex,
    last_change: u64,
    /// The memory of the deletions that the changelog remembers for its readers.
    deletion_bytes: usize,
    /// The changelog has forgotten all deletions up to this change number.
    pub(crate) forgotten_through: u64,
}

impl KeyView {
    /// The records of each partition must come in the order of their offsets.
    pub fn apply(&mut self, record: &NewRecord<'_>) {
        if record.value.is_some() {
            self.last_change += 1;
            let position = self.log.push(Entry::new(self.last_change, record));
            if let Some(replaced) = self.index.insert(&self.log, position) {
                self.log.make_obsolete(replaced);
            }
        } else {
            self.delete(record);
        }
        self.tidy();
    }

    /// Deletes the keys whose last record lies below the log start offset of its partition. It reads the whole changelog.
    pub fn expire(&mut self, log_start_offset: impl Fn(i32) -> i64) {
        for position in 0..self.log.len() {
            let entry = &self.log[position];
            if entry.state == EntryState::Current
                && entry.offset < log_start_offset(entry.partition)
            {
                let Entry { partition, offset, timestamp, .. } = *entry;
                let key = &entry.key().to_vec();
                self.delete(&NewRecord {
                    partition,
                    offset,
                    timestamp,
                    key,
                    value: None,
                    headers: &[],
                });
            }
        }
        self.tidy();
    }

    /// The number of current entries.
    pub fn len(&self) -> usize {
        self.index.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn memory_bytes(&self) -> usize {
        self.log.memory_bytes() + self.index.memory_bytes()
    }

    pub fn last_change(&self) -> u64 {
        self.last_change
    }

    /// The current entries of one key, in the order of their partitions.
    pub fn get<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Entry> {
        self.list(key, None).take_while(move |entry| entry.key() == key)
    }

    /// The current entries whose keys begin with `prefix` and are greater than `after`, in the order of the keys' bytes.
    pub fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        after: Option<&[u8]>,
    ) -> impl Iterator<Item = &'a Entry> + use<'a> {
        // No partition has the lowest or the highest number.
        let first = (prefix, i32::MIN);
        let first = after.map_or(first, |after| first.max((after, i32::MAX)));
        let entries = self.index.entries_from(&self.log, first);
        entries.take_while(move |entry| entry.key().starts_with(prefix))
    }

    fn delete(&mut self, tombstone: &NewRecord<'_>) {
        let Some(deleted) = self.index.remove(&self.log, (tombstone.key, tombstone.partition))
        else {
            return;
        };
        // A header may name the schema of the key. The deletion keeps the headers, so that readers decode the key as they did before.
        let headers = Vec::from_iter(self.log[deleted].headers());
        let entry =
            Entry::new(self.last_change + 1, &NewRecord { headers: &headers, ..*tombstone });
        self.last_change += 1;
        self.deletion_bytes += deletion_bytes(&entry);
        self.log.make_obsolete(deleted);
        self.log.push(entry);
    }

    /// Forgets the oldest deletions if they take more than a quarter of the memory, and compacts the changelog.
    fn tidy(&mut self) {
        let limit = (self.log.memory_bytes() / 4).max(DELETION_BYTES_MIN);
        if self.deletion_bytes > limit {
            let mut position: Position = self.log.position_after(self.forgotten_through);
            while self.deletion_bytes > limit {
                let entry = &self.log[position];
                if entry.state == EntryState::Deletion {
                    self.deletion_bytes -= deletion_bytes(entry);
                    self.forgotten_through = entry.change;
                    self.log.make_obsolete(position);
                }
                position += 1;
            }
        }
        if let Some(new_positions) = self.log.compact_if_due() {
            self.index.relocate(&new_positions);
        }
    }
}

fn deletion_bytes(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.heap_bytes()
}

/// Deletions may always take this much memory, so that even a small view remembers a few thousand of them.
const DELETION_BYTES_MIN: usize = 256 << 10;
