//! Tests the memory budget for requests.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use super::{Budget, Reservation};

const MIB: usize = 1 << 20;

/// Whether `future` completes when polled once.
fn ready<F: Future<Output = ()>>(future: F) -> bool {
    let mut future = pin!(future);
    matches!(future.as_mut().poll(&mut Context::from_waker(Waker::noop())), Poll::Ready(()))
}

fn request(budget: &Arc<Budget>, bytes: usize, is_slow: bool) -> Reservation {
    let mut reservation = budget.reserve();
    reservation.request_bytes = bytes;
    reservation.is_slow = is_slow;
    reservation
}

/// Goal: only one reservation can exceed the limit, and dropped reservations return their bytes.
#[test]
fn the_limit_holds_for_all_but_one_request() {
    let budget = Budget::new(80);
    let [mut first, mut second] = [(); 2].map(|()| request(&budget, 1000, false));
    assert!(ready(second.grow_to(20)) && ready(second.grow_to(1000)));
    assert!(
        !ready(first.grow_to(1)),
        "a request that cannot end in the shared half gets none of it"
    );
    assert_eq!((first.bytes(), budget.used()), (0, 1000));
    assert!(!budget.is_short(), "a cancelled wait does not count");
    drop(second);
    assert!(ready(first.grow_to(1000)));
    drop(first);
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
    let budget = Budget::new(16);
    let [mut first, mut reserved] = [(); 2].map(|()| budget.reserve());
    assert!(ready(first.grow_to(8)) && ready(reserved.grow_to(5)));
    let mut third = budget.reserve();
    let mut wait = pin!(third.grow_to(4));
    let mut cx = Context::from_waker(Waker::noop());
    assert!(wait.as_mut().poll(&mut cx).is_pending());
    assert!(budget.is_short());
    first.release();
    assert!(wait.as_mut().poll(&mut cx).is_ready());
}

/// Goal: not even the first step of a request takes a part that is kept for smaller or quicker ones.
#[test]
fn large_and_slow_requests_leave_memory_to_the_others() {
    let budget = Budget::new(16 * MIB);
    let mut held = Vec::new();
    for (bytes, is_slow, expected_mib) in
        [(MIB, true, 13), (MIB / 8, true, 14), (MIB, false, 15), (MIB / 8, false, 16)]
    {
        loop {
            let mut next = request(&budget, bytes, is_slow);
            if !ready(next.grow_to(1000)) {
                break;
            }
            assert!(ready(next.grow_to(bytes)));
            held.push(next);
        }
        assert_eq!(budget.used(), expected_mib * MIB);
    }
    assert!(!budget.reserve().try_grow_to(1));
}

/// Goal: slow requests do not wait for a very large one that is before them in the queue, once the shared half has room.
#[test]
fn freed_shared_memory_goes_to_slow_requests_that_wait() {
    let budget = Budget::new(16 * MIB);
    let [mut reserved, mut queued] = [(); 2].map(|()| request(&budget, 6 * MIB, true));
    assert!(ready(reserved.grow_to(MIB)) && !ready(queued.grow_to(MIB)));
    let mut shared = request(&budget, 5 * MIB, true);
    assert!(ready(shared.grow_to(5 * MIB)));
    let mut modest = [(); 2].map(|()| request(&budget, MIB, true));
    let mut waits = modest.each_mut().map(|one| Box::pin(one.grow_to(MIB)));
    let mut cx = Context::from_waker(Waker::noop());
    assert!(waits.iter_mut().all(|wait| wait.as_mut().poll(&mut cx).is_pending()));
    drop(shared);
    assert!(waits.iter_mut().all(|wait| wait.as_mut().poll(&mut cx).is_ready()));
}

#[test]
fn a_cancelled_wait_keeps_its_place_in_the_queue() {
    let budget = Budget::new(8 * MIB);
    let [mut first, mut second, mut third] = [(); 3].map(|()| request(&budget, 3 * MIB, true));
    assert!(ready(first.grow_to(2 * MIB)));
    assert!(!ready(second.grow_to(2 * MIB)) && !ready(third.grow_to(2 * MIB)));
    drop(first);
    assert!(!ready(third.grow_to(2 * MIB)));
    assert!(ready(second.grow_to(2 * MIB)) && ready(second.grow_to(3 * MIB)));
}

#[test]
fn a_buffer_that_outgrows_its_request_does_not_wait_with_permits() {
    let budget = Budget::new(80);
    let [mut shared, mut first, mut second] = [(); 3].map(|()| budget.reserve());
    assert!(ready(shared.grow_to(40)) && ready(first.grow_to(20)) && ready(second.grow_to(20)));
    assert!(!ready(first.grow_to(30)) && !ready(second.grow_to(30)));
    assert!(ready(first.grow_to(30)));
    drop([shared, first, second]);
    assert_eq!(budget.used(), 0);
}
