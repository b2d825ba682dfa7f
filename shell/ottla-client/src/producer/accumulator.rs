//! The producer's queues, one per partition: the batch that collects records, full batches, and batches to retry.
//!
//! This module does no input or output and has no clock. The sending task asks for due batches and reports their
//! results.
//!
//! Order: a batch gets its sequence when it is first sent, and the batches of a partition are sent in that order. After
//! a failure nothing more of the partition is sent until all its batches in flight have been answered. Then the failed
//! ones are retried one at a time, lowest sequence first.
//!
//! A retried batch keeps its producer id and sequence, even if the producer has got a new id since. The batch may be in
//! the log, and only by these does the broker recognise the duplicate. A batch is sent under the new id only after the
//! broker has rejected it.
//!
//! A broker that has forgotten the producer, for example in a recreated topic, accepts any batch as the first. Earlier
//! batches that it has overtaken fail: under a new id they would be written out of order.
//!
//! A batch that is too large for its topic is split in halves. They share its sequences, so later batches still follow.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_protocol::records::BatchOptions;
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::batch::{ProducerBatch, wrap};
use super::sticky::StickyPartitions;
use super::{PendingRecord, ProducerOptions};
use crate::error::{Error, Result};
use crate::topic_partition::TopicPartition;

#[derive(Default)]
struct PartitionQueue {
    gathering: Option<ProducerBatch>,
    ready: VecDeque<ProducerBatch>,
    /// Batches to retry, lowest sequence first.
    retries: VecDeque<ProducerBatch>,
    /// Batches that were sent under an old producer id and are not in the log. They are sent as new ones, before
    /// `ready`.
    requeued: VecDeque<ProducerBatch>,
    /// The number of the newest queued record. The next field has the number of the newest batch that is known to be in the log.
    last_number: u64,
    appended_number: u64,
    in_flight: usize,
    /// A retried batch is in flight. Nothing else is sent meanwhile: if its response is lost again, the broker must still have it
    /// among the last five batches that it remembers.
    retrying: bool,
    next_sequence: i32,
    /// The sequence that must be acknowledged next.
    expected_sequence: i32,
    /// The broker has acknowledged a batch under the current producer id. Until then only one batch is in flight: the
    /// broker accepts any sequence in the first batch that it gets, and would reject an earlier one that was overtaken.
    known: bool,
    /// Id of the topic that the batches go to. The broker of a recreated topic does not know the producer.
    topic_id: Uuid,
    /// Half the size of the smallest batch that had to be split. Larger ones are split before they are sent.
    split_above: Option<usize>,
    not_before: MonoTime,
}

/// All partitions of a producer.
pub(super) struct Accumulator {
    queues: BTreeMap<TopicPartition, PartitionQueue>,
    /// Contains every partition with a batch that is not in flight. The sending task checks only these.
    waiting: BTreeSet<TopicPartition>,
    sticky: StickyPartitions,
    batch_bytes: usize,
    linger: Duration,
    delivery_timeout: Duration,
    in_flight_max: usize,
    idempotent: bool,
    compression: BatchOptions,
    /// Producer id and epoch; `None` until the broker has assigned them.
    pub(super) producer: Option<(i64, i16)>,
    /// A sequence was used for a batch that may be missing from the log. The producer needs a new id to continue.
    pub(super) needs_new_id: bool,
    /// Batches that were not delivered and have not failed yet.
    pub(super) unfinished: usize,
    /// Batches in flight.
    pub(super) in_flight: usize,
    pub(super) flushing: usize,
    pub(super) closed: bool,
    /// The first error of the open transaction: all of its records that are not sent yet fail with it. Always `None` in
    /// a producer without transactions.
    pub(super) failure: Option<Error>,
    /// The cluster has refused a producer id. The waiting batches fail with this error, and later ones ask again.
    pub(super) refusal: Option<Error>,
}

/// Work for the sending task.
#[derive(Default)]
pub(super) struct DueBatches {
    /// At most one batch per partition, by leader.
    pub(super) by_leader: BTreeMap<i32, Vec<(TopicPartition, ProducerBatch)>>,
    /// Topics with due batches whose leader is unknown.
    pub(super) leaderless: Vec<Str>,
    /// When to check again if nothing happens before.
    pub(super) next: Option<MonoTime>,
    /// Batches that are too old, overtaken or part of a failed transaction, each with its `last_error`.
    pub(super) expired: Vec<(TopicPartition, ProducerBatch)>,
}

impl Accumulator {
    pub(super) fn new(options: &ProducerOptions) -> Accumulator {
        Accumulator {
            queues: BTreeMap::new(),
            waiting: BTreeSet::new(),
            sticky: StickyPartitions::new(options.batch_bytes),
            batch_bytes: options.batch_bytes,
            linger: options.linger,
            delivery_timeout: options.delivery_timeout,
            // Without sequences, the order is kept only if one batch is in flight at a time.
            in_flight_max: if options.idempotent { options.in_flight_max } else { 1 },
            idempotent: options.idempotent,
            compression: BatchOptions {
                compression: options.compression,
                level: options.compression_level,
                ..BatchOptions::default()
            },
            producer: None,
            needs_new_id: false,
            unfinished: 0,
            in_flight: 0,
            flushing: 0,
            closed: false,
            failure: None,
            refusal: None,
        }
    }

    /// Marks all batches as parts of transactions.
    pub(super) fn make_transactional(&mut self) {
        self.compression.transactional = true;
    }

    pub(super) fn is_transactional(&self) -> bool {
        self.compression.transactional
    }

    /// Records why the open transaction cannot be committed.
    pub(super) fn fail_transaction(&mut self, error: &Error) {
        if self.compression.transactional {
            self.failure.get_or_insert_with(|| error.clone());
        }
    }

    /// Adds a record. Returns whether the sending task must be woken. `next` is as in [`StickyPartitions::choose`].
    pub(super) fn add(
        &mut self,
        pending: PendingRecord,
        size: usize,
        chosen: Option<i32>,
        partitions: usize,
        now: MonoTime,
        next: impl FnOnce(Option<i32>) -> i32,
    ) -> Result<bool> {
        if self.closed {
            return Err(Error::Closed);
        }
        let topic = &pending.record.topic;
        let joins_batch = |partition| {
            let queue = self.queues.get(&TopicPartition::new(topic, partition));
            let open = queue.and_then(|queue| queue.gathering.as_ref());
            open.is_some_and(|batch| batch.size + size <= self.batch_bytes)
        };
        let partition = chosen
            .unwrap_or_else(|| self.sticky.choose((topic, partitions), size, joins_batch, next));
        let key = TopicPartition { topic: topic.clone(), partition };
        let queue = self.queues.entry(key).or_default();
        let full = queue.gathering.as_ref().is_some_and(|b| b.size + size > self.batch_bytes);
        if full {
            queue.ready.extend(queue.gathering.take());
        }
        let begins = queue.gathering.is_none();
        if begins {
            self.unfinished += 1;
            self.waiting.insert(TopicPartition::new(topic, partition));
        }
        queue.last_number += 1;
        let number = queue.last_number;
        let batch = queue.gathering.get_or_insert_with(|| ProducerBatch::new(now, number));
        batch.size += size;
        batch.records.push(pending);
        Ok(begins || full)
    }

    /// Takes out the batches that are to be sent now.
    pub(super) fn due(
        &mut self,
        now: MonoTime,
        leader: impl Fn(&TopicPartition) -> Option<(i32, Uuid)>,
    ) -> DueBatches {
        let mut due = DueBatches::default();
        let send_now = self.flushing > 0 || self.closed;
        let may_send = !self.needs_new_id && (!self.idempotent || self.producer.is_some());
        let refusal = self.refusal.take();
        self.waiting.retain(|partition| {
            let Some(queue) = self.queues.get_mut(partition) else { return false };
            if let Some(failure) = self.failure.as_ref().or(refusal.as_ref()) {
                let dropped = queue
                    .take_all()
                    .map(|batch| ProducerBatch { last_error: Some(failure.clone()), ..batch });
                due.expired.extend(dropped.map(|batch| (partition.clone(), batch)));
            }
            queue.expire(now, self.delivery_timeout, |batch| {
                due.expired.push((partition.clone(), batch))
            });
            let wait =
                queue.waits_until(now, self.linger, self.batch_bytes, send_now, self.in_flight_max);
            match wait {
                SenderWait::Idle => {}
                SenderWait::Until(at) => due.wake_at(at),
                SenderWait::Over if !may_send => due.wake_at(now + RECHECK_PAUSE),
                SenderWait::Over => match leader(partition) {
                    None => {
                        due.leaderless.push(partition.topic.clone());
                        due.wake_at(now + RECHECK_PAUSE);
                    }
                    Some((_, topic_id)) if !queue.may_send_to(topic_id) => {}
                    Some((leader, _)) => {
                        let producer = self.producer.filter(|_| self.idempotent);
                        self.unfinished += queue.shrink_next();
                        let batch = queue.take(producer, &self.compression);
                        self.in_flight += 1;
                        due.by_leader.entry(leader).or_default().push((partition.clone(), batch));
                    }
                },
            }
            queue.gathering.is_some() || queue.has_closed_batches()
        });
        for (partition, batch) in &mut due.expired {
            let timeout = || Error::Timeout {
                doing: format!("send to {partition}"),
                after: self.delivery_timeout,
            };
            let error = batch.last_error.get_or_insert_with(timeout).clone();
            // Record the failure in the same step that lowers `unfinished`, so that a commit waiting for the last batch sees it.
            self.fail_transaction(&error);
            // A batch that was sent before may or may not be in the log, so its sequence cannot be used again.
            self.needs_new_id |= batch.sequence.is_some() && batch.producer == self.producer;
            self.unfinished -= 1;
        }
        due
    }

    /// Records that a batch was delivered (`appended`) or has failed.
    pub(super) fn end(
        &mut self,
        partition: &TopicPartition,
        batch: &ProducerBatch,
        appended: bool,
    ) {
        self.in_flight -= 1;
        self.unfinished -= 1;
        let Some(queue) = self.queues.get_mut(partition) else { return };
        queue.in_flight -= 1;
        queue.retrying = false;
        if appended {
            queue.appended_number = queue.appended_number.max(batch.number);
        }
        let is_current = batch.producer == self.producer;
        if let (true, true, Some(sequence)) = (appended, is_current, batch.sequence) {
            queue.known = true;
            // A retried batch may be older than others that were acknowledged meanwhile.
            let next = wrap(sequence, batch.records.len());
            let ahead = next.wrapping_sub(queue.expected_sequence) & i32::MAX;
            if ahead < i32::MAX / 2 {
                queue.expected_sequence = next;
            }
        }
        self.needs_new_id |= self.idempotent && !appended && is_current;
    }

    /// Queues a batch for a retry, not before the given time.
    pub(super) fn retry(
        &mut self,
        partition: &TopicPartition,
        batch: ProducerBatch,
        not_before: MonoTime,
    ) {
        self.in_flight -= 1;
        let Some(queue) = self.queues.get_mut(partition) else { return };
        queue.in_flight -= 1;
        queue.retrying = false;
        queue.not_before = not_before;
        let at = queue.retries.partition_point(|other| other.number < batch.number);
        queue.retries.insert(at, batch);
        self.waiting.insert(partition.clone());
    }

    /// Queues both halves of a batch for a retry. It has several records, and the broker has found it too large.
    pub(super) fn split(&mut self, partition: &TopicPartition, mut batch: ProducerBatch) {
        let Some(queue) = self.queues.get_mut(partition) else { return };
        queue.split_above = Some(queue.split_above.unwrap_or(usize::MAX).min(batch.size / 2));
        // An earlier attempt may have succeeded, before the topic's limit was lowered.
        let is_unsure = |error: Error| error.code() != Some(ErrorCode::OutOfOrderSequenceNumber);
        batch.is_in_doubt |= batch.last_error.take().is_some_and(is_unsure);
        let mut second = batch.split_off();
        batch.encode(&self.compression);
        second.encode(&self.compression);
        let at = queue.retries.partition_point(|other| other.number < second.number);
        queue.retries.insert(at, second);
        self.unfinished += 1;
        let not_before = queue.not_before;
        self.retry(partition, batch, not_before);
    }

    /// Whether a batch was sent under an old producer id.
    pub(super) fn has_old_producer_id(&self, batch: &ProducerBatch) -> bool {
        batch.sequence.is_some() && batch.producer != self.producer
    }

    /// Queues a batch of an old producer id as a new one. The broker has rejected it, so it is not in the log and never
    /// will be. It fails with its `last_error` if a later batch turns out to be in the log.
    pub(super) fn requeue_as_new(&mut self, partition: &TopicPartition, batch: ProducerBatch) {
        self.in_flight -= 1;
        let Some(queue) = self.queues.get_mut(partition) else { return };
        queue.in_flight -= 1;
        queue.retrying = false;
        queue.requeue(batch);
        self.waiting.insert(partition.clone());
    }

    /// Queues what is left of a rejected batch of `sent_records` as a new batch. Its sequences are used again, unless later batches
    /// have got the next ones. Those could never follow the shorter batch, so the producer then needs a new id.
    pub(super) fn requeue_remainder(
        &mut self,
        partition: &TopicPartition,
        batch: ProducerBatch,
        sent_records: usize,
    ) {
        let Some(queue) = self.queues.get_mut(partition) else { return };
        // Later parts of a split batch wait as retries. They would be sent first, and a broker takes any sequence from a new producer.
        let (parts, retries): (VecDeque<_>, _) = std::mem::take(&mut queue.retries)
            .into_iter()
            .partition(|one| one.last_error.is_none() && !one.is_in_doubt);
        queue.retries = retries;
        for part in parts {
            queue.requeue(part);
        }
        match batch.sequence.filter(|_| batch.producer == self.producer) {
            Some(first) if wrap(first, sent_records) == queue.next_sequence => {
                queue.next_sequence = first
            }
            Some(_) => self.needs_new_id = true,
            None => {}
        }
        match batch.len() {
            0 => self.end(partition, &ProducerBatch { producer: None, ..batch }, false),
            _ => self.requeue_as_new(partition, batch),
        }
    }

    /// Whether a batch before this one has not been acknowledged yet, so that this one can still be appended. `false`
    /// if later batches have been acknowledged: then it never can.
    pub(super) fn follows_unacknowledged(
        &self,
        partition: &TopicPartition,
        batch: &ProducerBatch,
    ) -> bool {
        let Some(queue) = self.queues.get(partition) else { return false };
        let Some(sequence) = batch.sequence else { return false };
        if batch.producer != self.producer {
            return false;
        }
        let ahead = sequence.wrapping_sub(queue.expected_sequence) & i32::MAX;
        (1..i32::MAX / 2).contains(&ahead)
    }

    /// Continues under a new producer id. Sequences begin at 0 again.
    pub(super) fn set_producer_id(&mut self, producer: (i64, i16)) {
        self.producer = Some(producer);
        self.needs_new_id = false;
        for queue in self.queues.values_mut() {
            queue.next_sequence = 0;
            queue.expected_sequence = 0;
            queue.known = false;
        }
    }
}

/// Time until the next check if the producer id or a leader is missing.
const RECHECK_PAUSE: Duration = Duration::from_millis(100);

enum SenderWait {
    Idle,
    Until(MonoTime),
    Over,
}

impl PartitionQueue {
    fn requeue(&mut self, mut batch: ProducerBatch) {
        (batch.sequence, batch.producer, batch.bytes) = (None, None, None);
        let at = self.requeued.partition_point(|other| other.number < batch.number);
        self.requeued.insert(at, batch);
    }

    fn has_closed_batches(&self) -> bool {
        !(self.retries.is_empty() && self.requeued.is_empty() && self.ready.is_empty())
    }

    fn waits_until(
        &self,
        now: MonoTime,
        linger: Duration,
        batch_bytes: usize,
        send_now: bool,
        in_flight_max: usize,
    ) -> SenderWait {
        let in_order = self.retries.is_empty() && !self.retrying && self.known;
        let blocked = self.in_flight >= if in_order { in_flight_max } else { 1 };
        let lingers = match (&self.gathering, !self.has_closed_batches()) {
            (_, false) => now,
            (None, true) => return SenderWait::Idle,
            (Some(batch), true) if send_now || batch.size >= batch_bytes => now,
            (Some(batch), true) => batch.opened + linger,
        };
        // No timer is needed: the next response wakes the sending task.
        if blocked {
            return SenderWait::Idle;
        }
        let at = lingers.max(self.not_before);
        if at <= now { SenderWait::Over } else { SenderWait::Until(at) }
    }

    /// Whether a batch may be sent to the topic with this id. A recreated topic gets only one batch at first, as long as its broker
    /// does not know the producer. The response to that batch wakes the sending task.
    fn may_send_to(&mut self, topic_id: Uuid) -> bool {
        if self.topic_id != topic_id {
            self.known &= self.topic_id.is_zero();
            self.topic_id = topic_id;
        }
        self.known || self.in_flight == 0
    }

    /// Splits the next new batch until it is within `split_above`. Returns the number of batches that this adds.
    fn shrink_next(&mut self) -> usize {
        let Some(limit) = self.split_above else { return 0 };
        if !self.has_closed_batches() {
            self.ready.extend(self.gathering.take());
        }
        let before = self.ready.len();
        while let Some(next) = self.ready.front_mut().filter(|b| b.size > limit && b.can_split()) {
            let second = next.split_off();
            self.ready.insert(1, second);
        }
        self.ready.len() - before
    }

    /// Takes the next batch. A new one gets its sequence and is encoded.
    fn take(&mut self, producer: Option<(i64, i16)>, options: &BatchOptions) -> ProducerBatch {
        self.in_flight += 1;
        if let Some(batch) = self.retries.pop_front() {
            self.retrying = true;
            return batch;
        }
        let first = self.requeued.pop_front().or_else(|| self.ready.pop_front());
        let first = first.or_else(|| self.gathering.take());
        let mut batch = first.expect("taken only when a batch is due");
        let sequence = self.next_sequence;
        (batch.sequence, batch.producer) = (producer.map(|_| sequence), producer);
        batch.encode(options);
        self.next_sequence = wrap(sequence, batch.records.len());
        batch
    }

    /// Takes out all batches that are not in flight.
    fn take_all(&mut self) -> impl Iterator<Item = ProducerBatch> {
        let queues = [&mut self.retries, &mut self.requeued, &mut self.ready];
        let [retries, requeued, ready] = queues.map(std::mem::take);
        retries.into_iter().chain(requeued).chain(ready).chain(self.gathering.take())
    }

    /// Takes out the batches that are too old, or that a later one has overtaken.
    fn expire(&mut self, now: MonoTime, limit: Duration, mut expired: impl FnMut(ProducerBatch)) {
        // All retries are answered before the first requeued batch is sent, so every overtaken batch is caught here.
        while self.requeued.front().is_some_and(|batch| batch.number < self.appended_number) {
            self.requeued.pop_front().into_iter().for_each(&mut expired);
        }
        for queue in [&mut self.retries, &mut self.requeued, &mut self.ready] {
            while queue.front().is_some_and(|batch| now.since(batch.opened) >= limit) {
                queue.pop_front().into_iter().for_each(&mut expired);
            }
        }
        if self.gathering.as_ref().is_some_and(|batch| now.since(batch.opened) >= limit) {
            self.gathering.take().into_iter().for_each(expired);
        }
    }
}

impl DueBatches {
    fn wake_at(&mut self, at: MonoTime) {
        self.next = Some(self.next.map_or(at, |next| next.min(at)));
    }
}

#[cfg(test)]
mod tests;
