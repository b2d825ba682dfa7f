//! Tests of Ottla's additions to share groups: back-off, delays, order by key, time to live, and the content of dead letters.

use ottla_protocol::records::{Compression, Record, batches, records};

use super::*;
use crate::dead_letters::{DeadLetterBatch, DeadLetterCause};
use crate::notices::{NoticeKind, QueueLimit};
use crate::rules::{RetryBackoff, TimeRule};

fn by_header() -> TimeRule {
    TimeRule { header: Some("at".into()), after_ms: None }
}

pub(super) fn at(ms: i64) -> TestRecord<'static> {
    let seconds = ms / 1000;
    let clock = format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
    (None, Some(format!("1970-01-01T{clock}.{:03}Z", ms % 1000)))
}

#[test]
fn the_pause_grows_to_its_limit_and_holds_up_no_other_record() {
    let backoff = Some(RetryBackoff { first_ms: 100, multiplier: 3.0, max_ms: 500 });
    let mut bench =
        TestQueue::of(QueueRules { backoff, locks_max: 100, ..Default::default() }, &[301]);
    bench.fetch(ANN, 1);
    bench.ack(ANN, 0, 0, RELEASE);
    for first in [1, 101, 201] {
        assert_eq!(bench.fetch(BOB, 500), [(first, first + 99, 1)]);
        bench.ack(BOB, first, first + 99, ACCEPT);
    }
    for (pause, count) in [(100, 2), (300, 3), (500, 4)] {
        bench.pass(pause - 1);
        assert_eq!((bench.fetch(ANN, 1), bench.queue.counts().backing_off), (vec![], 1));
        bench.pass(1);
        assert_eq!(bench.fetch(ANN, 1), [(0, 0, count)]);
        bench.ack(ANN, 0, 0, RELEASE);
    }
    bench.queue.configure(&QueueRules::default());
    assert_eq!(bench.fetch(ANN, 1), [(0, 0, 5)], "without the setting the wait is over");
}

#[test]
fn a_million_waiting_records_hold_up_no_other() {
    let mut bench = TestQueue::new(QueueRules { delay: by_header(), ..Default::default() });
    bench.produce(&vec![at(5000); 1000]);
    let (header, batch) = bench.log[0].clone();
    for base_offset in (1000..1_000_000).step_by(1000) {
        let mut batch = batch.to_vec();
        ottla_protocol::records::set_base_offset(&mut batch, base_offset);
        bench.log.push((BatchHeader { base_offset, ..header }, batch.into()));
    }
    bench.log_end = 1_000_000;
    bench.produce(&[(None, None)]);
    assert_eq!(bench.fetch(ANN, 10), [(1_000_000, 1_000_000, 1)]);
    assert_eq!((bench.queue.counts().delayed, bench.queue.spans.len()), (1_000_000, 2));
    bench.pass(5000);
    assert_eq!(bench.fetch(ANN, 10), [(0, 9, 1)]);
}

#[test]
fn scattered_jobs_come_on_time_and_each_batch_is_read_once_in_ten_seconds() {
    const JOBS: i64 = 2000;
    let due_ms = |offset: i64| 10 + offset * 739 % JOBS * 10;
    // With a time to live, a fetch also examines the records after those that it wants.
    for after_ms in [None, Some(1_000_000)] {
        let time_to_live = TimeRule { header: None, after_ms };
        let rules = QueueRules { delay: by_header(), time_to_live, ..Default::default() };
        let mut bench = TestQueue::new(rules);
        for first in (0..JOBS).step_by(200) {
            bench.produce(&Vec::from_iter((first..first + 200).map(|offset| at(due_ms(offset)))));
        }
        assert_eq!(bench.fetch(ANN, 9), []);
        for _ in 0..JOBS {
            bench.pass(10);
            let [(offset, last, 1)] = bench.fetch(ANN, 9)[..] else { panic!("one job is due") };
            assert_eq!((due_ms(offset), last), (bench.now_ms, offset));
            // A record that a consumer has acquired is left out of the batches that are cached meanwhile. Release some records, to
            // test that they are still delivered again.
            if offset % 500 == 0 {
                bench.ack(ANN, offset, offset, RELEASE);
                assert_eq!(bench.fetch(ANN, 9), [(offset, offset, 2)]);
            }
            bench.ack(ANN, offset, offset, ACCEPT);
        }
        assert!(bench.reads <= 2 * 10 + 4, "{}", bench.reads);
        bench.pass(10_000);
        assert_eq!((bench.start(), bench.queue.ahead_bytes()), (JOBS, 0));
    }
}

#[test]
fn a_header_wins_over_the_delay_of_the_group_and_no_record_is_delivered_early() {
    let delay = TimeRule { after_ms: Some(200), ..by_header() };
    let mut bench =
        TestQueue::new(QueueRules { delay, retention_ms: Some(900), ..Default::default() });
    let packed = BatchOptions { compression: Compression::Zstd, ..Default::default() };
    bench.produce_as(packed, &[at(5000), (None, Some("soon".into())), at(100), (None, None)]);
    assert_eq!(bench.fetch(ANN, 9), []);
    for (pause, offset) in [(100, 2), (100, 3)] {
        bench.pass(pause);
        assert_eq!(bench.fetch(ANN, 9), [(offset, offset, 1)]);
    }
    bench.pass(4799);
    assert_eq!(bench.fetch(ANN, 9), []);
    bench.pass(1);
    assert_eq!(bench.fetch(ANN, 9), [(0, 0, 1)]);
    assert!(bench.queue.has_unschedulable_records(), "the unreadable time never comes");
    let totals = bench.queue.take_totals();
    assert_eq!((totals.unreadable, totals.beyond_retention), (1, 1));
    let notice = QueueNotice { kind: NoticeKind::Unschedulable, records: 2, offset: 0 };
    assert_eq!(bench.queue.take_notices(false), [notice]);
}

#[test]
fn a_due_time_that_cannot_be_kept_makes_a_dead_letter_once_the_group_keeps_them() {
    let rules = QueueRules { delay: by_header(), retention_ms: Some(900), ..Default::default() };
    let mut bench = TestQueue::new(rules.clone());
    bench.produce(&[at(5000), (None, Some("3600".into())), at(900)]);
    assert_eq!((bench.fetch(ANN, 9), bench.queue.has_unschedulable_records()), (vec![], true));
    bench.queue.configure(&QueueRules { has_dead_letters: true, ..rules });
    assert_eq!((bench.fetch(ANN, 9), bench.queue.has_unschedulable_records()), (vec![], false));
    bench.store();
    let dead = bench.queue.dead_letters();
    let reasons = dead.iter().map(|one| one.reason.as_ref().unwrap().split(':').next().unwrap());
    assert_eq!(
        Vec::from_iter(reasons),
        ["the due time is beyond the topic's retention", "the due time is unreadable"]
    );
}

#[test]
fn a_longer_retention_lets_a_record_wait_for_its_time() {
    let rules = QueueRules { delay: by_header(), retention_ms: Some(900), ..Default::default() };
    let mut bench = TestQueue::new(rules.clone());
    bench.produce(&[at(5000)]);
    assert_eq!((bench.fetch(ANN, 1), bench.queue.has_unschedulable_records()), (vec![], true));
    bench.queue.configure(&QueueRules { retention_ms: None, ..rules });
    bench.pass(4999);
    assert_eq!((bench.fetch(ANN, 1), bench.queue.has_unschedulable_records()), (vec![], false));
    bench.pass(1);
    assert_eq!(bench.fetch(ANN, 1), [(0, 0, 1)]);
}

#[test]
fn a_record_that_has_not_failed_loses_no_delivery_and_needs_no_back_off() {
    let backoff = Some(RetryBackoff { first_ms: 1000, multiplier: 2.0, max_ms: 9000 });
    let mut bench = TestQueue::of(QueueRules { backoff, ..Default::default() }, &[1]);
    let given_back =
        [AckRange { first: 0, last: 0, types: vec![2], reason: None, is_no_failure: true }];
    for _ in 0..20 {
        assert_eq!(bench.fetch(ANN, 1), [(0, 0, 1)]);
        assert_eq!(bench.queue.acknowledge(ANN, &given_back).ok(), Some(false));
    }
}

#[test]
fn records_that_are_given_up_are_counted_and_summed_up_in_notices() {
    let mut bench = TestQueue::of(QueueRules::default(), &[4]);
    bench.queue.resume_given_up(10);
    bench.fetch(ANN, 4);
    let notice = |offset, records| {
        vec![QueueNotice { kind: NoticeKind::GivenUp(DeadLetterCause::Rejected), records, offset }]
    };
    for (offset, notices) in [(0, notice(0, 1)), (1, vec![]), (2, vec![])] {
        bench.begin_ack(ANN, offset, offset, REJECT).unwrap();
        bench.queue.begin_write().unwrap();
        assert_eq!(bench.queue.given_up_to_store(), 11 + offset as u64);
        bench.queue.end_write(true);
        assert_eq!(bench.queue.take_notices(false), notices);
    }
    bench.pass(bench.queue.deadline_ms().unwrap());
    assert_eq!((bench.queue.take_notices(false), bench.queue.counts().dead), (notice(1, 2), 13));
}

#[test]
fn scattered_records_come_in_one_fetch_and_without_their_neighbours() {
    let time_to_live = TimeRule { header: None, after_ms: Some(60_000) };
    let mut bench =
        TestQueue::new(QueueRules { delay: by_header(), time_to_live, ..Default::default() });
    for _ in 0..5 {
        bench.produce(&[vec![at(5000); 999], vec![at(100)]].concat());
    }
    assert_eq!(bench.fetch(ANN, 9), []);
    bench.pass(100);
    let due = [999, 1999, 2999, 3999, 4999];
    assert_eq!(bench.fetch(ANN, 9), due.map(|offset| (offset, offset, 1)));
    let sent = batches(&bench.sent).map(Result::unwrap).flat_map(|(header, bytes)| {
        records(&header, &bytes, 1 << 20).unwrap().map(|record| record.unwrap().offset)
    });
    assert_eq!(sent.collect::<Vec<_>>(), due);
}

#[test]
fn more_failed_records_than_one_snapshot_has_hold_up_no_other() {
    let backoff = Some(RetryBackoff { first_ms: 900_000, multiplier: 1.0, max_ms: 900_000 });
    let mut bench = TestQueue::of(QueueRules { backoff, ..Default::default() }, &[1000; 44]);
    bench.queue.allow_ranges(2_400_000);
    for first in (0..44_000).step_by(1000) {
        assert_eq!(bench.fetch(ANN, 1000), [(first, first + 999, 1)]);
        let answers = AckRange {
            first,
            last: first + 999,
            types: [RELEASE, ACCEPT].repeat(500),
            reason: None,
            is_no_failure: false,
        };
        bench.queue.acknowledge(ANN, &[answers]).unwrap();
        bench.store();
    }
    assert_eq!((bench.queue.counts().backing_off, bench.queue.limit(45_000)), (22_000, None));
}

#[test]
fn near_the_limit_of_stored_ranges_only_records_whose_ranges_join_are_served() {
    let mut bench = TestQueue::new(QueueRules { delay: by_header(), ..Default::default() });
    bench.produce(&[at(i64::MAX)]);
    for _ in 0..72 {
        bench.produce(&vec![[at(5000), at(0)]; 500].concat());
    }
    let accept_all = |bench: &mut TestQueue| {
        let mut accepted = 0;
        while let got @ [_, ..] = &bench.fetch(ANN, 2000)[..] {
            for (first, last, _) in got {
                bench.begin_ack(ANN, *first, *last, ACCEPT).unwrap();
                accepted += last + 1 - first;
            }
            bench.store();
        }
        accepted
    };
    let early = accept_all(&mut bench);
    assert!((32_000..=34_000).contains(&early), "{early}");
    assert_eq!(bench.queue.limit(bench.log_end), Some(QueueLimit::StoredRanges));
    bench.pass(5000);
    assert_eq!(early + accept_all(&mut bench), 72_000);
}

#[test]
fn pauses_go_on_when_the_same_leader_loads_the_queue_again() {
    let backoff = Some(RetryBackoff { first_ms: 100, multiplier: 1.0, max_ms: 100 });
    let mut bench = TestQueue::of(QueueRules { backoff, ..Default::default() }, &[3]);
    bench.fetch(ANN, 3);
    bench.ack(ANN, 0, 0, RELEASE);
    bench.pass(60);
    bench.ack(ANN, 1, 2, RELEASE);
    bench.pass(60);
    let pauses = bench.queue.pauses();
    bench.restart(0, &[(0, 1, 0, 1), (2, 2, 0, 2)]);
    bench.queue.resume_pauses(&pauses);
    for (pause, got) in [(0, (0, 0, 2)), (40, (1, 1, 2)), (60, (2, 2, 3))] {
        bench.pass(pause);
        assert_eq!(bench.fetch(ANN, 3), [got]);
    }
}

#[test]
fn a_full_node_pauses_the_scan() {
    let mut bench = TestQueue::new(QueueRules { delay: by_header(), ..Default::default() });
    for _ in 0..20 {
        bench.produce(&vec![[at(100), at(200)]; 250].concat());
    }
    bench.produce(&[(None, None)]);
    bench.queue.set_node_full(true);
    assert_eq!(bench.fetch(ANN, 1), []);
    assert_eq!(bench.queue.limit(bench.log_end), Some(QueueLimit::Memory));
    bench.queue.set_node_full(false);
    assert_eq!(bench.fetch(ANN, 1), [(10_000, 10_000, 1)]);
}

#[test]
fn a_key_has_one_record_out_until_that_is_stored_as_finished() {
    let mut bench = TestQueue::new(QueueRules { orders_by_key: true, ..Default::default() });
    bench.produce(&[Some("a"), Some("a"), Some("b"), None, None].map(|key| (key, None)));
    assert_eq!(bench.fetch(ANN, 9), [(0, 0, 1), (2, 4, 1)]);
    bench.ack(ANN, 0, 0, RELEASE);
    assert_eq!(bench.fetch(BOB, 9), [(0, 0, 2)]);
    bench.begin_ack(BOB, 0, 0, ACCEPT).unwrap();
    assert_eq!((bench.fetch(BOB, 9), bench.queue.counts().blocked), (vec![], 1));
    bench.store();
    assert_eq!(bench.fetch(BOB, 9), [(1, 1, 1)]);
}

#[test]
fn a_record_past_its_time_to_live_is_given_up_undelivered() {
    let time_to_live = TimeRule { after_ms: Some(1000), ..by_header() };
    let rules = QueueRules { time_to_live, has_dead_letters: true, ..Default::default() };
    let mut bench = TestQueue::new(rules);
    bench.produce(&[(None, None), at(1001), at(1000), (None, Some("never".into()))]);
    bench.pass(1000);
    assert_eq!(bench.fetch(ANN, 9), [(1, 1, 1)]);
    assert_eq!(bench.store().2, [(0, 0, 3, 0), (2, 3, 3, 0)]);
    assert_eq!(bench.queue.dead_letters()[0].cause, DeadLetterCause::TimeToLive);
}

fn letters(
    form: &DeadLetterBatch,
    offsets: Range<i64>,
    originals: Option<&LogReading>,
) -> Vec<Record> {
    let dead =
        [DeadRange { offsets, deliveries: 5, cause: DeadLetterCause::DeliveryLimit, reason: None }];
    let (batch, count) = form.build(&dead, originals).unwrap();
    assert!(batch.len() <= form.max_bytes.max(1000));
    let letters = records(&BatchHeader::parse(&batch).unwrap(), &batch, 1 << 20).unwrap();
    let letters: Vec<Record> = letters.map(Result::unwrap).collect();
    assert_eq!(letters.len(), count);
    letters
}

/// Regression test for KAFKA-20771, KAFKA-20723.
#[test]
fn dead_letters_copy_what_the_group_asks_for_in_bounded_batches() {
    let mut bench = TestQueue::new(QueueRules::default());
    bench.produce(&vec![(Some("k"), Some("7".into())); 2000]);
    let originals = bench.read(std::iter::once(3..2000).collect(), 1);
    let mut form = DeadLetterBatch {
        group: "g".into(),
        topic: "t".into(),
        partition: 2,
        timestamp: 99,
        copies_records: true,
        keeps_headers: true,
        log_start: 0,
        max_bytes: 1000,
    };
    let text = |(name, value): &(ottla_protocol::Str, Option<Bytes>)| {
        format!("{name}={}", String::from_utf8_lossy(value.as_deref().unwrap()))
    };
    let copied = letters(&form, 3..2000, Some(&originals));
    let expected = [
        "at=7",
        "__dlq.errors.topic=t",
        "__dlq.errors.partition=2",
        "__dlq.errors.offset=3",
        "__dlq.errors.group=g",
        "__dlq.errors.delivery.count=5",
        "__dlq.errors.message=Offset delivery count exceeded the threshold.",
    ];
    assert_eq!(copied[0].headers.iter().map(text).collect::<Vec<_>>(), expected);
    let Record { timestamp, key, value, .. } = copied[0].clone();
    assert_eq!(
        (copied.len(), timestamp, key, value),
        (4, 99, Some("k".into()), Some("work".into()))
    );
    let bare = DeadLetterBatch { copies_records: false, log_start: 4, ..form.clone() };
    let batch = &originals.batches[0];
    let fourth = records(&batch.header, &batch.bytes, 0).unwrap().nth(4).unwrap().unwrap();
    let bare = letters(&bare, 3..5, Some(&originals)).into_iter();
    let expected = ["none".to_owned(), fourth.fingerprint().to_string()];
    assert_eq!(
        Vec::from_iter(bare.map(|one| (text(&one.headers[6]), one.value))),
        expected.map(|value| (format!("__dlq.errors.fingerprint={value}"), None))
    );
    let trimmed = DeadLetterBatch { log_start: 5, ..form.clone() };
    let trimmed = letters(&trimmed, 3..6, Some(&originals)).into_iter().map(|one| one.value);
    assert_eq!(trimmed.collect::<Vec<_>>(), [None, None, Some("work".into())]);
    (form.keeps_headers, form.max_bytes) = (false, 1);
    assert_eq!(letters(&form, 3..2000, Some(&originals))[0].headers.len(), 6);
    assert_eq!(letters(&form, 3..2000, None)[0].value, None);
    let large = "k".repeat(100_000);
    bench.produce(&[(Some(&large), None)]);
    let originals = bench.read(std::iter::once(2000..2001).collect(), 1);
    form.max_bytes = 1000;
    assert_eq!(letters(&form, 2000..2001, Some(&originals))[0].key, Some(large.into()));
}

#[test]
fn a_compressed_batch_is_read_once_and_each_job_gets_only_its_record() {
    let mut bench = TestQueue::new(QueueRules { orders_by_key: true, ..QueueRules::default() });
    let keys = Vec::from_iter(
        (0..400_u64).map(|number| number.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_string()),
    );
    let options = BatchOptions {
        compression: ottla_protocol::records::Compression::Zstd,
        ..BatchOptions::default()
    };
    bench.produce_as(options, &Vec::from_iter(keys.iter().map(|key| (Some(key.as_str()), None))));
    for offset in 0..20 {
        assert_eq!(bench.exactly(ANN, 1), [(offset, offset, 1)]);
        assert_eq!(BatchHeader::parse(&bench.sent).unwrap().records_count, 1);
    }
    assert_eq!(bench.reads, 1);
    bench.pass(10_000);
    assert_eq!(bench.queue.ahead_bytes(), 0);
}
