//! The slow-replica check (ADR 57). It visits the leaders for which requests wait for a commit, so that each can find a replica
//! that delays them. An idle node runs no timer for this, and a produce request only adds its partition to a list.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_env::Env;
use ottla_replica::leader::SlowReplicaCheck;

use super::IsrDriver;

/// The number of checks within `ottla.replica.delay.max.ms`.
const CHECKS: i32 = 12;
/// The longest pause between two checks. It also applies while the setting is off; a check then only lets followers rejoin the ISR.
const PAUSE_MAX_MS: i32 = 1000;

impl<E: Env> IsrDriver<E> {
    /// Runs until it is aborted.
    pub(super) async fn run_slow_replica_checks(&self) {
        let node_wide = self.registry.node_wide();
        let mut slowdowns = Slowdowns::default();
        loop {
            node_wide.check_wanted().await;
            let limit_ms = self.config.get().ottla.replica_delay_max_ms;
            let pause_ms = match limit_ms {
                0 => PAUSE_MAX_MS,
                _ => (limit_ms / CHECKS).clamp(1, PAUSE_MAX_MS),
            };
            self.env.sleep(Duration::from_millis(pause_ms.unsigned_abs().into())).await;
            let watched = node_wide.take_due_for_check().into_iter();
            let watched: Vec<_> = watched.filter_map(|key| self.partition(key)).collect();
            let check = SlowReplicaCheck { pause_ms, limit_ms, ..SlowReplicaCheck::default() };
            let mut advancing = BTreeSet::new();
            for partition in &watched {
                partition.prepare_slow_replica_check(check, &mut advancing);
            }
            let advancing: Vec<i32> = advancing.into_iter().collect();
            let speeds = node_wide.slow_brokers.lock().speeds(node_wide.now_ms(), limit_ms);
            let check = SlowReplicaCheck { advancing: &advancing, speeds: &speeds, ..check };
            let mut slowed_for = Vec::new();
            for partition in &watched {
                partition.check_slow_replicas(check, &mut slowed_for);
            }
            if !slowed_for.is_empty() {
                node_wide.catch_up_delay_ms.add(pause_ms.unsigned_abs() as usize);
            }
            slowdowns.log(node_wide.now_ms(), &slowed_for);
        }
    }
}

/// The followers for which producers are being slowed, with the time at which that began.
#[derive(Default)]
struct Slowdowns {
    began_ms: BTreeMap<i32, i64>,
}

impl Slowdowns {
    /// Logs the slowdowns that have begun or ended. `slowed_for` has a follower once for each of its partitions.
    fn log(&mut self, now_ms: i64, slowed_for: &[i32]) {
        for id in slowed_for {
            self.began_ms.entry(*id).or_insert_with(|| {
                tracing::warn!(
                    "producers with acks=all are slowed so that broker {id} can catch up after a \
                     stall, for at most replica.lag.time.max.ms"
                );
                now_ms
            });
        }
        for (id, began_ms) in self.began_ms.extract_if(.., |id, _| !slowed_for.contains(id)) {
            let slowed_ms = now_ms - began_ms;
            tracing::info!(slowed_ms, "producers are no longer slowed for broker {id}");
        }
    }
}
