//! Summarizes the health of the cluster in one sentence, from this node's metadata and the latest [`ClusterStats`]. It sends no
//! requests.

use ottla_client::admin::health;
use ottla_client::backup_call::BACKUP_NOTE;
use ottla_config::{Layers, resolve};
use ottla_console::pages::overview::HealthVerdict;
use ottla_console::shown::counted;
use ottla_metadata::image::{MetadataImage, PartitionRegistration, TopicImage};

use crate::stats::ClusterStats;

const FINDINGS_MAX: usize = 8;

pub(super) fn verdict(
    image: &MetadataImage,
    layers: &Layers,
    stats: &ClusterStats,
) -> HealthVerdict {
    let mut offline = 0;
    let mut refusing = 0;
    let mut lacking = 0;
    for topic in image.topics.iter() {
        let mut least = None;
        for partition in topic.partitions.values() {
            if !partition.has_leader() {
                offline += 1;
            } else if is_under_replicated(partition) {
                let least = *least.get_or_insert_with(|| min_in_sync(image, layers, topic));
                let in_sync = partition.isr.len();
                let replicas = partition.replicas.len();
                refusing += usize::from(health::refuses_acks_all(in_sync, replicas, least));
                lacking += 1;
            }
        }
    }
    let dirs = || stats.nodes.values().flat_map(|node| &node.dirs);
    let failed = dirs().filter(|dir| dir.error_code != 0 || dir.usable_bytes == 0).count();
    let known = |bytes: i64| u64::try_from(bytes).unwrap_or(0);
    let low = dirs()
        .filter(|dir| health::is_nearly_full(known(dir.usable_bytes), known(dir.total_bytes)));
    let fenced = image.brokers.iter().filter(|broker| broker.fenced).count();
    let silent = image
        .live_brokers()
        .filter(|one| stats.silent.contains(&one.id) && !stats.nodes.contains_key(&one.id));
    let kinds = [
        ("bad", offline, "partition", ["has", "have"], "no leader"),
        ("bad", refusing, "partition", ["has", "have"], "too few replicas in sync for acks=all"),
        ("bad", failed, "data directory", ["takes", "take"], "no records"),
        ("warn", fenced, "broker", ["is", "are"], "down"),
        ("warn", silent.count(), "broker", ["does", "do"], "not answer"),
        ("warn", lacking, "partition", ["is", "are"], "under-replicated"),
        ("warn", low.count(), "disk", ["is", "are"], "nearly full"),
    ];
    let problems =
        kinds.into_iter().filter(|kind| kind.1 > 0).map(|(level, count, thing, verbs, rest)| {
            let things = counted(count, thing).replace("directorys", "directories");
            (level, format!("{things} {} {rest}.", verbs[usize::from(count > 1)]))
        });
    let findings = stats.nodes.iter().flat_map(|(id, node)| {
        node.findings
            .iter()
            .filter(|one| !one.problem.starts_with(health::NOTE_PREFIX))
            .map(move |one| ("warn", format!("Node {id}: {} ({}).", one.problem, one.place)))
    });
    let mut problems = problems.chain(findings.take(FINDINGS_MAX));
    let (level, sentence) = problems.next().unwrap_or_else(|| {
        let brokers = match image.brokers.len() {
            1 => "its broker is".to_owned(),
            count => format!("all {count} brokers are"),
        };
        ("good", format!("The cluster is healthy: {brokers} up, and every replica is in sync."))
    });
    let further = problems.map(|(_, text)| text).chain(backup_ages(stats)).collect();
    HealthVerdict { level, sentence, further }
}

fn backup_ages(stats: &ClusterStats) -> impl Iterator<Item = String> {
    stats.nodes.values().flat_map(|node| &node.findings).filter_map(|one| {
        let age = one.problem.strip_prefix(health::NOTE_PREFIX)?.strip_prefix(BACKUP_NOTE)?;
        Some(format!("The newest backup in {} is {age}.", one.place))
    })
}

pub(super) fn is_under_replicated(partition: &PartitionRegistration) -> bool {
    let is_in_sync = |id: &i32| partition.isr.contains(id);
    health::is_under_replicated(&partition.replicas, &partition.adding_replicas, is_in_sync)
}

/// The value of a topic's setting on this node.
pub(super) fn topic_setting(
    image: &MetadataImage,
    layers: &Layers,
    topic: &TopicImage,
    key: &str,
) -> String {
    let found = resolve::topic_key(layers, image.configs.topic(&topic.name), key);
    found.and_then(|setting| setting.value).unwrap_or_default()
}

fn min_in_sync(image: &MetadataImage, layers: &Layers, topic: &TopicImage) -> usize {
    topic_setting(image, layers, topic, "min.insync.replicas").trim().parse().unwrap_or(1)
}
