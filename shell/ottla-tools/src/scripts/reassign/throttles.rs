//! The throttles of `kafka-reassign-partitions`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::TopicPartition;
use ottla_client::admin::{Reassignment, ThrottledMoves};
use ottla_protocol::Str;
use ottla_trees::CollectTree;

use super::plan::{self, ReplicaPlan};
use super::plural;
use crate::scripts::call::{OsAdmin, ScriptCall, note, say};
use crate::scripts::error::ScriptOutcome;
use crate::scripts::layout::joined;

pub(super) async fn set(
    call: &ScriptCall,
    admin: &OsAdmin,
    active: &BTreeMap<TopicPartition, Reassignment>,
    current: &ReplicaPlan,
    plan: &ReplicaPlan,
) -> ScriptOutcome {
    let rate = |flag| {
        call.flags.get::<i64>(flag).map(|rate| rate.and_then(|rate| u64::try_from(rate).ok()))
    };
    let between_brokers = rate("throttle")?;
    let between_directories = rate("replica-alter-log-dirs-throttle")?;
    if between_brokers.is_some() || between_directories.is_some() {
        call.line(
            "Warning: You must run --verify periodically, until the reassignment completes, \
             to ensure the throttle is removed.",
        );
    }
    if let Some(rate) = between_brokers {
        let mut moves = ThrottledMoves::default();
        // The new lists of throttled replicas replace the old ones, so they must also cover the reassignments that are in progress.
        for partition in plan.keys().chain(active.keys()) {
            let sources: Vec<i32> = match active.get(partition) {
                Some(one) => {
                    one.replicas.iter().copied().filter(|id| !one.adding.contains(id)).collect()
                }
                None => current[partition].brokers.clone(),
            };
            let goal =
                plan.get(partition).map_or_else(|| &active[partition].adding, |one| &one.brokers);
            moves.add(partition, &sources, goal);
        }
        warn(admin.throttle_moves(&moves, Some(rate)).await?);
        say!(call, "The inter-broker throttle limit was set to {rate} B/s");
    }
    if let Some(rate) = between_directories {
        let brokers = plan::directory_moves(plan).iter().map(|one| one.1).collect_set();
        warn(admin.throttle_directories(&brokers, rate).await?);
        say!(call, "The replica-alter-dir throttle limit was set to {rate} B/s");
    }
    Ok(())
}

pub(super) async fn clear(call: &ScriptCall, admin: &OsAdmin, plan: &ReplicaPlan) -> ScriptOutcome {
    if call.flags.has("preserve-throttles") {
        return Ok(());
    }
    let mut brokers: BTreeSet<i32> = admin.client().cluster().brokers.keys().copied().collect_set();
    brokers.extend(plan.values().flat_map(|one| &one.brokers));
    say!(
        call,
        "Clearing broker-level throttles on broker{} {}",
        plural(brokers.len()),
        joined(&brokers, ",")
    );
    let topics: BTreeSet<Str> = plan.keys().map(|one| one.topic.clone()).collect_set();
    say!(
        call,
        "Clearing topic-level throttles on topic{} {}",
        plural(topics.len()),
        joined(&topics, ",")
    );
    warn(admin.clear_throttles(&topics, &brokers).await?);
    Ok(())
}

fn warn(left_out: Vec<i32>) {
    for id in left_out {
        note(&format!("warning: broker {id} is not running, so its throttles stay as they are"));
    }
}
