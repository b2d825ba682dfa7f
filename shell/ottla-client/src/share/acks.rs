//! The acknowledgements that wait for one leader, and their division into requests.
//!
//! A leader accepts either all acknowledgements of a partition or none. So an acknowledgement that it may reject must be sent
//! separately.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::messages::ShareAcknowledgeResponse;
use ottla_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use ottla_protocol::private_fields::{FailureReason, NoFailure};
use ottla_protocol::{ErrorCode, RawTaggedField};
use ottla_trees::CollectTree;

use super::record::{AckOutcome, LockedRecord, ShareAck, SharePartitionId};
use crate::error::{Error, Result};
use crate::topic_partition::TopicPartition;

/// Acknowledgements by partition, each in the order of the calls.
#[derive(Debug, Default)]
pub(super) struct AckQueue(BTreeMap<SharePartitionId, Vec<QueuedAck>>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct QueuedAck {
    first: i64,
    last: i64,
    code: i8,
    lock: u64,
    /// This acknowledgement is sent only together with those of records that were locked by the same fetch.
    is_apart: bool,
    /// `None` if the consumer itself acknowledges offsets that the application never saw.
    asked: Option<(TopicPartition, ShareAck)>,
    reason: Option<FailureReason>,
    is_no_failure: bool,
}

/// The type of acknowledgement for offsets without a record.
pub(super) const GAP: i8 = 0;

impl QueuedAck {
    pub(super) fn of(record: &LockedRecord, ack: ShareAck) -> QueuedAck {
        let partition = TopicPartition::new(&record.topic, record.partition);
        QueuedAck::at(partition, record.offset, ack, record.origin.lock)
    }

    pub(super) fn at(
        partition: TopicPartition,
        offset: i64,
        ack: ShareAck,
        lock: u64,
    ) -> QueuedAck {
        QueuedAck {
            asked: Some((partition, ack)),
            ..QueuedAck::unseen((offset, offset), ack as i8, lock)
        }
    }

    pub(super) fn unseen((first, last): (i64, i64), code: i8, lock: u64) -> QueuedAck {
        QueuedAck {
            first,
            last,
            code,
            lock,
            is_apart: false,
            asked: None,
            reason: None,
            is_no_failure: false,
        }
    }

    pub(super) fn with_reason(self, reason: &str) -> QueuedAck {
        QueuedAck { reason: Some(FailureReason { reason: reason.to_owned() }), ..self }
    }

    /// Marks a release, so that the delivery does not count.
    pub(super) fn without_failure(self) -> QueuedAck {
        QueuedAck { is_no_failure: true, ..self }
    }

    pub(super) fn outcome(self, result: Result<()>) -> Option<AckOutcome> {
        let (partition, ack) = self.asked?;
        Some(AckOutcome { partition, offset: self.first, ack, result })
    }

    fn tagged_fields(&self) -> Vec<RawTaggedField> {
        let reason = self.reason.iter().map(FailureReason::field);
        reason.chain(self.is_no_failure.then(NoFailure::field)).collect()
    }

    fn is_renewal(&self) -> bool {
        self.code == ShareAck::Renew as i8
    }
}

impl AckQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn push(&mut self, partition: SharePartitionId, ack: QueuedAck) {
        self.0.entry(partition).or_default().push(ack);
    }

    /// Takes out the acknowledgements for one request. They are all renewals, or none is: a group may forbid those.
    pub(super) fn take_request(&mut self) -> AckQueue {
        let is_renewal = self.has_renewal_first();
        let mut taken = AckQueue::default();
        for (partition, queue) in &mut self.0 {
            let company = |ack: &QueuedAck| ack.is_apart.then_some(ack.lock);
            let wanted = queue.first().and_then(company);
            let mut seen = BTreeSet::new();
            // A second acknowledgement of an offset waits for the first.
            let fits = |ack: &mut QueuedAck| {
                seen.insert(ack.first) && ack.is_renewal() == is_renewal && company(ack) == wanted
            };
            queue.extract_if(.., fits).for_each(|ack| taken.push(*partition, ack));
        }
        self.0.retain(|_, queue| !queue.is_empty());
        taken.0.values_mut().for_each(|acks| acks.sort_by_key(|ack| ack.first));
        taken
    }

    pub(super) fn has_renewal_first(&self) -> bool {
        self.0.values().flatten().next().is_some_and(QueuedAck::is_renewal)
    }

    /// The result of [`AckQueue::take_request`] as the request has it. Neighbours of one type become one range.
    pub(super) fn topics(&self) -> Vec<AcknowledgeTopic> {
        let mut topics: Vec<AcknowledgeTopic> = Vec::new();
        for ((topic_id, index), acks) in &self.0 {
            let runs = acks.chunk_by(|a, b| {
                (a.code, &a.reason, a.is_no_failure) == (b.code, &b.reason, b.is_no_failure)
                    && a.last.saturating_add(1) == b.first
            });
            let batches = runs.map(|run| AcknowledgementBatch {
                first_offset: run[0].first,
                last_offset: run[run.len() - 1].last,
                acknowledge_types: vec![run[0].code],
                unknown_tagged_fields: run[0].tagged_fields(),
            });
            let partition = AcknowledgePartition {
                partition_index: *index,
                acknowledgement_batches: batches.collect(),
                ..Default::default()
            };
            match topics.last_mut().filter(|topic| topic.topic_id == *topic_id) {
                Some(topic) => topic.partitions.push(partition),
                None => topics.push(AcknowledgeTopic {
                    topic_id: *topic_id,
                    partitions: vec![partition],
                    ..Default::default()
                }),
            }
        }
        topics
    }

    /// Turns the response to `sent` into outcomes. If the acknowledgements belong to several locks and one of them has expired,
    /// they return to this queue, and are sent again separately for each lock.
    pub(super) fn settle(
        &mut self,
        sent: AckQueue,
        result_of: impl Fn(SharePartitionId) -> Result<()>,
    ) -> Vec<AckOutcome> {
        let mut outcomes = Vec::new();
        for (partition, mut acks) in sent.0 {
            let result = result_of(partition);
            let code = result.as_ref().err().and_then(|error| error.code());
            if code == Some(ErrorCode::InvalidRecordState)
                && acks.iter().any(|ack| ack.lock != acks[0].lock)
            {
                acks.iter_mut().for_each(|ack| ack.is_apart = true);
                self.0.entry(partition).or_default().splice(..0, acks);
            } else {
                outcomes.extend(acks.into_iter().filter_map(|ack| ack.outcome(result.clone())));
            }
        }
        outcomes
    }

    /// Gives all acknowledgements the same result.
    pub(super) fn end(self, result: &Result<()>) -> impl Iterator<Item = AckOutcome> {
        self.0.into_values().flatten().filter_map(|ack| ack.outcome(result.clone()))
    }
}

/// The result of each partition in a response, for [`AckQueue::settle`].
pub(super) fn results_of(
    answer: &ShareAcknowledgeResponse,
) -> impl Fn(SharePartitionId) -> Result<()> {
    let answers = answer
        .responses
        .iter()
        .flat_map(|topic| {
            topic.partitions.iter().map(|one| ((topic.topic_id, one.partition_index), one))
        })
        .collect_map();
    move |partition| {
        let (code, message) = answers
            .get(&partition)
            .map_or((-1, None), |one| (one.error_code, one.error_message.as_deref()));
        Error::check(code, || "acknowledge the record".to_owned(), message)
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Uuid;

    use super::*;

    /// Each entry has offset, type and lock.
    fn queue(acks: &[(i64, i8, u64)]) -> AckQueue {
        let mut queue = AckQueue::default();
        for (offset, code, lock) in acks {
            queue.push((Uuid::default(), 0), QueuedAck::unseen((*offset, *offset), *code, *lock));
        }
        queue
    }

    fn ranges(request: &AckQueue) -> Vec<(i64, i64, i8)> {
        let partitions = request.topics().into_iter().flat_map(|topic| topic.partitions);
        let batches = partitions.flat_map(|partition| partition.acknowledgement_batches);
        batches.map(|one| (one.first_offset, one.last_offset, one.acknowledge_types[0])).collect()
    }

    #[test]
    fn a_request_has_ordered_ranges_and_no_offset_twice() {
        let mut queue = queue(&[(3, 1, 1), (9, 4, 2), (1, 1, 1), (2, 1, 1), (4, 2, 1), (9, 1, 2)]);
        assert_eq!(ranges(&queue.take_request()), [(1, 3, 1), (4, 4, 2)]);
        assert_eq!(ranges(&queue.take_request()), [(9, 9, 4)]);
        assert_eq!(ranges(&queue.take_request()), [(9, 9, 1)]);
        assert!(queue.is_empty());
    }

    #[test]
    fn refused_acknowledgements_are_sent_again_lock_by_lock() {
        let mut queue = queue(&[(1, 1, 1), (2, 1, 1), (3, 1, 2)]);
        let mut requests = Vec::new();
        while !queue.is_empty() {
            let sent = queue.take_request();
            requests.push(ranges(&sent));
            queue.settle(sent, |_| Err(Error::answer(121, "acknowledge", None)));
        }
        assert_eq!(requests, [[(1, 3, 1)], [(1, 2, 1)], [(3, 3, 1)]]);
    }
}
