//! Plans for 100,000 partitions on 100 brokers. With `--release` and `--nocapture` they print their times.

#![allow(clippy::disallowed_macros, clippy::disallowed_methods)]

use ottla_balance::{BrokerFuture, PlanGoals, plan};
use ottla_random::SplitMix;

use crate::world::*;

/// 99 brokers in three racks hold everything. Returns the bytes of the brokers after one plan.
fn planned(topics: usize, change: impl Fn(&mut ottla_balance::BalanceView)) -> Vec<i64> {
    let mut rng = SplitMix::new(1);
    let mut view = cluster(&(0..100).map(|id| id % 3).collect::<Vec<_>>());
    for at in 0..100_000 {
        let mut replicas = [0, 1, 2].map(|next| (at * 3 + next) as i32 % 99);
        replicas.rotate_left(at / 33 % 3);
        let bytes = (1 + rng.below(200) as i64) * MIB;
        add(&mut view, &format!("t{}", at * topics / 100_000), &replicas, bytes).traffic =
            bytes as u64 / 1_000;
    }
    change(&mut view);
    let began = std::time::Instant::now();
    let moves = plan(&view, &PlanGoals::default()).moves;
    eprintln!("{topics} topics: {} copies planned in {:?}", copies(&moves), began.elapsed());
    apply(&mut view, &moves);
    bytes(&view)
}

#[test]
fn a_broker_joins_a_thousand_topics() {
    assert!(is_within_a_tenth(&planned(1_000, |_| {})));
}

#[test]
fn a_broker_leaves_topics_of_one_partition() {
    let bytes = planned(100_000, |view| broker(view, 0).future = BrokerFuture::Leaves);
    assert!(bytes[0] == 0 && is_within_a_tenth(&bytes[1..]));
}
