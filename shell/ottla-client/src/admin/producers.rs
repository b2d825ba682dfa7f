//! Describes the producers of partitions, and finds and aborts hanging transactions.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::messages::describe_producers_request::TopicRequest;
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use ottla_protocol::messages::{DescribeProducersRequest, WriteTxnMarkersRequest};
use ottla_protocol::{ErrorCode, Request, Str};
use ottla_trees::CollectTree;

use super::Admin;
use crate::client::{Lane, Target};
use crate::error::{Error, Result};
use crate::topic_partition::TopicPartition;

/// A producer that the leader of a partition remembers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActiveProducer {
    /// The producer id that InitProducerId assigned.
    pub producer_id: i64,
    /// The current epoch of the producer id. Requests with a lower epoch are fenced.
    pub producer_epoch: i32,
    /// The sequence number of the last record that the producer wrote to this partition.
    pub last_sequence: i32,
    /// Time of its last record, in milliseconds since 1970.
    pub last_timestamp: i64,
    /// The coordinator epoch of the producer's last transaction marker in this partition; -1 if there is none.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction.
    pub transaction_start: Option<i64>,
}

/// An open transaction that its coordinator does not know of, so that nobody will end it. Consumers with
/// `read_committed` cannot read beyond it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HangingTransaction {
    /// The partition in which the transaction is open.
    pub partition: TopicPartition,
    /// The producer of the transaction. Its `transaction_start` is the offset at which to abort.
    pub producer: ActiveProducer,
}

impl<E: Env> Admin<E> {
    /// Describes the active producers of a partition.
    ///
    /// # Errors
    /// The error that the leader returns.
    pub async fn describe_producers(
        &self,
        partition: &TopicPartition,
    ) -> Result<Vec<ActiveProducer>> {
        let topic = TopicRequest {
            name: partition.topic.clone(),
            partition_indexes: vec![partition.partition],
            ..Default::default()
        };
        let request = DescribeProducersRequest { topics: vec![topic], ..Default::default() };
        let doing = || format!("describe the producers of {partition}");
        let answered = self.ask_leader(partition, &request, |answer| {
            let described = answer.topics.iter().flat_map(|topic| &topic.partitions).next();
            let described = described.ok_or_else(|| Error::answer(-1, doing(), None))?;
            Error::check(described.error_code, doing, described.error_message.as_deref())
        });
        let partitions = answered.await?.topics.into_iter().flat_map(|topic| topic.partitions);
        let producers = partitions.flat_map(|described| described.active_producers);
        let active = producers.map(|producer| ActiveProducer {
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            last_sequence: producer.last_sequence,
            last_timestamp: producer.last_timestamp,
            coordinator_epoch: producer.coordinator_epoch,
            transaction_start: Some(producer.current_txn_start_offset).filter(|at| *at >= 0),
        });
        Ok(active.collect())
    }

    /// Finds transactions in these partitions that have had no records for longer than `idle`, and that no coordinator
    /// will end. `idle` should be the longest time-out that the cluster allows.
    ///
    /// # Errors
    /// If a leader or coordinator does not answer.
    pub async fn hanging_transactions(
        &self,
        partitions: &[TopicPartition],
        idle: Duration,
    ) -> Result<Vec<HangingTransaction>> {
        let idle_ms = i64::try_from(idle.as_millis()).unwrap_or(i64::MAX);
        let latest = self.client.env().wall_ms().saturating_sub(idle_ms);
        let mut found = Vec::new();
        for partition in partitions {
            let producers = self.describe_producers(partition).await?.into_iter();
            let idle = producers.filter(|producer| {
                producer.transaction_start.is_some() && producer.last_timestamp < latest
            });
            found.extend(
                idle.map(|producer| HangingTransaction { partition: partition.clone(), producer }),
            );
        }
        if found.is_empty() {
            return Ok(found);
        }
        let known = self.partitions_of_producers(&found).await?;
        found.retain(|one| !known.contains(&(one.producer.producer_id, one.partition.clone())));
        Ok(found)
    }

    /// Asks the coordinators which partitions they know to be in the transactions of these producers.
    async fn partitions_of_producers(
        &self,
        suspects: &[HangingTransaction],
    ) -> Result<BTreeSet<(i64, TopicPartition)>> {
        let producers: BTreeSet<i64> =
            suspects.iter().map(|one| one.producer.producer_id).collect_set();
        let mut known = BTreeSet::new();
        for listed in self.list_transactions().await? {
            if !producers.contains(&listed.producer_id) {
                continue;
            }
            match self.describe_transaction(&listed.transactional_id).await {
                Ok(described) => known
                    .extend(described.partitions.into_iter().map(|at| (described.producer_id, at))),
                // The transactional id has expired since it was listed.
                Err(error) if error.code() == Some(ErrorCode::TransactionalIdNotFound) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(known)
    }

    /// Aborts a hanging transaction in one partition. The transaction must begin at this offset. Its coordinator is not
    /// asked, so use [`Admin::abort_transaction`] if it knows the transaction.
    ///
    /// # Errors
    /// If no open transaction begins there, or the leader does not answer.
    pub async fn abort_hanging(&self, partition: &TopicPartition, start: i64) -> Result<()> {
        let producers = self.describe_producers(partition).await?;
        let found =
            producers.into_iter().find(|producer| producer.transaction_start == Some(start));
        let Some(producer) = found else {
            let text = format!("no open transaction begins at offset {start} of {partition}");
            return Err(Error::Invalid(text));
        };
        let marker = WritableTxnMarker {
            producer_id: producer.producer_id,
            producer_epoch: i16::try_from(producer.producer_epoch).unwrap_or(i16::MAX),
            transaction_result: false,
            topics: vec![WritableTxnMarkerTopic {
                name: partition.topic.clone(),
                partition_indexes: vec![partition.partition],
                ..Default::default()
            }],
            coordinator_epoch: producer.coordinator_epoch.max(0),
            ..Default::default()
        };
        let request = WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
        let doing = || format!("abort a transaction in {partition}");
        let answered = self.ask_leader(partition, &request, |answer| {
            let topics = answer.markers.iter().flat_map(|marker| &marker.topics);
            let mut partitions = topics.flat_map(|topic| &topic.partitions);
            partitions.try_for_each(|one| Error::check(one.error_code, doing, None))
        });
        answered.await.map(|_| ())
    }

    /// Sends a request to the leader of a partition, and retries it while the leader moves.
    async fn ask_leader<R: Request>(
        &self,
        partition: &TopicPartition,
        request: &R,
        verdict: impl Fn(&R::Response) -> Result<()>,
    ) -> Result<R::Response> {
        let mut backoff = self.client.backoff();
        loop {
            let answered = self.ask_leader_once(partition, request).await;
            match answered.and_then(|answer| verdict(&answer).map(|()| answer)) {
                Ok(answer) => return Ok(answer),
                Err(error) => {
                    self.client.forget(&partition.topic);
                    backoff.wait(error).await?;
                }
            }
        }
    }

    async fn ask_leader_once<R: Request>(
        &self,
        partition: &TopicPartition,
        request: &R,
    ) -> Result<R::Response> {
        let topics: [Str; 1] = [partition.topic.clone()];
        let cluster = self.client.topics(&topics, false).await?;
        let Some((leader, _)) = cluster.leader(&partition.topic, partition.partition) else {
            let code = ErrorCode::LeaderNotAvailable.code();
            return Err(Error::answer(code, format!("find the leader of {partition}"), None));
        };
        self.client.call(Target::Broker(leader), Lane::default(), request, Duration::ZERO).await
    }
}
