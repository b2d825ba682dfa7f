//! Acquires and acknowledges records without a share session, for a server that acts on behalf of short-lived workers. One such
//! fetch is a "take", and its locks are a "lease". One node may take a record and another acknowledge it (ADR 45).

use std::time::Duration;

use ottla_env::{Env, MonoTime};
use ottla_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse};
use ottla_protocol::private_fields::LeaseField;
use ottla_protocol::{ErrorCode, Request, Str, Uuid};

use super::acks::{AckQueue, QueuedAck, results_of};
use super::acquired;
use super::record::{AckOutcome, LockOrigin, LockedRecord, ShareAck, SharePartitionId};
use crate::client::{Client, Lane, Target};
use crate::consumer::decode::BatchOpener;
use crate::error::{Error, Result};
use crate::topic_partition::TopicPartition;

/// A set of connections that serves one call at a time, because a broker responds to the requests of a connection in order.
pub struct LeaseLine<E: Env> {
    client: Client<E>,
    lane: Lane,
}

/// Identifies the locks that one fetch acquires in one topic, at one leader.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareLease {
    /// The node id of the leader that holds the locks.
    pub broker: i32,
    /// The id of the share group.
    pub group: Str,
    /// The name of the topic whose records are locked.
    pub topic: Str,
    /// The id of that topic, by which the requests address it.
    pub topic_id: Uuid,
    /// Identifies the lease at the leader. Choose it at random, so that other leases are unlikely to have the same number.
    pub number: u32,
}

/// The limits of one fetch under a lease.
#[derive(Debug, Clone, Copy)]
pub struct LeaseTerms {
    /// The maximum number of records to lock.
    pub records_max: i32,
    /// The maximum number of bytes of batches to fetch.
    pub bytes_max: i32,
    /// How long the leader may wait for records if it has none.
    pub wait: Duration,
    /// Whether the leader must first check that nobody has changed the group's offsets.
    pub confirms: bool,
}

/// The response to one fetch under a lease. Its batches are not decompressed yet, so that the caller can choose the thread and
/// account for the memory.
#[derive(Debug)]
pub struct LeasedBatches {
    lease: ShareLease,
    answer: ShareFetchResponse,
    unpacked_bytes_max: usize,
    came_at: MonoTime,
}

/// The decoded records of one fetch under a lease.
#[derive(Debug, Default)]
pub struct LeasedRecords {
    /// The records that are now locked for this lease.
    pub records: Vec<LockedRecord>,
    /// How long the locks last, in milliseconds.
    pub lock_ms: i32,
    /// The error of one partition. Others may have given records.
    pub trouble: Option<Error>,
    /// Decoding stopped early, at the limit for decompressed bytes or at a postponed batch. The remaining records must be released.
    pub is_cut: bool,
    /// The acknowledgements for the locked offsets that are not among `records`.
    rest: Vec<(SharePartitionId, QueuedAck)>,
}

/// The decompressed records of one fetch may have this many times its `bytes_max`, plus one record.
const UNPACKED_TIMES: usize = 4;
/// The member id in the requests. A lease belongs to no member, but the field is required.
const MEMBER_ID: Str = Str::from_static("lease");
/// A session epoch that is only valid within an existing session. A leader without support for leases rejects it, and so locks
/// nothing.
const EPOCH: i32 = 1;

impl<E: Env> LeaseLine<E> {
    /// Creates a line with its own connections. It does not connect yet.
    pub fn new(client: Client<E>) -> Self {
        LeaseLine { lane: client.new_lane(), client }
    }

    /// Locks records of these partitions. An earlier partition is asked first.
    ///
    /// # Errors
    /// If the leader cannot be reached, or refuses the whole request.
    pub async fn take(
        &self,
        lease: &ShareLease,
        partitions: &[i32],
        terms: LeaseTerms,
    ) -> Result<LeasedBatches> {
        let partition = |&partition_index| FetchPartition { partition_index, ..Default::default() };
        let partitions = partitions.iter().map(partition).collect();
        let request = ShareFetchRequest {
            group_id: Some(lease.group.clone()),
            member_id: Some(MEMBER_ID),
            share_session_epoch: EPOCH,
            max_wait_ms: i32::try_from(terms.wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            max_bytes: terms.bytes_max,
            max_records: terms.records_max,
            batch_size: terms.records_max,
            share_acquire_mode: 1,
            topics: vec![FetchTopic { topic_id: lease.topic_id, partitions, ..Default::default() }],
            unknown_tagged_fields: vec![lease.on_wire(terms.confirms).field()],
            ..Default::default()
        };
        let answer = self.call(lease, &request, terms.wait).await?;
        lease.check(answer.error_code, answer.error_message.as_deref())?;
        let unpacked_bytes_max = UNPACKED_TIMES * terms.bytes_max.unsigned_abs() as usize;
        let lease = lease.clone();
        let came_at = self.client.env().now();
        Ok(LeasedBatches { lease, answer, unpacked_bytes_max, came_at })
    }

    /// Acknowledges the locked offsets that have no record as gaps, and releases those that were not read.
    pub async fn settle_rest(&self, lease: &ShareLease, taken: &mut LeasedRecords) {
        let mut rest = AckQueue::default();
        taken.rest.drain(..).for_each(|(partition, ack)| rest.push(partition, ack));
        // A failure can be ignored: the locks expire, and the next fetch finds the same offsets without records again.
        self.send(lease, rest).await;
    }

    /// Returns one outcome for each partition, offset and acknowledgement. One expired lock does not spoil the others.
    pub async fn acknowledge(
        &self,
        lease: &ShareLease,
        acks: &[(i32, i64, ShareAck)],
    ) -> Vec<AckOutcome> {
        let mut queue = AckQueue::default();
        for (lock, &(partition, offset, ack)) in (0..).zip(acks) {
            let asked = TopicPartition::new(&lease.topic, partition);
            queue.push((lease.topic_id, partition), QueuedAck::at(asked, offset, ack, lock));
        }
        self.send(lease, queue).await
    }

    /// Gives back records that the worker has never seen, so that their delivery does not count. After a failure their locks expire.
    pub async fn give_back(&self, lease: &ShareLease, records: &[LockedRecord]) {
        let mut queue = AckQueue::default();
        for record in records {
            let ack = QueuedAck::of(record, ShareAck::Release).without_failure();
            queue.push(record.origin.partition, ack);
        }
        self.send(lease, queue).await;
    }

    async fn send(&self, lease: &ShareLease, mut queue: AckQueue) -> Vec<AckOutcome> {
        let mut outcomes = Vec::new();
        while !queue.is_empty() {
            let sent = queue.take_request();
            let request = ShareAcknowledgeRequest {
                group_id: Some(lease.group.clone()),
                member_id: Some(MEMBER_ID),
                share_session_epoch: EPOCH,
                is_renew_ack: sent.has_renewal_first(),
                topics: sent.topics(),
                unknown_tagged_fields: vec![lease.on_wire(false).field()],
            };
            let answer = self.call(lease, &request, Duration::ZERO).await.and_then(|answer| {
                lease.check(answer.error_code, answer.error_message.as_deref()).map(|()| answer)
            });
            match answer {
                Ok(answer) => outcomes.extend(queue.settle(sent, results_of(&answer))),
                Err(error) => {
                    let failed = Err(error);
                    outcomes.extend(sent.end(&failed).chain(queue.end(&failed)));
                    break;
                }
            }
        }
        outcomes
    }

    async fn call<R: Request>(
        &self,
        lease: &ShareLease,
        request: &R,
        patience: Duration,
    ) -> Result<R::Response> {
        if !self.client.cluster().brokers.contains_key(&lease.broker) {
            self.client.request_metadata(Some(&[]), false).await?;
        }
        let answer =
            self.client.call(Target::Broker(lease.broker), self.lane, request, patience).await;
        if answer.is_err() {
            // The broker may have come back at another address.
            let _next_call_fails_too = self.client.request_metadata(Some(&[]), false).await;
        }
        answer
    }
}

impl<E: Env> Drop for LeaseLine<E> {
    fn drop(&mut self) {
        self.client.close_lane(self.lane);
    }
}

impl LeasedBatches {
    /// Reads the records until `open` postpones a batch. It may be called again, and [`LeaseLine::settle_rest`] must follow the
    /// last call.
    pub fn unpack(&self, open: BatchOpener<'_>) -> LeasedRecords {
        let LeasedBatches { lease, answer, .. } = self;
        let mut taken =
            LeasedRecords { lock_ms: answer.acquisition_lock_timeout_ms, ..Default::default() };
        let mut bytes_left = self.unpacked_bytes_max;
        for one in answer.responses.iter().flat_map(|topic| &topic.partitions) {
            let partition = (lease.topic_id, one.partition_index);
            let until = self.came_at;
            let origin = LockOrigin { broker: lease.broker, session: 0, partition, lock: 0, until };
            let picked = acquired::pick(&lease.topic, one, origin, (&mut bytes_left, &mut *open));
            let doing = || format!("fetch from {}-{}", lease.topic, one.partition_index);
            let fault = picked.fault.map(|fault| {
                Error::answer(ErrorCode::CorruptMessage.code(), doing(), Some(&fault.to_string()))
            });
            let refusal = Error::check(one.error_code, doing, one.error_message.as_deref()).err();
            taken.trouble = fault.or(refusal).or(taken.trouble);
            taken.records.extend(picked.records);
            taken.rest.extend(picked.acks.into_iter().map(|ack| (partition, ack)));
        }
        taken.is_cut = bytes_left == 0;
        taken
    }
}

impl ShareLease {
    fn on_wire(&self, confirms: bool) -> LeaseField {
        LeaseField { number: self.number, confirms }
    }

    fn check(&self, code: i16, message: Option<&str>) -> Result<()> {
        if code == ErrorCode::ShareSessionNotFound.code() {
            let api = "ShareFetch".to_owned();
            let address = format!("broker {}", self.broker);
            let reason = "queues over HTTP need this release of Ottla on every broker".to_owned();
            return Err(Error::Unsupported { api, address, reason });
        }
        Error::check(code, || format!("use share group \"{}\"", self.group), message)
    }
}
