//! The marker that ends a transaction in one partition.

use bytes::Bytes;
use ottla_coordinator::TransactionalProducer;
use ottla_protocol::ErrorCode;
use ottla_protocol::records::{BatchOptions, control};

use crate::log::{AppendError, AppendOptions, TransactionRule};

/// From this version on the marker has a newer epoch than the transaction's records.
const BUMPING_VERSION: i16 = 2;

/// The content of the marker that ends one transaction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TransactionEnd {
    pub(crate) producer: TransactionalProducer,
    pub(crate) commit: bool,
    pub(crate) coordinator_epoch: i32,
    /// Kafka's `transaction.version` of the client.
    pub(crate) version: i16,
}

impl TransactionEnd {
    /// The control batch, byte for byte as Kafka's.
    pub(crate) fn batch(&self, now_ms: i64) -> Bytes {
        let options = BatchOptions {
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            ..BatchOptions::default()
        };
        control::end_transaction(options, now_ms, self.commit, self.coordinator_epoch)
            .expect("a marker has no text that could be too long")
    }

    /// Options for the append of the marker.
    pub(crate) fn options(&self, leader_epoch: i32, now_ms: i64) -> AppendOptions {
        let transaction = match self.version {
            BUMPING_VERSION.. => TransactionRule::NewerMarker,
            _ => TransactionRule::Any,
        };
        AppendOptions {
            defer_write: true,
            transaction,
            ..AppendOptions::coordinator(leader_epoch, now_ms)
        }
    }
}

/// The error code for the coordinator, which sends the marker again after most errors.
pub(crate) fn marker_error(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::Busy => ErrorCode::RequestTimedOut,
        error => error.kafka_code(),
    }
}
