//! Collects this node's problems for `ottla cluster health`: those that no request of Kafka's protocol would reveal.
//!
//! To *set aside* a log is to move it to a `-stray` folder instead of deleting it.

use ottla_client::admin::health::NOTE_PREFIX;
use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Str;
use ottla_protocol::findings::NodeFinding;
use ottla_replica_manager::without_store;

use crate::drivers::coordinators::Coordinators;
use crate::log::{AsideLog, AsideReason, Loss};
use crate::new_producers::{FirstBatch, ProducerMemory};
use crate::node::Node;
use crate::resource_limits::budget_bytes;

/// Limit for the findings of one kind in a response.
const FINDINGS_MAX: usize = 1000;

pub(super) fn findings<E: Env>(node: &Node<E>) -> Vec<NodeFinding> {
    let image = node.metadata.image();
    let mut findings = node.mirror_findings.get().map_or_else(Vec::new, |mirror| mirror());
    findings.extend(of_backups(node, &image));
    findings.extend(of_tier(node));
    findings.extend(node.config.keyring().renewal.findings(node.env.wall_ms()));
    findings.extend(of_producers(node).chain(of_min_insync_replicas(node, &image)));
    let mut add = |problem: &str, places: &mut dyn Iterator<Item = String>| {
        let finding = |place| NodeFinding { problem: problem.to_owned(), place };
        findings.extend(places.take(FINDINGS_MAX).map(finding));
    };
    // Many compose files have the variable with more replicas than brokers, and their health checks must still pass.
    let (of_variable, of_files): (Vec<_>, Vec<_>) = node
        .apply_status
        .differences()
        .into_iter()
        .partition(|line| line.starts_with("KAFKA_CREATE_TOPICS:"));
    add("changes of ottla.apply.file are not made", &mut of_files.into_iter());
    add(&format!("{NOTE_PREFIX}topics are not as declared"), &mut of_variable.into_iter());
    add(
        &format!(
            "{NOTE_PREFIX}settings or rights are not in ottla.apply.file, and `ottla apply --exact` removes them"
        ),
        &mut node.apply_status.extras().into_iter(),
    );
    let absent = node.partitions.absent(&image).into_iter();
    add(
        "replicas are in a missing directory: mount it, or set ottla.log.dirs.lost",
        &mut absent.map(|(partition, directory)| format!("{partition} (in {directory})")),
    );
    add(
        "log directories cannot be opened: the node's log says why",
        &mut node.data_dirs.unopened().iter().map(|path| path.display().to_string()),
    );
    let place = |loss: Loss| {
        format!("{} (offsets {} to {})", loss.id, loss.offsets.start, loss.offsets.end - 1)
    };
    add(
        "replicas have damaged records that no other replica has supplied yet: start the others, or run `ottla cluster accept-loss`",
        &mut node.data_dirs.damage().iter().map(ToString::to_string),
    );
    add(
        "replicas lack records whose files are gone: put them back, or run `ottla cluster accept-loss`",
        &mut node.data_dirs.losses().into_iter().map(place),
    );
    let Coordinators { groups, transactions, shares, .. } = &node.coordinators;
    add(
        "coordinators cannot load their partitions: the node's log says why",
        &mut [groups.failed_shards(), transactions.failed_shards(), shares.failed_shards()]
            .into_iter()
            .flatten(),
    );
    let (mut lost_writes, mut leftovers, sole_copies) = aside_logs(node);
    if lost_writes.is_empty() || !has_only_copies(node, &image) {
        leftovers.append(&mut lost_writes);
    }
    add(
        "a damaged write-ahead log may have cost the last records of partitions without another replica, and a single controller \
         its last changes of topics, settings and ACLs: check these and the disk, then run `ottla storage aside drop`",
        &mut lost_writes.into_iter(),
    );
    add("logs are set aside: see `ottla storage aside list`", &mut sole_copies.into_iter());
    add(
        &format!(
            "{NOTE_PREFIX}copies of damaged files are set aside: see `ottla storage aside list`"
        ),
        &mut leftovers.into_iter(),
    );
    add(
        "dynamic settings are invalid and have no effect: correct them with kafka-configs",
        &mut node.replica.invalid_settings(&image).into_iter(),
    );
    add(
        "dead letters cannot be written, and their share groups will stall",
        &mut node.queues.dead_letter_faults().into_iter(),
    );
    add(
        &format!("{NOTE_PREFIX}groups keep rebalancing: `ottla group describe` says why"),
        &mut node.coordinators.rebalances.rebalancing_groups().into_iter(),
    );
    for (problem, places) in node.queues.problems() {
        add(problem, &mut places.into_iter());
    }
    // These are notes, because the exit code of `health` speaks of the cluster, and upgrades wait for it.
    let (stalls, delays): (Vec<_>, Vec<_>) =
        node.queues.stalls().into_iter().partition(|stall| stall.holds_up_jobs);
    add(
        &format!(
            "{NOTE_PREFIX}queues have workers and waiting jobs, but stand still: unless their jobs take that long, check the workers with `ottla queue describe GROUP`"
        ),
        &mut stalls.iter().map(ToString::to_string),
    );
    add(
        &format!(
            "{NOTE_PREFIX}partitions of queues stand still, as their jobs are long or fail: see `ottla queue describe GROUP`"
        ),
        &mut delays.iter().map(ToString::to_string),
    );
    findings
}

/// The operator believes that acks=all waits for more replicas than it does.
fn of_min_insync_replicas<E: Env>(node: &Node<E>, image: &MetadataImage) -> Option<NodeFinding> {
    let wanted = image.configs.unmet_min_isr(&node.config.get())?;
    let problem = "the cluster stores a lower min.insync.replicas than the files of nodes ask for: raise it with `ottla config set \
                   min.insync.replicas=N`, or correct the files";
    Some(NodeFinding {
        problem: problem.to_owned(),
        place: format!("node {} asks for {wanted}", node.identity.node_id),
    })
}

fn of_producers<E: Env>(node: &Node<E>) -> impl Iterator<Item = NodeFinding> {
    let memory = || ProducerMemory {
        states: node.producer_count() as u64,
        budget_bytes: budget_bytes(node.config.get().ottla.memory_budget, node.env.memory_bytes()),
    };
    let is_only_batch = |topic: &Str, batch: FirstBatch| {
        let partition = node.partitions.partition(topic, batch.partition);
        partition.and_then(|one| one.log.last_sequence(batch.producer_id, 0))
            == Some(batch.last_sequence)
    };
    node.new_producers.churn(node.env.now(), memory, is_only_batch).into_iter().map(|churn| {
        let problem = match churn.is_memory_short {
            true => "clients keep making new producers, whose state fills the memory: reuse one producer, or lower producer.id.expiration.ms".to_owned(),
            false => format!("{NOTE_PREFIX}clients keep making new producers, and each takes memory until it expires: reuse one producer"),
        };
        NodeFinding { problem, place: churn.place }
    })
}

fn of_tier<E: Env>(node: &Node<E>) -> Vec<NodeFinding> {
    match node.tier.get() {
        Some(tier) => tier.findings(),
        // The object store is configured but not attached yet. That happens right after the start.
        None if node.config.get().ottla.tier_url.is_some() => Vec::new(),
        None => without_store(&node.partitions),
    }
}

/// The problems of backups. All brokers know the same ones, so only the live broker with the lowest id reports them.
fn of_backups<E: Env>(node: &Node<E>, image: &MetadataImage) -> Vec<NodeFinding> {
    if image.live_brokers().next().map(|broker| broker.id) != Some(node.identity.node_id) {
        return Vec::new();
    }
    let mut found = node.backups.findings(node.env.now());
    found.extend(node.config.get().ottla.retention_paused.then(|| NodeFinding {
        problem: "retention is paused, so the disks fill: set this key to false".to_owned(),
        place: "ottla.retention.paused".to_owned(),
    }));
    found
}

/// Whether this node is the only voter, or has the only replica of a partition. This uses the metadata and not the node's own
/// files, because a log whose writes were all lost has left no files.
fn has_only_copies<E: Env>(node: &Node<E>, image: &MetadataImage) -> bool {
    let alone = [node.identity.node_id];
    let mut partitions = image.topics.iter().flat_map(|topic| topic.partitions.values());
    node.raft.voters() == alone || partitions.any(|partition| partition.replicas[..] == alone)
}

/// Returns three lists of set-aside folders: those with damaged write-ahead logs, those with other damaged files, and those with
/// logs that may be the only copy of their records.
fn aside_logs<E: Env>(node: &Node<E>) -> (Vec<String>, Vec<String>, Vec<String>) {
    // Skip folders that never were a log of this node, or that Kafka had already marked as stray.
    let aside =
        node.data_dirs.aside().into_iter().filter(|log| log.reason != AsideReason::Unexplained);
    let (lost_writes, aside): (Vec<_>, Vec<_>) =
        aside.partition(|log| log.reason == AsideReason::LostWrites);
    let (leftovers, others): (Vec<_>, Vec<_>) =
        aside.into_iter().partition(|log| log.reason == AsideReason::Damaged);
    let names = |logs: Vec<AsideLog>| {
        logs.iter()
            .map(|log| format!("{}-{} ({})", log.topic, log.partition, log.reason.name()))
            .collect()
    };
    let folders = lost_writes.iter().map(|log| log.path.display().to_string()).collect();
    (folders, names(leftovers), names(others))
}
