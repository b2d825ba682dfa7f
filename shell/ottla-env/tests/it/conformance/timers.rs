//! Conformance tests of clocks, sleeps, time limits and random numbers.

use std::path::PathBuf;
use std::time::Duration;

use ottla_env::time::Elapsed;
use ottla_env::{Env, MonoTime};
use tokio::sync::mpsc;

/// This is tested only in simulation. On a busy machine, real tasks may wake in any order if several sleeps end before their
/// threads get a processor.
#[test]
fn sleeps_end_in_the_order_of_their_times() {
    super::in_simulation(|env, _root| async move {
        assert_eq!(order_of_sleeps(env).await, [0, 50, 100, 150]);
    });
}

pub(super) async fn no_sleep_ends_early_or_waits_for_a_longer_one<E: Env>(env: E, _root: PathBuf) {
    tokio::select! {
        biased;
        () = env.sleep(Duration::from_secs(3600)) => panic!("the longest sleep ended first"),
        order = order_of_sleeps(env.clone()) => assert_eq!(order.len(), 4),
    }
}

/// The lengths of four sleeps in the order of their ends. None may end early.
async fn order_of_sleeps<E: Env>(env: E) -> Vec<u64> {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let start = env.now();
    for millis in [150, 50, 100, 0] {
        let inner = env.clone();
        let sender = sender.clone();
        env.spawn("test-sleeper", async move {
            inner.sleep_until(start + Duration::from_millis(millis)).await;
            sender.send(millis).unwrap();
        });
    }
    drop(sender);
    let mut order = Vec::new();
    while let Some(millis) = receiver.recv().await {
        assert!(env.now().since(start) >= Duration::from_millis(millis));
        order.push(millis);
    }
    order
}

pub(super) async fn a_timeout_ends_only_slow_futures<E: Env>(env: E, _root: PathBuf) {
    let start = env.now();
    let cut = env.timeout(Duration::from_millis(30), std::future::pending::<()>()).await;
    assert_eq!(cut, Err(Elapsed));
    assert!(env.now().since(start) >= Duration::from_millis(30));
    assert_eq!(env.timeout(Duration::from_secs(3600), async { 4 }).await, Ok(4));
    assert_eq!(env.timeout(Duration::MAX, async { 5 }).await, Ok(5));
    assert_eq!(env.timeout(Duration::ZERO, async { 6 }).await, Ok(6), "a ready future wins");
    env.sleep_until(MonoTime(0)).await;
}

pub(super) async fn a_nap_ends_in_every_kind_of_task<E: Env>(env: E, _root: PathBuf) {
    const NAP: Duration = Duration::from_micros(300);
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let napper = |env: E, sender: mpsc::UnboundedSender<Duration>| async move {
        let start = env.now();
        tokio::select! {
            biased;
            () = env.nap(NAP) => sender.send(env.now().since(start)).unwrap(),
            () = env.nap(Duration::from_secs(3600)) => {}
        }
    };
    env.spawn_dedicated("test-napper", napper(env.clone(), sender.clone()));
    env.spawn("test-napper", napper(env.clone(), sender));
    for _ in 0..2 {
        assert!(receiver.recv().await.unwrap() >= NAP);
    }
}

pub(super) async fn time_does_not_go_back<E: Env>(env: E, _root: PathBuf) {
    let mut last = env.now();
    let wall = env.wall_ms();
    assert!(wall > 1_600_000_000_000, "the wall clock is past 2020");
    for _ in 0..100 {
        env.sleep(Duration::from_micros(100)).await;
        let now = env.now();
        assert!(now.since(last) >= Duration::from_micros(100));
        last = now;
    }
}

pub(super) async fn random_bytes_differ<E: Env>(env: E, _root: PathBuf) {
    let mut bytes = [0; 1000];
    env.fill_random(&mut bytes);
    let distinct: std::collections::BTreeSet<u8> = bytes.into_iter().collect();
    assert!(distinct.len() > 100);
    assert_ne!(env.random_u64(), env.random_u64());
    env.fill_random(&mut []);
}
