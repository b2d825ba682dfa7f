//! Producer state of a partition: sequence numbers, epochs and open transactions.
//!
//! The state depends only on the log. [`Producers::check`] changes nothing, and [`Producers::apply`] only takes batches
//! that are in the log. So the live state equals that of a follower, and one that is rebuilt from the log. Truncation
//! rebuilds it from the remaining batches. Batches that retention has removed cannot be read again, so
//! `rollback.rs` copies what the old state has about them.

use std::collections::BTreeMap;

use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;
use ottla_protocol::records::BatchHeader;
use ottla_trees::SharedMap;
use smallvec::SmallVec;

use crate::lazy::Empty;
use crate::origin::BatchOrigin;

mod guards;
mod marker;
mod rollback;
mod snapshot;

pub use guards::{TransactionRule, VerificationGuard};
pub use guards::{VerificationGuards, has_open_transaction};
pub use marker::{EndMarker, end_marker};
pub use marker::{NO_COORDINATOR, is_filler_batch};
pub use rollback::RollbackFacts;

/// Number of batches that are remembered for each producer. Kafka's clients have at most this many in flight.
pub const BATCHES_REMEMBERED: usize = 5;

/// A remembered batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchMemory {
    pub last_sequence: i32,
    pub last_offset: i64,
    /// Last offset minus first offset.
    pub offset_delta: i32,
    pub timestamp: i64,
}

impl BatchMemory {
    fn of(batch: &BatchHeader) -> BatchMemory {
        BatchMemory {
            last_sequence: batch.last_sequence(),
            last_offset: batch.last_offset(),
            offset_delta: batch.last_offset_delta,
            timestamp: batch.max_timestamp,
        }
    }
    /// The first sequence number. It may be above the last one, because sequence numbers wrap.
    pub fn first_sequence(&self) -> i32 {
        subtract_sequence(self.last_sequence, self.offset_delta)
    }
    /// The offset of the first record.
    pub fn first_offset(&self) -> i64 {
        self.last_offset - i64::from(self.offset_delta)
    }
}

/// State of one producer id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerState {
    /// -1 before the first batch.
    pub epoch: i16,
    /// -1 before the first marker.
    pub coordinator_epoch: i32,
    pub last_timestamp: i64,
    /// First offset of the open transaction in this partition.
    pub transaction_start: Option<i64>,
    /// The newest batches of this epoch, oldest first. At most [`BATCHES_REMEMBERED`]. A single batch needs no allocation, because
    /// where producers are many, most of them have written only one.
    pub batches: SmallVec<BatchMemory, 1>,
}

/// Result of the check of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SequenceCheck {
    /// The batch is new.
    Append,
    /// The log already has the batch. Respond with its offsets and append nothing.
    Duplicate(BatchMemory),
}

/// Why a producer's batch is rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SequenceError {
    pub code: ErrorCode,
    pub message: String,
}

/// A transaction that ended with a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompletedTransaction {
    pub producer_id: i64,
    pub first_offset: i64,
    /// The marker's offset.
    pub last_offset: i64,
    pub aborted: bool,
    /// The last stable offset after the marker, for the transaction index.
    pub last_stable_offset: i64,
}

/// State of all producers of one partition. Clones share the memory of the producers that have not written since.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Producers {
    states: SharedMap<i64, ProducerState>,
    /// First offset of each open transaction, and its producer id.
    ongoing: BTreeMap<i64, i64>,
    /// First and last offset of ended transactions whose marker is not committed yet.
    unreplicated: BTreeMap<i64, i64>,
}

/// The producer state of a log as of offset `at`.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct KnownProducers {
    pub at: i64,
    pub producers: Producers,
}

impl Producers {
    /// No producers.
    pub const fn new() -> Producers {
        Producers {
            states: SharedMap::new(),
            ongoing: BTreeMap::new(),
            unreplicated: BTreeMap::new(),
        }
    }

    /// Number of producer ids.
    pub fn len(&self) -> usize {
        self.states.len()
    }

    /// Whether there are no producers.
    pub fn is_empty(&self) -> bool {
        self.states.is_empty()
    }

    /// Whether there is a producer, or a marker that is not committed yet. Such a marker may outlive its producer.
    pub fn has_trace(&self) -> bool {
        !self.states.is_empty() || !self.unreplicated.is_empty()
    }

    /// All producers with their ids.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &ProducerState)> {
        self.states.iter().map(|(id, state)| (*id, state))
    }

    /// The state of a producer.
    pub fn get(&self, producer_id: i64) -> Option<&ProducerState> {
        self.states.get(&producer_id)
    }

    /// Checks a batch before it is appended. The offsets in its header are ignored.
    ///
    /// # Errors
    /// The error for the produce response.
    pub fn check(
        &self,
        batch: &BatchHeader,
        origin: BatchOrigin,
    ) -> Result<SequenceCheck, SequenceError> {
        if !batch.has_producer_id() || origin == BatchOrigin::Replica {
            return Ok(SequenceCheck::Append);
        }
        let Some(state) = self.states.get(&batch.producer_id) else {
            return Ok(SequenceCheck::Append);
        };
        if origin == BatchOrigin::Client
            && let Some(known) = state.find_duplicate(batch)
        {
            return Ok(SequenceCheck::Duplicate(known));
        }
        if batch.producer_epoch < state.epoch {
            return Err(SequenceError {
                code: ErrorCode::InvalidProducerEpoch,
                message: format!(
                    "Epoch of producer {} is {}, which is smaller than the last seen epoch {}",
                    batch.producer_id, batch.producer_epoch, state.epoch
                ),
            });
        }
        if origin == BatchOrigin::Client && !batch.is_control() {
            state.check_sequence(batch)?;
            if state.transaction_start.is_some() && !batch.is_transactional() {
                return Err(SequenceError {
                    code: ErrorCode::InvalidTxnState,
                    message: format!(
                        "Expected transactional write from producer {}",
                        batch.producer_id
                    ),
                });
            }
        }
        Ok(SequenceCheck::Append)
    }

    /// Checks a transaction marker before it is appended.
    ///
    /// # Errors
    /// The error for the response to the transaction coordinator.
    pub fn check_marker(
        &self,
        batch: &BatchHeader,
        marker: EndMarker,
    ) -> Result<(), SequenceError> {
        self.check(batch, BatchOrigin::Coordinator)?;
        let known = self.states.get(&batch.producer_id).map_or(-1, |s| s.coordinator_epoch);
        if known > marker.coordinator_epoch {
            return Err(SequenceError {
                code: ErrorCode::TransactionCoordinatorFenced,
                message: format!(
                    "Invalid coordinator epoch for producer {}: {} (zombie), {known} (current)",
                    batch.producer_id, marker.coordinator_epoch
                ),
            });
        }
        Ok(())
    }

    /// Adds a batch from the log. `marker` is the content of a transaction marker, see [`end_marker`]. Returns the
    /// transaction that the marker has ended.
    pub fn apply(
        &mut self,
        batch: &BatchHeader,
        marker: Option<EndMarker>,
    ) -> Option<CompletedTransaction> {
        let is_emptied = batch.records_count == 0;
        if !batch.has_producer_id() || (batch.is_control() && marker.is_none() && !is_emptied) {
            return None;
        }
        // A known producer needs only one search this way.
        let state = match self.states.get_mut(&batch.producer_id) {
            Some(state) => state,
            None => self.states.get_or_insert_with(batch.producer_id, ProducerState::unknown),
        };
        state.update_epoch(batch.producer_epoch);
        state.last_timestamp = batch.max_timestamp;
        match marker {
            Some(marker) => {
                state.coordinator_epoch = marker.coordinator_epoch;
                let first_offset = state.transaction_start.take()?;
                Some(self.complete(batch, marker, first_offset))
            }
            // This is a control batch without a marker: the cleaner keeps only the header of a producer's last marker, to preserve
            // its epoch.
            None if batch.is_control() => None,
            None => {
                state.remember(BatchMemory::of(batch));
                if batch.is_transactional() && state.transaction_start.is_none() {
                    state.transaction_start = Some(batch.base_offset);
                    self.ongoing.insert(batch.base_offset, batch.producer_id);
                }
                None
            }
        }
    }

    /// The first offset of the oldest undecided transaction: one that is open, or whose marker is not committed yet.
    /// The last stable offset is the lower of this and the high watermark.
    pub fn first_unstable_offset(&self) -> Option<i64> {
        if planted(Plant::StableIsHighWatermark) {
            return None;
        }
        let ongoing = self.ongoing.keys().next();
        let unreplicated = self.unreplicated.keys().next();
        let unreplicated = if planted(Plant::StableBeforeReplicated) { None } else { unreplicated };
        ongoing.into_iter().chain(unreplicated).min().copied()
    }

    /// Removes ended transactions whose marker is committed.
    pub fn on_high_watermark(&mut self, high_watermark: i64) {
        if !self.unreplicated.is_empty() {
            self.unreplicated.retain(|_, last| *last >= high_watermark);
        }
    }

    /// Removes producers that have not written for `expiration_ms` and have no open transaction. Returns how many.
    pub fn expire(&mut self, now_ms: i64, expiration_ms: i64) -> usize {
        let before = self.states.len();
        self.states.retain(|_, state| !state.has_expired(now_ms, expiration_ms));
        before - self.states.len()
    }

    /// Like [`Producers::expire`], for an earlier copy of the state `live`. A producer that `live` still has stays, because a
    /// truncation may remove its later batches.
    pub fn expire_in_copy(&mut self, live: &Producers, now_ms: i64, expiration_ms: i64) {
        self.states.retain(|id, state| {
            !state.has_expired(now_ms, expiration_ms) || live.states.contains_key(id)
        });
    }

    /// Ends a transaction. The last stable offset then depends on the other open transactions.
    fn complete(
        &mut self,
        batch: &BatchHeader,
        marker: EndMarker,
        first_offset: i64,
    ) -> CompletedTransaction {
        let last_offset = batch.last_offset();
        self.ongoing.remove(&first_offset);
        self.unreplicated.insert(first_offset, last_offset);
        let oldest_open = self.ongoing.keys().next().copied();
        CompletedTransaction {
            producer_id: batch.producer_id,
            first_offset,
            last_offset,
            aborted: !marker.commit,
            last_stable_offset: oldest_open.unwrap_or(last_offset + 1),
        }
    }
}

impl ProducerState {
    fn unknown() -> ProducerState {
        ProducerState {
            epoch: -1,
            coordinator_epoch: -1,
            last_timestamp: -1,
            transaction_start: None,
            batches: SmallVec::new(),
        }
    }

    /// The last sequence number, or -1.
    pub fn last_sequence(&self) -> i32 {
        self.batches.last().map_or(-1, |batch| batch.last_sequence)
    }

    fn has_expired(&self, now_ms: i64, expiration_ms: i64) -> bool {
        self.transaction_start.is_none()
            && now_ms.saturating_sub(self.last_timestamp) >= expiration_ms
    }

    fn find_duplicate(&self, batch: &BatchHeader) -> Option<BatchMemory> {
        if batch.producer_epoch != self.epoch || batch.is_control() {
            return None;
        }
        let first = batch.base_sequence;
        let last = batch.last_sequence();
        let same =
            |known: &&BatchMemory| known.first_sequence() == first && known.last_sequence == last;
        let skipped = match planted(Plant::OneBatchRemembered) {
            true => self.batches.len().saturating_sub(1),
            false => 0,
        };
        // A producer never retries a batch of a transaction that it has ended. So such a batch is not a duplicate: it comes from
        // another producer, which got the same epoch from a coordinator that lost records. Treating it as a duplicate would
        // acknowledge it without writing it.
        let may_be_retried = |known: &BatchMemory| {
            !batch.is_transactional()
                || self.transaction_start.is_some_and(|start| start <= known.last_offset)
        };
        self.batches.iter().skip(skipped).find(same).copied().filter(may_be_retried)
    }

    /// Checks that a batch follows the last one of its epoch. The first batch of an epoch has sequence number 0, also
    /// if a marker began the epoch.
    fn check_sequence(&self, batch: &BatchHeader) -> Result<(), SequenceError> {
        let expected = self.last_sequence();
        let fits = if batch.producer_epoch != self.epoch {
            batch.base_sequence == 0 || self.epoch == -1
        } else {
            add_sequence(expected, 1) == batch.base_sequence
        };
        if fits || planted(Plant::SequenceUnchecked) {
            return Ok(());
        }
        let message = if batch.producer_epoch == self.epoch {
            format!(
                "Out of order sequence number for producer {}: {} (incoming seq. number), {expected} (current end sequence number)",
                batch.producer_id, batch.base_sequence
            )
        } else {
            format!(
                "Invalid sequence number for new epoch of producer {}: {} (request epoch), {} (seq. number), {} (current producer epoch)",
                batch.producer_id, batch.producer_epoch, batch.base_sequence, self.epoch
            )
        };
        Err(SequenceError { code: ErrorCode::OutOfOrderSequenceNumber, message })
    }

    fn update_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
    }

    /// Adds the newest batch. The list has memory only for the batches that it holds.
    fn remember(&mut self, batch: BatchMemory) {
        if self.batches.len() == BATCHES_REMEMBERED {
            self.batches.copy_within(1.., 0);
            self.batches[BATCHES_REMEMBERED - 1] = batch;
        } else {
            self.batches.reserve_exact(1);
            self.batches.push(batch);
        }
    }
}

/// Adds to a sequence number. After `i32::MAX` comes 0. The number before the first batch is -1.
pub fn add_sequence(sequence: i32, increment: i32) -> i32 {
    match sequence.checked_add(increment) {
        Some(sum) => sum,
        None => increment - (i32::MAX - sequence) - 1,
    }
}

/// Subtracts from a sequence number.
pub fn subtract_sequence(sequence: i32, decrement: i32) -> i32 {
    if sequence < decrement { i32::MAX - (decrement - sequence) + 1 } else { sequence - decrement }
}

impl Empty for Producers {
    const EMPTY: &'static Producers = &Producers::new();
}

#[cfg(test)]
mod tests;
