//! State that follows from the batches of a log alone: leader epochs, producers and aborted transactions.

use std::ops::RangeInclusive;

use ottla_protocol::records::BatchHeader;

use crate::epochs::{EpochCache, EpochEntry};
use crate::lazy::Lazy;
use crate::producers::{EndMarker, KnownProducers, Producers};
use crate::read::index::{AbortedTransaction, TxnIndex};

/// Every field is computed from the batches that were passed to [`DerivedState::apply`].
pub(crate) struct DerivedState {
    pub(crate) epochs: EpochCache,
    pub(crate) producers: Lazy<Producers>,
    pub(crate) aborted: Lazy<TxnIndex>,
    /// Snapshots of the producer state at the last checkpoints, oldest first, so that a truncation need not read the whole log.
    /// They share the memory of idle producers with `producers`.
    earlier: Lazy<Vec<KnownProducers>>,
}

/// Number of checkpoints whose producer state is kept. A truncation removes what was written just before a leader died. The newest
/// checkpoint may already include some of that, so one more is kept.
const EARLIER_MAX: usize = 2;

impl DerivedState {
    /// The state of a log without batches.
    pub(super) fn new() -> DerivedState {
        DerivedState {
            epochs: EpochCache::new(),
            producers: Lazy::new(),
            aborted: Lazy::new(),
            earlier: Lazy::new(),
        }
    }

    /// The state in a checkpoint of a log that ends at `log_end`. `None` if the leader epochs are not in order.
    pub(super) fn restore(
        log_end: i64,
        epochs: Vec<EpochEntry>,
        producers: Producers,
        aborted: &[AbortedTransaction],
    ) -> Option<DerivedState> {
        let epochs = EpochCache::from_entries(epochs)?;
        let mut state = DerivedState { epochs, producers: producers.into(), ..DerivedState::new() };
        state.set_aborted(aborted);
        state.note_checkpoint(log_end);
        Some(state)
    }

    /// Takes a snapshot of the producer state for a later truncation. The log ends at `log_end`.
    pub(super) fn note_checkpoint(&mut self, log_end: i64) {
        if self.producers.is_empty() || self.earlier.last().is_some_and(|last| last.at == log_end) {
            return;
        }
        if self.earlier.len() == EARLIER_MAX {
            self.earlier.remove(0);
        }
        let producers = (*self.producers).clone();
        self.earlier.push(KnownProducers { at: log_end, producers });
    }

    /// The newest snapshot of the producer state whose offset is in `readable`, the range of batches that can still be read. An
    /// older snapshot is useless, because a deleted batch may have ended one of its transactions.
    pub(crate) fn known_producers(&self, readable: RangeInclusive<i64>) -> Option<KnownProducers> {
        self.earlier.iter().rev().find(|known| readable.contains(&known.at)).cloned()
    }

    /// Drops the snapshots of the producer state below `offset`, because the cleaner has removed batches there.
    pub(super) fn forget_producers_below(&mut self, offset: i64) {
        if let Some(earlier) = self.earlier.existing() {
            earlier.retain(|known| known.at >= offset);
        }
    }

    /// Removes the producers that have not written for `expiration_ms`. The snapshots lose them too, because a log without appends
    /// never replaces its snapshots.
    pub(crate) fn expire_producers(&mut self, now_ms: i64, expiration_ms: i64) {
        let Some(live) = self.producers.existing() else { return };
        if live.expire(now_ms, expiration_ms) == 0 {
            return;
        }
        for known in self.earlier.existing().into_iter().flatten() {
            known.producers.expire_in_copy(live, now_ms, expiration_ms);
        }
        if !live.has_trace() {
            self.producers.clear();
        }
    }

    /// Replaces the producer state with that of another log, which has the same log end offset.
    pub(crate) fn set_producers(&mut self, producers: Producers) {
        self.producers = producers.into();
        self.earlier.clear();
    }

    /// Adds a batch to a log that ends at `log_end`. `marker` is the content of a transaction marker.
    pub(super) fn apply(&mut self, header: &BatchHeader, marker: Option<EndMarker>, log_end: i64) {
        // Begin the epoch at the previous log end offset, because compaction may have removed its first batches. If it began later,
        // a deposed leader would not be told to truncate its own records at those offsets.
        if header.partition_leader_epoch >= 0 {
            self.epochs.assign(header.partition_leader_epoch, log_end.min(header.base_offset));
        }
        // Most batches have no producer id. They must not create producer state in a partition that has none.
        if header.has_producer_id()
            && let Some(ended) = self.producers.apply(header, marker)
            && ended.aborted
        {
            self.aborted.append(ended.into());
        }
    }

    /// Drops epochs and aborted transactions of batches at or after `offset`. Producers stay as they are: only a
    /// read of the log can restore them.
    pub(super) fn truncate(&mut self, offset: i64) {
        self.epochs.truncate_from_end(offset);
        if let Some(aborted) = self.aborted.existing() {
            aborted.truncate(offset);
        }
        if let Some(earlier) = self.earlier.existing() {
            earlier.retain(|known| known.at <= offset);
        }
    }

    /// Drops the aborted transactions that end below the local log start offset. The leader epochs of tiered records stay, because
    /// they distinguish this log's objects in tiered storage from those that a diverged replica uploaded.
    pub(super) fn truncate_from_start(&mut self, local_log_start: i64, tier_start: i64) {
        self.epochs.truncate_from_start(tier_start.min(local_log_start));
        if let Some(aborted) = self.aborted.existing() {
            aborted.truncate_from_start(local_log_start);
        }
    }

    /// Replaces the aborted transactions after the cleaner or an operator has changed the segments.
    pub(crate) fn set_aborted(&mut self, aborted: &[AbortedTransaction]) {
        let mut index = TxnIndex::new();
        aborted.iter().for_each(|one| index.append(*one));
        self.aborted = index.into();
    }

    pub(super) fn clear(&mut self) {
        self.epochs.clear();
        self.producers.clear();
        self.aborted.clear();
        self.earlier.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expired_producers_leave_the_snapshots_of_a_log_without_appends() {
        let mut state = DerivedState::new();
        for id in 0..3 {
            let header = BatchHeader {
                base_offset: id,
                batch_length: 100,
                partition_leader_epoch: 0,
                magic: 2,
                crc: 0,
                attributes: 0,
                last_offset_delta: 0,
                base_timestamp: id,
                max_timestamp: id,
                producer_id: id,
                producer_epoch: 0,
                base_sequence: 0,
                records_count: 1,
            };
            state.apply(&header, None, id);
            state.note_checkpoint(id + 1);
        }
        for (now_ms, left) in [(999, [2, 3]), (1000, [1, 2]), (1002, [0, 0])] {
            state.expire_producers(now_ms, 1000);
            assert_eq!(Vec::from_iter(state.earlier.iter().map(|one| one.producers.len())), left);
        }
        assert!(state.producers.existing().is_none());
    }
}
