//! Tests that each checker reports a history that violates its invariant, and accepts a similar history that a leader change
//! explains.

use ottla_client::ShareAck::{self, Accept, Release, Renew};

use super::super::history::{AckOutcome, SentAck};
use super::*;

fn at(ms: u64) -> MonoTime {
    MonoTime(ms * 1_000_000)
}

/// A delivery in a session of its own, with confirmed acknowledgements. Requests take a millisecond.
fn delivery(broker: i32, count: i16, ms: u64, acks: &[(ShareAck, u64)]) -> JobDelivery {
    let acks = acks.iter().map(|&(kind, ms)| SentAck {
        kind,
        sent: at(ms),
        outcome: AckOutcome::Confirmed(at(ms + 1)),
    });
    let asked = at(ms);
    let got = at(ms + 1);
    let name = Some(String::new());
    JobDelivery { session: 0, broker, count, asked, got, name, acks: acks.collect() }
}

/// The invariants violated by records of one key with these deliveries.
fn broken(records: &[&[JobDelivery]], change: impl Fn(&mut QueueHistory)) -> Vec<&'static str> {
    let mut history = QueueHistory { open_until: vec![at(60_000)], ..QueueHistory::default() };
    for (offset, deliveries) in (0..).zip(records) {
        history
            .jobs
            .insert((0, offset), StoredJob { key: Some("k".into()), ..StoredJob::default() });
        history.deliveries.insert((0, offset), deliveries.to_vec());
    }
    change(&mut history);
    let queue = QueueWork {
        lock_ms: 1_000,
        delivery_limit: 3,
        backoff_ms: 100,
        orders_by_key: true,
        ..QueueWork::default()
    };
    check(&history, queue, true).into_iter().map(|violation| violation.promise).collect()
}

fn plain(records: &[&[JobDelivery]]) -> Vec<&'static str> {
    broken(records, |_| {})
}

#[test]
fn a_record_is_accepted_or_dead_for_a_cause() {
    let dead = |history: &mut QueueHistory| {
        history.jobs.get_mut(&(0, 0)).unwrap().dead_letter = Some(String::new())
    };
    assert_eq!(plain(&[&[delivery(1, 1, 0, &[(Release, 5)])]]), ["job_lost"]);
    assert_eq!(broken(&[&[delivery(1, 1, 0, &[(Release, 5)])]], dead), ["job_lost"]);
    assert!(broken(&[&[delivery(1, 3, 0, &[(Release, 5)])]], dead).is_empty());
}

#[test]
fn only_a_former_leader_delivers_an_accepted_record() {
    let again = |broker| [delivery(1, 1, 0, &[(Accept, 5)]), delivery(broker, 1, 50, &[])];
    let knows =
        |history: &mut QueueHistory| drop(history.followed.insert((2, 0), vec![(at(20), at(21))]));
    assert_eq!(plain(&[&again(1)]), ["redelivered"]);
    assert!(plain(&[&again(2)]).is_empty());
    assert_eq!(broken(&[&again(2)], knows), ["redelivered"]);
}

#[test]
fn a_lock_and_a_backoff_last_their_time() {
    let pair =
        |acks, count, ms| [delivery(1, 1, 0, acks), delivery(1, count, ms, &[(Accept, ms + 5)])];
    assert_eq!(plain(&[&pair(&[], 2, 500)]), ["two_holders"]);
    assert!(plain(&[&pair(&[], 1, 500)]).is_empty());
    assert_eq!(plain(&[&pair(&[], 2, 1_050)]), ["early"]);
    assert!(plain(&[&pair(&[], 2, 1_200)]).is_empty());
    assert_eq!(plain(&[&pair(&[(Renew, 600)], 2, 1_200)]), ["two_holders"]);
    assert_eq!(plain(&[&pair(&[(Release, 1_202)], 2, 1_200)]), ["two_holders"]);
}

#[test]
fn a_key_waits_for_its_earlier_record_and_a_record_for_its_time() {
    let first = [delivery(1, 1, 0, &[(Accept, 100)])];
    assert_eq!(plain(&[&first, &[delivery(1, 1, 50, &[(Accept, 60)])]]), ["key_order"]);
    assert!(plain(&[&first, &[delivery(1, 1, 150, &[(Accept, 160)])]]).is_empty());
    let delayed =
        |history: &mut QueueHistory| history.jobs.get_mut(&(0, 0)).unwrap().due = Some(at(50));
    assert_eq!(broken(&[&first], delayed), ["early"]);
}
