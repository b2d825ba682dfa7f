//! Tests the scheduling of turns. A task that blocks its thread until another task has run stands for long work.

use std::pin::Pin;
use std::sync::mpsc;
use std::task::Waker;

use super::*;
use crate::Env;

/// Only a failing test waits this long.
const HANG_LIMIT: Duration = Duration::from_secs(30);

fn poll_once<F: Future>(future: &mut Pin<Box<F>>) -> Option<F::Output> {
    match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}

fn compute_for(length: Duration) {
    // `ThreadClock` would replace the reading by which this turn is measured.
    let used = || Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap();
    let end = used() + length;
    while used() < end {}
}

#[test]
fn a_slot_goes_to_the_task_whose_last_turn_was_shortest_and_skips_those_that_left() {
    let queue = FairQueue::new(1);
    let mut entries = [0, 30, 1, 2].map(|ms| Box::pin(queue.enter(Duration::from_millis(ms))));
    let slots = entries.each_mut().map(poll_once);
    assert_eq!(slots.each_ref().map(Option::is_some), [true, false, false, false]);
    let [_, mut long, cancelled, mut short] = entries;
    drop(cancelled);
    drop(slots);
    assert!(poll_once(&mut long).is_none());
    assert!(poll_once(&mut short).is_some());
    assert!(poll_once(&mut long).is_some());
    assert!(poll_once(&mut Box::pin(queue.enter(Duration::ZERO))).is_some());
}

#[test]
fn a_stream_of_new_tasks_starves_nobody() {
    let queue = FairQueue::new(1);
    let mut slot = poll_once(&mut Box::pin(queue.enter(Duration::ZERO)));
    let mut old = Box::pin(queue.enter(SHORT_TURN_MAX));
    let passed = (0..100).position(|_| {
        let is_served = poll_once(&mut old).is_some();
        let mut new = Box::pin(queue.enter(Duration::ZERO));
        if poll_once(&mut new).is_none() {
            drop(slot.take());
            slot = poll_once(&mut new);
        }
        is_served
    });
    assert_eq!(passed, Some(5));
}

#[test]
fn a_longer_turn_is_remembered_for_more_turns() {
    let remembered_for = |ms| {
        let mut history = TurnHistory::default();
        history.add(Duration::from_millis(ms));
        (1..100).find(|_| {
            history.add(Duration::ZERO);
            history.likely_length().is_zero()
        })
    };
    assert_eq!([1, 5, 1000].map(remembered_for), [Some(1), Some(5), Some(32)]);
}

#[test]
fn long_work_leaves_the_only_thread_to_other_clients_whether_it_is_announced_or_measured() {
    for is_announced in [true, false] {
        let ended = crate::os::run(Some(1), async |env| {
            let own = env.clone();
            let long = async move {
                if is_announced {
                    own.begin_turn(LONG_TURN).await;
                } else {
                    compute_for(2 * LONG_TURN);
                    own.yield_if_turn_over().await;
                }
                let (sender, served) = mpsc::channel();
                own.spawn_for_client("short", async move { sender.send(()).unwrap() });
                served.recv_timeout(HANG_LIMIT).unwrap();
            };
            env.spawn_for_client("long", long).await
        });
        assert_eq!(ended.unwrap(), Ok(()));
    }
}

#[test]
fn a_prioritized_task_runs_while_all_slots_are_taken() {
    let ended = crate::os::run(Some(1), async |env| {
        let own = env.clone();
        let follower = env.clone();
        let long = async move {
            own.begin_turn(LONG_TURN).await;
            let (sender, served) = mpsc::channel();
            own.spawn_for_client("follower", async move {
                follower.prioritize_task();
                follower.begin_turn(LONG_TURN).await;
                sender.send(()).unwrap();
            });
            served.recv_timeout(HANG_LIMIT).unwrap();
        };
        env.spawn_for_client("long", long).await
    });
    assert_eq!(ended.unwrap(), Ok(()));
}

#[test]
fn the_control_plane_has_timers_and_disk_threads_while_all_others_are_blocked() {
    let ended = crate::os::run(Some(1), async |env| {
        let own = env.clone();
        let blocker = async move {
            let readers = Vec::from_iter((0..16).map(|_| {
                let (release, released) = mpsc::channel::<()>();
                (release, own.run_blocking(move || released.recv()))
            }));
            let (sender, served) = mpsc::channel();
            let shared = own.clone();
            own.control_plane().spawn("heartbeats", async move {
                shared.sleep(Duration::from_millis(1)).await;
                shared.run_blocking(move || sender.send(()).unwrap()).await.unwrap();
            });
            served.recv_timeout(HANG_LIMIT).unwrap();
            drop(readers);
        };
        env.spawn("blocker", blocker).await
    });
    assert_eq!(ended.unwrap(), Ok(()));
}

#[test]
fn all_long_turns_share_one_thread_for_each_of_the_runtime_and_lose_no_wake_up() {
    let (sender, threads) = mpsc::channel();
    crate::os::run(Some(1), async move |env| {
        let tasks = Vec::from_iter((0..20).map(|_| {
            let own = env.clone();
            let sender = sender.clone();
            env.spawn_for_client("long", async move {
                for _ in 0..20 {
                    own.begin_turn(LONG_TURN).await;
                    sender.send(std::thread::current().name().map(str::to_owned)).unwrap();
                    own.run_blocking(|| ()).await.unwrap();
                }
            })
        }));
        for task in tasks {
            task.await.unwrap();
        }
    })
    .unwrap();
    assert_eq!(Vec::from_iter(threads.try_iter().flatten()), ["ottla-long-0"; 400]);
}

#[test]
fn an_announced_long_turn_may_last_longer_and_keeps_its_slot_during_work_aside() {
    let ended = crate::os::run(Some(1), async |env| {
        let own = env.clone();
        let long = async move {
            own.begin_turn(LONG_TURN).await;
            assert!(own.request_turn(LONG_TURN));
            assert!(aside(true, || CURRENT_SLOT.take().is_some()));
            let turn = CURRENT_TURN.get().unwrap();
            assert_eq!((turn.is_announced, turn.spent_aside), (true, Duration::ZERO));
        };
        env.spawn_for_client("long", long).await
    });
    assert_eq!(ended.unwrap(), Ok(()));
}

#[test]
fn announced_work_delays_only_the_next_announced_work_of_its_task() {
    let length = Duration::from_millis(130);
    let mut history = TurnHistory::default();
    history.add_announced(length);
    assert_eq!(history.likely_length(), Duration::ZERO);
    history.add(Duration::ZERO);
    history.wishes.next_length = LONG_TURN;
    assert_eq!((history.likely_length(), history.charge()), (length, length));
}

#[test]
fn only_a_lone_task_keeps_a_moderately_long_turn_on_the_threads_of_the_runtime() {
    let needs_pool = |ms, turn_number, next_length| {
        let mut history = TurnHistory { last_turn_number: Some(7), ..TurnHistory::default() };
        history.add(Duration::from_millis(ms));
        history.wishes.next_length = next_length;
        history.needs_pool(turn_number)
    };
    assert_eq!([4, 6, 10].map(|ms| needs_pool(ms, 8, Duration::ZERO)), [false, false, true]);
    assert_eq!([4, 6, 10].map(|ms| needs_pool(ms, 9, Duration::ZERO)), [false, true, true]);
    assert!(needs_pool(0, 8, LONG_TURN));
}
