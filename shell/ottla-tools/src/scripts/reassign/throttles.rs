//! The settings that limit the speed of a reassignment (KIP-73).

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::TopicPartition;
use ottla_client::admin::Reassignment;
use ottla_protocol::Str;

use super::plan::{self, ReplicaPlan};
use super::plural;
use crate::scripts::call::{OsAdmin, ScriptCall, note, say};
use crate::scripts::error::ScriptOutcome;
use crate::scripts::layout::joined;
use crate::scripts::requests;

const REPLICAS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
const RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const DIRECTORY_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

pub(super) async fn set(
    call: &ScriptCall,
    admin: &OsAdmin,
    active: &BTreeMap<TopicPartition, Reassignment>,
    current: &ReplicaPlan,
    plan: &ReplicaPlan,
) -> ScriptOutcome {
    let rate = |flag| {
        call.flags
            .get::<i64>(flag)
            .map(|rate| rate.filter(|rate| *rate >= 0).map(|rate| rate.to_string()))
    };
    let (between_brokers, between_directories) =
        (rate("throttle")?, rate("replica-alter-log-dirs-throttle")?);
    if between_brokers.is_some() || between_directories.is_some() {
        call.line(
            "Warning: You must run --verify periodically, until the reassignment completes, \
             to ensure the throttle is removed.",
        );
    }
    if let Some(rate) = between_brokers.as_deref() {
        let (mut topics, mut brokers) =
            (BTreeMap::<&Str, [BTreeSet<String>; 2]>::new(), BTreeSet::new());
        // The lists replace those of the reassignments in progress, so they must cover them too.
        for partition in plan.keys().chain(active.keys()) {
            let sources: Vec<i32> = match active.get(partition) {
                Some(one) => {
                    one.replicas.iter().copied().filter(|id| !one.adding.contains(id)).collect()
                }
                None => current[partition].brokers.clone(),
            };
            let goal =
                plan.get(partition).map_or_else(|| &active[partition].adding, |one| &one.brokers);
            for id in sources.iter().chain(goal) {
                let lists = topics.entry(&partition.topic).or_default();
                lists[usize::from(!sources.contains(id))]
                    .insert(format!("{}:{id}", partition.partition));
                brokers.insert(*id);
            }
        }
        for (topic, lists) in topics {
            let lists = lists.map(|list| joined(list, ","));
            requests::change_settings(
                admin,
                requests::TOPIC,
                topic,
                &[0, 1].map(|at| (REPLICAS[at], Some(&*lists[at]))),
            )
            .await?;
        }
        change_brokers(call, admin, brokers, &RATES.map(|key| (key, Some(rate)))).await?;
        say!(call, "The inter-broker throttle limit was set to {rate} B/s");
    }
    if let Some(rate) = between_directories.as_deref() {
        let brokers = plan::directory_moves(plan).iter().map(|one| one.1).collect();
        change_brokers(call, admin, brokers, &[(DIRECTORY_RATE, Some(rate))]).await?;
        say!(call, "The replica-alter-dir throttle limit was set to {rate} B/s");
    }
    Ok(())
}

pub(super) async fn clear(call: &ScriptCall, admin: &OsAdmin, plan: &ReplicaPlan) -> ScriptOutcome {
    if call.flags.has("preserve-throttles") {
        return Ok(());
    }
    let mut brokers: BTreeSet<i32> = admin.client().cluster().brokers.keys().copied().collect();
    brokers.extend(plan.values().flat_map(|one| &one.brokers));
    say!(
        call,
        "Clearing broker-level throttles on broker{} {}",
        plural(brokers.len()),
        joined(&brokers, ",")
    );
    change_brokers(
        call,
        admin,
        brokers,
        &[RATES[0], RATES[1], DIRECTORY_RATE].map(|key| (key, None)),
    )
    .await?;
    let topics: BTreeSet<&Str> = plan.keys().map(|one| &one.topic).collect();
    say!(
        call,
        "Clearing topic-level throttles on topic{} {}",
        plural(topics.len()),
        joined(&topics, ",")
    );
    for topic in topics {
        requests::change_settings(admin, requests::TOPIC, topic, &REPLICAS.map(|key| (key, None)))
            .await?;
    }
    Ok(())
}

async fn change_brokers(
    call: &ScriptCall,
    admin: &OsAdmin,
    ids: BTreeSet<i32>,
    changes: &[(&str, Option<&str>)],
) -> ScriptOutcome {
    for id in ids {
        let owner = match admin.client().cluster().brokers.get(&id) {
            Some(broker) => &call.admin_of(&broker.address())?,
            None if call.flags.has("bootstrap-controller") => admin,
            None => {
                note(&format!(
                    "warning: broker {id} is not running, so its throttles stay as they are"
                ));
                continue;
            }
        };
        requests::change_settings(owner, requests::BROKER, &id.to_string(), changes).await?;
    }
    Ok(())
}
