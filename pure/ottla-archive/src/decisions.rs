//! Uses `__transaction_state` to prove that a set of end offsets splits no committed transaction.
//!
//! A coordinator writes PrepareCommit before the first marker, and CompleteCommit after the last. Suppose that the end offsets are
//! read between two readings of the coordinator's log. If no transaction is between those two records at the first reading, and
//! none is prepared before the second, then each commit has either all of its markers below the end offsets, or none.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_coordinator::txn::records::decode;
use ottla_coordinator::{CoordinatorRecord, TransactionState};
use ottla_protocol::Str;
use ottla_protocol::records::{BatchError, batches, records};

use crate::codec::{ArchiveDamage, damage};

/// Follows one partition of `__transaction_state`.
#[derive(Debug, Clone, Default)]
pub struct DecisionLog {
    next: i64,
    /// The transactional ids whose markers are being written.
    committing: BTreeSet<Str>,
    /// The first offset since the call of [`Self::mark`] that holds a PrepareCommit, or that may have held one before compaction.
    first_commit: Option<i64>,
}

impl DecisionLog {
    /// Begins at the start of the log, or at an offset where no commit was under way.
    pub fn at(next: i64) -> DecisionLog {
        DecisionLog { next, ..DecisionLog::default() }
    }

    /// The offset to fetch.
    pub fn next(&self) -> i64 {
        self.next
    }

    pub fn is_committing(&self) -> bool {
        !self.committing.is_empty()
    }

    /// Marks the first of the two readings. Only commits after it count.
    pub fn mark(&mut self) {
        self.first_commit = None;
    }

    /// Whether no commit was decided between the call of [`Self::mark`] and the offset `end`.
    pub fn is_quiet_below(&self, end: i64) -> bool {
        self.next >= end && self.first_commit.is_none_or(|offset| offset >= end)
    }

    /// Applies the records of a fetch response.
    ///
    /// # Errors
    /// If a record cannot be read.
    pub fn read(&mut self, answer: &Bytes) -> Result<(), ArchiveDamage> {
        for batch in batches(answer) {
            let (header, batch) = match batch {
                Err(BatchError::Truncated { .. }) => break,
                batch => batch?,
            };
            header.verify_crc(&batch)?;
            for record in records(&header, &batch, UNPACKED_BYTES_MAX)? {
                let record = record?;
                if record.offset < self.next || header.is_control() {
                    continue;
                }
                self.skip_to(record.offset);
                let stored =
                    CoordinatorRecord { key: record.key.unwrap_or_default(), value: record.value };
                let (id, state) = decode(&stored).map_err(|error| damage(error.to_string()))?;
                if state.is_some_and(|state| state.state == TransactionState::PrepareCommit) {
                    self.first_commit.get_or_insert(record.offset);
                    self.committing.insert(id);
                } else {
                    self.committing.remove(&id);
                }
                self.next += 1;
            }
            self.skip_to(header.next_offset());
        }
        Ok(())
    }

    /// Skips offsets that have no records. The log cleaner may have removed a commit there, so they count as a possible commit.
    fn skip_to(&mut self, offset: i64) {
        if offset > self.next {
            self.first_commit.get_or_insert(self.next);
            self.next = offset;
        }
    }
}

pub(crate) const UNPACKED_BYTES_MAX: usize = 512 << 20;
