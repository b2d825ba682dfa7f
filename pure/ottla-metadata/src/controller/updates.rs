//! Changes partitions after a broker stopped, returned or lost a directory: new leaders and smaller ISRs.
//! If the batch is full, the next step handles the rest.

use std::sync::Arc;

use super::leaders::{Leaders, RulesByTopic, TopicRules};
use super::partition_change::PartitionChange;
use super::{ControllerSoftState, RECORDS_MAX};
use crate::image::{MetadataImage, PartitionId, PartitionRegistration, TopicImage};
use crate::record::MetadataRecord;

/// Describes which broker changes its state, and how. If all fields are `None`, only partitions without a leader get one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct BrokerTransition {
    /// The broker leaves the ISRs and leads no partition.
    pub(super) leaves: Option<i32>,
    /// The broker may lead, although the image still has it as fenced.
    pub(super) comes: Option<i32>,
    /// The broker leaves the ISRs and is not an eligible leader replica either, because it may have lost
    /// records that it acknowledged.
    pub(super) unclean_shutdown: Option<i32>,
}

impl BrokerTransition {
    pub(super) fn leaves(broker: i32) -> Self {
        Self { leaves: Some(broker), ..Self::default() }
    }

    pub(super) fn comes(broker: i32) -> Self {
        Self { comes: Some(broker), ..Self::default() }
    }

    pub(super) fn unclean_shutdown(broker: i32) -> Self {
        Self { unclean_shutdown: Some(broker), ..Self::default() }
    }
}

/// Whether the records contain all changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub(super) enum UpdateProgress {
    Complete,
    /// The batch is full. The missing changes can be found in the metadata again.
    More,
}

impl UpdateProgress {
    pub(super) fn and(self, other: Self) -> Self {
        if self == Self::Complete { other } else { self }
    }
}

/// The topic and the registration of a partition.
pub(super) fn find(
    image: &MetadataImage,
    id: PartitionId,
) -> Option<(&Arc<TopicImage>, &Arc<PartitionRegistration>)> {
    let topic = image.topics.by_id(id.topic_id)?;
    Some((topic, topic.partitions.get(&id.partition)?))
}

/// Adds a change for each of the partitions that needs one.
pub(super) fn change_partitions(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    transition: BrokerTransition,
    ids: impl Iterator<Item = PartitionId>,
    records: &mut Vec<MetadataRecord>,
) -> UpdateProgress {
    change_partitions_within(image, soft, transition, ids, records, RECORDS_MAX)
}

/// Like `change_partitions`, but `records` grows to at most `records_max`.
pub(super) fn change_partitions_within(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    transition: BrokerTransition,
    ids: impl Iterator<Item = PartitionId>,
    records: &mut Vec<MetadataRecord>,
    records_max: usize,
) -> UpdateProgress {
    let gone = transition.leaves.or(transition.unclean_shutdown);
    let leaders = Leaders::of(image, soft).without(gone).with(transition.comes);
    let mut rules = RulesByTopic::new(image, soft);
    for id in ids {
        let Some((topic, partition)) = find(image, id) else { continue };
        let rules: TopicRules = rules.of(topic);
        let change = PartitionChange::new(partition, id, rules)
            .election_by_rules()
            .unclean_shutdown(transition.unclean_shutdown)
            .without(gone)
            .build(&leaders);
        let Some(change) = change else { continue };
        if records.len() >= records_max {
            return UpdateProgress::More;
        }
        records.push(change.into());
    }
    UpdateProgress::Complete
}
