//! Tests when a waiting fetch is woken.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use super::{FetchIsolation, PartitionWatchers, Waiter};

fn is_woken(waiter: &Waiter, bytes: i64) -> bool {
    let woken = pin!(waiter.arrived(bytes));
    woken.poll(&mut Context::from_waker(Waker::noop())).is_ready()
}

/// Goal: a fetch is woken once, when all its partitions together have enough bytes.
#[test]
fn a_fetch_is_woken_when_it_has_enough_bytes() {
    let one = Arc::new(PartitionWatchers::default());
    let two = Arc::new(PartitionWatchers::default());
    let waiter = Arc::new(Waiter::default());
    let registrations = [
        one.watch(&waiter, FetchIsolation::HighWatermark),
        two.watch(&waiter, FetchIsolation::HighWatermark),
    ];
    waiter.reset();
    one.appending(60);
    one.progressed();
    assert!(!is_woken(&waiter, 100));
    two.appending(40);
    assert!(!is_woken(&waiter, 100), "appended bytes are not visible yet");
    two.progressed();
    two.progressed();
    assert!(is_woken(&waiter, 100));
    assert!(!is_woken(&waiter, 100), "once");
    waiter.reset();
    one.progressed();
    assert!(is_woken(&waiter, 1), "any progress counts as at least one byte");
    drop(registrations);
    waiter.reset();
    one.appending(1000);
    one.progressed();
    assert!(!is_woken(&waiter, 1), "the registration has ended");
    assert!(one.waiting.lock().is_empty() && two.waiting.lock().is_empty());
}

/// Goal: bytes that were appended before the registration count if they become visible after it.
#[test]
fn bytes_that_become_visible_later_count() {
    let watchers = Arc::new(PartitionWatchers::default());
    let waiter = Arc::new(Waiter::default());
    watchers.appending(100);
    let _registration = watchers.watch(&waiter, FetchIsolation::HighWatermark);
    waiter.reset();
    watchers.progressed();
    assert!(is_woken(&waiter, 100));
}

/// Goal: a change of the partition's role wakes all waiting fetches.
#[test]
fn a_change_of_role_wakes_all_fetches() {
    let watchers = Arc::new(PartitionWatchers::default());
    let waiter = Arc::new(Waiter::default());
    let _registration = watchers.watch(&waiter, FetchIsolation::HighWatermark);
    waiter.reset();
    watchers.wake_all();
    assert!(is_woken(&waiter, i64::MAX));
}

#[test]
fn the_second_follower_is_woken_however_the_wait_of_the_first_ends() {
    use futures_util::FutureExt as _;
    for end in ["woken", "dropped", "over"] {
        let watchers = Arc::new(PartitionWatchers::default());
        let waiters = [(); 2].map(|()| Arc::new(Waiter::default()));
        let _registrations =
            waiters.each_ref().map(|one| watchers.watch(one, FetchIsolation::LogEnd));
        let [mut first, mut second] = waiters.each_ref().map(|one| one.arrived(1).boxed());
        assert_eq!([(&mut first).now_or_never(), (&mut second).now_or_never()], [None, None]);
        let mut first = (end != "over").then_some(first);
        watchers.appending(100);
        watchers.extended();
        match &mut first {
            Some(first) if end == "woken" => assert_eq!(first.now_or_never(), Some(())),
            _ => drop(first),
        }
        assert_eq!(second.now_or_never(), Some(()), "{end}");
    }
}

/// Goal: a session learns of a change once. Its registration then goes on counting during a fetch, and ends between two fetches.
#[test]
fn a_session_learns_which_partition_has_changed() {
    let watchers = Arc::new(PartitionWatchers::default());
    let waiter = Arc::new(Waiter::default());
    waiter.reset();
    let _registration = watchers.watch_in_session(&waiter, FetchIsolation::LogEnd, false, 7);
    watchers.progressed();
    watchers.progressed();
    assert_eq!(waiter.take_changed(), [7]);
    assert!(!is_woken(&waiter, 1), "a follower does not wait for the high watermark");
    watchers.extended();
    assert!(is_woken(&waiter, 1) && waiter.take_changed().is_empty());
    waiter.rest();
    watchers.extended();
    assert!(watchers.waiting.lock().is_empty());
}

#[test]
fn a_follower_that_serves_consumers_is_woken_by_a_commit() {
    let watchers = Arc::new(PartitionWatchers::default());
    let waiter = Arc::new(Waiter::default());
    waiter.reset();
    let _registration = watchers.watch_in_session(&waiter, FetchIsolation::LogEnd, true, 0);
    watchers.progressed();
    assert!(is_woken(&waiter, 1));
}
