//! Reports the problems ("findings") of tiered storage on this node, for `ottla cluster health`.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::admin::health::NOTE_PREFIX;
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::findings::NodeFinding;
use ottla_tier::{TierCatalogue, TieredLog};

use super::TierDriver;
use crate::durations::rough;
use crate::partition::registry::{HostedPartition, PartitionRegistry};

impl<E: Env> TierDriver<E> {
    pub fn findings(&self) -> Vec<NodeFinding> {
        let mut found = Vec::new();
        let url = self.tier.bucket.store.url();
        let lasting = self.replicas.lock().values().find_map(|one| one.fault().map(str::to_owned));
        let fault = self.sweep_fault.lock().clone().or(lasting);
        let waiting = self.oldest_waiting();
        let age = waiting.as_ref().map(|(age, partition)| {
            format!(
                "the oldest segment that waits for its upload is {} old, in {partition}",
                rough(*age)
            )
        });
        let has_objects = self.tiered().next().is_some() || !self.deleted_bytes.lock().is_empty();
        if self.tier.ownership.other_generation().is_some() && has_objects {
            found.push(NodeFinding {
                problem: format!(
                    "{NOTE_PREFIX}deletions in the tier wait, because another cluster with this id has used it within \
                     ottla.tier.delete.delay.ms"
                ),
                place: url.to_owned(),
            });
        }
        match (fault, age) {
            (Some(fault), age) => found.push(NodeFinding {
                problem: "tiered storage fails, so the disks may fill".to_owned(),
                place: format!(
                    "{url}: {fault}{}",
                    age.map_or_else(String::new, |age| format!("; {age}"))
                ),
            }),
            (None, Some(age)) if waiting.is_some_and(|(age, _)| age >= LATE_AFTER) => {
                found.push(NodeFinding {
                    problem: format!("{NOTE_PREFIX}uploads to the tier lag"),
                    place: age,
                });
            }
            _ => {}
        }
        for (partition, log) in self.tiered() {
            self.find_in(&partition, &log, &mut found);
        }
        found.extend(self.delayed_deletions());
        found.truncate(FINDINGS_MAX);
        found
    }

    /// Notes the topics with objects that would be deleted if this node had run for longer.
    ///
    /// While another cluster is known to use the bucket, the objects may be that cluster's records. The advice to end the wait
    /// would delete them, so there is no such note then.
    fn delayed_deletions(&self) -> Vec<NodeFinding> {
        let delay = self.tier.remaining_delay();
        if delay.is_zero() || self.tier.ownership.other_generation().is_some() {
            return Vec::new();
        }
        let kept = |partition: &HostedPartition<E>| self.tier.keeps_objects(partition.topic_id());
        let topics = self.sum_by_topic(|partition, catalogue, log| match kept(partition) {
            true => catalogue.expired_bytes(log),
            false => 0,
        });
        let waiting = topics.into_iter().filter(|(_, bytes)| *bytes > 0);
        let findings = waiting.map(|(topic, bytes)| NodeFinding {
            problem: format!(
                "{NOTE_PREFIX}deletions in the tier wait after a node's start, in case the node is a copy. If this cluster is no \
                 copy and has none, not even a stopped one, `ottla config set ottla.tier.delete.delay.ms=0` frees these objects now. \
                 Unset it when the bucket has shrunk"
            ),
            place: format!("{topic} has {} MiB for another {}", bytes.div_ceil(1 << 20), rough(delay)),
        });
        findings.collect()
    }

    /// How long the oldest segment has been waiting for its upload, and its partition.
    pub fn oldest_waiting(&self) -> Option<(Duration, String)> {
        let led = self.tiered().filter(|(partition, _)| partition.is_leader());
        let ages = led.filter_map(|(partition, log)| {
            let due = self.tier.of(partition.log.id()).known.lock().catalogue.due(&log)?;
            Some((log.now_ms.saturating_sub(due.waits_since_ms).max(0), partition))
        });
        let (age_ms, partition) = ages.max_by_key(|(age_ms, _)| *age_ms)?;
        Some((Duration::from_millis(age_ms.unsigned_abs()), partition.log.id().to_string()))
    }

    /// The bytes in the bucket of the partitions that this node leads, by topic.
    pub fn topic_bytes(&self) -> BTreeMap<Str, u64> {
        self.sum_by_topic(|_, catalogue, _| catalogue.stored_bytes())
    }

    /// Sums up `bytes` over the partitions that this node leads, and adds the deleted topics whose objects are kept.
    fn sum_by_topic(
        &self,
        bytes: impl Fn(&HostedPartition<E>, &TierCatalogue, &TieredLog) -> u64,
    ) -> BTreeMap<Str, u64> {
        let mut sums = BTreeMap::new();
        for (partition, log) in self.tiered().filter(|(partition, _)| partition.is_leader()) {
            let objects = self.tier.of(partition.log.id());
            let bytes = bytes(&partition, &objects.known.lock().catalogue, &log);
            *sums.entry(partition.topic().clone()).or_default() += bytes;
        }
        for (id, bytes) in self.deleted_bytes.lock().iter() {
            sums.insert(format!("deleted:{id}").into(), *bytes);
        }
        sums
    }

    fn find_in(
        &self,
        partition: &HostedPartition<E>,
        log: &TieredLog,
        found: &mut Vec<NodeFinding>,
    ) {
        let mut add =
            |problem: &str, place| found.push(NodeFinding { problem: problem.to_owned(), place });
        let (listed, moved) = self.with_schedule(partition, |own| (own.listed, own.moved));
        let id = partition.log.id();
        let objects = self.tier.of(partition.log.id());
        let known = objects.known.lock();
        if partition.is_leader()
            && listed.is_some_and(|(epoch, _)| epoch == partition.leader_epoch())
        {
            for hole in known.catalogue.only_tiered(log).filter_map(Result::err) {
                add(
                    "the tier lacks records: check ottla.tier.url, or put the objects back. kafka-delete-records gives up all records up to there",
                    format!("{id} (offsets {} to {})", hole.start, hole.end - 1),
                );
            }
        }
        for (_, why) in
            known.damaged.iter().filter(|(one, _)| one.offsets.end > log.log_start_offset)
        {
            add(
                "the tier has damaged objects: put them back, or run kafka-delete-records",
                format!("{id} ({why})"),
            );
        }
        if let Some(last) =
            known.unseen.filter(|last| !partition.is_leader() && log.log_end <= *last)
        {
            add(
                "replicas cannot catch up, because the tier lacks their leader's objects: all nodes need the same store",
                format!("{id} (offset {last})"),
            );
        }
        // On a follower, a segment may wait forever although nothing is wrong, because the leader may still have its last records
        // in the active segment.
        let wanted = log.wanted_start();
        let due =
            log.spans().filter(|(_, span)| log.local_log_start < span.end && span.end <= wanted);
        if !partition.is_leader()
            && due.count() > 2
            && self.tier.env.now().since(moved) >= LATE_AFTER
        {
            add(
                "replicas find their records nowhere in the tier, and keep them: all nodes need the same store",
                id.to_string(),
            );
        }
    }
}

/// Reports the tiered topics on a node that has no `ottla.tier.url`, and therefore no object store.
pub fn without_store<E: Env>(registry: &PartitionRegistry<E>) -> Vec<NodeFinding> {
    let needs_store = |partition: &HostedPartition<E>| {
        let log = partition.log.tiered();
        log.is_some_and(|log| log.config.tier.is_on || log.log_start_offset < log.whole_start)
    };
    let topics = registry.topics().into_iter();
    let tiered = topics.filter(|topic| topic.partitions().any(|one| needs_store(one)));
    let problem =
        "topics are tiered, but the node has no ottla.tier.url: set it and restart the node";
    let findings = tiered
        .map(|topic| NodeFinding { problem: problem.to_owned(), place: topic.name.to_string() });
    findings.take(FINDINGS_MAX).collect()
}

const LATE_AFTER: Duration = Duration::from_secs(600);
const FINDINGS_MAX: usize = 1000;
