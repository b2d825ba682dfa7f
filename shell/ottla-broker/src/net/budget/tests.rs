//! Tests the memory budget for requests.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use super::Budget;

/// Whether `future` completes when polled once.
fn ready<F: Future<Output = ()>>(future: F) -> bool {
    let mut future = pin!(future);
    matches!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(()))
}

/// Goal: only one reservation can exceed the limit, and dropped reservations return their bytes.
#[test]
fn the_limit_holds_for_all_but_one_overdraft() {
    let budget = Budget::new(100);
    let mut first = budget.reserve();
    let mut second = budget.reserve();
    let mut third = budget.reserve();
    assert!(ready(first.grow_to(80)));
    assert!(ready(second.grow_to(20)));
    assert_eq!(budget.used(), 100);
    // The first reservation that asks for too much gets the overdraft, the next one waits.
    assert!(ready(second.grow_to(50)));
    assert!(!ready(third.grow_to(1)));
    assert_eq!(third.bytes(), 0);
    assert!(!budget.is_short(), "a cancelled wait does not count");
    drop(first);
    assert!(ready(third.grow_to(10)));
    drop(second);
    drop(third);
    assert_eq!(budget.used(), 0);
}

/// Goal: a reservation that was split off keeps its bytes until it is dropped.
#[test]
fn a_share_belongs_to_its_request() {
    let budget = Budget::new(100);
    let mut reservation = budget.reserve();
    assert!(ready(reservation.grow_to(60)));
    let of_request = reservation.split_off();
    assert_eq!((reservation.bytes(), of_request.bytes()), (0, 60));
    drop(reservation);
    assert_eq!(budget.used(), 60);
    drop(of_request);
    assert_eq!(budget.used(), 0);
}

/// Goal: a release wakes a waiting reservation. Method: poll, release, poll again.
#[test]
fn a_release_wakes_a_waiter() {
    let budget = Budget::new(10);
    let mut first = budget.reserve();
    let mut overdrawn = budget.reserve();
    assert!(ready(first.grow_to(10)));
    assert!(ready(overdrawn.grow_to(5)));
    let mut third = budget.reserve();
    let mut wait = pin!(third.grow_to(4));
    let mut cx = Context::from_waker(Waker::noop());
    assert!(wait.as_mut().poll(&mut cx).is_pending());
    assert!(budget.is_short());
    first.release();
    assert!(wait.as_mut().poll(&mut cx).is_ready());
}

/// Goal: not even the first step of a large request takes the part that is kept for small ones.
#[test]
fn large_requests_leave_an_eighth_to_small_ones() {
    let budget = Budget::new(8 << 20);
    let [mut bulk, mut overdrawn, mut large, mut small] = [(); 4].map(|()| budget.reserve());
    assert!(ready(bulk.grow_to(7 << 20)));
    assert!(ready(overdrawn.grow_to(200_000)));
    large.request_bytes = 1 << 20;
    assert!(!ready(large.grow_to(16_000)));
    assert!(!small.try_grow_to(16_000));
    assert!(ready(small.grow_to(16_000)));
}
