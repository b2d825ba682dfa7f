//! Judges the state of a cluster: its problems, the worst first.

use std::collections::BTreeMap;

use super::ask::NodeContact;
use super::questions::LogDirStatus;
use super::view::{BrokerStatus, ClusterStatus, NodeStatus};
use crate::admin::health;

/// A voter with more unread metadata records than this would delay the next election.
const METADATA_LAG_MAX: i64 = 1_000;
/// A voter that has not caught up for this long counts as lagging. A live voter fetches twice a second. The lag in records is not
/// enough to tell, because an idle metadata log grows by only two records a second.
const METADATA_AGE_MAX_MS: i64 = 5_000;
const NAMED_REPLICAS_MAX: usize = 5;

/// One kind of problem, and the nodes, partitions or directories that have it.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterProblem {
    /// A description of the problem, for people to read.
    pub problem: String,
    /// The affected nodes, partitions or directories, one text for each.
    pub places: Vec<String>,
}

impl ClusterStatus {
    /// The problems, the worst first. A healthy cluster has none.
    pub fn problems(&self) -> Vec<ClusterProblem> {
        problems(self)
    }

    /// Notes about requested work that is in progress, and about what such work has left behind. These are not problems.
    pub fn notes(&self) -> Vec<String> {
        notes(self)
    }
}

impl NodeStatus {
    /// Whether the node lacks too much of the metadata log, or has not fetched it for some seconds.
    pub fn is_behind_quorum(&self) -> bool {
        self.metadata_lag.is_none_or(|lag| lag > METADATA_LAG_MAX)
            || self.metadata_age_ms.is_some_and(|age_ms| age_ms > METADATA_AGE_MAX_MS)
    }
}

fn problems(view: &ClusterStatus) -> Vec<ClusterProblem> {
    let brokers = |wanted: &dyn Fn(&BrokerStatus) -> bool| -> Vec<String> {
        let wanted = |node: &&NodeStatus| node.broker.as_ref().is_some_and(wanted);
        view.nodes.iter().filter(wanted).map(|node| node.id.to_string()).collect()
    };
    let nodes = |wanted: fn(&NodeStatus) -> bool| -> Vec<String> {
        view.nodes.iter().filter(|node| wanted(node)).map(|node| node.id.to_string()).collect()
    };
    let no_quorum =
        if view.quorum.is_none() { vec!["__cluster_metadata-0".to_owned()] } else { vec![] };
    let partitions = &view.partitions;
    let lost_disks = format!("partitions have lost their disks: {}", health::LOST_DISKS_CURE);
    let all = [
        (
            "partitions refuse acks=all: too few replicas in sync",
            partitions.below_min_insync.clone(),
        ),
        ("log directories reject records", log_dirs(view, rejects_records)),
        ("partitions have no leader", partitions.without_leader.clone()),
        (lost_disks.as_str(), partitions.on_lost_disks.clone()),
        ("partitions are led by a node that does not answer", partitions.leader_away.clone()),
        ("partitions are under-replicated", partitions.under_replicated.clone()),
        (
            "nodes run, but are too slow to stay in sync: check their disks and links",
            slow_and_out_of_sync(view),
        ),
        ("the metadata quorum has no leader that answers", no_quorum),
        (
            "nodes are down",
            brokers(&|broker| match broker.contact {
                NodeContact::Gone => true,
                NodeContact::Silent => !broker.is_unfenced,
                NodeContact::Answers => false,
            }),
        ),
        (
            "nodes do not answer: stopped, hanging or cut off",
            brokers(&|broker| broker.contact == NodeContact::Silent && broker.is_unfenced),
        ),
        (
            "nodes answer and are fenced: they start, or their disk or network is in trouble",
            brokers(&|broker| broker.contact == NodeContact::Answers && !broker.is_unfenced),
        ),
        (
            "voters cannot vote on a new disk: start them with controller.quorum.auto.join.enable=true",
            nodes(|node| node.has_lost_vote),
        ),
        ("voters are behind or gone", nodes(is_lagging_voter)),
        ("log directories are offline", log_dirs(view, |dir| dir.is_offline)),
        ("disks are nearly full", log_dirs(view, is_nearly_full)),
    ];
    let all =
        all.into_iter().map(|(problem, places)| ClusterProblem { problem: problem.into(), places });
    let found = findings(view).filter(|found| !found.problem.starts_with(health::NOTE_PREFIX));
    all.chain(found).filter(|problem| !problem.places.is_empty()).collect()
}

/// "3 (its disk)" or "3", for each slow broker that answers.
fn slow_brokers(view: &ClusterStatus) -> impl Iterator<Item = (i32, String)> {
    view.nodes.iter().filter_map(|node| {
        let broker = node.broker.as_ref()?;
        let cause = if broker.has_slow_disk { " (its disk)" } else { "" };
        let is_slow = broker.is_slow && broker.contact == NodeContact::Answers;
        is_slow.then(|| (node.id, format!("{}{cause}", node.id)))
    })
}

fn slow_and_out_of_sync(view: &ClusterStatus) -> Vec<String> {
    let is_missed = |id: &i32| {
        view.ailing.iter().any(|(_, one)| one.replicas.contains(id) && !one.isr.contains(id))
    };
    slow_brokers(view).filter(|(id, _)| is_missed(id)).map(|(_, name)| name).collect()
}

/// The problems that the nodes have found themselves, such as missing records.
fn findings(view: &ClusterStatus) -> impl Iterator<Item = ClusterProblem> {
    let mut kinds: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for node in &view.nodes {
        for finding in node.broker.iter().flat_map(|broker| &broker.findings) {
            let place = format!("{}:{}", node.id, finding.place);
            kinds.entry(finding.problem.clone()).or_default().push(place);
        }
    }
    for (problem, place) in &view.findings {
        kinds.entry(problem.clone()).or_default().push(place.clone());
    }
    // Findings about a broker that is down or decommissioned are skipped, because that is reported separately.
    for finding in &view.balancer_findings {
        let problem = format!(
            "{}the balancer cannot move replicas: {}",
            health::NOTE_PREFIX,
            finding.problem
        );
        let places = kinds.entry(problem).or_default();
        if places.len() < NAMED_REPLICAS_MAX {
            places.push(finding.place.clone());
        } else if places.len() == NAMED_REPLICAS_MAX {
            places.push("and more".to_owned());
        }
    }
    kinds.into_iter().map(|(problem, places)| ClusterProblem { problem, places })
}

/// Whether a voter lags behind the metadata log. A broker that does not respond is reported as unreachable instead.
fn is_lagging_voter(node: &NodeStatus) -> bool {
    let is_there = node.broker.as_ref().is_none_or(|broker| broker.contact == NodeContact::Answers);
    node.is_voter && is_there && node.is_behind_quorum()
}

/// A broker reports no free space if a directory rejects records.
fn rejects_records(dir: &LogDirStatus) -> bool {
    !dir.is_offline && dir.space.is_some_and(|(free, _)| free == 0)
}

fn is_nearly_full(dir: &LogDirStatus) -> bool {
    !dir.is_offline && dir.space.is_some_and(|(free, total)| health::is_nearly_full(free, total))
}

/// Describes each selected log directory, in the form "2:/data (3% free)".
fn log_dirs(view: &ClusterStatus, is_wanted: impl Fn(&LogDirStatus) -> bool) -> Vec<String> {
    let dirs = view.nodes.iter().flat_map(|node| {
        let dirs = node.broker.iter().flat_map(|broker| &broker.log_dirs);
        dirs.map(|dir| (node.id, dir))
    });
    let named = dirs.filter(|(_, dir)| is_wanted(dir)).map(|(id, dir)| match dir.space {
        Some((free, total)) if !dir.is_offline => {
            format!("{id}:{} ({}% free)", dir.path, free * 100 / total.max(1))
        }
        _ => format!("{id}:{}", dir.path),
    });
    named.collect()
}

fn notes(view: &ClusterStatus) -> Vec<String> {
    let mut notes = Vec::new();
    let moving = view.partitions.moving.len();
    if moving > 0 {
        let partitions = if moving == 1 { "1 partition" } else { &format!("{moving} partitions") };
        notes.push(format!("replicas of {partitions} are being moved, as requested"));
    }
    for (_, name) in slow_brokers(view) {
        notes.push(format!(
            "node {name} is slow, so it gets no leaderships; `ottla cluster why-slow` shows how long producers wait for it"
        ));
    }
    for node in view.nodes.iter().filter(|node| node.state() == "leaving") {
        notes.push(format!(
            "node {} is decommissioned and still holds {} replicas",
            node.id, node.replicas
        ));
    }
    for ClusterProblem { problem, places } in findings(view) {
        notes.extend(
            problem
                .strip_prefix(health::NOTE_PREFIX)
                .map(|note| format!("{note} ({})", places.join(", "))),
        );
    }
    notes
}

#[cfg(test)]
mod tests;
