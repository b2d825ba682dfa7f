//! The view of one topic: an in-memory table with the latest record of each key.
//!
//! The entries are stored in a "changelog", an in-memory list in the order of their changes, where each change has a sequence
//! number. The changelog also remembers deleted keys for a while, so that readers can learn about them.

use crate::changelog::{Changelog, Position};
use crate::entry::{Entry, EntryState, NewRecord};
use crate::key_index::KeyIndex;
use crate::newest::KeyState;

/// The last record of each key in each partition, as in compaction. Readers get the newest of a key's entries.
#[derive(Debug, Default)]
pub struct KeyView {
    pub(crate) log: Changelog,
    /// All entries that are not obsolete.
    pub(crate) index: KeyIndex<false>,
    /// Those of them whose key has a text form that differs from its bytes.
    pub(crate) texts: KeyIndex<true>,
    keys_with_value: usize,
    last_change: u64,
    /// The memory of the deletions that the changelog remembers for its readers.
    deletion_bytes: usize,
    /// The changelog has forgotten all deletions up to this change number.
    pub(crate) forgotten_through: u64,
}

impl KeyView {
    /// The records of each partition must come in the order of their offsets.
    pub fn apply(&mut self, record: &NewRecord<'_>) {
        match record.value {
            Some(_) => self.insert(Entry::new(self.last_change + 1, record)),
            None => self.delete(record),
        }
        self.tidy();
    }

    /// Whether the view has forgotten a tombstone, to save memory.
    ///
    /// A load reads the partitions in any order, so an older value of the deleted key may arrive afterwards, from another partition. The
    /// caller must then pass all tombstones to [`Self::reapply_tombstone`], or the deleted key would be back.
    pub fn has_forgotten(&self) -> bool {
        self.forgotten_through > 0
    }

    /// Applies a tombstone that the view has had before, if another partition has a value of its key.
    pub fn reapply_tombstone(&mut self, tombstone: &NewRecord<'_>) {
        let is_later = |entry: &Entry| {
            entry.partition == tombstone.partition && entry.offset >= tombstone.offset
        };
        let entry = Entry::new(0, tombstone);
        if self.has_any_value(&entry) && !self.entries_of(&entry).any(is_later) {
            self.apply(tombstone);
        }
    }

    /// Removes the records that lie below the log start offset of their partition. It reads the whole changelog.
    pub fn expire(&mut self, log_start_offset: impl Fn(i32) -> i64) {
        for position in 0..self.log.len() {
            let entry = &self.log[position];
            if entry.offset < log_start_offset(entry.partition)
                && entry.state == EntryState::Current
            {
                let Entry { partition, offset, timestamp, .. } = *entry;
                let key = &entry.key().to_vec();
                let record = NewRecord {
                    partition,
                    offset,
                    timestamp,
                    key,
                    key_text: None,
                    is_identified_by_text: false,
                    value: None,
                    headers: &[],
                };
                self.delete(&record);
            }
        }
        self.tidy();
    }

    /// The number of keys that have a value.
    pub fn len(&self) -> usize {
        self.keys_with_value
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn memory_bytes(&self) -> usize {
        self.log.memory_bytes() + self.index.memory_bytes() + self.texts.memory_bytes()
    }

    pub fn last_change(&self) -> u64 {
        self.last_change
    }

    /// All entries of an entry's key.
    pub(crate) fn entries_of<'a>(&'a self, entry: &'a Entry) -> impl Iterator<Item = &'a Entry> {
        self.positions_of(entry).map(|position| &self.log[position])
    }

    fn positions_of<'a>(&'a self, entry: &'a Entry) -> impl Iterator<Item = Position> {
        let by_text = entry.identifying_text().map(|text| {
            let positions = self.texts.positions_from(&self.log, (text, &[], i32::MIN));
            let positions =
                positions.take_while(move |position| self.log[*position].text() == Some(text));
            positions.filter(|position| self.log[*position].identifying_text().is_some())
        });
        let by_bytes = by_text.is_none().then(|| self.positions_of_bytes(entry.key()));
        by_text.into_iter().flatten().chain(by_bytes.into_iter().flatten())
    }

    pub(crate) fn positions_of_bytes<'a>(
        &'a self,
        key: &'a [u8],
    ) -> impl Iterator<Item = Position> {
        let positions = self.index.positions_from(&self.log, (key, &[], i32::MIN));
        positions.take_while(move |position| self.log[*position].key() == key)
    }

    fn has_any_value(&self, entry: &Entry) -> bool {
        self.entries_of(entry).any(|entry| entry.value().is_some())
    }

    fn delete(&mut self, record: &NewRecord<'_>) {
        let known = self.positions_of_bytes(record.key).map(|position| &self.log[position]);
        let entry = match known.max_by_key(|entry| entry.partition == record.partition) {
            None => Entry::new(self.last_change + 1, record),
            // A header may name the schema of the key. The deletion keeps the headers, so that readers decode the key as they did before.
            Some(deleted) => {
                let record = NewRecord {
                    headers: &Vec::from_iter(deleted.headers()),
                    key_text: deleted.key_text(),
                    is_identified_by_text: deleted.identifying_text().is_some(),
                    ..*record
                };
                Entry::new(self.last_change + 1, &record)
            }
        };
        self.deletion_bytes += deletion_bytes(&entry);
        self.insert(entry);
    }

    fn insert(&mut self, entry: Entry) {
        self.last_change = entry.change;
        let position = self.log.push(entry);
        let insertion = self.index.insert(&self.log, position);
        let entry = &self.log[position];
        let replaced = insertion.replaced.map(|position| &self.log[position]);
        let may_share_text =
            entry.text().is_some() && self.texts.insert(&self.log, position).may_share_key;
        let has_value = |own: Option<&Entry>| {
            if !insertion.may_share_key && !may_share_text {
                return own.and_then(Entry::value).is_some();
            }
            let others = self.entries_of(entry).filter(|other| other.change != entry.change);
            KeyState::new(others.chain(own)).has_value()
        };
        self.keys_with_value = (self.keys_with_value + usize::from(has_value(Some(entry))))
            .saturating_sub(has_value(replaced).into());
        let Some((position, replaced)) = insertion.replaced.zip(replaced) else { return };
        if replaced.text().is_some() && replaced.text() != entry.text() {
            self.texts.remove(&self.log, position);
        }
        if replaced.is_deletion() && replaced.change > self.forgotten_through {
            self.deletion_bytes -= deletion_bytes(replaced);
        }
        self.log.make_obsolete(position);
    }

    /// Frees the forgotten deletions of an entry's key. They stay while another partition has a value, which they may hide.
    fn free_deletions(&mut self, position: Position) {
        let positions = Vec::from_iter(self.positions_of(&self.log[position]));
        if positions.iter().any(|position| self.log[*position].value().is_some()) {
            return;
        }
        for position in positions {
            if self.log[position].change <= self.forgotten_through {
                self.index.remove(&self.log, position);
                if self.log[position].text().is_some() {
                    self.texts.remove(&self.log, position);
                }
                self.log.make_obsolete(position);
            }
        }
    }

    /// Forgets the oldest deletions if they take more than a quarter of the memory, and compacts the changelog.
    fn tidy(&mut self) {
        let limit = (self.log.memory_bytes() / 4).max(DELETION_BYTES_MIN);
        if self.deletion_bytes > limit {
            let mut position: Position = self.log.position_after(self.forgotten_through);
            while self.deletion_bytes > limit {
                let entry = &self.log[position];
                if entry.is_deletion() {
                    self.deletion_bytes -= deletion_bytes(entry);
                    self.forgotten_through = entry.change;
                    self.free_deletions(position);
                }
                position += 1;
            }
        }
        if let Some(new_positions) = self.log.compact_if_due() {
            self.index.relocate(&new_positions);
            self.texts.relocate(&new_positions);
        }
    }
}

fn deletion_bytes(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.heap_bytes()
}

/// Deletions may always take this much memory, so that even a small view remembers a few thousand of them.
const DELETION_BYTES_MIN: usize = 256 << 10;
