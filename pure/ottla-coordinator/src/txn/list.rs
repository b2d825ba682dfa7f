//! Selects transactional ids for ListTransactions (KIP-664, KIP-994, KIP-1152).

use ottla_pattern::NamePattern;
use ottla_protocol::Str;

use crate::txn::transaction::Transaction;

/// The ids that fulfil all conditions. An empty list or `None` is no condition.
#[derive(Debug, Clone, Default)]
pub struct TransactionSelection {
    /// Kafka's names of states.
    pub states: Vec<Str>,
    pub producer_ids: Vec<i64>,
    /// Only ids whose last transaction began more than this time ago, in any state. As in Kafka, an id without a
    /// transaction counts as very old.
    pub older_than_ms: Option<i64>,
    pub pattern: Option<NamePattern>,
}

impl TransactionSelection {
    /// `now_ms` is wall clock time.
    pub fn includes(&self, id: &str, known: &Transaction, now_ms: i64) -> bool {
        let is_older = |limit: i64| now_ms.saturating_sub(known.start_ms) > limit;
        (self.states.is_empty() || self.states.iter().any(|name| *name == known.state.name()))
            && (self.producer_ids.is_empty() || self.producer_ids.contains(&known.producer_id))
            && self.older_than_ms.is_none_or(is_older)
            && self.pattern.as_ref().is_none_or(|pattern| pattern.matches(id))
    }
}
