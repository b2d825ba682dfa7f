//! Runs a dispatcher with one job against a model of a queue and a service.

use bytes::Bytes;
use ottla_protocol::records::TimestampType;

use super::ServiceFailureKind::{
    BadRequest, Gone, Internal, Other, Throttled, Unavailable, Unreachable,
};
use super::*;

#[derive(Default)]
struct DispatchHistory {
    accepted: Vec<i64>,
    blamed: Vec<i64>,
}

fn record(offset: i64, key: i64) -> Box<ConsumedRecord> {
    Box::new(ConsumedRecord {
        topic: "alerts".into(),
        partition: 0,
        offset,
        timestamp: 0,
        timestamp_type: TimestampType::CreateTime,
        leader_epoch: 0,
        key: Some(Bytes::from(key.to_string())),
        value: None,
        headers: Vec::new(),
    })
}

/// Sends 200 records with this many keys, which are produced `interval_ms` apart, for five minutes. The service gets the time in
/// milliseconds and the offset, and returns its failure. A record that is blamed does not come again.
fn run(
    keys: i64,
    interval_ms: i64,
    mut service: impl FnMut(i64, i64) -> Option<ServiceFailureKind>,
) -> DispatchHistory {
    let mut dispatcher = Dispatcher::default();
    let mut offsets = (0..200).peekable();
    let mut history = DispatchHistory::default();
    for now_ms in (0..300_000_i64).step_by(100) {
        let now = MonoTime::default() + Duration::from_millis(now_ms.unsigned_abs());
        while dispatcher.wanted(now, 1) > 0
            && let Some(offset) = offsets.next_if(|offset| offset * interval_ms <= now_ms)
        {
            dispatcher.add(vec![record(offset, offset % keys)]);
        }
        let blamed = match dispatcher.start_next(now, 1) {
            None => dispatcher.note_nothing_to_compare(now, true, 0),
            Some((number, record)) => match service(now_ms, record.offset) {
                None => {
                    history.accepted.push(record.offset);
                    dispatcher.note_success(number, &record)
                }
                Some(kind) => {
                    let failure =
                        ServiceFailure { kind, cause: format!("{kind:?}"), retry_after: None };
                    Vec::from_iter(dispatcher.note_failure(now, (number, record), failure, 0))
                }
            },
        };
        history.blamed.extend(blamed.iter().map(|suspect| suspect.record.offset));
    }
    assert_eq!(history.accepted.len() + history.blamed.len(), 200, "records are left");
    history
}

#[test]
fn one_bad_record_is_blamed_for_each_ambiguous_status() {
    for kind in [BadRequest, Internal, Gone, Other] {
        for interval_ms in [0, 1000] {
            let history = run(200, interval_ms, |_, offset| (offset == 20).then_some(kind));
            assert_eq!(history.blamed, [20], "{kind:?}");
        }
    }
}

#[test]
fn an_outage_blames_no_record_whatever_its_status() {
    for kind in [Unreachable, Unavailable, BadRequest, Internal, Throttled, Other] {
        for end_ms in [1300, 2500, 40_000] {
            let history = run(200, 0, |now_ms, _| (1000..end_ms).contains(&now_ms).then_some(kind));
            assert!(history.blamed.is_empty(), "{kind:?} until {end_ms}");
        }
    }
}

#[test]
fn a_run_of_bad_records_does_not_block_the_last_good_one() {
    let history = run(200, 0, |_, offset| (99..199).contains(&offset).then_some(Other));
    assert_eq!(history.blamed, Vec::from_iter(99..199));
}

#[test]
fn a_wrong_secret_costs_two_of_the_records_that_arrive_one_by_one() {
    let history = run(200, 1000, |now_ms, _| (now_ms < 100_000).then_some(BadRequest));
    assert_eq!(history.blamed, [0, 1]);
}

#[test]
fn a_record_that_takes_the_service_down_is_blamed() {
    let mut down_until_ms = 0;
    let history = run(200, 0, |now_ms, offset| {
        if offset == 20 {
            down_until_ms = now_ms + 2000;
        }
        (now_ms < down_until_ms).then_some(Other)
    });
    assert_eq!(history.blamed, [20]);
}

#[test]
fn a_rate_limit_blames_no_record() {
    let mut last_second = -1;
    let history = run(200, 0, |now_ms, _| {
        (std::mem::replace(&mut last_second, now_ms / 1000) == now_ms / 1000).then_some(Throttled)
    });
    assert!(history.blamed.is_empty());
}

#[test]
fn a_key_keeps_its_order_through_an_outage() {
    let history = run(4, 0, |now_ms, _| (1000..20_000).contains(&now_ms).then_some(Other));
    assert!(history.blamed.is_empty());
    for key in 0..4 {
        assert!(history.accepted.iter().filter(|offset| *offset % 4 == key).is_sorted());
    }
}

#[test]
fn records_that_are_wanted_later_are_never_blamed_and_hold_up_only_their_keys() {
    for kind in [Unavailable, Throttled] {
        for (keys, interval_ms) in [(200, 0), (200, 500), (10, 0), (10, 500)] {
            let is_refused = |offset: i64| offset % 10 == 5;
            let history = run(keys, interval_ms, |now_ms, offset| {
                (is_refused(offset) && now_ms < 200_000).then_some(kind)
            });
            let case = format!("{kind:?}, {keys} keys, {interval_ms} ms");
            assert!(history.blamed.is_empty(), "{case}");
            // A pause for 429 is meant to hold up all records.
            let others_were_first = history.accepted[180..].iter().all(|one| is_refused(*one));
            assert!(others_were_first || kind == Throttled, "{case}");
            for key in 0..keys {
                assert!(history.accepted.iter().filter(|one| *one % keys == key).is_sorted());
            }
        }
    }
}

#[test]
fn a_postponed_record_begins_an_outage_once_nothing_else_passes() {
    let mut dispatcher = Dispatcher::default();
    dispatcher.add((0..9).map(|offset| record(offset, offset)).collect());
    for second in 0..10 {
        let now = MonoTime::default() + Duration::from_secs(second);
        while let Some((number, record)) = dispatcher.start_next(now, 1) {
            let failure =
                ServiceFailure { kind: Unavailable, cause: String::new(), retry_after: None };
            match record.offset {
                0 => assert!(dispatcher.note_failure(now, (number, record), failure, 0).is_none()),
                _ => assert!(dispatcher.note_success(number, &record).is_empty()),
            }
        }
        assert!(dispatcher.note_nothing_to_compare(now, true, 0).is_empty());
    }
    assert!(dispatcher.outage.is_some());
}

#[test]
fn one_success_at_the_start_of_an_outage_blames_no_concurrent_job() {
    let now = MonoTime::default();
    let mut dispatcher = Dispatcher::default();
    dispatcher.add((0..8).map(|offset| record(offset, offset)).collect());
    let mut jobs = Vec::from_iter(std::iter::from_fn(|| dispatcher.start_next(now, 1)));
    let (number, last) = jobs.pop().unwrap();
    assert!(dispatcher.note_success(number, &last).is_empty());
    for job in jobs {
        let failure = ServiceFailure { kind: BadRequest, cause: String::new(), retry_after: None };
        assert!(dispatcher.note_failure(now, job, failure, 0).is_none());
    }
    assert!(dispatcher.note_nothing_to_compare(now, true, 0).is_empty());
    assert!(dispatcher.outage.is_some());
}

#[test]
fn one_comparison_does_not_use_up_all_deliveries() {
    let failure = ServiceFailure { kind: Other, cause: String::new(), retry_after: None };
    let mut bad = BadRecord::default();
    let blamed = [1, 1, 2, 2, 3, 3].map(|success| bad.take_blame(&failure, Some(success)));
    assert_eq!(blamed, [true, false, true, false, true, true]);
}

#[test]
fn an_outage_looks_for_another_key_behind_many_records_of_the_suspect() {
    let now = MonoTime::default();
    let mut dispatcher = Dispatcher::default();
    dispatcher.add((0..30).map(|offset| record(offset, 0)).collect());
    let job = dispatcher.start_next(now, 1).unwrap();
    let failure = ServiceFailure { kind: Other, cause: String::new(), retry_after: None };
    assert!(dispatcher.note_failure(now, job, failure, 0).is_none());
    assert!(dispatcher.note_nothing_to_compare(now, true, 0).is_empty());
    assert_eq!(dispatcher.wanted(now, 1), 1);
}

/// Sends five records a second for five minutes, after a `backlog` of records that wait from the start. The service gets the offset
/// and the number of earlier attempts, and returns the milliseconds that it needs to answer 503. Returns the longest wait in
/// milliseconds of a record that it never refuses.
fn longest_wait_ms(backlog: i64, refusal_ms: impl Fn(i64, usize) -> Option<i64>) -> i64 {
    let at = |ms: i64| MonoTime::default() + Duration::from_millis(ms.unsigned_abs());
    let produced_ms = |offset: i64| (offset - backlog).max(0) * 200;
    let mut dispatcher = Dispatcher::default();
    let mut attempts = BTreeMap::<i64, usize>::new();
    let mut now_ms = 0;
    let mut next_offset = 0;
    let mut longest_ms = 0;
    while now_ms < 300_000 {
        if dispatcher.wanted(at(now_ms), 1) > 0 && produced_ms(next_offset) <= now_ms {
            dispatcher.add(vec![record(next_offset, next_offset)]);
            next_offset += 1;
        }
        if let Some((number, record)) = dispatcher.start_next(at(now_ms), 1) {
            let earlier = attempts.entry(record.offset).or_default();
            if let Some(time_ms) = refusal_ms(record.offset, *earlier) {
                now_ms += time_ms;
                let failure =
                    ServiceFailure { kind: Unavailable, cause: String::new(), retry_after: None };
                assert!(
                    dispatcher.note_failure(at(now_ms), (number, record), failure, 0).is_none()
                );
            } else {
                let wait_ms = if *earlier == 0 { now_ms - produced_ms(record.offset) } else { 0 };
                longest_ms = longest_ms.max(wait_ms);
                assert!(dispatcher.note_success(number, &record).is_empty());
            }
            *earlier += 1;
        }
        now_ms += 5;
    }
    longest_ms.max(now_ms - produced_ms(next_offset))
}

#[test]
fn slow_refusals_leave_most_of_the_time_to_other_keys() {
    let steady_ms = longest_wait_ms(0, |offset, _| (offset % 10 == 5).then_some(1000));
    let backlog_ms = longest_wait_ms(20, |offset, _| (offset < 20).then_some(1000));
    assert!(steady_ms < 5000 && backlog_ms < 30_000, "{steady_ms}, {backlog_ms}");
}

#[test]
fn a_postponed_record_that_passes_changes_nothing_for_the_others() {
    let wait_ms = longest_wait_ms(0, |offset, earlier| {
        (offset % 10 < 3 || offset % 100 == 55 && earlier == 0).then_some(1)
    });
    assert!(wait_ms < 1000, "{wait_ms}");
}

/// Offset 0 is postponed for a second, and retries pause for a minute.
fn one_postponed(now: MonoTime) -> Dispatcher<Box<ConsumedRecord>> {
    let mut dispatcher = Dispatcher::default();
    dispatcher.add(vec![record(0, 0), record(1, 1)]);
    let refused = dispatcher.start_next(now, 1).unwrap();
    let failure = ServiceFailure { kind: Unavailable, cause: String::new(), retry_after: None };
    assert!(dispatcher.note_failure(now, refused, failure, 0).is_none());
    let (number, accepted) = dispatcher.start_next(now, 1).unwrap();
    assert!(dispatcher.note_success(number, &accepted).is_empty());
    dispatcher.retries_resume_at = now + BACKOFF_MAX;
    dispatcher
}

#[test]
fn a_retry_takes_a_spare_slot_while_the_others_pause() {
    let now = MonoTime::default();
    let mut dispatcher = one_postponed(now);
    let due_at = now + Duration::from_secs(1);
    assert!(dispatcher.start_next(due_at, 1).is_none());
    assert_eq!(dispatcher.start_next(due_at, 2).map(|(_, record)| record.offset), Some(0));
}

/// Sends two records a second for three minutes to `slots` slots. The service needs `others_ms` to refuse every tenth record. It
/// refuses offset 41 twice, after `own_ms` each. Returns the second in which it accepts that one.
fn second_of_third_attempt(slots: usize, others_ms: i64, own_ms: i64) -> Option<i64> {
    let mut dispatcher = Dispatcher::default();
    let mut running = Vec::new();
    let mut refusals = 0;
    for now_ms in (0..180_000_i64).step_by(10) {
        let now = MonoTime::default() + Duration::from_millis(now_ms.unsigned_abs());
        if now_ms % 500 == 0 {
            dispatcher.add(vec![record(now_ms / 500, now_ms / 500)]);
        }
        if running.is_empty() && dispatcher.waiting.is_empty() {
            dispatcher.note_idle();
        }
        while running.len() < slots
            && let Some(job) = dispatcher.start_next(now, slots - running.len())
        {
            let time_ms = match job.1.offset {
                41 => own_ms,
                offset if offset % 10 == 0 => others_ms,
                _ => 10,
            };
            running.push((now_ms + time_ms, job));
        }
        for (_, (number, record)) in running.extract_if(.., |(end_ms, _)| *end_ms <= now_ms) {
            if record.offset == 41 && refusals == 2 {
                return Some(now_ms / 1000);
            }
            refusals += usize::from(record.offset == 41);
            if record.offset == 41 || record.offset % 10 == 0 {
                let failure =
                    ServiceFailure { kind: Unavailable, cause: String::new(), retry_after: None };
                assert!(dispatcher.note_failure(now, (number, record), failure, 0).is_none());
            } else {
                assert!(dispatcher.note_success(number, &record).is_empty());
            }
        }
    }
    None
}

#[test]
fn slow_refusals_of_other_records_do_not_keep_a_record_from_its_retries() {
    // The record arrives in second 20, and its back-offs take 3 s.
    assert_eq!(second_of_third_attempt(8, 5000, 10), Some(23));
    for (slots, others_ms, own_ms) in [(1, 2500, 10), (2, 5000, 10), (1, 1000, 5000)] {
        let second = second_of_third_attempt(slots, others_ms, own_ms);
        assert!(
            second.is_some_and(|second| second < 120),
            "{second:?} with {slots} slots and {own_ms} ms"
        );
    }
}

#[test]
fn an_idle_worker_retries_without_a_pause() {
    let now = MonoTime::default();
    let mut dispatcher = one_postponed(now);
    dispatcher.note_idle();
    assert!(dispatcher.start_next(now + Duration::from_secs(1), 1).is_some());
}
