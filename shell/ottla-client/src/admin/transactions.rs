//! Transactions: list, describe and abort.

use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::describe_transactions_response::TransactionState;
use ottla_protocol::messages::{
    DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest,
};
use ottla_trees::IndirectSort;

use super::Admin;
use super::round::FailedBrokers;
use crate::client::{CoordinatorKind, Target};
use crate::error::{Error, Result};
use crate::topic_partition::TopicPartition;

/// An entry in the list of transactional ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionListing {
    /// The producer's `transactional.id`.
    pub transactional_id: Str,
    /// The producer id that InitProducerId assigned.
    pub producer_id: i64,
    /// Kafka's name, such as "Ongoing" or "CompleteCommit".
    pub state: Str,
    /// The node id of the transaction coordinator.
    pub coordinator: i32,
}

/// A filter for transactional ids. The default is all.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct TransactionFilter {
    /// Only transactions that have been open for longer.
    pub longer_than: Option<Duration>,
    /// Lets `longer_than` also select ids whose transaction has ended, and ids without one, as Kafka's tools do.
    pub any_state: bool,
    /// Only ids that match this regular expression. Needs brokers of Kafka 4.1 or later.
    pub pattern: Option<Str>,
}

/// A transactional id and its current or last transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionDescription {
    /// The producer's `transactional.id`.
    pub transactional_id: Str,
    /// The producer id that InitProducerId assigned.
    pub producer_id: i64,
    /// The current epoch of the producer id. Requests with a lower epoch are fenced.
    pub producer_epoch: i16,
    /// Kafka's name of the state, such as "Ongoing" or "CompleteCommit".
    pub state: Str,
    /// The producer's `transaction.timeout.ms`: the coordinator aborts a transaction that stays open for longer.
    pub timeout_ms: i32,
    /// In milliseconds since 1970; -1 if there was no transaction yet.
    pub start_ms: i64,
    /// Partitions of a transaction that has not ended.
    pub partitions: Vec<TopicPartition>,
    /// The node id of the transaction coordinator.
    pub coordinator: i32,
}

impl<E: Env> Admin<E> {
    /// Lists all transactional ids, by asking every broker.
    ///
    /// # Errors
    /// If a broker does not answer, because the list would be incomplete.
    pub async fn list_transactions(&self) -> Result<Vec<TransactionListing>> {
        self.list_transactions_by(&TransactionFilter::default()).await
    }

    /// Lists the transactional ids that match a filter, by asking every broker.
    ///
    /// # Errors
    /// If a broker does not answer, or does not know the filter.
    pub async fn list_transactions_by(
        &self,
        filter: &TransactionFilter,
    ) -> Result<Vec<TransactionListing>> {
        let cluster = self.client.metadata(Some(&[])).await?;
        let mut found = Vec::new();
        let needed = match filter {
            TransactionFilter { pattern: Some(_), .. } => 2,
            TransactionFilter { longer_than: Some(_), .. } => 1,
            _ => 0,
        };
        let only_open = filter.longer_than.is_some() && !filter.any_state;
        for broker in cluster.brokers.keys() {
            let target = Target::Broker(*broker);
            let mut backoff = self.client.backoff();
            while let Err(error) = self.client.require_own_node(*broker).await {
                backoff.wait(error).await?;
            }
            if needed > 0 && self.client.version::<ListTransactionsRequest>(target).await? < needed
            {
                let text = format!("broker {broker} does not support this filter of transactions");
                return Err(Error::Invalid(text));
            }
            let request = ListTransactionsRequest {
                state_filters: only_open.then(|| Str::from("Ongoing")).into_iter().collect(),
                duration_filter: filter
                    .longer_than
                    .map_or(-1, |longer| i64::try_from(longer.as_millis()).unwrap_or(i64::MAX)),
                transactional_id_pattern: filter.pattern.clone(),
                ..Default::default()
            };
            let doing = || "list transactions".to_owned();
            let answered = self
                .client
                .retry(target, &request, |response| Error::check(response.error_code, doing, None));
            found.extend(answered.await?.transaction_states.into_iter().map(|listed| {
                TransactionListing {
                    transactional_id: listed.transactional_id,
                    producer_id: listed.producer_id,
                    state: listed.transaction_state,
                    coordinator: *broker,
                }
            }));
        }
        found.indirect_sort_by(|one, other| one.transactional_id.cmp(&other.transactional_id));
        Ok(found)
    }

    /// Describes a transactional id.
    ///
    /// # Errors
    /// The error that the coordinator returns, such as TRANSACTIONAL_ID_NOT_FOUND.
    pub async fn describe_transaction(&self, id: &Str) -> Result<TransactionDescription> {
        let request = DescribeTransactionsRequest {
            transactional_ids: vec![id.clone()],
            ..Default::default()
        };
        let doing = || format!("describe transaction \"{id}\"");
        let kind = CoordinatorKind::Transaction;
        let answered = self.client.retry_coordinator(kind, id, &request, |response| {
            let described = response.transaction_states.first();
            Error::check(described.map_or(-1, |described| described.error_code), doing, None)
        });
        let (response, coordinator) = answered.await?;
        let described = response.transaction_states.into_iter().next();
        let described = described.ok_or_else(|| Error::answer(-1, doing(), None))?;
        Ok(transaction_of(described, coordinator))
    }

    /// Describes the transactions that have begun and not ended, the oldest first, with two requests to each broker.
    /// Those of the brokers that fail are missing.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn open_transactions(&self) -> Result<(Vec<TransactionDescription>, FailedBrokers)> {
        let state_filters = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(Str::from).into();
        let request =
            ListTransactionsRequest { state_filters, duration_filter: -1, ..Default::default() };
        let mut requests = Vec::new();
        let mut failed = FailedBrokers::new();
        for (broker, answer) in self.round(self.for_all(request).await?, &mut failed).await {
            if answer.error_code != 0 {
                failed.insert(broker, Error::answer(answer.error_code, "list transactions", None));
            } else if !answer.transaction_states.is_empty() {
                let ids = answer.transaction_states.into_iter().map(|one| one.transactional_id);
                let transactional_ids = ids.collect();
                requests.push((
                    broker,
                    DescribeTransactionsRequest { transactional_ids, ..Default::default() },
                ));
            }
        }
        let mut open = Vec::new();
        for (broker, answer) in self.round(requests, &mut failed).await {
            let described = answer.transaction_states.into_iter();
            let described = described.filter(|one| {
                one.error_code == 0 && !one.transaction_state.starts_with("Complete")
            });
            open.extend(described.map(|one| transaction_of(one, broker)));
        }
        open.indirect_sort_by_key(|one| one.start_ms);
        Ok((open, failed))
    }

    /// Aborts the open transaction of an id, and fences its producer. The producer must begin anew, so its application
    /// usually has to be restarted.
    ///
    /// # Errors
    /// The error that the coordinator returns.
    pub async fn abort_transaction(&self, id: &Str) -> Result<()> {
        let request = InitProducerIdRequest {
            transactional_id: Some(id.clone()),
            transaction_timeout_ms: self.timeout_ms(),
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let doing = || format!("abort transaction \"{id}\"");
        let kind = CoordinatorKind::Transaction;
        // The coordinator answers CONCURRENT_TRANSACTIONS until the transaction is aborted.
        let answered = self.client.retry_coordinator(kind, id, &request, |response| {
            Error::check(response.error_code, doing, None)
        });
        answered.await.map(|_| ())
    }
}

fn transaction_of(described: TransactionState, coordinator: i32) -> TransactionDescription {
    let partitions = described.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|index| TopicPartition::new(topic.topic.clone(), *index))
    });
    TransactionDescription {
        partitions: partitions.collect(),
        transactional_id: described.transactional_id,
        producer_id: described.producer_id,
        producer_epoch: described.producer_epoch,
        state: described.transaction_state,
        timeout_ms: described.transaction_timeout_ms,
        start_ms: described.transaction_start_time_ms,
        coordinator,
    }
}
