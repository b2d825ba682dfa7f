//! Keys of the transaction coordinator.

use crate::check::{Check, at_least};
use crate::keys::reason::{ALWAYS_VERIFIED, MEMORY, NO_TWO_PHASE_COMMIT};

keys! {
    /// The transaction coordinator.
    TransactionConfig in Broker for Brokers;
    fields {
        /// How long a broker retries to add a partition while the producer's last transaction is still completing.
        add_partitions_retry_max_ms: i32 = "100", at_least(0),
            "add.partitions.to.txn.retry.backoff.max.ms", ReadOnly, High;
        /// Longest pause between these attempts. The first ones follow sooner.
        add_partitions_retry_backoff_ms: i32 = "20", at_least(1),
            "add.partitions.to.txn.retry.backoff.ms", ReadOnly, High;
        /// Interval of the checks for timed-out transactions.
        timeout_check_ms: i32 = "10000", at_least(1),
            "transaction.abort.timed.out.transaction.cleanup.interval.ms", ReadOnly, Low;
        /// Longest transaction timeout a producer may ask for.
        max_timeout_ms: i32 = "900000", at_least(1), "transaction.max.timeout.ms", ReadOnly, High;
        /// Interval of the checks for expired transactional ids.
        expiry_check_ms: i32 = "3600000", at_least(1),
            "transaction.remove.expired.transaction.cleanup.interval.ms", ReadOnly, Low;
        /// min.insync.replicas of the transaction topic.
        state_log_min_isr: i32 = "2", at_least(1), "transaction.state.log.min.isr", ReadOnly, High;
        /// Partitions of the transaction topic.
        state_log_num_partitions: i32 = "50", at_least(1),
            "transaction.state.log.num.partitions", ReadOnly, High;
        /// Replicas of the transaction topic. A node without configured peers uses at most the number of brokers. In a
        /// cluster the topic is created once there are enough brokers.
        state_log_replication_factor: i16 = "3", at_least(1),
            "transaction.state.log.replication.factor", ReadOnly, High;
        /// Segment size of the transaction topic.
        state_log_segment_bytes: i32 = "104857600", at_least(1),
            "transaction.state.log.segment.bytes", ReadOnly, High;
        /// How long an idle transactional id is remembered.
        id_expiration_ms: i32 = "604800000", at_least(1),
            "transactional.id.expiration.ms", ReadOnly, High;
    }
    shared {
    }
    accepted {
        /// Whether a transactional write is checked against the coordinator.
        Boolean "transaction.partition.verification.enable" = "true", Check::Any,
            ClusterWide, Low => ALWAYS_VERIFIED;
        /// Bytes read at a time when transactions are loaded.
        Int "transaction.state.log.load.buffer.size" = "5242880", at_least(1),
            ReadOnly, High => MEMORY;
        /// Whether producers may take part in two-phase commit.
        Boolean "transaction.two.phase.commit.enable" = "false", Check::Any,
            ReadOnly, Low => NO_TWO_PHASE_COMMIT;
    }
}
