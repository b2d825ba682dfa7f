//! Asks the coordinator whether partitions belong to an open transaction, or has it add them (KIP-890). The leader of a
//! partition does so before it appends a transaction's first records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::{
    TransactionCommand, TransactionPartitions, TransactionReply, TransactionalProducer,
};
use ottla_env::{Env, MonoTime};
use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::messages::AddPartitionsToTxnRequest;
use ottla_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use ottla_protocol::{ErrorCode, Str};

use super::{TransactionCoordinator, Transactions};
use crate::drivers::coordinator::CoordinatedTopic;
use crate::drivers::peers::BrokerConnections;

/// The `transaction.version` in which the partition's leader adds partitions to the transaction for the client.
const ADDS_VERSION: i16 = 2;
/// The `transaction.version` in which clients add the partitions themselves.
const KEEPS_VERSION: i16 = 0;

/// Time for which a producer of the older protocol waits here for the markers of its last transaction. It covers slow
/// disks, and stays far below the request timeouts of clients.
const MARKERS_WAIT: Duration = Duration::from_secs(2);

/// The way in which a client's request takes part in transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Participation {
    /// The client has added the partitions itself. `absent` is the error if it has not.
    Checked { absent: ErrorCode },
    /// The partitions are added with the request.
    Added,
}

/// The outcome for each partition.
pub(crate) type PartitionOutcomes = Vec<(Str, i32, ErrorCode)>;

/// A backoff with a deadline, during which the broker retries for the client while the producer's previous transaction is being
/// completed. That is common right after a commit.
pub(crate) struct RetryBackoff<E: Env> {
    env: E,
    deadline: MonoTime,
    pause: Duration,
    pause_max: Duration,
}

/// The first pause is the longest pause divided by this. A transaction is usually complete after one or two writes to the disk.
const FIRST_PAUSE_PART: u32 = 16;
/// The pauses grow to at least this, so that no setting makes a request spin.
const PAUSE_MIN: Duration = Duration::from_millis(1);

impl<E: Env> RetryBackoff<E> {
    /// Waits before the next attempt. Returns false after the deadline, when the client has to retry itself.
    pub(crate) async fn pause(&mut self) -> bool {
        if self.env.now() >= self.deadline {
            return false;
        }
        self.env.sleep(self.pause).await;
        self.pause = (self.pause * 2).min(self.pause_max);
        true
    }
}

/// Whether this error for a client means that the producer's previous transaction is still being completed.
pub(crate) fn is_too_early(error: ErrorCode) -> bool {
    error == ErrorCode::ConcurrentTransactions
}

/// Asks coordinators on this and other nodes.
pub(crate) struct TransactionMembership<E: Env> {
    own_id: i32,
    transactions: Arc<TransactionCoordinator<E>>,
    peers: Arc<BrokerConnections<E>>,
}

impl<E: Env> TransactionMembership<E> {
    pub(crate) fn new(
        own_id: i32,
        transactions: Arc<TransactionCoordinator<E>>,
        peers: Arc<BrokerConnections<E>>,
    ) -> Self {
        Self { own_id, transactions, peers }
    }

    /// Checks or adds the partitions. The errors are those for the client. If the producer's last transaction is not
    /// complete, ask again: see [`is_too_early`].
    pub(crate) async fn check(
        &self,
        id: &Str,
        producer: TransactionalProducer,
        partitions: TransactionPartitions,
        participation: Participation,
    ) -> PartitionOutcomes {
        let asked = self.ask(id, producer, partitions.clone(), participation).await;
        let outcomes = asked.unwrap_or_else(|error| all(&partitions, error));
        let translated = outcomes
            .into_iter()
            .map(|(topic, index, error)| (topic, index, client_error(error, participation)));
        translated.collect()
    }

    /// Adds partitions for a producer of the older protocol, on its coordinator. Waits for the markers of its last
    /// transaction, because some clients do not retry after CONCURRENT_TRANSACTIONS. EndTxn must not wait in this way: a
    /// request that its client has given up could then end the next transaction.
    pub(crate) async fn add_for_client(
        &self,
        id: &Str,
        producer: TransactionalProducer,
        partitions: &TransactionPartitions,
    ) -> ErrorCode {
        let command = |token| TransactionCommand::AddPartitions {
            token,
            id: id.clone(),
            producer,
            partitions: partitions.clone(),
            client_version: KEEPS_VERSION,
        };
        let mut retry_backoff = self.backoff_of_at_least(MARKERS_WAIT);
        loop {
            let error = match self.transactions.ask(id, command).await {
                // All partitions have the same outcome.
                Ok(TransactionReply::Partitions(outcomes)) => {
                    outcomes.first().map_or(ErrorCode::None, |(.., error)| *error)
                }
                Ok(_) => ErrorCode::UnknownServerError,
                Err(error) => error,
            };
            if !is_too_early(error) || !retry_backoff.pause().await {
                return error;
            }
        }
    }

    /// The backoff for one request.
    pub(crate) fn retry_backoff(&self) -> RetryBackoff<E> {
        self.backoff_of_at_least(Duration::ZERO)
    }

    fn backoff_of_at_least(&self, least: Duration) -> RetryBackoff<E> {
        let env = self.transactions.env.clone();
        let config = self.transactions.config.get();
        let millis = |ms| Duration::from_millis(u64::try_from(ms).unwrap_or(0));
        let pause_max = millis(config.transaction.add_partitions_retry_backoff_ms).max(PAUSE_MIN);
        let limit = millis(config.transaction.add_partitions_retry_max_ms).max(least);
        let pause = pause_max / FIRST_PAUSE_PART;
        RetryBackoff { deadline: env.now() + limit, env, pause, pause_max }
    }

    async fn ask(
        &self,
        id: &Str,
        producer: TransactionalProducer,
        partitions: TransactionPartitions,
        participation: Participation,
    ) -> Result<PartitionOutcomes, ErrorCode> {
        let image = self.transactions.metadata.image();
        let index = self.transactions.partition_of(id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        let topic = image.topics.get(Transactions::TOPIC);
        let partition = topic.and_then(|topic| topic.partitions.get(&index));
        let leader = partition.map_or(-1, |partition| partition.leader);
        if leader != self.own_id {
            return self.ask_there(leader, id, producer, partitions, participation).await;
        }
        if participation == Participation::Added && !all_known(&image, &partitions) {
            return Err(ErrorCode::UnknownTopicOrPartition);
        }
        let id = id.clone();
        let command = |token| match participation {
            Participation::Checked { .. } => {
                TransactionCommand::VerifyPartitions { token, id: id.clone(), producer, partitions }
            }
            Participation::Added => TransactionCommand::AddPartitions {
                token,
                id: id.clone(),
                producer,
                partitions,
                client_version: ADDS_VERSION,
            },
        };
        match self.transactions.ask(&id, command).await? {
            TransactionReply::Partitions(outcomes) => Ok(outcomes),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    async fn ask_there(
        &self,
        leader: i32,
        id: &Str,
        producer: TransactionalProducer,
        partitions: TransactionPartitions,
        participation: Participation,
    ) -> Result<PartitionOutcomes, ErrorCode> {
        let connection = self.peers.connection(leader, producer.id).await;
        let connection = connection.ok_or(ErrorCode::NetworkException)?;
        let topics = partitions.into_iter().map(|(name, partitions)| AddPartitionsToTxnTopic {
            name,
            partitions,
            ..Default::default()
        });
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: id.clone(),
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            verify_only: participation != Participation::Added,
            topics: topics.collect(),
            ..Default::default()
        };
        let request =
            AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() };
        let answered = connection.call(&request, Duration::ZERO).await;
        let response = answered.map_err(|_| ErrorCode::NetworkException)?;
        if response.error_code != ErrorCode::None.code() {
            return Err(ErrorCode::from_code_or_unknown(response.error_code));
        }
        let result = response.results_by_transaction.into_iter().next();
        let topics = result.ok_or(ErrorCode::UnknownServerError)?.topic_results;
        let outcomes = topics.into_iter().flat_map(|topic| {
            let name = topic.name;
            topic.results_by_partition.into_iter().map(move |partition| {
                let error = ErrorCode::from_code_or_unknown(partition.partition_error_code);
                (name.clone(), partition.partition_index, error)
            })
        });
        Ok(outcomes.collect())
    }
}

/// Whether this node's metadata has all these partitions. An unknown partition must not join a transaction, because its marker
/// would later be skipped as if its topic had been deleted.
pub(crate) fn all_known(image: &MetadataImage, partitions: &TransactionPartitions) -> bool {
    partitions.iter().all(|(topic, indexes)| {
        let known = image.topics.get(topic);
        known.is_some_and(|known| indexes.iter().all(|i| known.partitions.get(i).is_some()))
    })
}

/// Indexes the outcomes by partition, because a request may have very many.
pub(crate) fn by_partition(outcomes: &[(Str, i32, ErrorCode)]) -> BTreeMap<(&str, i32), ErrorCode> {
    outcomes.iter().map(|(topic, index, error)| ((topic.as_str(), *index), *error)).collect()
}

fn all(partitions: &TransactionPartitions, error: ErrorCode) -> PartitionOutcomes {
    let each = partitions
        .iter()
        .flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.clone(), *index, error)));
    each.collect()
}

/// Translates the coordinator's error as Kafka does. Clients retry after NOT_ENOUGH_REPLICAS.
fn client_error(error: ErrorCode, participation: Participation) -> ErrorCode {
    match (error, participation) {
        (
            ErrorCode::TransactionAbortable | ErrorCode::ProducerFenced,
            Participation::Checked { .. },
        ) if planted(Plant::ClosedTransactionReopened) => ErrorCode::None,
        (ErrorCode::TransactionAbortable, Participation::Checked { absent }) => absent,
        (ErrorCode::ProducerFenced, _) => ErrorCode::InvalidProducerEpoch,
        (ErrorCode::ConcurrentTransactions, Participation::Checked { .. })
        | (
            ErrorCode::NetworkException
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator,
            _,
        ) => ErrorCode::NotEnoughReplicas,
        (error, _) => error,
    }
}
