//! `ottla cluster may-stop`: says whether every partition takes writes, and the quorum has its majority, while one node is
//! stopped. A node that does not answer counts as gone, also before the controller has noticed.

use std::collections::BTreeSet;

use clap::Args;
use ottla_client::Admin;
use ottla_client::admin::{ClusterStatus, NodeContact, NodeStatus, health};
use ottla_client::cluster::Topic;
use ottla_env::os::OsEnv;
use ottla_trees::CollectTree;
use serde_json::json;

use super::facts::{self, TopicsWithMinIsr};
use super::{ClusterFlags, CommandResult, Failure, Format, table};
use crate::exit::Exit;
use crate::output;

/// A controller-only node counts as down if it has not fetched the metadata log for this long. Clients cannot query such a node
/// directly, and a running one fetches twice a second.
const CONTROLLER_SILENCE_MAX_MS: i64 = 1_500;

#[derive(Debug, Args)]
pub struct MayStop {
    /// Id of the node.
    id: i32,
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    pub(super) connection: ClusterFlags,
}

/// One consequence of stopping the node, and the partitions or voters that it affects.
type StopImpact = (&'static str, Vec<String>);

pub(super) async fn may_stop(admin: &Admin<OsEnv>, flags: &MayStop) -> CommandResult {
    let id = flags.id;
    let status = admin.cluster_status().await?;
    let node = status.nodes.iter().find(|node| node.id == id);
    if node.is_none() && status.quorum.is_some() {
        return Err(Failure::NotFound(format!("the cluster has no node {id}")));
    }
    let mut harms = Vec::from_iter(impact_on_quorum(&status, id));
    // Check the partitions only if there is an active controller. Without one, the ISRs in the metadata may be stale.
    if status.quorum.is_some() {
        let up = facts::responsive_brokers(&status).collect_set();
        let holders = Vec::from_iter(up.get(&id).copied());
        let is_here = |topic: &Topic| topic.partitions.iter().any(|one| one.isr.contains(&id));
        harms.extend(impacts_on_partitions(
            &facts::topics(admin, &holders, is_here).await?,
            &up,
            id,
        ));
    }
    let listed: Vec<_> =
        harms.iter().map(|(impact, places)| json!({ "reason": impact, "of": places })).collect();
    let is_slow = |node: &&NodeStatus| node.broker.as_ref().is_some_and(|broker| broker.is_slow);
    let slow = status.nodes.iter().filter(is_slow).map(|node| node.id);
    let slow: Vec<i32> = slow.filter(|other| *other != id).collect();
    for other in &slow {
        output::eprint_line(&format!(
            "warning: node {other} runs, but is slow. Without node {id}, producers may have to wait for it; see `ottla cluster health`"
        ));
    }
    let json = json!({ "node": id, "may_stop": harms.is_empty(), "reasons": listed, "slow": slow });
    output::print(&match flags.output {
        Format::Text if harms.is_empty() => format!("node {id} may stop\n"),
        Format::Text => {
            let mut table = table::table(&["COUNT", "REASON", "WHERE"]);
            for (impact, places) in &harms {
                table.add_row([&places.len().to_string(), *impact, &facts::named(places)]);
            }
            format!("node {id} must not stop\n{}", table::text(&table))
        }
        Format::Json => format!("{json:#}\n"),
        Format::Jsonl => format!("{json}\n"),
    });
    Ok(if harms.is_empty() { Exit::Done } else { Exit::Failed })
}

fn impact_on_quorum(status: &ClusterStatus, id: i32) -> Option<StopImpact> {
    let Some(quorum) = &status.quorum else {
        let log = vec!["__cluster_metadata-0".to_owned()];
        return Some(("the metadata quorum has no leader that answers", log));
    };
    let is_there = |node: &&NodeStatus| match &node.broker {
        Some(broker) => broker.contact == NodeContact::Answers,
        None => node.metadata_age_ms.is_none_or(|age_ms| age_ms <= CONTROLLER_SILENCE_MAX_MS),
    };
    let able = status.nodes.iter().filter(|node| node.is_voter && !node.is_behind_quorum());
    let able: Vec<i32> = able.filter(is_there).map(|node| node.id).collect();
    let voters = quorum.voters.iter().map(|voter| voter.id);
    let missing: Vec<i32> =
        voters.clone().filter(|one| *one == id || !able.contains(one)).collect();
    let has_majority = 2 * missing.len() < quorum.voters.len();
    let names = missing.iter().map(ToString::to_string).collect();
    (missing.contains(&id) && !has_majority).then_some((
        "voters would be missing, and the metadata quorum would have no majority",
        names,
    ))
}

/// `up` has the brokers that answer. Node `id` counts as one of them, because it may be running although we cannot reach it.
fn impacts_on_partitions(
    topics: &TopicsWithMinIsr,
    up: &BTreeSet<i32>,
    id: i32,
) -> Vec<StopImpact> {
    let mut harms = [
        "partitions have no other replica: raise it with `ottla topic alter --replicas`",
        "partitions need all their replicas for min.insync.replicas: see `ottla cluster advise`",
        "partitions would have no leader: wait until their other replicas are in sync",
        "partitions would refuse acks=all: wait until their other replicas are in sync",
    ]
    .map(|impact| (impact, Vec::new()));
    for (topic, min_insync) in topics {
        for partition in topic.partitions.iter().filter(|one| one.isr.contains(&id)) {
            let in_sync =
                partition.isr.iter().filter(|one| **one == id || up.contains(one)).count();
            let replicas = partition.replicas.len();
            let kind = match in_sync {
                _ if !health::needs_each_replica(in_sync, replicas, *min_insync) => continue,
                _ if replicas == 1 => 0,
                _ if *min_insync >= replicas => 1,
                1 => 2,
                _ => 3,
            };
            harms[kind].1.push(format!("{}-{}", topic.name, partition.index));
        }
    }
    harms.into_iter().filter(|(_, places)| !places.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Goal: for every small partition, the result equals that of removing the node and counting the remaining replicas.
    #[test]
    fn a_stop_is_refused_exactly_if_too_few_replicas_stay() {
        for (count, min_insync, bits) in (1..=4).flat_map(|count| {
            (1..=4).flat_map(move |least| (0..256).map(move |bits| (count, least, bits)))
        }) {
            let replicas: Vec<i32> = (0..count).collect();
            let chosen = |shift: i32| {
                replicas.iter().copied().filter(move |id| bits >> (id + shift) & 1 == 1)
            };
            let mut facts = facts::test_topic("t", &[&replicas], min_insync);
            facts.0.partitions[0].isr = chosen(0).collect();
            let up: BTreeSet<i32> = chosen(4).collect();
            let staying = chosen(0).filter(|id| *id != 0 && up.contains(id)).count();
            let has_impact = bits & 1 == 1 && staying < min_insync.min(replicas.len());
            let harms = impacts_on_partitions(&vec![facts], &up, 0);
            assert_eq!(!harms.is_empty(), has_impact, "{count} replicas, {min_insync}, {bits:08b}");
        }
    }
}
