//! The rule for a key that lies in several partitions, which views and `consume --last-by-key` share.
//!
//! A key gets into a second partition when partitions are added, or when two clients hash it differently. Offsets give no order between
//! partitions, so the timestamps of the last record in each of them decide, and a tombstone counts. Otherwise readers would get old
//! values and deleted keys.

use crate::entry::Entry;

/// The newest among the last records that one key has in its partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewestRecord {
    pub timestamp: i64,
    /// Several records have that timestamp, and not all of them are tombstones. So the key's value is unknown.
    pub is_tied: bool,
}

impl NewestRecord {
    /// Takes the timestamp of each record, and whether it has a value.
    pub fn among(records: impl Iterator<Item = (i64, bool)> + Clone) -> Option<NewestRecord> {
        let timestamp = records.clone().map(|(timestamp, _)| timestamp).max()?;
        let mut newest = records.filter(|record| record.0 == timestamp);
        let is_tied = newest.clone().count() > 1 && newest.any(|(_, has_value)| has_value);
        Some(NewestRecord { timestamp, is_tied })
    }
}

/// The entries that one key has in the selected partitions.
#[derive(Debug)]
pub struct KeyState<'a> {
    pub(crate) entries: Vec<&'a Entry>,
    newest: Option<NewestRecord>,
}

impl<'a> KeyState<'a> {
    pub(crate) fn new(entries: impl Iterator<Item = &'a Entry>) -> KeyState<'a> {
        let mut entries = Vec::from_iter(entries);
        // A key that was written with several schemas can have several entries in one partition.
        entries.sort_unstable_by_key(|entry| (entry.partition, std::cmp::Reverse(entry.offset)));
        entries.dedup_by_key(|entry| entry.partition);
        let newest = NewestRecord::among(
            entries.iter().map(|entry| (entry.timestamp, entry.value().is_some())),
        );
        KeyState { entries, newest }
    }

    /// The key's current record. A deleted key has none, and only a tie can have several.
    pub fn values(&self) -> impl Iterator<Item = &'a Entry> {
        let timestamp = self.newest.map(|newest| newest.timestamp);
        self.entries
            .iter()
            .copied()
            .filter(move |entry| entry.value().is_some() && Some(entry.timestamp) == timestamp)
    }

    pub fn has_value(&self) -> bool {
        self.values().next().is_some()
    }

    /// The values that a list shows at the place of an entry. A key that was written with several schemas has several places.
    pub fn values_at(&self, listed: &Entry) -> impl Iterator<Item = &'a Entry> {
        self.values().filter(|entry| entry.key() == listed.key())
    }

    pub fn is_tied(&self) -> bool {
        self.newest.is_some_and(|newest| newest.is_tied)
    }

    /// The entries that tell a reader this state: the values, or else one deletion.
    pub fn updates(&self) -> impl Iterator<Item = &'a Entry> {
        let deletions = self.entries.iter().copied().filter(|entry| entry.is_deletion());
        let deletion =
            if self.has_value() { None } else { deletions.max_by_key(|entry| entry.change) };
        self.values().chain(deletion)
    }

    /// The number of the last change in any of the partitions.
    pub fn last_change(&self) -> u64 {
        self.entries.iter().map(|entry| entry.change).max().unwrap_or(0)
    }
}
