//! The replicated state of one transactional id.

use std::collections::BTreeMap;

use ottla_protocol::Str;

use crate::machine::TransactionalProducer;

/// Stands for no producer id.
pub const NO_PRODUCER_ID: i64 = -1;

/// Clients never get this epoch. Only a marker may have it.
pub(crate) const EPOCH_MAX: i16 = i16::MAX;

/// From this version on each end of a transaction raises the epoch (KIP-890).
pub const BUMPING_VERSION: i16 = 2;

/// Kafka's states that are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TransactionState {
    #[default]
    Empty,
    Ongoing,
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
}

impl TransactionState {
    const ALL: [(TransactionState, i8, &'static str); 6] = [
        (TransactionState::Empty, 0, "Empty"),
        (TransactionState::Ongoing, 1, "Ongoing"),
        (TransactionState::PrepareCommit, 2, "PrepareCommit"),
        (TransactionState::PrepareAbort, 3, "PrepareAbort"),
        (TransactionState::CompleteCommit, 4, "CompleteCommit"),
        (TransactionState::CompleteAbort, 5, "CompleteAbort"),
    ];

    pub fn from_id(id: i8) -> Option<Self> {
        Self::ALL.iter().find(|(_, known, _)| *known == id).map(|(state, ..)| *state)
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(.., known)| *known == name).map(|(state, ..)| *state)
    }

    pub fn id(self) -> i8 {
        Self::ALL.iter().find(|(state, ..)| *state == self).map_or(-1, |(_, id, _)| *id)
    }

    /// Kafka's name, as requests and responses have it.
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(state, ..)| *state == self).map_or("", |(.., name)| *name)
    }

    /// Whether the decision is made and markers are still due.
    pub fn is_prepared(self) -> bool {
        matches!(self, TransactionState::PrepareCommit | TransactionState::PrepareAbort)
    }

    pub(crate) fn prepared(commit: bool) -> Self {
        if commit { TransactionState::PrepareCommit } else { TransactionState::PrepareAbort }
    }

    pub(crate) fn complete(commit: bool) -> Self {
        if commit { TransactionState::CompleteCommit } else { TransactionState::CompleteAbort }
    }
}

/// Partitions by topic.
pub type TransactionPartitions = BTreeMap<Str, Vec<i32>>;

/// A transactional id and its current or last transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    pub producer_id: i64,
    /// The producer id that this transactional id had before `producer_id`, or -1. A client that missed a response may still use
    /// it.
    pub previous_producer_id: i64,
    /// The new producer id that takes over once the current transaction is complete, because the epochs of `producer_id` are used
    /// up. -1 in all other cases.
    pub next_producer_id: i64,
    pub producer_epoch: i16,
    pub timeout_ms: i32,
    pub state: TransactionState,
    /// The partitions that need a marker. Sorted, without repetitions.
    pub partitions: TransactionPartitions,
    pub last_update_ms: i64,
    /// When the first partition was added to the transaction, or -1.
    pub start_ms: i64,
    /// Kafka's `transaction.version` that the client used last.
    pub client_version: i16,
}

impl Transaction {
    pub(crate) fn new(producer_id: i64, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            producer_id,
            previous_producer_id: NO_PRODUCER_ID,
            next_producer_id: NO_PRODUCER_ID,
            producer_epoch: 0,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: BTreeMap::new(),
            last_update_ms: now_ms,
            start_ms: -1,
            client_version: 0,
        }
    }

    pub fn producer(&self) -> TransactionalProducer {
        TransactionalProducer { id: self.producer_id, epoch: self.producer_epoch }
    }

    pub fn has_partition(&self, topic: &str, partition: i32) -> bool {
        self.partitions.get(topic).is_some_and(|known| known.binary_search(&partition).is_ok())
    }

    /// Whether the producer has the highest epoch that clients may get, so that the next bump needs a new producer id.
    pub(crate) fn is_epoch_exhausted(&self) -> bool {
        is_exhausted(self.producer_epoch)
    }

    /// Fences all producers of this producer id.
    pub(crate) fn exhaust_epochs(&mut self) {
        self.producer_epoch = self.producer_epoch.max(EPOCH_MAX - 1);
    }

    /// The state in which the outcome is decided. `epoch` is that of the markers.
    pub(crate) fn prepared(&self, commit: bool, epoch: i16, now_ms: i64) -> Self {
        let start_ms = if self.partitions.is_empty() { now_ms } else { self.start_ms };
        Self {
            state: TransactionState::prepared(commit),
            producer_epoch: epoch,
            last_update_ms: now_ms,
            start_ms,
            ..self.clone()
        }
    }

    /// The state after all markers are written.
    pub(crate) fn completed(&self, now_ms: i64) -> Self {
        let commit = self.state == TransactionState::PrepareCommit;
        let mut done = Self {
            state: TransactionState::complete(commit),
            partitions: BTreeMap::new(),
            last_update_ms: now_ms,
            ..self.clone()
        };
        if self.next_producer_id != NO_PRODUCER_ID {
            done.previous_producer_id = self.producer_id;
            done.producer_id = self.next_producer_id;
            done.next_producer_id = NO_PRODUCER_ID;
            done.producer_epoch = 0;
        }
        done
    }
}

pub(crate) fn is_exhausted(epoch: i16) -> bool {
    epoch >= EPOCH_MAX - 1
}
