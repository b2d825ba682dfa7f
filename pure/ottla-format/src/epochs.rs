//! The leader epochs of a log and their first offsets: Kafka's leader epoch cache.
//!
//! Epochs and first offsets strictly increase. A lookup of an unknown epoch returns [`UNDEFINED`].

use bytes::{Buf, BufMut, Bytes};
use smallvec::SmallVec;

/// An epoch's first offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EpochEntry {
    pub epoch: i32,
    pub start_offset: i64,
}

/// The result of looking up an unknown epoch: epoch -1, offset -1.
pub const UNDEFINED: (i32, i64) = (-1, -1);

/// The leader epochs of one log, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EpochCache {
    /// There is nearly always just one entry, which is stored inline without an allocation.
    entries: SmallVec<EpochEntry, 1>,
}

impl EpochCache {
    /// A cache without epochs.
    pub fn new() -> EpochCache {
        EpochCache { entries: SmallVec::new() }
    }

    /// A cache with entries from a file. `None` if they do not strictly increase.
    pub fn from_entries(entries: Vec<EpochEntry>) -> Option<EpochCache> {
        let sorted = entries.windows(2).all(|pair| {
            pair[0].epoch < pair[1].epoch && pair[0].start_offset < pair[1].start_offset
        });
        let positive =
            entries.first().is_none_or(|first| first.epoch >= 0 && first.start_offset >= 0);
        (sorted && positive).then(|| EpochCache { entries: entries.into_iter().collect() })
    }

    /// The entries, oldest first.
    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    /// The newest epoch.
    pub fn latest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    /// Begins `epoch` at `start_offset`. Returns whether anything changed. Like Kafka, removes entries that contradict
    /// it: those with the same or a higher epoch, and those that begin at or after `start_offset`. The log has just
    /// been written with the new epoch, so they are wrong.
    pub fn assign(&mut self, epoch: i32, start_offset: i64) -> bool {
        if epoch < 0 || start_offset < 0 {
            return false;
        }
        let known = self
            .latest()
            .is_some_and(|latest| latest.epoch == epoch && start_offset >= latest.start_offset);
        if known {
            return false;
        }
        while self.latest().is_some_and(|e| e.epoch >= epoch || e.start_offset >= start_offset) {
            self.entries.pop();
        }
        self.entries.push(EpochEntry { epoch, start_offset });
        true
    }

    /// The highest known epoch up to `epoch`, and the offset after its last record, as in an OffsetForLeaderEpoch response.
    pub fn end_offset_for(&self, epoch: i32, log_end_offset: i64) -> (i32, i64) {
        let Some(latest) = self.latest() else { return UNDEFINED };
        if epoch < 0 {
            return UNDEFINED;
        }
        if epoch == latest.epoch {
            return (epoch, log_end_offset);
        }
        let higher = self.entries.partition_point(|entry| entry.epoch <= epoch);
        match (self.entries.get(higher), higher.checked_sub(1)) {
            (None, _) => UNDEFINED,
            // All records of this epoch were deleted. It ended before the first known epoch began.
            (Some(next), None) => (epoch, next.start_offset),
            (Some(next), Some(floor)) => (self.entries[floor].epoch, next.start_offset),
        }
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_for_offset(&self, offset: i64) -> Option<i32> {
        let after = self.entries.partition_point(|entry| entry.start_offset <= offset);
        after.checked_sub(1).map(|index| self.entries[index].epoch)
    }

    /// Removes epochs that begin at or after `end_offset`, because the log was truncated there.
    pub fn truncate_from_end(&mut self, end_offset: i64) {
        let keep = self.entries.partition_point(|entry| entry.start_offset < end_offset);
        self.entries.truncate(keep);
    }

    /// Removes epochs that end at or before `start_offset`. The epoch at `start_offset` begins there from now on.
    pub fn truncate_from_start(&mut self, start_offset: i64) {
        let before = self.entries.partition_point(|entry| entry.start_offset <= start_offset);
        if before == 0 {
            return;
        }
        self.entries.drain(..before - 1);
        self.entries[0].start_offset = start_offset;
    }

    /// Replaces the epochs below `offset` with those of `earlier`, which must describe the same log.
    pub fn continue_from(&mut self, earlier: &EpochCache, offset: i64) {
        let mut later = std::mem::replace(self, earlier.clone());
        later.truncate_from_start(offset);
        self.truncate_from_end(offset);
        for entry in later.entries {
            self.assign(entry.epoch, entry.start_offset);
        }
    }

    /// Appends the number of entries, and each epoch with its first offset.
    pub fn encode(&self, into: &mut Vec<u8>) {
        into.put_u32(self.entries.len() as u32);
        for entry in &self.entries {
            into.put_i32(entry.epoch);
            into.put_i64(entry.start_offset);
        }
    }

    /// Takes [`EpochCache::encode`] from the front of `bytes`. `None` if it is cut short or out of order.
    pub fn decode(bytes: &mut Bytes) -> Option<EpochCache> {
        let mut entries = Vec::new();
        for _ in 0..bytes.try_get_u32().ok()? {
            let epoch = bytes.try_get_i32().ok()?;
            let start_offset = bytes.try_get_i64().ok()?;
            entries.push(EpochEntry { epoch, start_offset });
        }
        EpochCache::from_entries(entries)
    }

    /// Removes all epochs, because the log has no records left.
    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

/// Adds to `entries` that the batch at `offset` has this `epoch`. A log drops the epochs of missing files, and relearns them this
/// way if the files are restored.
pub fn restore(entries: &mut Vec<EpochEntry>, epoch: i32, offset: i64) {
    let at = entries.partition_point(|entry| entry.start_offset <= offset);
    let before = entries[..at].last().copied();
    let Some(next) = entries.get_mut(at) else { return };
    if epoch <= before.map_or(-1, |before| before.epoch) || epoch > next.epoch {
        return;
    }
    if epoch == next.epoch {
        next.start_offset = offset;
    } else {
        entries.insert(at, EpochEntry { epoch, start_offset: offset });
    }
    if before.is_some_and(|before| before.start_offset == offset) {
        entries.remove(at - 1);
    }
}

#[cfg(test)]
mod tests;
