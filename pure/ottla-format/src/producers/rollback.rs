//! Completes the producer state that is rebuilt from the log after a truncation.
//!
//! The log may lack batches: retention, DeleteRecords and the cleaner remove some, and others may be damaged. The state from before
//! the truncation includes all of them, so it takes precedence for everything below the new end offset.

use super::{ProducerState, Producers};

/// The end of a truncated log, and what else is known about it.
pub struct RollbackFacts<'a> {
    /// The producers before the truncation.
    pub before: &'a Producers,
    /// The log ends here.
    pub end: i64,
    /// Producer id and first offset of the aborted transactions that lose their marker, but not all their records.
    pub reopened: &'a [(i64, i64)],
    /// The rebuilt state has seen every batch below `end`.
    pub is_whole: bool,
}

impl Producers {
    /// Adds to a rebuilt state what cannot be learned from the remaining batches.
    pub fn complete_rollback(&mut self, facts: &RollbackFacts<'_>) {
        let before = facts.before;
        let end = facts.end;
        // Producers that are not in `before` had already expired.
        self.states.retain(|id, state| {
            before.states.contains_key(id) || state.transaction_start.is_some()
        });
        self.keep_older(before, end);
        if !facts.is_whole {
            self.keep_fences(before);
        }
        let open = before.ongoing.range(..end).map(|(first, id)| (*id, *first));
        for (id, first) in open.chain(facts.reopened.iter().copied()) {
            let state = self.states.get_or_insert_with(id, ProducerState::unknown);
            if let Some(later) = state.transaction_start.replace(first) {
                self.ongoing.remove(&later);
            }
            self.ongoing.insert(first, id);
        }
        let ended = before.unreplicated.iter().filter(|(_, last)| **last < end);
        for (first, last) in ended {
            self.unreplicated.retain(|_, known| known != last);
            self.unreplicated.insert(*first, *last);
        }
    }

    /// Accounts for a range of batches that cannot be read. They may have ended any transaction, so a transaction stays open only
    /// if it is still undecided in `before`, the state before the truncation.
    pub fn pass_hole(&mut self, before: &Producers) {
        let is_undecided = |first: &i64| {
            before.ongoing.contains_key(first) || before.unreplicated.contains_key(first)
        };
        self.close_where(|_, first| !is_undecided(&first));
    }

    /// Forgets the open transactions for whose producer id and first offset `has_ended` returns true.
    pub fn close_where(&mut self, has_ended: impl Fn(i64, i64) -> bool) {
        self.ongoing.retain(|first, id| !has_ended(*id, *first));
        let ended = self.states.iter().filter(|(id, state)| {
            state.transaction_start.is_some_and(|first| has_ended(**id, first))
        });
        for id in Vec::from_iter(ended.map(|(id, _)| *id)) {
            if let Some(state) = self.states.get_mut(&id) {
                state.transaction_start = None;
            }
        }
    }

    /// Takes over those open transactions of `read` for whose producer id and first offset `is_wanted` returns true.
    pub fn reopen(&mut self, read: &Producers, is_wanted: impl Fn(i64, i64) -> bool) {
        for (&first, &id) in read.ongoing.iter().filter(|(first, id)| is_wanted(**id, **first)) {
            let state = self.states.get_or_insert_with(id, || {
                read.get(id).expect("an open transaction has a producer").clone()
            });
            let known = state.transaction_start.unwrap_or(first);
            state.transaction_start = Some(known.min(first));
            self.ongoing.remove(&known);
            self.ongoing.insert(known.min(first), id);
        }
    }

    /// Copies producers' batches from the state `read` if they are newer than those in this state, and `is_unseen` is true for
    /// their last offset. Retries of these batches are then recognized as duplicates.
    pub fn catch_up(&mut self, read: &Producers, is_unseen: impl Fn(i64) -> bool) {
        for (id, found) in read.states.iter() {
            for batch in found.batches.iter().filter(|batch| is_unseen(batch.last_offset)) {
                let state = self.states.get_or_insert_with(*id, ProducerState::unknown);
                let is_later =
                    state.batches.last().is_none_or(|last| last.last_offset < batch.last_offset);
                if is_later && state.epoch <= found.epoch {
                    state.update_epoch(found.epoch);
                    state.last_timestamp = state.last_timestamp.max(batch.timestamp);
                    state.remember(*batch);
                }
            }
        }
    }

    /// Copies the batches below `end` from `before`. Their retries must be recognized, also if the log has lost them.
    pub(super) fn keep_older(&mut self, before: &Producers, end: i64) {
        for (id, known) in before.states.iter() {
            // Most producers are the same in both states, and go on sharing their memory with the earlier copies.
            if self.states.get(id) == Some(known)
                && known.batches.iter().all(|batch| batch.last_offset < end)
            {
                continue;
            }
            let kept = || known.batches.iter().filter(|batch| batch.last_offset < end);
            let (Some(first), Some(last)) = (kept().next(), kept().next_back()) else { continue };
            let has_all = known.batches.last() == Some(last);
            let last_timestamp = if has_all { known.last_timestamp } else { last.timestamp };
            let state = self.states.get_or_insert_with(*id, || ProducerState {
                last_timestamp,
                ..ProducerState::unknown()
            });
            state.update_epoch(known.epoch);
            state.batches.retain(|batch| batch.last_offset < first.first_offset());
            kept().for_each(|batch| state.remember(*batch));
        }
    }

    /// Copies the producer epochs that transaction markers have raised, if those markers are no longer in the log. The truncation
    /// itself may have removed the marker. Keeping its epoch does no harm, because the coordinator has fenced the older epochs
    /// anyway.
    fn keep_fences(&mut self, before: &Producers) {
        for (id, known) in before.states.iter().filter(|(_, known)| known.coordinator_epoch >= 0) {
            match self.states.get_mut(id) {
                Some(state) if state.coordinator_epoch < 0 => {
                    state.coordinator_epoch = known.coordinator_epoch;
                }
                Some(_) => {}
                None if known.batches.is_empty() => drop(self.states.insert(*id, known.clone())),
                // The producer's sequence number at the new log end is unknown, so keep no state for it. It may then continue with
                // any sequence number.
                None => {}
            }
        }
    }
}
