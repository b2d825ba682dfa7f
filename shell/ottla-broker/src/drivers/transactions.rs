//! The transaction coordinator: transactional ids in `__transaction_state`.

use std::time::Duration;

use ottla_client::Connection;
use ottla_config::BrokerConfig;
use ottla_coordinator::{TransactionSettings, TransactionShard};
use ottla_env::Env;
use ottla_metadata::controller::NewInternalTopic;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Str;
use ottla_protocol::messages::DescribeTransactionsRequest;

use crate::drivers::coordinator::{CoordinatedTopic, CoordinatorDriver};

pub(crate) mod markers;

pub(crate) mod membership;

/// Time limit for a change to be committed. Clients retry after it.
const COMMIT_LIMIT: Duration = Duration::from_secs(5);

/// The transaction coordinator of this node.
pub(crate) type TransactionCoordinator<E> = CoordinatorDriver<E, Transactions>;

/// Transactional ids and their transactions.
pub(crate) struct Transactions;

impl CoordinatedTopic for Transactions {
    type Machine = TransactionShard;

    const TOPIC: &'static str = "__transaction_state";
    const SUBJECT: &'static str = "transactions";
    const REPLICATION_KEY: &'static str = "transaction.state.log.replication.factor";

    fn new_topic(config: &BrokerConfig) -> NewInternalTopic {
        let transaction = &config.transaction;
        NewInternalTopic {
            name: Str::from(Self::TOPIC),
            num_partitions: transaction.state_log_num_partitions,
            replication_factor: transaction.state_log_replication_factor,
            configs: vec![
                ("cleanup.policy", "compact".to_owned()),
                ("compression.type", "uncompressed".to_owned()),
                ("min.insync.replicas", transaction.state_log_min_isr.to_string()),
                ("segment.bytes", transaction.state_log_segment_bytes.to_string()),
                ("unclean.leader.election.enable", "false".to_owned()),
            ],
        }
    }

    fn settings(config: &BrokerConfig, _image: &MetadataImage) -> TransactionSettings {
        let transaction = &config.transaction;
        TransactionSettings {
            timeout_max_ms: transaction.max_timeout_ms,
            timeout_check_ms: transaction.timeout_check_ms.into(),
            id_expiration_ms: transaction.id_expiration_ms.into(),
            expiry_check_ms: transaction.expiry_check_ms.into(),
        }
    }

    fn commit_limit(_config: &BrokerConfig) -> Duration {
        COMMIT_LIMIT
    }

    async fn probe<E: Env>(connection: &Connection<E>, key: &Str) -> Option<i16> {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![key.clone()],
            ..Default::default()
        };
        let response = connection.call(&request, Duration::ZERO).await.ok()?;
        response.transaction_states.first().map(|state| state.error_code)
    }
}
