//! Sends batches to a small model of a broker that loses requests and responses. Every record must be in the log exactly once and
//! in order.

use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::Arc;

use ottla_protocol::ErrorCode;
use ottla_protocol::records::{BatchHeader, records};
use proptest::prelude::*;
use tokio::sync::{Semaphore, oneshot};

use super::*;
use crate::producer::{DeliveredAt, ProducerRecord};

const PRODUCER: (i64, i16) = (7, 0);

/// The log of one partition. It judges sequences like a broker: any sequence is valid for the first batch of a
/// producer.
#[derive(Default)]
struct Broker {
    log: Vec<Bytes>,
    next_sequence: i32,
    known: VecDeque<(i32, i64)>,
    records_max: Option<i32>,
}

impl Broker {
    /// Appends a batch and returns its base offset, or an error code.
    fn append(&mut self, batch: &Bytes) -> Result<i64, ErrorCode> {
        let header = BatchHeader::parse(batch).unwrap();
        if self.records_max.is_some_and(|max| header.records_count > max) {
            return Err(ErrorCode::MessageTooLarge);
        }
        if let Some((_, offset)) = self.known.iter().find(|(s, _)| *s == header.base_sequence) {
            return Ok(*offset);
        }
        let is_known = !self.known.is_empty();
        if is_known && header.base_sequence != self.next_sequence {
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }
        let offset = self.log.len() as i64;
        for record in records(&header, batch, 1 << 20).unwrap() {
            self.log.push(record.unwrap().value.unwrap());
        }
        self.next_sequence = wrap(header.base_sequence, header.records_count as usize);
        self.known.push_back((header.base_sequence, offset));
        if self.known.len() > 5 {
            self.known.pop_front();
        }
        Ok(offset)
    }
}

#[derive(Debug, Clone, Copy)]
enum Transfer {
    Complete,
    RequestLost,
    AnswerLost,
}

fn transfer() -> impl Strategy<Value = Transfer> {
    prop_oneof![3 => Just(Transfer::Complete), 1 => Just(Transfer::RequestLost), 1 => Just(Transfer::AnswerLost)]
}

fn pending(
    number: usize,
    memory: &Arc<Semaphore>,
) -> (PendingRecord, oneshot::Receiver<Result<DeliveredAt>>) {
    let (result_sender, result) = oneshot::channel();
    let record = ProducerRecord::new("t", number.to_string());
    let permit = memory.clone().try_acquire_owned().unwrap();
    (PendingRecord { record, timestamp: 0, result_sender, memory: permit }, result)
}

fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

/// The sending task as a synchronous type. The test decides when responses arrive.
struct Sender {
    accumulator: Accumulator,
    broker: Broker,
    in_flight: VecDeque<(ProducerBatch, Result<i64, ErrorCode>)>,
    now: MonoTime,
}

impl Sender {
    fn step(&mut self, transfers: &mut impl Iterator<Item = Transfer>, answer_arrives: bool) {
        self.now = self.now + Duration::from_millis(10);
        let due = self.accumulator.due(self.now, |_| Some((1, Uuid::ZERO)));
        assert!(due.expired.is_empty());
        for (_, batch) in due.by_leader.into_values().flatten() {
            let answer = match transfers.next().unwrap_or(Transfer::Complete) {
                Transfer::Complete => self.broker.append(&batch.bytes()),
                Transfer::RequestLost => Err(ErrorCode::NetworkException),
                Transfer::AnswerLost => {
                    let _ = self.broker.append(&batch.bytes());
                    Err(ErrorCode::NetworkException)
                }
            };
            self.in_flight.push_back((batch, answer));
        }
        if answer_arrives && let Some((batch, answer)) = self.in_flight.pop_front() {
            self.take(batch, answer);
        }
    }

    fn take(&mut self, batch: ProducerBatch, answer: Result<i64, ErrorCode>) {
        match answer {
            Ok(offset) => {
                self.accumulator.end(&partition(), &batch, true);
                batch.delivered(&partition(), offset, -1, MonoTime::default());
            }
            Err(ErrorCode::MessageTooLarge) => self.accumulator.split(&partition(), batch),
            Err(code) => {
                let overtaken = code == ErrorCode::OutOfOrderSequenceNumber;
                assert!(
                    !overtaken || self.accumulator.follows_unacknowledged(&partition(), &batch)
                );
                self.accumulator.retry(&partition(), batch, self.now);
            }
        }
    }
}

proptest! {
    #[test]
    fn every_record_is_logged_once_and_in_order(
        transfers in prop::collection::vec(transfer(), 0..40),
        steps in prop::collection::vec((0..4usize, any::<bool>()), 1..60),
        batch_bytes in prop_oneof![Just(60usize), Just(300)],
        records_max in prop::option::of(1..4),
    ) {
        let options = ProducerOptions { batch_bytes, ..ProducerOptions::default() };
        let memory = Arc::new(Semaphore::new(10_000));
        let mut accumulator = Accumulator::new(&options);
        accumulator.producer = Some(PRODUCER);
        let mut sender = Sender {
            accumulator,
            broker: Broker { records_max, ..Broker::default() },
            in_flight: VecDeque::new(),
            now: MonoTime::default(),
        };
        let mut transfers = transfers.into_iter();
        let mut results = Vec::new();
        for (count, answer_arrives) in steps {
            for _ in 0..count {
                let (pending, receiver) = pending(results.len(), &memory);
                sender.accumulator.add(pending, 26, Some(0), 1, sender.now, |_| 0).unwrap();
                results.push(receiver);
            }
            sender.step(&mut transfers, answer_arrives);
        }
        sender.accumulator.flushing = 1;
        for _ in 0..2000 {
            sender.step(&mut transfers, true);
        }
        prop_assert_eq!(sender.accumulator.unfinished, 0);
        prop_assert_eq!(sender.accumulator.in_flight, 0);
        prop_assert!(!sender.accumulator.needs_new_id);
        let expected: Vec<Bytes> = (0..results.len()).map(|n| Bytes::from(n.to_string())).collect();
        prop_assert_eq!(sender.broker.log, expected);
        for (number, mut receiver) in results.into_iter().enumerate() {
            prop_assert_eq!(receiver.try_recv().unwrap().unwrap().0.offset, number as i64);
        }
        prop_assert_eq!(memory.available_permits(), 10_000);
    }
}

#[test]
fn an_expired_batch_is_returned() {
    let options =
        ProducerOptions { delivery_timeout: Duration::from_secs(1), ..ProducerOptions::default() };
    let memory = Arc::new(Semaphore::new(10));
    let mut accumulator = Accumulator::new(&options);
    let (pending, _result) = pending(0, &memory);
    accumulator.add(pending, 26, Some(0), 1, MonoTime::default(), |_| 0).unwrap();
    let due = accumulator.due(MonoTime::default() + Duration::from_secs(2), |_| None);
    assert_eq!(
        (due.expired.len(), accumulator.unfinished, accumulator.needs_new_id),
        (1, 0, false)
    );
}

/// Goal: an expired batch fails its transaction at once. A commit waits until no batch is unfinished, and must then see the
/// failure.
#[test]
fn an_expired_batch_fails_its_transaction_at_once() {
    let options =
        ProducerOptions { delivery_timeout: Duration::from_secs(1), ..ProducerOptions::default() };
    let memory = Arc::new(Semaphore::new(10));
    let mut accumulator = Accumulator::new(&options);
    accumulator.make_transactional();
    let (pending, _result) = pending(0, &memory);
    accumulator.add(pending, 26, Some(0), 1, MonoTime::default(), |_| 0).unwrap();
    let due = accumulator.due(MonoTime::default() + Duration::from_secs(2), |_| None);
    assert_eq!(accumulator.unfinished, 0);
    assert!(matches!(accumulator.failure, Some(Error::Timeout { .. })));
    assert_eq!(due.expired[0].1.last_error, accumulator.failure);
}

fn take_due(accumulator: &mut Accumulator) -> Vec<ProducerBatch> {
    let due =
        accumulator.due(MonoTime::default() + Duration::from_secs(1), |_| Some((1, Uuid::ZERO)));
    due.by_leader.into_values().flatten().map(|(_, batch)| batch).collect()
}

/// A broker that does not know a producer id accepts any sequence in its first batch.
#[test]
fn nothing_overtakes_the_first_batch_of_a_producer_id() {
    let options = ProducerOptions { batch_bytes: 1, ..ProducerOptions::default() };
    let memory = Arc::new(Semaphore::new(10));
    let mut accumulator = Accumulator::new(&options);
    for id in [PRODUCER, (PRODUCER.0 + 1, 0)] {
        accumulator.set_producer_id(id);
        for number in 0..3 {
            let (pending, _result) = pending(number, &memory);
            accumulator.add(pending, 26, Some(0), 1, MonoTime::default(), |_| 0).unwrap();
        }
        let first = take_due(&mut accumulator).pop().unwrap();
        assert_eq!((first.sequence, take_due(&mut accumulator).len()), (Some(0), 0));
        accumulator.end(&partition(), &first, true);
        let rest = [(); 2].map(|()| take_due(&mut accumulator).pop().unwrap());
        assert_eq!(rest.each_ref().map(|batch| batch.sequence), [Some(1), Some(2)]);
        rest.iter().for_each(|batch| accumulator.end(&partition(), batch, true));
    }
}

/// Goal: if a batch expires and the producer gets a new id, the batches after it are still logged exactly once. Method: two batches
/// are in flight. Both or neither reach the log, and their responses are lost. The first one expires, the second one is retried.
#[test]
fn a_new_producer_id_duplicates_no_record() {
    for is_logged in [true, false] {
        let options = ProducerOptions {
            batch_bytes: 1,
            delivery_timeout: Duration::from_secs(10),
            ..ProducerOptions::default()
        };
        let memory = Arc::new(Semaphore::new(10));
        let mut accumulator = Accumulator::new(&options);
        accumulator.producer = Some(PRODUCER);
        // The broker's state for each producer id.
        let mut old_broker = Broker::default();
        let mut new_broker = Broker::default();
        let at = |seconds| MonoTime::default() + Duration::from_secs(seconds);
        let take = |accumulator: &mut Accumulator, seconds| {
            let due = accumulator.due(at(seconds), |_| Some((1, Uuid::ZERO)));
            (due.by_leader.into_values().flatten().map(|(_, batch)| batch).next(), due.expired)
        };
        let mut results = Vec::new();
        for (number, seconds) in [(0, 0), (1, 1), (2, 5)] {
            let (pending, receiver) = pending(number, &memory);
            accumulator.add(pending, 26, Some(0), 1, at(seconds), |_| 0).unwrap();
            results.push(receiver);
        }
        let first = take(&mut accumulator, 5).0.unwrap();
        old_broker.append(&first.bytes()).unwrap();
        accumulator.end(&partition(), &first, true);
        for batch in [(); 2].map(|()| take(&mut accumulator, 5).0.unwrap()) {
            if is_logged {
                old_broker.append(&batch.bytes()).unwrap();
            }
            accumulator.retry(&partition(), batch, at(5));
        }
        let (retried, expired) = take(&mut accumulator, 12);
        assert!(expired.len() == 1 && accumulator.needs_new_id);
        accumulator.retry(&partition(), retried.unwrap(), at(12));
        assert!(
            take(&mut accumulator, 12).0.is_none(),
            "nothing is sent before the producer has a new id"
        );
        accumulator.set_producer_id((PRODUCER.0 + 1, 0));
        let retried = take(&mut accumulator, 12).0.unwrap();
        match old_broker.append(&retried.bytes()) {
            Ok(offset) => assert_eq!((offset, is_logged), (2, true)),
            Err(code) => {
                assert_eq!((code, is_logged), (ErrorCode::OutOfOrderSequenceNumber, false));
                assert!(accumulator.has_old_producer_id(&retried));
                accumulator.requeue_as_new(&partition(), retried);
                let resent = take(&mut accumulator, 12).0.unwrap();
                assert_eq!(new_broker.append(&resent.bytes()), Ok(0));
                accumulator.end(&partition(), &resent, true);
                assert!(!accumulator.needs_new_id);
            }
        }
        let logged: Vec<Bytes> = old_broker.log.into_iter().chain(new_broker.log).collect();
        let last = logged.iter().filter(|value| **value == "2").count();
        assert_eq!(last, 1);
    }
}

/// Goal: a recreated topic gets only one batch at first. Its broker does not know the producer and would accept any
/// sequence.
#[test]
fn a_recreated_topic_gets_one_batch_at_first() {
    let options = ProducerOptions { batch_bytes: 1, ..ProducerOptions::default() };
    let memory = Arc::new(Semaphore::new(10));
    let mut accumulator = Accumulator::new(&options);
    accumulator.producer = Some(PRODUCER);
    let now = MonoTime::default();
    let mut results = Vec::new();
    for number in 0..6 {
        let (pending, receiver) = pending(number, &memory);
        accumulator.add(pending, 26, Some(0), 1, now, |_| 0).unwrap();
        results.push(receiver);
    }
    let take = |accumulator: &mut Accumulator, id: u8| {
        let id = Uuid::from_random([id; 16]);
        let due = accumulator.due(now, |_| Some((1, id)));
        due.by_leader.into_values().flatten().map(|(_, batch)| batch).next()
    };
    let first = take(&mut accumulator, 1).unwrap();
    assert!(take(&mut accumulator, 1).is_none());
    accumulator.end(&partition(), &first, true);
    let second = take(&mut accumulator, 1).unwrap();
    let third = take(&mut accumulator, 1).unwrap();
    [second, third].iter().for_each(|batch| accumulator.end(&partition(), batch, true));
    let fourth = take(&mut accumulator, 2).unwrap();
    assert!(
        take(&mut accumulator, 2).is_none(),
        "the new topic's broker does not know the producer yet"
    );
    accumulator.end(&partition(), &fourth, true);
    assert!(take(&mut accumulator, 2).is_some());
    assert!(take(&mut accumulator, 2).is_some());
}

/// Goal: a batch is not written after a later one. Method: three batches are in flight when the topic is recreated. Only the last
/// reaches it, and is accepted. The first fails, so the producer gets a new id, and the second is rejected under the old one.
#[test]
fn an_overtaken_batch_is_not_sent_under_a_new_id() {
    for is_answer_lost in [true, false] {
        let options = ProducerOptions { batch_bytes: 1, ..ProducerOptions::default() };
        let memory = Arc::new(Semaphore::new(10));
        let mut accumulator = Accumulator::new(&options);
        accumulator.producer = Some(PRODUCER);
        let now = MonoTime::default();
        for number in 0..5 {
            let (pending, _result) = pending(number, &memory);
            accumulator.add(pending, 26, Some(0), 1, now, |_| 0).unwrap();
        }
        let mut failed = Vec::new();
        let mut take = |accumulator: &mut Accumulator| {
            let due = accumulator.due(now, |_| Some((1, Uuid::ZERO)));
            failed.extend(due.expired.iter().map(|(_, batch)| batch.number));
            due.by_leader.into_values().flatten().map(|(_, batch)| batch).next()
        };
        let known = take(&mut accumulator).unwrap();
        accumulator.end(&partition(), &known, true);
        let [first, second, third] = [(); 3].map(|()| take(&mut accumulator).unwrap());
        let mut old_id = Broker::default();
        let mut new_id = Broker::default();
        old_id.append(&third.bytes()).unwrap();
        accumulator.end(&partition(), &first, false);
        accumulator.retry(&partition(), second, now);
        match is_answer_lost {
            true => accumulator.retry(&partition(), third, now),
            false => accumulator.end(&partition(), &third, true),
        }
        accumulator.set_producer_id((PRODUCER.0 + 1, 0));
        while let Some(batch) = take(&mut accumulator) {
            let is_old = accumulator.has_old_producer_id(&batch);
            match if is_old { &mut old_id } else { &mut new_id }.append(&batch.bytes()) {
                Ok(_) => accumulator.end(&partition(), &batch, true),
                Err(_) => accumulator.requeue_as_new(&partition(), batch),
            }
        }
        assert_eq!([old_id.log, new_id.log].concat(), ["3", "4"]);
        assert_eq!((failed, accumulator.unfinished), (vec![3], 0));
    }
}

/// Goal: the halves of a split batch are marked as in doubt if an earlier response was lost. The whole batch may be in the log, if
/// the topic's size limit was lowered after its first attempt.
#[test]
fn the_parts_of_a_batch_whose_answer_was_lost_are_in_doubt() {
    let memory = Arc::new(Semaphore::new(10));
    for last_error in [None, Some(Error::Closed)] {
        let mut accumulator = Accumulator::new(&ProducerOptions::default());
        accumulator.producer = Some(PRODUCER);
        for number in 0..2 {
            let (pending, _result) = pending(number, &memory);
            accumulator.add(pending, 26, Some(0), 1, MonoTime::default(), |_| 0).unwrap();
        }
        let is_lost = last_error.is_some();
        let whole = take_due(&mut accumulator).pop().unwrap();
        accumulator.split(&partition(), ProducerBatch { last_error, ..whole });
        for sequence in 0..2 {
            let half = take_due(&mut accumulator).pop().unwrap();
            assert_eq!((half.sequence, half.is_in_doubt), (Some(sequence), is_lost));
            accumulator.end(&partition(), &half, true);
        }
    }
}

#[test]
fn sequences_wrap_to_zero() {
    assert_eq!(wrap(i32::MAX, 1), 0);
    assert_eq!(wrap(i32::MAX - 1, 3), 1);
}

/// The cost of a round must not grow with all partitions that the producer has ever written.
#[test]
fn a_partition_without_waiting_batches_is_not_looked_at() {
    let mut accumulator = Accumulator::new(&ProducerOptions::default());
    accumulator.set_producer_id(PRODUCER);
    accumulator.flushing = 1;
    let memory = Arc::new(Semaphore::new(100));
    let now = MonoTime::default();
    for index in 0..100 {
        accumulator.add(pending(0, &memory).0, 26, Some(index), 100, now, |_| 0).unwrap();
        assert_eq!(accumulator.waiting.len(), 1);
        let due = accumulator.due(now, |_| Some((1, Uuid::ZERO)));
        let (partition, batch) = &due.by_leader[&1][0];
        accumulator.end(partition, batch, true);
    }
    assert_eq!((accumulator.waiting.len(), accumulator.unfinished), (0, 0));
}
