//! Tests that a share partition behaves like Kafka's. Comments name the Kafka bugs that a test covers.

use super::*;
use crate::dead_letters::DeadLetterCause;

fn plain(sizes: &[usize]) -> TestQueue {
    TestQueue::of(QueueRules::default(), sizes)
}

#[test]
fn only_the_first_mode_rounds_up_to_the_end_of_a_batch() {
    let mut bench = plain(&[7, 7, 2, 2, 2]);
    assert_eq!(bench.fetch(ANN, 2), [(0, 6, 1)]);
    assert_eq!(bench.exactly(ANN, 2), [(7, 8, 1)]);
    assert_eq!(bench.fetch_with(BOB, 100, 3, false), [(9, 13, 1), (14, 17, 1), (18, 19, 1)]);
}

#[test]
fn one_open_record_holds_the_window() {
    let mut bench = TestQueue::of(QueueRules { locks_max: 100, ..Default::default() }, &[50; 4]);
    assert_eq!(bench.fetch(ANN, 500), [(0, 99, 1)]);
    bench.ack(ANN, 1, 99, ACCEPT);
    assert_eq!(bench.fetch(BOB, 500), []);
    bench.ack(ANN, 0, 0, RELEASE);
    assert_eq!(bench.fetch(BOB, 500), [(0, 0, 2)]);
    bench.ack(BOB, 0, 0, ACCEPT);
    assert_eq!(bench.fetch(BOB, 500), [(100, 199, 1)]);
}

#[test]
fn records_that_keep_failing_come_in_shrinking_pieces() {
    let mut bench = plain(&[10]);
    bench.fetch(ANN, 10);
    bench.ack(ANN, 0, 2, ACCEPT);
    bench.ack(ANN, 3, 9, RELEASE);
    let mut sizes = Vec::new();
    while let [(first, last, _)] = bench.fetch(ANN, 10)[..] {
        sizes.push(last + 1 - first);
        bench.ack(ANN, first, last, RELEASE);
    }
    assert_eq!(sizes, [7, 7, 5, 1, 1, 1, 1, 1, 2, 1, 1]);
    assert_eq!((bench.start(), bench.queue.counts().dead), (10, 7));
}

#[test]
fn acknowledgements_hold_all_or_none() {
    let mut bench = plain(&[5, 5]);
    assert_eq!(bench.begin_ack(ANN, 0, 0, ACCEPT), Err(ErrorCode::InvalidRecordState));
    bench.fetch(ANN, 5);
    bench.fetch(BOB, 5);
    assert_eq!(bench.begin_ack(ANN, 0, 5, ACCEPT), Err(ErrorCode::InvalidRecordState));
    assert_eq!(bench.begin_ack(BOB, 5, 10, ACCEPT), Err(ErrorCode::InvalidRequest));
    let twice = [(0, 1), (1, 2)].map(|(first, last)| AckRange {
        first,
        last,
        types: vec![ACCEPT],
        reason: None,
        is_no_failure: false,
    });
    assert_eq!(
        bench.queue.acknowledge(ANN, &twice).unwrap_err().code,
        ErrorCode::InvalidRecordState
    );
    let mixed = [AckRange {
        first: 0,
        last: 4,
        types: vec![1, 1, 2, 3, 0],
        reason: None,
        is_no_failure: false,
    }];
    assert_eq!(bench.queue.acknowledge(ANN, &mixed), Ok(true));
    assert_eq!(bench.store(), (0, 4, vec![(0, 1, 2, 1), (2, 2, 0, 1), (3, 4, 4, 1)]));
    assert_eq!(bench.begin_ack(BOB, 0, 1, ACCEPT), Ok(false), "wholly below the start");
}

#[test]
fn the_form_of_acknowledgements_is_checked() {
    let passes = |ranges: &[(i64, i64, &[i8])], renews| {
        let range = |(first, last, types): &(i64, i64, &[i8])| AckRange {
            first: *first,
            last: *last,
            types: types.to_vec(),
            reason: None,
            is_no_failure: false,
        };
        AckRange::check(&ranges.iter().map(range).collect::<Vec<_>>(), renews).is_ok()
    };
    assert!(passes(&[(0, 1, &[1, 2]), (5, i64::MAX, &[3])], false));
    assert!(passes(&[(0, 0, &[RENEW])], true));
    assert!(!passes(&[(0, 0, &[RENEW])], false));
    assert!(!passes(&[(1, 0, &[1])], false));
    assert!(!passes(&[(0, 0, &[])], false));
    assert!(!passes(&[(-1, i64::MAX, &[1, 1])], false));
    assert!(!passes(&[(i64::MIN, 0, &[1])], false));
    assert!(!passes(&[(5, 6, &[1]), (0, 1, &[1])], false));
}

#[test]
fn a_renewed_lock_begins_again_and_writes_nothing() {
    let mut bench = plain(&[2]);
    bench.fetch(ANN, 2);
    bench.pass(20_000);
    assert_eq!(bench.begin_ack(ANN, 1, 1, RENEW), Ok(false));
    assert_eq!((bench.queue.wants_write(), bench.queue.deadline_ms()), (false, Some(30_000)));
    bench.pass(10_000);
    assert_eq!(bench.fetch(BOB, 2), [(0, 0, 2)]);
    bench.queue.configure(&QueueRules { may_renew: false, ..Default::default() });
    assert_eq!(bench.begin_ack(ANN, 1, 1, RENEW), Err(ErrorCode::InvalidRecordState));
}

/// Regression test for KAFKA-18084.
#[test]
fn changes_during_a_write_share_the_next_one_and_nobody_gets_their_records() {
    let mut bench = plain(&[3]);
    bench.fetch(ANN, 3);
    bench.begin_ack(ANN, 0, 0, RELEASE).unwrap();
    bench.queue.begin_write().unwrap();
    bench.begin_ack(ANN, 2, 2, ACCEPT).unwrap();
    bench.begin_ack(ANN, 1, 1, ACCEPT).unwrap();
    bench.pass(60_000);
    assert_eq!((bench.queue.begin_write(), bench.fetch(BOB, 3)), (None, vec![]));
    bench.queue.end_write(true);
    assert_eq!(bench.store(), (0, 2, vec![(1, 2, 2, 1)]));
    assert_eq!(bench.fetch(BOB, 3), [(0, 0, 2)]);
}

/// Regression test for KAFKA-19476.
#[test]
fn a_lock_that_ends_during_a_failed_write_meets_the_limit() {
    let mut bench = plain(&[1]);
    bench.restart(0, &[(0, 0, 0, 4)]);
    assert_eq!(bench.fetch(ANN, 1), [(0, 0, 5)]);
    bench.begin_ack(ANN, 0, 0, ACCEPT).unwrap();
    bench.queue.begin_write().unwrap();
    bench.pass(30_000);
    bench.queue.end_write(false);
    assert_eq!(bench.fetch(BOB, 1), []);
    assert_eq!(bench.store(), (0, 1, vec![(0, 0, 4, 5)]));
}

/// Regression test for KAFKA-19632, KAFKA-19954, KAFKA-18494.
#[test]
fn restored_ranges_may_lie_within_a_batch_and_leave_gaps() {
    let mut bench = plain(&[10]);
    bench.restart(1, &[(5, 7, 2, 2), (0, 2, 2, 1), (4, 5, 0, 1)]);
    assert_eq!(bench.fetch(ANN, 100), [(3, 3, 1), (4, 4, 2), (8, 9, 1)]);
    assert_eq!(bench.fetch(BOB, 100), []);
}

/// Regression test for KAFKA-19808, KAFKA-19823, KAFKA-18936.
#[test]
fn a_tiny_answer_has_one_batch_and_locks_no_more() {
    let mut bench = TestQueue::of(QueueRules { locks_max: 100, ..Default::default() }, &[50; 3]);
    bench.fetch(ANN, 100);
    bench.ack(ANN, 0, 99, RELEASE);
    bench.max_bytes = 1;
    assert_eq!(bench.fetch(ANN, 100), [(0, 49, 2)]);
}

/// Regression test for KAFKA-19859.
#[test]
fn the_start_follows_the_log_start_and_never_falls() {
    let mut bench = plain(&[5, 5]);
    bench.fetch(ANN, 5);
    bench.begin_ack(ANN, 0, 1, RELEASE).unwrap();
    bench.queue.begin_write().unwrap();
    bench.log_start = 3;
    bench.pass(0);
    bench.queue.end_write(false);
    assert_eq!((bench.start(), bench.queue.take_totals().removed), (3, 3));
    bench.ack(ANN, 0, 4, ACCEPT);
    bench.pass(0);
    assert_eq!((bench.start(), bench.fetch(BOB, 100)), (5, vec![(5, 9, 1)]));
}

#[test]
fn a_start_that_the_log_start_has_moved_is_stored() {
    let mut bench = plain(&[5]);
    let now = bench.queue.now;
    bench.queue.advance(now, 5);
    assert_eq!(bench.queue.begin_write().map(|write| write.start_offset), Some(5));
}

/// Regression test for KAFKA-19972, KAFKA-19953.
#[test]
fn a_record_that_kills_its_workers_reaches_the_limit() {
    let mut bench = plain(&[1, 1, 1]);
    for holder in [ANN, BOB, ANN] {
        bench.fetch(holder, 1);
    }
    bench.queue.release_all(ANN);
    assert_eq!(bench.fetch(ANN, 9), [(0, 0, 2), (2, 2, 2)]);
    bench.ack(ANN, 2, 2, ACCEPT);
    for count in 3..=5 {
        bench.queue.release_all(ANN);
        assert_eq!(bench.fetch(ANN, 9), [(0, 0, count)]);
    }
    bench.queue.release_all(ANN);
    bench.store();
    assert_eq!((bench.start(), bench.fetch(ANN, 9)), (1, vec![]));
}

#[test]
fn aborted_and_compacted_batches_are_finished_unseen() {
    let mut bench = plain(&[2, 2]);
    let aborted = BatchOptions { producer_id: 7, transactional: true, ..Default::default() };
    bench.produce_as(aborted, &[(None, None), (None, None)]);
    bench.produce(&[(None, None)]);
    bench.aborted.push((7, 4..6));
    bench.log.remove(0);
    assert_eq!(bench.fetch(ANN, 100), [(2, 3, 1), (6, 6, 1)]);
    assert_eq!(bench.store(), (2, 2, vec![(4, 5, 4, 0)]));
}

/// Regression test for KAFKA-20672.
#[test]
fn a_dead_record_holds_the_start_until_its_letter_is_written() {
    let mut bench =
        TestQueue::of(QueueRules { has_dead_letters: true, ..Default::default() }, &[3]);
    bench.fetch(ANN, 3);
    bench.begin_ack(ANN, 0, 2, REJECT).unwrap();
    assert_eq!(bench.queue.dead_letters(), [], "the state is not stored yet");
    let (start, _, stored) = bench.store();
    bench.restart(start, &stored);
    let dead = bench.queue.dead_letters();
    assert_eq!(
        dead,
        [DeadRange {
            offsets: 0..3,
            deliveries: 1,
            cause: DeadLetterCause::Rejected,
            reason: None
        }]
    );
    bench.queue.archive_dead_letters(&dead, 2);
    assert_eq!(bench.store(), (0, 2, vec![(0, 1, 4, 1)]));
    assert_eq!((bench.start(), bench.queue.counts().dead_unwritten), (2, 1));
}
