//! Handles a broker that registers with logs whose leader epoch is higher than the one in the metadata (ADR 28).
//!
//! Only a controller creates leader epochs, so the metadata must have been rolled back, for example by a restore from a backup. Its
//! ISRs are then out of date too. The controller trusts the log, and raises the partition's leader epoch above the log's.

use ottla_protocol::messages::BrokerRegistrationRequest;
use ottla_protocol::private_fields::LaterLog;
use ottla_protocol::{RawTaggedField, Uuid};

use super::updates::UpdateProgress;
use crate::image::{MetadataImage, NO_LEADER, PartitionId, PartitionRegistration, RECOVERED};
use crate::record::MetadataRecord;
use crate::snapshot;

/// The leader epoch is raised by this much above the log's last epoch, because clients and other replicas may know later epochs in
/// which no record was written. The margin is far more than the number of elections that happen without a write.
pub const EPOCHS_SKIPPED: i32 = 1000;

/// Builds the tagged field with which a registering broker lists its logs whose leader epoch is higher than in `image`, or whose
/// partition `image` lacks. `logs` has the last leader epoch of each log. The broker's image may be outdated, so the controller
/// compares the epochs again.
pub fn report_later_logs(
    image: &MetadataImage,
    logs: impl Iterator<Item = (PartitionId, i32)>,
) -> Option<RawTaggedField> {
    let mut later = Vec::new();
    for (PartitionId { topic_id, partition }, leader_epoch) in logs {
        let known = image.topics.partition(topic_id, partition);
        if leader_epoch > known.map_or(0, |known| known.leader_epoch) {
            later.push(LaterLog { topic_id, partition, leader_epoch });
        }
    }
    (!later.is_empty()).then(|| LaterLog::field(&later))
}

/// The logs that a registration reports, in order, each partition once.
pub(super) fn reported(request: &BrokerRegistrationRequest) -> Vec<(PartitionId, i32)> {
    let later = LaterLog::among(&request.unknown_tagged_fields).unwrap_or_default();
    let entry = |LaterLog { topic_id, partition, leader_epoch }| {
        (PartitionId { topic_id, partition }, leader_epoch)
    };
    let mut logs: Vec<_> = later.into_iter().map(entry).collect();
    logs.sort_unstable();
    logs.dedup_by_key(|(id, _)| *id);
    logs
}

/// Adds a record for each partition whose log on `broker` has a higher leader epoch than the metadata. `records` has the broker's
/// registration, and grows to `records_max` at most.
pub(super) fn raise_epochs(
    image: &MetadataImage,
    broker: i32,
    logs: &[(PartitionId, i32)],
    records: &mut Vec<MetadataRecord>,
    records_max: usize,
) -> UpdateProgress {
    // Compare with the metadata from before this registration. The registration may itself start a new leader epoch with the same
    // number as the log's, which would hide the rollback.
    let is_later = |(id, epoch): &&(PartitionId, i32)| {
        let known = image.topics.partition(id.topic_id, id.partition);
        // The raised epoch must leave room for further elections.
        known.is_some_and(|known| known.leader_epoch < *epoch)
            && epoch.checked_add(EPOCHS_SKIPPED * EPOCHS_SKIPPED).is_some()
    };
    let mut later = logs.iter().filter(is_later).peekable();
    if later.peek().is_none() {
        return UpdateProgress::Complete;
    }
    let mut after = image.clone();
    for record in records.iter() {
        let applied = after.apply(record);
        debug_assert_eq!(applied, Ok(()), "the records of this decision can be applied");
    }
    for (id, epoch) in later {
        let Some(known) = after.topics.partition(id.topic_id, id.partition) else { continue };
        if records.len() >= records_max {
            return UpdateProgress::More;
        }
        let partition = raised(&after, known, broker, *epoch);
        records.push(snapshot::partition(&after, *id, &partition).into());
    }
    UpdateProgress::Complete
}

/// The partition with a leader epoch above `epoch`. The broker's replica has all records that were committed before `epoch`, and no
/// other replica is known to have them. So it becomes the only member of the ISR, and leads once the broker is unfenced.
fn raised(
    image: &MetadataImage,
    known: &PartitionRegistration,
    broker: i32,
    epoch: i32,
) -> PartitionRegistration {
    let mut next = known.clone();
    next.leader_epoch = epoch + EPOCHS_SKIPPED;
    next.partition_epoch = known.partition_epoch.saturating_add(1);
    let Some(at) = known.replicas.iter().position(|id| *id == broker) else { return next };
    (next.leader, next.leader_recovery_state) = (NO_LEADER, RECOVERED);
    next.isr = [broker][..].into();
    (next.eligible_leader_replicas, next.last_known_elr) = Default::default();
    // The metadata may name a disk that has since been replaced. The broker reports the replica's real directory later.
    if let (Some(directory), Some(broker)) =
        (next.directories.get_mut(at), image.brokers.get(broker))
        && !broker.has_online_dir(*directory)
    {
        *directory = Uuid::ZERO;
    }
    next
}
