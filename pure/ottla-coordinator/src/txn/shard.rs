//! The transaction coordinator's state machine for one partition of `__transaction_state`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::{ErrorCode, Str};

use crate::machine::CoordinatorMachine;
use crate::now::Now;
use crate::record::CoordinatorRecord;
use crate::settings::TransactionSettings;
use crate::txn::add_partitions::{self, PartitionsRequest};
use crate::txn::command::{
    DueMarkers, TransactionCommand, TransactionDecision, TransactionReply, TransactionUndo,
};
use crate::txn::end::{self, EndRequest};
use crate::txn::expire;
use crate::txn::init_producer_id::{NewProducer, init_producer_id};
use crate::txn::records::{self, TransactionRecordError};
use crate::txn::soft::TransactionSoftState;
use crate::txn::step::{TransactionStep, due_markers};
use crate::txn::transaction::{BUMPING_VERSION, Transaction, TransactionState};

/// The transactional ids of one shard. This state is built only by replaying the shard's records.
#[derive(Debug, Clone)]
pub struct TransactionShard {
    settings: TransactionSettings,
    transactions: BTreeMap<Str, Transaction>,
    /// Ids whose last record is a PrepareCommit or PrepareAbort that is followed by a gap (lost records) in the log. After a gap,
    /// the epochs of all other ids are set to the maximum, to fence their producers. These ids must first write their markers with
    /// the stored epoch, so that step is postponed for them.
    decided_before_gap: BTreeSet<Str>,
}

impl TransactionShard {
    /// All ids with their states.
    pub fn transactions(&self) -> &BTreeMap<Str, Transaction> {
        &self.transactions
    }

    fn step<'a>(&'a self, soft: &'a mut TransactionSoftState, now: Now) -> TransactionStep<'a> {
        TransactionStep {
            now,
            settings: &self.settings,
            transactions: &self.transactions,
            soft,
            decision: TransactionDecision::default(),
        }
    }
}

impl CoordinatorMachine for TransactionShard {
    type Settings = TransactionSettings;
    type Soft = TransactionSoftState;
    type Command = TransactionCommand;
    type Reply = TransactionReply;
    type Effect = DueMarkers;
    type Undo = Option<TransactionUndo>;
    type RecordError = TransactionRecordError;

    fn create(settings: TransactionSettings) -> Self {
        Self { settings, transactions: BTreeMap::new(), decided_before_gap: BTreeSet::new() }
    }

    fn replay(
        &mut self,
        _record_offset: i64,
        _producer_id: i64,
        record: &CoordinatorRecord,
    ) -> Result<(), TransactionRecordError> {
        let (id, transaction) = records::decode(record)?;
        self.decided_before_gap.remove(&id);
        match transaction {
            Some(transaction) => self.transactions.insert(id, transaction),
            None => self.transactions.remove(&id),
        };
        Ok(())
    }

    /// Does nothing, because the records of `__transaction_state` are never written in a transaction.
    fn end_transaction(&mut self, _producer_id: i64, _commit: bool) {}

    /// Handles lost records in the log, which may have given out later producer epochs. If a new producer got one of those epochs
    /// again, partitions would take its records for retries and drop them. So all epochs count as used, and the next producer gets
    /// a new producer id.
    fn skip_missing(&mut self) {
        for (id, transaction) in &mut self.transactions {
            if transaction.state.is_prepared() {
                // The missing records may include the completion of this transaction and the start of the next. In the older
                // protocol the next transaction has the same epoch, so repeating the commit markers would commit it. Write no
                // markers.
                if transaction.state == TransactionState::PrepareCommit
                    && transaction.client_version < BUMPING_VERSION
                {
                    transaction.partitions.clear();
                }
                self.decided_before_gap.insert(id.clone());
            } else {
                transaction.exhaust_epochs();
            }
        }
    }

    /// Repeats the markers of decided transactions: the last leader may not have written all of them.
    fn begin(&self, soft: &mut TransactionSoftState, now: Now) -> TransactionDecision {
        soft.expiry_check = Some(now.mono_ms + self.settings.expiry_check_ms);
        soft.expiry_checked = now;
        let mut step = self.step(soft, now);
        for (id, transaction) in &self.transactions {
            match transaction.state {
                TransactionState::PrepareCommit | TransactionState::PrepareAbort
                    if !planted(Plant::MarkersForgotten) =>
                {
                    step.decision.effects.push(due_markers(id, transaction));
                }
                TransactionState::Ongoing if !planted(Plant::TimeoutsForgotten) => {
                    step.soft.timeout_check = Some(now.mono_ms + self.settings.timeout_check_ms);
                }
                _ => {}
            }
        }
        step.decision
    }

    fn handle(
        &self,
        soft: &mut TransactionSoftState,
        now: Now,
        command: TransactionCommand,
    ) -> TransactionDecision {
        let mut step = self.step(soft, now);
        match command {
            TransactionCommand::InitProducerId {
                token,
                id,
                timeout_ms,
                current,
                fresh_producer_id,
            } => {
                let request = NewProducer { token, id, timeout_ms, current, fresh_producer_id };
                init_producer_id(&mut step, &request);
            }
            TransactionCommand::AddPartitions {
                token,
                id,
                producer,
                partitions,
                client_version,
            } => {
                let asked = PartitionsRequest { token, id, producer, partitions };
                add_partitions::add(&mut step, &asked, client_version);
            }
            TransactionCommand::VerifyPartitions { token, id, producer, partitions } => {
                let asked = PartitionsRequest { token, id, producer, partitions };
                add_partitions::verify(&mut step, &asked);
            }
            TransactionCommand::EndTransaction {
                token,
                id,
                producer,
                commit,
                client_version,
                fresh_producer_id,
            } => {
                let ending =
                    EndRequest { token, id, producer, commit, client_version, fresh_producer_id };
                end::end(&mut step, &ending);
            }
            TransactionCommand::MarkersWritten { id, producer } => {
                let is_before_gap = self.decided_before_gap.contains(&id);
                end::markers_written(&mut step, &id, producer, is_before_gap);
            }
            TransactionCommand::ListTransactions { token, selection } => {
                let selected = self
                    .transactions
                    .iter()
                    .filter(|(id, known)| selection.includes(id, known, now.wall_ms))
                    .map(|(id, known)| (id.clone(), known.clone()))
                    .collect();
                step.complete(token, TransactionReply::Transactions(selected));
            }
            TransactionCommand::DescribeTransaction { token, id } => {
                let known = self.transactions.get(&id).cloned().map(Box::new);
                step.complete(token, TransactionReply::Transaction(known));
            }
            TransactionCommand::Timeout => expire::timeout(&mut step),
            TransactionCommand::Unload => *step.soft = TransactionSoftState::default(),
        }
        step.decision
    }

    /// If the record that completes a transaction could not be written, its markers are already written, so only that record is
    /// retried.
    fn revert(
        &self,
        soft: &mut TransactionSoftState,
        _now: Now,
        undo: Option<TransactionUndo>,
        _error: ErrorCode,
    ) -> TransactionDecision {
        let mut decision = TransactionDecision::default();
        if let Some(TransactionUndo { id, replaced_epoch, timeout_check }) = undo {
            soft.set_replaced_epoch(&id, replaced_epoch);
            soft.timeout_check = timeout_check;
            let prepared = self.transactions.get(&id).filter(|known| known.state.is_prepared());
            decision.effects.extend(prepared.map(|known| DueMarkers {
                partitions: BTreeMap::new(),
                is_repeat: true,
                ..due_markers(&id, known)
            }));
        }
        decision
    }

    fn deadline(soft: &TransactionSoftState) -> Option<i64> {
        soft.deadline()
    }

    fn timeout(_image: Arc<MetadataImage>) -> TransactionCommand {
        TransactionCommand::Timeout
    }

    fn unload() -> TransactionCommand {
        TransactionCommand::Unload
    }
}
