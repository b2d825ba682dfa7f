//! State of a transaction coordinator's shard that is not replicated: timers, and the epochs that InitProducerId has replaced.

use std::collections::BTreeMap;

use ottla_protocol::Str;

use crate::now::Now;

/// An open transaction whose timeout is watched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WatchedTransaction {
    /// The start time, which distinguishes this transaction from the next one of the same id.
    pub(crate) start_ms: i64,
    /// Monotonic time after which it is aborted.
    pub(crate) due_ms: i64,
}

/// The in-memory state of one shard. It starts empty, and the shard updates it with each command.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TransactionSoftState {
    /// Time of the next check for timed-out transactions, in monotonic milliseconds. `None` if none is open.
    pub(crate) timeout_check: Option<i64>,
    /// The transactions that were open at the last check.
    pub(crate) watched: BTreeMap<Str, WatchedTransaction>,
    /// The ids that the last check found overdue. Each is aborted in a step of its own, so that a record that cannot be
    /// written holds up no other.
    pub(crate) overdue: Vec<Str>,
    /// Time of the next check for expired ids.
    pub(crate) expiry_check: Option<i64>,
    /// Time of the last such check, or of the start.
    pub(crate) expiry_checked: Now,
    /// For each transactional id, the producer epoch before the current one, if that producer may still continue with
    /// InitProducerId. It may if it has asked for the new epoch itself, or if its transaction has timed out. Kafka's records have
    /// no field for this, so it is kept in memory.
    pub(crate) replaced_epochs: BTreeMap<Str, i16>,
}

impl TransactionSoftState {
    pub(crate) fn set_replaced_epoch(&mut self, id: &Str, epoch: Option<i16>) {
        match epoch {
            Some(epoch) => self.replaced_epochs.insert(id.detach(), epoch),
            None => self.replaced_epochs.remove(id),
        };
    }

    /// Time of the next timer, in milliseconds of the monotonic clock.
    pub fn deadline(&self) -> Option<i64> {
        if !self.overdue.is_empty() {
            return Some(0);
        }
        self.timeout_check.into_iter().chain(self.expiry_check).min()
    }
}
