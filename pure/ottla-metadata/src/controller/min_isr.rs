//! Keeps `min.insync.replicas` consistent while eligible leader replicas (ELR, KIP-966) are enabled. Which replicas are eligible
//! depends on this setting, so it must be the same on every broker. A change of the setting clears the ELR of each partition whose
//! leader may then commit records without those replicas.

use std::sync::Arc;

use ottla_protocol::messages::{ClearElrRecord, ConfigRecord, PartitionChangeRecord};
use ottla_protocol::private_fields::StoredByController;
use ottla_protocol::{ErrorCode, Str};

use super::leaders::RulesByTopic;
use super::refusal::Refusal;
use super::{ControllerSoftState, RECORDS_MAX};
use crate::image::{
    ConfigResource, MIN_INSYNC_REPLICAS, MetadataImage, Overrides, PartitionRegistration,
    ResourceType, TopicImage,
};
use crate::record::MetadataRecord;

/// Records that delete `min.insync.replicas` from all single brokers, and set a cluster-wide value if there is none. They are
/// written before eligible leader replicas are enabled.
pub(super) fn set_for_whole_cluster(
    image: &MetadataImage,
    soft: &ControllerSoftState,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    if !image.configs.all_brokers().contains_key(MIN_INSYNC_REPLICAS) {
        records.push(automatic(soft.config.topic_defaults.min_insync_replicas, soft.node_id));
    }
    let own = image.configs.iter().filter(|(resource, settings)| {
        resource.resource_type == ResourceType::Broker
            && !resource.name.is_empty()
            && settings.contains_key(MIN_INSYNC_REPLICAS)
    });
    records.extend(own.map(|(resource, _)| set(&resource.name, None).into()));
    records
}

/// Lets a value that the controller has stored by itself follow the file of the controller `node_id`. Otherwise a setting that is added to
/// the files after the first start would have no effect. A value that a user has stored stays.
pub(super) fn follow_file(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    node_id: i32,
    wanted: Option<i32>,
) -> Vec<MetadataRecord> {
    let wanted = wanted.filter(|wanted| image.configs.follows_min_isr(node_id, *wanted));
    let mut records = Vec::from_iter(wanted.map(|wanted| automatic(wanted, node_id)));
    forget_eligible(image, soft, &mut records);
    records
}

fn automatic(value: i32, source: i32) -> MetadataRecord {
    let unknown_tagged_fields = vec![StoredByController::field(source)];
    ConfigRecord { unknown_tagged_fields, ..set("", Some(value.to_string().into())) }.into()
}

fn set(broker: &str, value: Option<Str>) -> ConfigRecord {
    ConfigRecord {
        resource_type: ResourceType::Broker.code(),
        resource_name: Str::copy_from(broker),
        name: MIN_INSYNC_REPLICAS.into(),
        value,
        ..Default::default()
    }
}

/// Checks a change of the resource's settings while eligible leader replicas are enabled.
pub(super) fn check(
    image: &MetadataImage,
    resource: &ConfigResource,
    current: &Overrides,
    next: &Overrides,
) -> Result<(), Refusal> {
    if !image.features.has_eligible_leader_replicas()
        || resource.resource_type != ResourceType::Broker
        || current.get(MIN_INSYNC_REPLICAS) == next.get(MIN_INSYNC_REPLICAS)
    {
        return Ok(());
    }
    let refuse = |message: &str| Err(Refusal::new(ErrorCode::InvalidConfig, message));
    if !resource.name.is_empty() {
        return refuse("Broker-level min.insync.replicas cannot be altered while ELR is enabled.");
    }
    match next.contains_key(MIN_INSYNC_REPLICAS) {
        true => Ok(()),
        false => {
            refuse("Cluster-level min.insync.replicas cannot be removed while ELR is enabled.")
        }
    }
}

/// Clears the eligible leader replicas that a change of `min.insync.replicas` in `records` makes invalid. Kafka's controller clears
/// them for all partitions, including those without a leader, and so forgets which of their replicas have all committed records.
pub(super) fn forget_eligible(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    records: &mut Vec<MetadataRecord>,
) {
    // Do this even while eligible leader replicas are disabled, because Kafka's controller uses the old lists again once they are
    // enabled.
    let cleared = records.iter().filter_map(|record| match record {
        MetadataRecord::Config(config) if config.name == *MIN_INSYNC_REPLICAS => {
            let topic_name = match config.resource_type == ResourceType::Topic.code() {
                true => config.resource_name.clone(),
                false => Str::default(),
            };
            Some(ClearElrRecord { topic_name, ..Default::default() }.into())
        }
        _ => None,
    });
    let cleared: Vec<MetadataRecord> = cleared.collect();
    if cleared.is_empty() {
        return;
    }
    // The setting and its effects must be in one batch. If one record per partition does not fit, the eligible replicas of whole
    // topics are cleared. Their leaderless partitions must then wait for all replicas to return.
    let outdated = outdated(image, soft, records);
    let fits = records.len() + outdated.len() <= RECORDS_MAX;
    records.extend(if fits { outdated } else { cleared });
}

/// Clears the eligible replicas of partitions with an ISR, when the feature is turned on again. Their leaders may have committed
/// without them while it was off, using a `min.insync.replicas` that was set for their broker only.
pub(super) fn forget_untracked(image: &MetadataImage, records: &mut Vec<MetadataRecord>) {
    let outdated = clear_where(image, |_, partition| !partition.isr.is_empty());
    match records.len() + outdated.len() <= RECORDS_MAX {
        true => records.extend(outdated),
        false => records.push(ClearElrRecord::default().into()),
    }
}

/// A record for each partition with eligible replicas whose ISR is large enough to commit after `records`.
fn outdated(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    records: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let mut after = image.clone();
    for record in records {
        let applied = after.apply(record);
        debug_assert_eq!(applied, Ok(()), "the records of this decision can be applied");
    }
    let mut rules = RulesByTopic::new(&after, soft);
    clear_where(&after, |topic, partition| partition.isr.len() >= rules.of(topic).min_isr)
}

fn clear_where(
    image: &MetadataImage,
    mut is_outdated: impl FnMut(&Arc<TopicImage>, &PartitionRegistration) -> bool,
) -> Vec<MetadataRecord> {
    let mut changes = Vec::new();
    for topic in image.topics.iter() {
        for (index, partition) in topic.partitions.iter() {
            if !partition.eligible_leader_replicas.is_empty()
                && is_outdated(topic, partition)
                && partition.changes_left() > 1
            {
                let change = PartitionChangeRecord {
                    topic_id: topic.id,
                    partition_id: *index,
                    eligible_leader_replicas: Some(Vec::new()),
                    ..Default::default()
                };
                changes.push(change.into());
            }
        }
    }
    changes
}
