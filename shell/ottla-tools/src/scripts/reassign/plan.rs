//! The JSON file that says where replicas belong.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::TopicPartition;

use crate::scripts::call::OsAdmin;
use crate::scripts::error::{ScriptOutcome, fail};
use crate::scripts::files;
use crate::scripts::layout::{joined, quoted};

pub(super) type ReplicaPlan = BTreeMap<TopicPartition, PlannedReplicas>;

/// The planned replicas of one partition. `directories` has one entry for each of the `brokers`.
pub(super) struct PlannedReplicas {
    pub(super) brokers: Vec<i32>,
    pub(super) directories: Vec<String>,
}

/// The directory name which means that the broker chooses the log directory.
pub(super) const ANY: &str = "any";

impl PlannedReplicas {
    pub(super) fn on(brokers: Vec<i32>) -> Self {
        PlannedReplicas { directories: vec![ANY.to_owned(); brokers.len()], brokers }
    }
}

pub(super) fn read(path: &str) -> ScriptOutcome<ReplicaPlan> {
    let plan = files::partitions(path, r#","replicas":[1,2],"log_dirs":["any","any"]"#, |entry| {
        let mut one = PlannedReplicas::on(
            entry["replicas"].as_array()?.iter().map(files::integer).collect::<Option<_>>()?,
        );
        if let Some(directories) = entry.get("log_dirs") {
            one.directories = serde_json::from_value(directories.clone()).ok()?;
        }
        (!one.brokers.is_empty() && one.brokers.len() == one.directories.len()).then_some(one)
    })?;
    match plan.iter().find(|(_, one)| BTreeSet::from_iter(&one.brokers).len() < one.brokers.len()) {
        Some((partition, _)) => {
            fail(format!("Partition replica lists may not contain duplicate entries: {partition}"))
        }
        None => Ok(plan),
    }
}

pub(super) fn json(plan: &ReplicaPlan) -> String {
    let entries = plan.iter().map(|(TopicPartition { topic, partition }, one)| {
        let topic = quoted(topic);
        let brokers = joined(&one.brokers, ",");
        let directories = joined(one.directories.iter().map(|path| quoted(path)), ",");
        format!(r#"{{"topic":{topic},"partition":{partition},"replicas":[{brokers}],"log_dirs":[{directories}]}}"#)
    });
    format!(r#"{{"version":1,"partitions":[{}]}}"#, joined(entries, ","))
}

/// Partition, broker and directory of the replicas for which the plan names a directory.
pub(super) fn directory_moves(plan: &ReplicaPlan) -> Vec<(&TopicPartition, i32, &str)> {
    let all = plan.iter().flat_map(|(partition, one)| {
        one.brokers
            .iter()
            .zip(&one.directories)
            .map(move |(broker, path)| (partition, *broker, path.as_str()))
    });
    all.filter(|(.., path)| *path != ANY).collect()
}

/// Rejects brokers that are not running.
pub(super) fn check_brokers<'a>(
    admin: &OsAdmin,
    mut ids: impl Iterator<Item = &'a i32>,
) -> ScriptOutcome {
    let cluster = admin.client().cluster();
    ids.find(|id| !cluster.brokers.contains_key(id))
        .map_or(Ok(()), |id| fail(format!("Unknown broker id {id}")))
}
