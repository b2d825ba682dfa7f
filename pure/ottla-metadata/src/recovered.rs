//! Prepares the metadata with which a quorum restarts after a majority of its voters was lost (ADR 28).
//!
//! The lost voters may have had newer metadata than the copy that was saved, so they may have given out epochs and producer ids
//! that the copy does not know. These must never be given out again, so every counter is raised by a wide margin. Otherwise two
//! leaders could share an epoch, and a new producer's records could be dropped as duplicates.

use ottla_protocol::messages::ProducerIdsRecord;

use crate::controller::EPOCHS_SKIPPED;
use crate::image::{NO_LEADER, RECOVERED};
use crate::record::MetadataRecord;

/// Far more producer ids than the lost voters can have allocated.
const PRODUCER_IDS_SKIPPED: i64 = 1_000_000_000;

/// The records, with every counter above the values that lost voters may have given out. Those voters may also have changed any
/// ISR, so no replica is assumed to have all committed records, and the replica with the most data leads (ADR 27).
pub fn raised(records: &[MetadataRecord]) -> Vec<MetadataRecord> {
    let mut next_producer_id = PRODUCER_IDS_SKIPPED;
    let mut records = records.to_vec();
    records.retain_mut(|record| match record {
        MetadataRecord::Partition(partition) => {
            partition.leader_epoch = partition.leader_epoch.saturating_add(EPOCHS_SKIPPED);
            partition.partition_epoch = partition.partition_epoch.saturating_add(EPOCHS_SKIPPED);
            if partition.replicas.len() > 1 {
                (partition.leader, partition.leader_recovery_state) = (NO_LEADER, RECOVERED);
                (partition.isr, partition.eligible_leader_replicas) = (Vec::new(), None);
            }
            true
        }
        MetadataRecord::ProducerIds(ids) => {
            next_producer_id = ids.next_producer_id.saturating_add(PRODUCER_IDS_SKIPPED);
            false
        }
        _ => true,
    });
    let ids = ProducerIdsRecord {
        broker_id: -1,
        broker_epoch: -1,
        next_producer_id,
        ..Default::default()
    };
    records.push(ids.into());
    records
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::PartitionRecord;

    use super::*;

    #[test]
    fn counters_rise_and_only_a_single_replica_stays_leader() {
        let ids = |next_producer_id| ProducerIdsRecord {
            broker_id: -1,
            broker_epoch: -1,
            next_producer_id,
            ..Default::default()
        };
        let partition = |replicas: &[i32], isr: &[i32], leader, epoch| PartitionRecord {
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            leader,
            leader_epoch: epoch,
            partition_epoch: epoch,
            ..Default::default()
        };
        let saved = [
            ids(5).into(),
            partition(&[1], &[1], 1, 7).into(),
            partition(&[1, 2], &[1], 1, 7).into(),
        ];
        let expected: [MetadataRecord; 3] = [
            partition(&[1], &[1], 1, 1007).into(),
            partition(&[1, 2], &[], NO_LEADER, 1007).into(),
            ids(1_000_000_005).into(),
        ];
        assert_eq!(raised(&saved), expected);
        assert_eq!(raised(&[]), [MetadataRecord::from(ids(PRODUCER_IDS_SKIPPED))]);
    }
}
