//! The metadata of a restored cluster. It depends only on the restore point (the saved state of the source cluster) and on the node
//! ids, so each machine can restore its own node.

use std::collections::BTreeSet;

use ottla_metadata::MetadataRecord;
use ottla_metadata::controller::EPOCHS_SKIPPED;
use ottla_metadata::image::{
    CORDONED_LOG_DIRS, ELIGIBLE_LEADER_REPLICAS, METADATA_VERSION, NO_LEADER, ResourceType,
    SUPPORTED,
};
use ottla_protocol::messages::{
    ConfigRecord, FeatureLevelRecord, PartitionRecord, ProducerIdsRecord, TopicRecord,
};
use ottla_protocol::records::crc32c;
use ottla_protocol::{Str, Uuid};

use crate::chain::InheritedSetting;
use crate::names::is_coordinators;
use crate::point::BackupPoint;

/// The configuration key that pauses retention, so that old records are not deleted when the restored cluster first starts.
pub const RETENTION_PAUSED: &str = "ottla.retention.paused";

pub struct RestoredLayout<'a> {
    point: &'a BackupPoint,
    /// The new cluster id. It differs from the source's, so that a trial restore cannot join the source cluster.
    pub cluster_id: Uuid,
    /// The replicas of each partition of each topic.
    pub replicas: Vec<Vec<Vec<i32>>>,
}

impl<'a> RestoredLayout<'a> {
    /// Assigns the replicas. With the same broker ids as in the source, each keeps its replicas. Otherwise the brokers get equal
    /// shares.
    ///
    /// # Panics
    /// Without brokers.
    pub fn new(point: &'a BackupPoint, brokers: &BTreeSet<i32>) -> RestoredLayout<'a> {
        let partitions = point.topics.iter().flat_map(|topic| &topic.partitions);
        let former: BTreeSet<i32> = partitions.flat_map(|one| &one.replicas).copied().collect();
        let ring = Vec::from_iter(brokers.iter().copied());
        let mut turn = 0;
        let mut place = |old: &[i32]| {
            if former == *brokers {
                return old.to_vec();
            }
            // A partition that was on all brokers may have had few replicas only because the cluster was small, so give it at least
            // three.
            let count = if old.len() >= former.len() { old.len().max(3) } else { old.len() };
            turn += 1;
            (0..count.clamp(1, ring.len())).map(|at| ring[(turn - 1 + at) % ring.len()]).collect()
        };
        let replicas = point
            .topics
            .iter()
            .map(|topic| topic.partitions.iter().map(|one| place(&one.replicas)).collect())
            .collect();
        let head = &point.head;
        let cluster_id = derived_id(&format!(
            "{} {} {} {brokers:?}",
            head.cluster_id, head.number, head.time_ms
        ));
        RestoredLayout { point, cluster_id, replicas }
    }

    pub fn directory_id(&self, node: i32) -> Uuid {
        derived_id(&format!("{} {node}", self.cluster_id))
    }

    /// The records of the first snapshot. Epochs and producer ids lie above all that clients of the source may know.
    pub fn records(&self) -> Vec<MetadataRecord> {
        let is_level = |one: &MetadataRecord| matches!(one, MetadataRecord::FeatureLevel(_));
        let (mut records, others): (Vec<_>, Vec<_>) =
            self.point.settings.iter().cloned().partition(is_level);
        if records.is_empty() {
            records = usual_features();
        }
        let has_directories = records.iter().any(|one| {
            matches!(one, MetadataRecord::FeatureLevel(level)
                if level.name == *METADATA_VERSION && level.feature_level >= DIRECTORIES_SINCE)
        });
        self.add_topics(&mut records, has_directories);
        let mut next_producer_id = UNKNOWN_PRODUCER_IDS;
        for record in others {
            match &record {
                MetadataRecord::ProducerIds(ids) => next_producer_id = ids.next_producer_id,
                MetadataRecord::Config(setting) if names_nodes(setting) => {}
                _ => records.push(record),
            }
        }
        records.extend(self.pinned_settings().map(|(topic, setting)| {
            MetadataRecord::from(ConfigRecord {
                resource_type: ResourceType::Topic.code(),
                resource_name: topic.clone(),
                name: setting.key.clone(),
                value: Some(setting.value.clone()),
                ..Default::default()
            })
        }));
        let next_producer_id = next_producer_id.saturating_add(PRODUCER_IDS_SKIPPED);
        let ids = ProducerIdsRecord {
            broker_id: -1,
            broker_epoch: -1,
            next_producer_id,
            ..Default::default()
        };
        let paused = ConfigRecord {
            resource_type: ResourceType::Broker.code(),
            name: RETENTION_PAUSED.into(),
            value: Some("true".into()),
            ..Default::default()
        };
        records.extend([ids.into(), paused.into()]);
        records
    }

    /// The settings that topics inherited from a node's configuration. They are restored as topic-level overrides, because a
    /// restored node with another configuration would otherwise delete records that the source has kept.
    pub fn pinned_settings(&self) -> impl Iterator<Item = (&Str, &InheritedSetting)> {
        let topics = self.point.topics.iter().filter(|topic| !is_coordinators(&topic.name));
        topics.flat_map(|topic| {
            topic.inherited.iter().filter(|one| one.is_of_node).map(|one| (&topic.name, one))
        })
    }

    /// The dynamic settings of single nodes. They have addresses and paths of the source, and are not restored.
    pub fn node_settings(&self) -> Vec<String> {
        let of_node = |record: &MetadataRecord| match record {
            MetadataRecord::Config(one) if is_of_one_node(one) => {
                Some(format!("{} of node {}", one.name, one.resource_name))
            }
            _ => None,
        };
        self.point.settings.iter().filter_map(of_node).collect()
    }

    /// A partition gets its leader once its brokers have registered, as after a recovery of the quorum (ADR 27).
    fn add_topics(&self, records: &mut Vec<MetadataRecord>, has_directories: bool) {
        for (topic, replicas) in self.point.topics.iter().zip(&self.replicas) {
            let name = topic.name.clone();
            let topic_id = topic.id;
            records.push(TopicRecord { name, topic_id, ..Default::default() }.into());
            for ((partition_id, chain), replicas) in (0..).zip(&topic.partitions).zip(replicas) {
                let directories = replicas.iter().filter(|_| has_directories);
                let partition = PartitionRecord {
                    partition_id,
                    topic_id,
                    replicas: replicas.clone(),
                    isr: if replicas.len() == 1 { replicas.clone() } else { Vec::new() },
                    leader: NO_LEADER,
                    leader_epoch: chain.leader_epoch.saturating_add(EPOCHS_SKIPPED),
                    partition_epoch: 0,
                    directories: directories.map(|node| self.directory_id(*node)).collect(),
                    ..Default::default()
                };
                records.push(partition.into());
            }
        }
    }
}

/// The settings that were set explicitly for one topic or group, without those that name nodes.
pub fn own_settings(point: &BackupPoint, kind: ResourceType, name: &str) -> Vec<(Str, Str)> {
    let of_resource = |record: &MetadataRecord| match record {
        MetadataRecord::Config(one)
            if one.resource_type == kind.code()
                && one.resource_name == *name
                && !names_nodes(one) =>
        {
            Some((one.name.clone(), one.value.clone()?))
        }
        _ => None,
    };
    point.settings.iter().filter_map(of_resource).collect()
}

fn is_of_one_node(setting: &ConfigRecord) -> bool {
    setting.resource_type == ResourceType::Broker.code() && !setting.resource_name.is_empty()
}

fn names_nodes(setting: &ConfigRecord) -> bool {
    is_of_one_node(setting)
        || setting.name == *CORDONED_LOG_DIRS
        || setting.name.ends_with(".replication.throttled.replicas")
}

/// The feature levels of a new cluster. Eligible leader replicas are left out, because they need a setting that only a controller
/// adds.
fn usual_features() -> Vec<MetadataRecord> {
    let used =
        SUPPORTED.iter().filter(|one| one.initial > 0 && one.name != ELIGIBLE_LEADER_REPLICAS);
    used.map(|one| {
        FeatureLevelRecord {
            name: one.name.into(),
            feature_level: one.initial,
            ..Default::default()
        }
        .into()
    })
    .collect()
}

/// An id that looks random. As in Kafka, its text never begins with a dash.
fn derived_id(text: &str) -> Uuid {
    // A CRC is linear, so each part also covers the parts before it as text.
    let mut value = 0_u128;
    for _ in 0..4 {
        value = value << 32 | u128::from(crc32c(format!("{value} {text} {value}").as_bytes()));
    }
    Uuid::from_random((value >> 1).to_be_bytes())
}

/// `metadata.version` 3.7-IV2.
const DIRECTORIES_SINCE: i16 = 17;
const PRODUCER_IDS_SKIPPED: i64 = 1_000_000_000;
/// The next producer id to use if the source cluster did not report its own. It is far above any id that the source has assigned.
const UNKNOWN_PRODUCER_IDS: i64 = 1 << 48;
