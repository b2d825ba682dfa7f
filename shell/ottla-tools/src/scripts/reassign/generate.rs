//! `--generate`: spreads the replicas of topics over brokers.

use std::collections::BTreeSet;

use ottla_protocol::Str;
use ottla_trees::CollectTree;

use super::directories;
use super::plan::{self, PlannedReplicas, ReplicaPlan};
use crate::scripts::call::{OsAdmin, ScriptCall, say};
use crate::scripts::error::{ScriptOutcome, fail};
use crate::scripts::files;
use crate::scripts::requests;

pub(super) async fn run(call: &ScriptCall, admin: &OsAdmin) -> ScriptOutcome {
    let flags = &call.flags;
    flags.one_of(&["broker-list"])?;
    let path = flags.needed::<String>("topics-to-move-json-file")?;
    let ids = flags.list::<i32>("broker-list")?;
    let mut seen = BTreeSet::new();
    if let Some(id) = ids.iter().find(|id| !seen.insert(**id)) {
        return fail(format!("Broker list contains duplicate entries: [{id}]"));
    }
    plan::check_brokers(admin, ids.iter())?;
    let cluster = admin.client().cluster();
    let rack = |id: &i32| {
        cluster.brokers.get(id)?.rack.as_deref().filter(|_| !flags.has("disable-rack-aware"))
    };
    let brokers: Vec<_> = ids.iter().map(|id| (*id, rack(id))).collect();
    if brokers.windows(2).any(|pair| pair[0].1.is_some() != pair[1].1.is_some()) {
        return fail(
            "Not all brokers have rack information. Add --disable-rack-aware to ignore racks.",
        );
    }
    let names = files::entries(&path, "topics")?
        .iter()
        .map(|entry| entry["topic"].as_str().map(Str::copy_from))
        .collect::<Option<Vec<_>>>();
    let names =
        names.ok_or_else(|| format!(r#"{path}: each entry must have the form {{"topic":"t"}}"#))?;
    let current =
        directories::current(admin, requests::partitions(admin, &names).await?.iter()).await?;
    let factors: Vec<usize> = current.values().map(|one| one.brokers.len()).collect();
    if let Some(factor) = factors.iter().find(|factor| **factor > brokers.len()) {
        return fail(format!(
            "A replication factor of {factor} needs as many brokers in --broker-list"
        ));
    }
    let proposed: ReplicaPlan = current
        .keys()
        .cloned()
        .zip(spread(&brokers, &factors).into_iter().map(PlannedReplicas::on))
        .collect_map();
    say!(call, "Current partition replica assignment\n{}\n", plan::json(&current));
    say!(call, "Proposed partition reassignment configuration\n{}", plan::json(&proposed));
    Ok(())
}

/// The brokers take turns as leaders. A follower goes to the rack with the fewest replicas of its partition, and there to
/// the broker with the fewest followers.
fn spread(brokers: &[(i32, Option<&str>)], factors: &[usize]) -> Vec<Vec<i32>> {
    let count = brokers.len();
    let mut followers = vec![0usize; count];
    let replicas =
        factors.iter().zip((0..count).cycle()).enumerate().map(|(number, (factor, leader))| {
            let mut chosen = vec![leader];
            // The distance from the leader to its first follower changes with each pass over the brokers, so that the partitions of
            // a failed leader go to several brokers.
            let first = leader + 1 + number / count % (count - 1).max(1);
            while chosen.len() < *factor {
                let in_rack = |at: usize| {
                    chosen.iter().filter(|other| brokers[**other].1 == brokers[at].1).count()
                };
                let free =
                    (first..first + count).map(|at| at % count).filter(|at| !chosen.contains(at));
                let Some(best) = free.min_by_key(|at| (in_rack(*at), followers[*at])) else {
                    break;
                };
                followers[best] += 1;
                chosen.push(best);
            }
            chosen.into_iter().map(|at| brokers[at].0).collect()
        });
    replicas.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaders_and_replicas_are_even_and_no_rack_has_two_of_a_partition() {
        let brokers: Vec<_> = (0..).zip(["a", "a", "b", "b", "c", "c"].map(Some)).collect();
        let plan = spread(&brokers, &[3; 60]);
        assert!(plan.iter().all(|ids| BTreeSet::from_iter(ids.iter().map(|id| id / 2)).len() == 3));
        for (id, _) in brokers {
            assert_eq!(plan.iter().filter(|ids| ids[0] == id).count(), 10);
            assert_eq!(plan.iter().filter(|ids| ids.contains(&id)).count(), 30);
        }
    }
}
