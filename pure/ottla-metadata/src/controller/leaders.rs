//! Decides which brokers may lead, and reads the settings of a topic that affect its elections.

use std::sync::Arc;

use ottla_config::{Scope, resolve};
use ottla_protocol::Uuid;

use super::ControllerSoftState;
use super::reported_logs::{CrashWait, ReplicaReport, ReportedLogs};
use super::slow_brokers::SlowBrokerReports;
use crate::image::{MetadataImage, PartitionId, PartitionRegistration, TopicImage, directory};

/// Settings and features that affect the partitions of a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TopicRules {
    /// `min.insync.replicas`, limited to the number of replicas.
    pub(super) min_isr: usize,
    pub(super) unclean_elections: bool,
    pub(super) eligible_leader_replicas: bool,
    /// Whether replicas have directories (KIP-858).
    pub(super) directories: bool,
    /// Whether a smaller ISR needs a new leader epoch, as in clusters before 3.6.
    pub(super) epoch_on_isr_shrink: bool,
}

impl TopicRules {
    pub(super) fn of(
        image: &MetadataImage,
        soft: &ControllerSoftState,
        topic: &TopicImage,
    ) -> Self {
        let overrides = image.configs.topic(&topic.name);
        let text = |name| resolve::scoped_text(Scope::Topic, &soft.config.layers, overrides, name);
        // Read the setting from the image. The node's own configuration is updated only after the commit, which would be too late
        // to decide which replicas are eligible.
        let name = "min.insync.replicas";
        let of_cluster = image.configs.all_brokers().get(name);
        let min_isr = match overrides.get(name).or(of_cluster) {
            // A value with a config provider's placeholder does not parse, and counts as 1, because it may resolve differently on
            // each node. With a minimum of 1, no replica outside the ISR is an eligible leader.
            Some(written) => written.trim().parse().ok(),
            None => text(name).and_then(|text| text.trim().parse().ok()),
        };
        let unclean = text("unclean.leader.election.enable");
        let features = &image.features;
        Self {
            min_isr: min_isr.unwrap_or(1_usize).min(topic.replication_factor()),
            unclean_elections: unclean.is_some_and(|text| text.trim().eq_ignore_ascii_case("true")),
            eligible_leader_replicas: features.has_eligible_leader_replicas(),
            directories: features.has_directories(),
            epoch_on_isr_shrink: !features.keeps_epoch_on_isr_shrink(),
        }
    }
}

/// Caches the rules of the last topic, because partitions come topic by topic.
pub(super) struct RulesByTopic<'a> {
    image: &'a MetadataImage,
    soft: &'a ControllerSoftState,
    last: Option<(Uuid, TopicRules)>,
}

impl<'a> RulesByTopic<'a> {
    pub(super) fn new(image: &'a MetadataImage, soft: &'a ControllerSoftState) -> Self {
        Self { image, soft, last: None }
    }

    pub(super) fn of(&mut self, topic: &Arc<TopicImage>) -> TopicRules {
        match self.last {
            Some((id, rules)) if id == topic.id => rules,
            _ => {
                let rules = TopicRules::of(self.image, self.soft, topic);
                self.last = Some((topic.id, rules));
                rules
            }
        }
    }
}

/// Tells which brokers may lead, according to the metadata image and to the changes that the current command makes.
#[derive(Clone, Copy)]
pub(super) struct Leaders<'a> {
    image: &'a MetadataImage,
    logs: &'a ReportedLogs,
    slow: &'a SlowBrokerReports,
    without: Option<i32>,
    with: Option<i32>,
}

impl<'a> Leaders<'a> {
    pub(super) fn of(image: &'a MetadataImage, soft: &'a ControllerSoftState) -> Self {
        Self { image, logs: &soft.logs, slow: &soft.slow, without: None, with: None }
    }

    /// Treats a broker as inactive although the image still has it as active, because the current command fences or stops it.
    pub(super) fn without(self, broker: Option<i32>) -> Self {
        Self { without: broker, ..self }
    }

    /// Treats a broker as active although the image still has it as fenced, because the current command unfences it.
    pub(super) fn with(self, broker: Option<i32>) -> Self {
        Self { with: broker, ..self }
    }

    /// Whether the broker is active and the directory of its replica is online.
    pub(super) fn may_lead(&self, partition: &PartitionRegistration, id: i32) -> bool {
        let is_active = self.with == Some(id) || self.image.brokers.is_active(id);
        let (Some(broker), Some(directory)) = (self.image.brokers.get(id), partition.directory(id))
        else {
            return false;
        };
        self.without != Some(id) && is_active && broker.has_online_dir(directory)
    }

    pub(super) fn is_slow(&self, id: i32) -> bool {
        self.slow.is_slow(&self.image.brokers, id)
    }

    /// The broker's only log directory, if its replica is registered in a directory that no longer exists. The disk was then
    /// replaced, so the replica can only be in the new directory.
    pub(super) fn replaced_directory(
        &self,
        partition: &PartitionRegistration,
        id: i32,
    ) -> Option<Uuid> {
        let broker = self.image.brokers.get(id)?;
        let is_active = self.with == Some(id) || broker.is_active();
        match (partition.directory(id), broker.log_dirs.as_slice()) {
            (Some(registered), [only]) if is_active && self.without != Some(id) => {
                // A directory that has failed while the broker runs was not replaced: the log is still on that disk.
                let has_failed =
                    self.logs.failed_dirs(broker).is_some_and(|dirs| dirs.contains(&registered));
                (!broker.has_online_dir(registered) && !has_failed).then_some(*only)
            }
            _ => None,
        }
    }

    /// What the broker has reported about the log of its replica.
    pub(super) fn reported(
        &self,
        id: PartitionId,
        partition: &PartitionRegistration,
        replica: i32,
    ) -> ReplicaReport {
        let of = |broker| self.logs.of(broker, id, partition.leader_epoch);
        self.image.brokers.get(replica).map_or(ReplicaReport::Unavailable, of)
    }

    pub(super) fn crash_wait(&self, id: i32) -> CrashWait {
        self.logs.crash_wait(id)
    }

    /// The log directory to record for a new replica on this broker. A broker with several directories reports its choice later.
    pub(super) fn default_directory(&self, id: i32) -> Uuid {
        default_directory(self.image, id)
    }
}

pub(super) fn default_directory(image: &MetadataImage, id: i32) -> Uuid {
    if !image.features.has_directories() {
        return directory::MIGRATING;
    }
    match image.brokers.get(id).map(|broker| broker.log_dirs.as_slice()) {
        Some([only]) => *only,
        Some([]) => directory::MIGRATING,
        _ => directory::UNASSIGNED,
    }
}
