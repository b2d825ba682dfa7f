//! Commands that a shard of the transaction coordinator handles, its replies and its effects. None is ever stored.

use std::sync::Arc;

use ottla_protocol::{ErrorCode, Str};

use crate::machine::{Decision, RequestToken, TransactionalProducer};
use crate::txn::list::TransactionSelection;
use crate::txn::transaction::{Transaction, TransactionPartitions};

/// One step of a shard. Each client request has a token and is answered exactly once.
#[derive(Debug, Clone)]
pub enum TransactionCommand {
    InitProducerId {
        token: RequestToken,
        id: Str,
        timeout_ms: i32,
        /// The current id and epoch of a producer that reinitializes after an error (KIP-360).
        current: Option<TransactionalProducer>,
        /// An unused producer id. It is set when the command is sent again after the reply `NeedsProducerId`.
        fresh_producer_id: Option<i64>,
    },
    AddPartitions {
        token: RequestToken,
        id: Str,
        producer: TransactionalProducer,
        partitions: TransactionPartitions,
        client_version: i16,
    },
    /// Asks whether the partitions are part of the open transaction.
    VerifyPartitions {
        token: RequestToken,
        id: Str,
        producer: TransactionalProducer,
        partitions: TransactionPartitions,
    },
    EndTransaction {
        token: RequestToken,
        id: Str,
        producer: TransactionalProducer,
        commit: bool,
        client_version: i16,
        /// An unused producer id. It is set when the command is sent again after the reply `NeedsProducerId`.
        fresh_producer_id: Option<i64>,
    },
    /// All markers with this producer epoch are written.
    MarkersWritten {
        id: Str,
        producer: TransactionalProducer,
    },
    ListTransactions {
        token: RequestToken,
        selection: Arc<TransactionSelection>,
    },
    DescribeTransaction {
        token: RequestToken,
        id: Str,
    },
    /// Handles the timers that are due.
    Timeout,
    /// This node no longer leads the shard's partition.
    Unload,
}

/// The reply to a command. The API handler turns it into a response.
#[derive(Debug, Clone, PartialEq)]
pub enum TransactionReply {
    /// The producer with the id and the epoch that the client has to use from here on.
    Producer(Result<TransactionalProducer, ErrorCode>),
    /// Send the command again with an unused producer id.
    NeedsProducerId,
    /// The outcome for each partition, in the order of the command.
    Partitions(Vec<(Str, i32, ErrorCode)>),
    Transactions(Vec<(Str, Transaction)>),
    /// `None` if the id is unknown.
    Transaction(Option<Box<Transaction>>),
}

/// The markers that end a transaction. The driver writes them until all leaders have accepted them, then sends
/// [`TransactionCommand::MarkersWritten`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DueMarkers {
    pub id: Str,
    pub producer: TransactionalProducer,
    pub commit: bool,
    pub partitions: TransactionPartitions,
    pub client_version: i16,
    /// The markers are already written, but the record that completes the transaction could not be. The driver sends
    /// `MarkersWritten` again after a pause.
    pub is_repeat: bool,
}

/// A decision of a shard of transactions.
pub type TransactionDecision = Decision<TransactionReply, DueMarkers, Option<TransactionUndo>>;

/// The state in memory before a command changed a transactional id. A command changes at most one.
#[derive(Debug)]
pub struct TransactionUndo {
    pub(crate) id: Str,
    pub(crate) replaced_epoch: Option<i16>,
    pub(crate) timeout_check: Option<i64>,
}
