//! Remembers rejected batches of idempotent producers. Later batches of the same producer must wait until the
//! rejected one has been retried, so they get the same error instead of one about a gap in the sequence.
//!
//! A producer has up to five requests in flight. Suppose the first is rejected because too few replicas are in sync
//! or this node is not the leader yet, and that changes before the second arrives. The second would get
//! OUT_OF_ORDER_SEQUENCE_NUMBER, which means that records are lost. librdkafka then starts a new producer epoch, and
//! sends all batches again whose outcome it does not know: records that were already written are duplicated. A log
//! that does not know the producer would even accept the second batch, and reject the first when it is retried. With
//! the same error for both, the producer retries both in order.
//!
//! Only the [`KEPT_MAX`] newest rejections are kept, each for [`KEPT_FOR`] after the batch's last retry, which is longer than a
//! client waits between retries. Later batches do not extend that time. When all have expired, producing costs nothing extra.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_env::MonoTime;
use ottla_protocol::records::BatchHeader;
use ottla_protocol::{ErrorCode, Str, Uuid};
use parking_lot::Mutex;

/// Limit for remembered rejections, in all partitions.
const KEPT_MAX: usize = 1024;
/// Time until a rejection expires.
const KEPT_FOR: Duration = Duration::from_secs(30);
/// Longest valid topic name.
const NAME_MAX: usize = 249;

/// A producer in a partition. The topic is identified as in the producer's requests: by id, or by name before version
/// 13.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ProducerPartition {
    topic_id: Uuid,
    topic: Str,
    partition: i32,
    producer_id: i64,
}

/// The rejected sequence numbers of a producer, from `sequence` to below `end`.
#[derive(Debug, Clone, Copy)]
struct Rejection {
    epoch: i16,
    sequence: i32,
    end: i32,
    code: ErrorCode,
    at: MonoTime,
}

/// The rejected batches of this node.
#[derive(Default)]
pub(crate) struct RejectedBatches {
    /// Whether any rejection is remembered. If not, Produce takes no lock.
    any: AtomicBool,
    known: Mutex<KnownRejections>,
}

#[derive(Default)]
struct KnownRejections {
    by_place: BTreeMap<ProducerPartition, Rejection>,
    /// Time of the latest rejection. When it expires, all have expired.
    newest: MonoTime,
}

impl ProducerPartition {
    /// `None` if the batch has no sequence number, or the topic's name is too long to exist.
    pub(crate) fn of(
        topic_id: Uuid,
        topic: &Str,
        partition: i32,
        batch: &BatchHeader,
    ) -> Option<ProducerPartition> {
        let is_sequenced = batch.has_producer_id() && batch.base_sequence >= 0;
        (is_sequenced && topic.len() <= NAME_MAX).then(|| ProducerPartition {
            topic_id,
            topic: if topic_id.is_zero() { topic.clone() } else { Str::default() },
            partition,
            producer_id: batch.producer_id,
        })
    }
}

impl RejectedBatches {
    /// Whether there are any rejected batches.
    #[inline]
    pub(crate) fn any(&self) -> bool {
        self.any.load(Ordering::Relaxed)
    }

    /// Remembers a rejected batch.
    pub(crate) fn note(
        &self,
        place: ProducerPartition,
        batch: &BatchHeader,
        code: ErrorCode,
        now: MonoTime,
    ) {
        let end = next_sequence(batch);
        let mut known = self.known.lock();
        let KnownRejections { by_place: known, newest } = &mut *known;
        match known.get_mut(&place) {
            Some(rejected) if rejected.epoch == batch.producer_epoch => {
                if is_before(rejected.end, end) {
                    rejected.end = end;
                }
                if is_before(rejected.sequence, batch.base_sequence) {
                    return;
                }
                rejected.sequence = batch.base_sequence;
                (rejected.code, rejected.at) = (code, now);
            }
            _ => {
                if known.len() >= KEPT_MAX {
                    known.retain(|_, rejected| now.since(rejected.at) < KEPT_FOR);
                }
                if known.len() >= KEPT_MAX
                    && let Some(oldest) =
                        known.iter().min_by_key(|(_, r)| r.at).map(|(p, _)| p.clone())
                {
                    known.remove(&oldest);
                }
                let epoch = batch.producer_epoch;
                let sequence = batch.base_sequence;
                // Copy the name: a slice of the request would keep the whole request in memory.
                let place = ProducerPartition { topic: place.topic.detach(), ..place };
                known.insert(place, Rejection { epoch, sequence, end, code, at: now });
            }
        }
        *newest = now;
        self.any.store(true, Ordering::Relaxed);
    }

    /// Returns the error for a batch that must wait for an earlier, rejected one. `last` is the last sequence number
    /// in the log for this producer and epoch.
    pub(crate) fn rejection(
        &self,
        place: &ProducerPartition,
        batch: &BatchHeader,
        last: Option<i32>,
        now: MonoTime,
    ) -> Option<ErrorCode> {
        let mut known = self.known.lock();
        if now.since(known.newest) >= KEPT_FOR {
            known.by_place.clear();
            self.any.store(false, Ordering::Relaxed);
        }
        let rejected = known.by_place.get(place)?;
        let is_over = batch.producer_epoch != rejected.epoch
            || now.since(rejected.at) >= KEPT_FOR
            // The log already has the rejected batch: another leader may have accepted it.
            || last.is_some_and(|last| !is_before(last, rejected.sequence));
        if is_over {
            self.remove(&mut known, place);
            return None;
        }
        is_before(rejected.sequence, batch.base_sequence).then_some(rejected.code)
    }

    /// Notes that a batch was appended. If later batches were rejected too, the first of them is now the one to wait for.
    pub(crate) fn appended(&self, place: &ProducerPartition, batch: &BatchHeader) {
        let mut known = self.known.lock();
        let Some(rejected) = known.by_place.get_mut(place) else { return };
        let next = next_sequence(batch);
        if is_before(next, rejected.end) {
            rejected.sequence = next;
        } else {
            self.remove(&mut known, place);
        }
    }

    fn remove(&self, known: &mut KnownRejections, place: &ProducerPartition) {
        known.by_place.remove(place);
        if known.by_place.is_empty() {
            self.any.store(false, Ordering::Relaxed);
        }
    }
}

/// Whether producers retry a batch unchanged after this error.
pub(crate) fn is_retried(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotEnoughReplicas
            | ErrorCode::KafkaStorageError
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::ConcurrentTransactions
    )
}

/// The sequence number after a batch.
fn next_sequence(batch: &BatchHeader) -> i32 {
    batch.last_sequence().wrapping_add(1) & i32::MAX
}

/// Compares sequence numbers, which wrap around after 31 bits.
fn is_before(one: i32, other: i32) -> bool {
    let ahead = other.wrapping_sub(one) & i32::MAX;
    ahead != 0 && ahead < i32::MAX / 2
}

#[cfg(test)]
mod tests {
    use ottla_protocol::records::{BatchBuilder, BatchOptions};

    use super::*;

    const CODE: ErrorCode = ErrorCode::NotEnoughReplicas;

    fn batch(epoch: i16, sequence: i32, records: usize) -> BatchHeader {
        let producer_id = 7;
        let producer_epoch = epoch;
        let base_sequence = sequence;
        let options =
            BatchOptions { producer_id, producer_epoch, base_sequence, ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        (0..records).for_each(|_| builder.push(0, None, Some(b"v"), &[]));
        BatchHeader::parse(&builder.build()).unwrap()
    }

    fn place() -> ProducerPartition {
        ProducerPartition::of(Uuid::default(), &Str::from("t"), 0, &batch(0, 0, 1)).unwrap()
    }

    fn at(seconds: u64) -> MonoTime {
        MonoTime::default() + Duration::from_secs(seconds)
    }

    #[test]
    fn later_batches_wait_until_a_rejected_one_is_retried() {
        let rejections = RejectedBatches::default();
        assert!(!rejections.any());
        rejections.note(place(), &batch(0, 5, 5), CODE, at(0));
        let held_up =
            |sequence, last| rejections.rejection(&place(), &batch(0, sequence, 5), last, at(1));
        assert_eq!(held_up(10, Some(4)), Some(CODE));
        // Without this error, a log that does not know the producer would accept the batch.
        assert_eq!(held_up(15, None), Some(CODE));
        rejections.note(place(), &batch(0, 15, 5), CODE, at(1));
        assert_eq!(held_up(5, Some(4)), None);
        rejections.appended(&place(), &batch(0, 5, 5));
        assert_eq!(held_up(15, Some(9)), Some(CODE));
        assert_eq!(held_up(10, Some(9)), None);
        rejections.appended(&place(), &batch(0, 10, 5));
        rejections.appended(&place(), &batch(0, 15, 5));
        assert!(!rejections.any());
    }

    #[test]
    fn an_expired_rejection_holds_nothing_up() {
        for (epoch, last, seconds) in [(1, Some(4), 1), (0, Some(9), 1), (0, Some(4), 31)] {
            let rejections = RejectedBatches::default();
            rejections.note(place(), &batch(0, 5, 5), CODE, at(0));
            let behind = batch(epoch, 10, 5);
            assert_eq!(rejections.rejection(&place(), &behind, last, at(seconds)), None);
            assert!(!rejections.any());
        }
    }

    /// Goal: a producer that gave up the first batch and continues gets the sequence error in the end. Later batches
    /// do not prolong the wait, and an expired rejection costs other producers nothing.
    #[test]
    fn later_batches_do_not_prolong_a_rejection() {
        let rejections = RejectedBatches::default();
        rejections.note(place(), &batch(0, 5, 5), CODE, at(0));
        let behind = batch(0, 10, 5);
        for second in 1..30 {
            assert_eq!(rejections.rejection(&place(), &behind, Some(4), at(second)), Some(CODE));
            rejections.note(place(), &behind, CODE, at(second));
        }
        let other = ProducerPartition { partition: 1, ..place() };
        assert_eq!(rejections.rejection(&other, &behind, Some(4), at(31)), None);
        assert!(!rejections.any());
    }

    #[test]
    fn sequence_numbers_wrap_around() {
        let rejections = RejectedBatches::default();
        rejections.note(place(), &batch(0, i32::MAX, 1), CODE, at(0));
        let held_up =
            |sequence, last| rejections.rejection(&place(), &batch(0, sequence, 1), last, at(1));
        assert_eq!(held_up(0, Some(i32::MAX - 1)), Some(CODE));
        assert_eq!(held_up(i32::MAX, Some(i32::MAX - 1)), None);
    }

    #[test]
    fn the_number_of_rejections_is_limited() {
        let rejections = RejectedBatches::default();
        let place = |partition| {
            ProducerPartition::of(Uuid::default(), &Str::from("t"), partition, &batch(0, 0, 1))
        };
        for partition in 0..2 * KEPT_MAX as i32 {
            let place = place(partition).unwrap();
            rejections.note(place, &batch(0, 5, 5), CODE, at(partition as u64 % 10));
        }
        assert_eq!(rejections.known.lock().by_place.len(), KEPT_MAX);
    }
}
