//! Logs on this node for which the current metadata has no replica. A log is deleted only if a committed record says
//! so. Any other is set aside: the metadata may be from a backup, or a snapshot may hide the record.

use std::collections::{BTreeMap, BTreeSet};

use ottla_env::Env;
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::{MetadataImage, RECOVERING};
use ottla_protocol::Uuid;

use super::ReplicaDriver;
use crate::log::{AsideReason, LogError, RemovalReason, TopicIdPartition};
use crate::partition::replica_context::PartitionKey;

/// The committed records that have removed replicas before this node took its roles.
#[derive(Debug, Default)]
pub(super) struct RemovalProofs {
    topics: BTreeSet<Uuid>,
    /// Each with the leader epoch at its removal.
    replicas: BTreeMap<PartitionKey, i32>,
    /// The leader epoch of the last unclean election. An older log may have the only copy of its records.
    unclean: BTreeMap<PartitionKey, i32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StrayFate {
    Delete(RemovalReason),
    SetAside(AsideReason),
}

impl RemovalProofs {
    /// Notes a batch of records. `image` includes them.
    pub(super) fn note(&mut self, node_id: i32, image: &MetadataImage, records: &[MetadataRecord]) {
        for record in records {
            match record {
                MetadataRecord::RemoveTopic(record) => {
                    self.topics.insert(record.topic_id);
                }
                MetadataRecord::PartitionChange(record) => {
                    let key = (record.topic_id, record.partition_id);
                    let Some(now) = image.topics.partition(key.0, key.1) else { continue };
                    if record.leader_recovery_state == RECOVERING {
                        self.unclean.insert(key, now.leader_epoch);
                    }
                    if record.replicas.is_some() && !now.replicas.contains(&node_id) {
                        self.replicas.insert(key, now.leader_epoch);
                    }
                }
                _ => {}
            }
        }
    }

    /// `None` if the log is a replica of this node. `last_epoch` is the leader epoch at its end.
    fn fate(
        &self,
        node_id: i32,
        image: &MetadataImage,
        id: &TopicIdPartition,
        last_epoch: Option<i32>,
    ) -> Option<StrayFate> {
        let key = (id.topic_id, id.partition);
        let is_passed_over = last_epoch.is_some_and(|last| self.unclean.get(&key) > Some(&last));
        let removed_in = self.replicas.get(&key).filter(|_| !is_passed_over);
        Some(match image.topics.partition(id.topic_id, id.partition) {
            Some(state) if state.replicas.contains(&node_id) => return None,
            // A log with a later epoch was a replica again, which this metadata does not know.
            Some(_) if removed_in.is_some_and(|epoch| last_epoch <= Some(*epoch)) => {
                StrayFate::Delete(RemovalReason::ReplicaRemoved)
            }
            Some(_) => StrayFate::SetAside(AsideReason::NotAssigned),
            None if self.topics.contains(&id.topic_id) => {
                StrayFate::Delete(RemovalReason::TopicDeleted)
            }
            None => StrayFate::SetAside(AsideReason::NotInMetadata),
        })
    }
}

impl<E: Env> ReplicaDriver<E> {
    /// Deletes or sets aside every log that is no replica in `image`, which must be current.
    pub(super) async fn clear_strays(
        &self,
        image: &MetadataImage,
        proofs: &RemovalProofs,
    ) -> Result<(), LogError> {
        for log in self.data_dirs.partitions().iter().filter(|log| log.id().topic_id != Uuid::ONE) {
            let (id, last_epoch) = (log.id(), log.last_epoch().map(|last| last.epoch));
            let Some(fate) = proofs.fate(self.node.node_id, image, id, last_epoch) else {
                continue;
            };
            let (dirs, topic_id, partition) = (&self.data_dirs, id.topic_id, id.partition);
            let clear = || match fate {
                StrayFate::Delete(why) => dirs.delete_partition(topic_id, partition, why),
                StrayFate::SetAside(why) => dirs.set_aside(topic_id, partition, why),
            };
            match self.with_space(clear).await {
                // The node goes on without that directory, and a later start finds the log again.
                Err(LogError::Failed(_)) if !log.dir_index().is_first() => {}
                Err(error @ LogError::Refused { .. }) => tracing::warn!(
                    partition = %id, %error,
                    "cannot set aside a log that is no replica of this node; the next start retries it"
                ),
                outcome => outcome?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::controller::Controller;
    use ottla_protocol::messages::{
        PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
    };

    use super::*;

    const ID: Uuid = Uuid([7; 16]);

    /// The fate of the log of node 2, after a partition on nodes 1 and 2 in leader epoch 5 has seen `later`.
    fn fate(later: Option<MetadataRecord>, is_seen: bool, last_epoch: i32) -> Option<StrayFate> {
        let topic = TopicRecord { name: "t".into(), topic_id: ID, ..Default::default() };
        let partition = PartitionRecord {
            topic_id: ID,
            partition_id: 0,
            replicas: vec![1, 2],
            isr: vec![1],
            leader: 1,
            leader_epoch: 5,
            ..Default::default()
        };
        let mut records = vec![topic.into(), partition.into()];
        records.extend(later);
        let machine = Controller::from_snapshot(&records, 9).unwrap();
        let mut proofs = RemovalProofs::default();
        proofs.note(2, machine.image(), if is_seen { &records } else { &[] });
        let id = TopicIdPartition { topic: "t".into(), topic_id: ID, partition: 0 };
        proofs.fate(2, machine.image(), &id, Some(last_epoch))
    }

    #[test]
    fn only_a_committed_record_deletes_a_log() {
        use StrayFate::{Delete, SetAside};
        let deleted = || Some(RemoveTopicRecord { topic_id: ID, ..Default::default() }.into());
        let moved = || {
            let (topic_id, replicas) = (ID, Some(vec![1]));
            let change =
                PartitionChangeRecord { topic_id, partition_id: 0, replicas, ..Default::default() };
            Some(change.into())
        };
        let unclean = PartitionChangeRecord {
            topic_id: ID,
            partition_id: 0,
            replicas: Some(vec![1]),
            leader: 1,
            leader_recovery_state: RECOVERING,
            ..Default::default()
        };
        assert_eq!(fate(Some(unclean.into()), true, 4), Some(SetAside(AsideReason::NotAssigned)));
        assert_eq!(fate(None, true, 5), None);
        assert_eq!(fate(deleted(), true, 5), Some(Delete(RemovalReason::TopicDeleted)));
        assert_eq!(fate(deleted(), false, 5), Some(SetAside(AsideReason::NotInMetadata)));
        assert_eq!(fate(moved(), true, 5), Some(Delete(RemovalReason::ReplicaRemoved)));
        assert_eq!(fate(moved(), true, 6), Some(SetAside(AsideReason::NotAssigned)));
        assert_eq!(fate(moved(), false, 5), Some(SetAside(AsideReason::NotAssigned)));
    }
}
