//! A transactional producer written with raw requests, for the protocols before and with KIP-890. It behaves as Kafka's clients
//! do.
//!
//! Sources: KIP-98, KIP-360, KIP-447, KIP-890. With the older protocol an epoch lasts for many transactions. A late request
//! could then reach a later transaction, so a client that has missed a response asks for a new epoch first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::TopicPartition;
use ottla_env::sim::Random;
use ottla_env::{Env, MonoTime};
use ottla_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    ProduceRequest, TxnOffsetCommitRequest,
};
use ottla_protocol::records::{BatchBuilder, BatchOptions};
use ottla_protocol::{ErrorCode, Str};

use super::SwarmSetup;
use super::caller::{CoordinatorType, RawClient};

/// Limit for the leader to collect acknowledgements, in milliseconds.
const ACKS_MS: i32 = 3_000;
/// The feature that selects the transaction protocol. The next constant is the level from which on the protocol of KIP-890 is used.
const FEATURE: &str = "transaction.version";
const NEWER_LEVEL: i16 = 2;

/// Newest version of each request, with the older and the newer protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Versions {
    produce: i16,
    offset_commit: i16,
    end: i16,
}

const OLDER: Versions = Versions { produce: 11, offset_commit: 4, end: 4 };
const NEWER: Versions = Versions { produce: 12, offset_commit: 5, end: 5 };
const ADD_PARTITIONS_NEWEST: i16 = 3;
const ADD_OFFSETS_NEWEST: i16 = 4;
const INIT_NEWEST: i16 = 5;

/// The key and the value of a record.
pub(super) type KeyAndValue = (Option<String>, Option<String>);

/// The transaction cannot be committed: the client must abort it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct MustAbort;

/// The end of a transaction, as far as its client knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KnownOutcome {
    Committed,
    Aborted,
    Unknown,
}

/// The group member in whose name offsets are committed.
#[derive(Debug, Clone, Default)]
pub(super) struct CommittingMember {
    pub(super) group: Str,
    pub(super) member_id: Str,
    pub(super) generation: i32,
}

pub(super) struct TransactionalClient<E: Env> {
    pub(super) caller: RawClient<E>,
    id: Str,
    timeout_ms: i32,
    producer_id: i64,
    epoch: i16,
    versions: Versions,
    /// Next sequence number of each partition.
    sequences: BTreeMap<(&'static str, i32), i32>,
    /// Partitions that this client has added to the transaction.
    added: BTreeSet<(&'static str, i32)>,
    /// Whether the client needs a new epoch, because a request without a response may still arrive, or the transaction has
    /// failed.
    needs_epoch: bool,
}

impl<E: Env> TransactionalClient<E> {
    /// A client without a producer id. `timeout` is that of its transactions.
    pub(super) fn new(
        env: &E,
        setup: &Arc<SwarmSetup>,
        random: &mut Random,
        id: &str,
        timeout: Duration,
    ) -> Self {
        Self {
            caller: RawClient::new(env, setup, random),
            id: Str::copy_from(id),
            timeout_ms: timeout.as_millis() as i32,
            producer_id: -1,
            epoch: -1,
            versions: OLDER,
            sequences: BTreeMap::new(),
            added: BTreeSet::new(),
            needs_epoch: true,
        }
    }

    /// Prepares the next transaction. Returns false if there was no response until `deadline`.
    pub(super) async fn begin(&mut self, wants_newer: bool, deadline: MonoTime) -> bool {
        self.added.clear();
        let before = std::mem::replace(&mut self.versions, OLDER);
        if wants_newer {
            let Some(level) = self.caller.feature(FEATURE).await else { return false };
            self.versions = if level >= NEWER_LEVEL { NEWER } else { OLDER };
        }
        // Get a new epoch when switching protocols, as Java's producer does. In the same epoch, the new records could overtake
        // the last transaction's marker.
        self.needs_epoch |= before == OLDER && self.versions == NEWER;
        !self.needs_epoch || self.init(deadline).await
    }

    /// Fences all earlier producers with this transactional id.
    async fn init(&mut self, deadline: MonoTime) -> bool {
        let request = InitProducerIdRequest {
            transactional_id: Some(self.id.clone()),
            transaction_timeout_ms: self.timeout_ms,
            ..InitProducerIdRequest::default()
        };
        while self.caller.env.now() < deadline {
            if let Some(node) = self.coordinator().await
                && let Some(answer) = self.caller.call(node, &request, INIT_NEWEST).await
                && answer.error_code == 0
            {
                (self.producer_id, self.epoch) = (answer.producer_id, answer.producer_epoch);
                self.sequences.clear();
                self.needs_epoch = false;
                return true;
            }
            self.caller.pause().await;
        }
        false
    }

    async fn coordinator(&mut self) -> Option<i32> {
        self.caller.coordinator(CoordinatorType::Transaction, &self.id).await
    }

    /// Appends records without keys to a partition. Returns the offset of the first.
    pub(super) async fn send(
        &mut self,
        place: (&'static str, i32),
        values: &[String],
        deadline: MonoTime,
    ) -> Result<i64, MustAbort> {
        let records: Vec<_> = values.iter().map(|value| (None, Some(value.clone()))).collect();
        self.send_keyed(place, &records, deadline).await
    }

    /// Appends records to a partition. Returns the offset of the first.
    pub(super) async fn send_keyed(
        &mut self,
        (topic, partition): (&'static str, i32),
        records: &[KeyAndValue],
        deadline: MonoTime,
    ) -> Result<i64, MustAbort> {
        self.add_partition((topic, partition), deadline).await?;
        let request = self.produce_request((topic, partition), records);
        while self.caller.env.now() < deadline {
            let leaders = self.caller.topic(topic).await.map(|(_, leaders)| leaders);
            let leader = leaders.and_then(|leaders| leaders.get(partition as usize).copied());
            if let Some(leader) = leader.filter(|leader| *leader > 0) {
                let answer = self.caller.call(leader, &request, self.versions.produce).await;
                let answer = answer.and_then(|answer| answer.responses.into_iter().next());
                let answer = answer.and_then(|topic| topic.partition_responses.into_iter().next());
                let code = answer.as_ref().map(|answer| code(answer.error_code));
                match (answer, code) {
                    (Some(answer), Some(ErrorCode::None)) => {
                        *self.sequences.entry((topic, partition)).or_default() +=
                            records.len() as i32;
                        return Ok(answer.base_offset);
                    }
                    (_, Some(code)) if !code.is_retriable() => return self.fail(),
                    (_, Some(_)) => {}
                    (_, None) => self.needs_epoch = true,
                }
            }
            self.caller.pause().await;
        }
        self.fail()
    }

    fn fail<T>(&mut self) -> Result<T, MustAbort> {
        self.needs_epoch = true;
        Err(MustAbort)
    }

    fn produce_request(
        &self,
        place: (&'static str, i32),
        records: &[KeyAndValue],
    ) -> ProduceRequest {
        let (topic, partition) = place;
        let mut batch = BatchBuilder::new(BatchOptions {
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            base_sequence: self.sequences.get(&place).copied().unwrap_or(0),
            transactional: true,
            ..BatchOptions::default()
        });
        let now_ms = self.caller.env.wall_ms();
        for (key, value) in records {
            let [key, value] = [key, value].map(|text| text.as_deref().map(str::as_bytes));
            batch.push(now_ms, key, value, &[]);
        }
        let data = PartitionProduceData {
            index: partition,
            records: Some(batch.build()),
            ..PartitionProduceData::default()
        };
        let topic = TopicProduceData {
            name: topic.into(),
            partition_data: vec![data],
            ..TopicProduceData::default()
        };
        ProduceRequest {
            transactional_id: Some(self.id.clone()),
            acks: -1,
            timeout_ms: ACKS_MS,
            topic_data: vec![topic],
            ..ProduceRequest::default()
        }
    }

    /// With the older protocol, clients add each partition before they write to it.
    async fn add_partition(
        &mut self,
        (topic, partition): (&'static str, i32),
        deadline: MonoTime,
    ) -> Result<(), MustAbort> {
        if self.versions == NEWER || !self.added.insert((topic, partition)) {
            return Ok(());
        }
        let topic = AddPartitionsToTxnTopic {
            name: topic.into(),
            partitions: vec![partition],
            ..AddPartitionsToTxnTopic::default()
        };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.clone(),
            v3_and_below_producer_id: self.producer_id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![topic],
            ..AddPartitionsToTxnRequest::default()
        };
        while self.caller.env.now() < deadline {
            if let Some(node) = self.coordinator().await {
                let answer = self.caller.call(node, &request, ADD_PARTITIONS_NEWEST).await;
                let results = answer.map(|answer| answer.results_by_topic_v3_and_below);
                let result = results.as_deref().and_then(<[_]>::first);
                let result = result.and_then(|topic| topic.results_by_partition.first());
                match result.map(|partition| code(partition.partition_error_code)) {
                    Some(ErrorCode::None) => return Ok(()),
                    Some(code) if !code.is_retriable() => return self.fail(),
                    Some(_) => {}
                    None => self.needs_epoch = true,
                }
            }
            self.caller.pause().await;
        }
        self.fail()
    }

    /// Commits offsets of a group together with the transaction.
    pub(super) async fn commit_offsets(
        &mut self,
        member: &CommittingMember,
        offsets: &BTreeMap<TopicPartition, i64>,
        deadline: MonoTime,
    ) -> Result<(), MustAbort> {
        if self.versions == OLDER {
            self.add_group(&member.group, deadline).await?;
        }
        let request = TxnOffsetCommitRequest {
            transactional_id: self.id.clone(),
            group_id: member.group.clone(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            generation_id_or_member_epoch: member.generation,
            member_id: member.member_id.clone(),
            topics: offset_topics(offsets),
            ..TxnOffsetCommitRequest::default()
        };
        while self.caller.env.now() < deadline {
            let node = self.caller.coordinator(CoordinatorType::Group, &member.group).await;
            if let Some(node) = node {
                let answer = self.caller.call(node, &request, self.versions.offset_commit).await;
                let partitions = answer.iter().flat_map(|a| &a.topics).flat_map(|t| &t.partitions);
                let codes: Vec<ErrorCode> = partitions.map(|p| code(p.error_code)).collect();
                if !codes.is_empty() && codes.iter().all(|code| *code == ErrorCode::None) {
                    return Ok(());
                }
                if codes.iter().any(|code| *code != ErrorCode::None && !code.is_retriable()) {
                    return self.fail();
                }
                self.needs_epoch |= codes.is_empty();
            }
            self.caller.pause().await;
        }
        self.fail()
    }

    async fn add_group(&mut self, group: &Str, deadline: MonoTime) -> Result<(), MustAbort> {
        let request = AddOffsetsToTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            group_id: group.clone(),
            ..AddOffsetsToTxnRequest::default()
        };
        while self.caller.env.now() < deadline {
            if let Some(node) = self.coordinator().await {
                let answer = self.caller.call(node, &request, ADD_OFFSETS_NEWEST).await;
                match answer.map(|answer| code(answer.error_code)) {
                    Some(ErrorCode::None) => return Ok(()),
                    Some(code) if !code.is_retriable() => return self.fail(),
                    Some(_) => {}
                    None => self.needs_epoch = true,
                }
            }
            self.caller.pause().await;
        }
        self.fail()
    }

    /// Commits or aborts the transaction.
    pub(super) async fn end(&mut self, commit: bool, deadline: MonoTime) -> KnownOutcome {
        let request = EndTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: self.producer_id,
            producer_epoch: self.epoch,
            committed: commit,
            ..EndTxnRequest::default()
        };
        // Whether an earlier attempt may have decided the outcome.
        let mut may_have_ended = false;
        while self.caller.env.now() < deadline {
            if let Some(node) = self.coordinator().await {
                let answer = self.caller.call(node, &request, self.versions.end).await;
                match answer.as_ref().map(|answer| code(answer.error_code)) {
                    Some(ErrorCode::None) => {
                        if self.versions == NEWER
                            && let Some(answer) = answer
                        {
                            (self.producer_id, self.epoch) =
                                (answer.producer_id, answer.producer_epoch);
                            self.sequences.clear();
                        }
                        return if commit {
                            KnownOutcome::Committed
                        } else {
                            KnownOutcome::Aborted
                        };
                    }
                    Some(code) if !code.is_retriable() => break,
                    Some(_) => may_have_ended = true,
                    None => (may_have_ended, self.needs_epoch) = (true, true),
                }
            }
            self.caller.pause().await;
        }
        self.needs_epoch = true;
        if commit && may_have_ended { KnownOutcome::Unknown } else { KnownOutcome::Aborted }
    }
}

fn offset_topics(offsets: &BTreeMap<TopicPartition, i64>) -> Vec<TxnOffsetCommitRequestTopic> {
    let mut topics: BTreeMap<Str, Vec<TxnOffsetCommitRequestPartition>> = BTreeMap::new();
    for (partition, offset) in offsets {
        let committed = TxnOffsetCommitRequestPartition {
            partition_index: partition.partition,
            committed_offset: *offset,
            ..TxnOffsetCommitRequestPartition::default()
        };
        topics.entry(partition.topic.clone()).or_default().push(committed);
    }
    let topics = topics.into_iter().map(|(name, partitions)| TxnOffsetCommitRequestTopic {
        name,
        partitions,
        ..TxnOffsetCommitRequestTopic::default()
    });
    topics.collect()
}

fn code(code: i16) -> ErrorCode {
    ErrorCode::from_code_or_unknown(code)
}
