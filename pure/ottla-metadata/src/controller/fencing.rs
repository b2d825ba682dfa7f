//! Fences and unfences brokers. A fenced broker leads no partition and is in no ISR. Also handles a controlled shutdown and lost
//! log directories.

use ottla_protocol::Uuid;
use ottla_protocol::messages::BrokerRegistrationChangeRecord;

use super::updates::{self, BrokerTransition, UpdateProgress};
use super::{ControllerSoftState, RECORDS_MAX};
use crate::image::{BrokerRegistration, MetadataImage, PartitionId};
use crate::record::MetadataRecord;

/// Values of the fields in a BrokerRegistrationChangeRecord.
const FENCE: i8 = 1;
const UNFENCE: i8 = -1;
const IN_CONTROLLED_SHUTDOWN: i8 = 1;

pub(super) fn fence_record(broker: &BrokerRegistration) -> BrokerRegistrationChangeRecord {
    change(broker.id, broker.epoch, |record| record.fenced = FENCE)
}

pub(super) fn unfence_record(id: i32, epoch: i64) -> BrokerRegistrationChangeRecord {
    change(id, epoch, |record| record.fenced = UNFENCE)
}

/// A record that changes one field of the registration.
pub(super) fn change(
    broker_id: i32,
    broker_epoch: i64,
    set: impl FnOnce(&mut BrokerRegistrationChangeRecord),
) -> BrokerRegistrationChangeRecord {
    let mut record =
        BrokerRegistrationChangeRecord { broker_id, broker_epoch, ..Default::default() };
    set(&mut record);
    record
}

/// Removes the broker from its ISRs and fences it. If the batch is too small for all partitions, the next
/// tick handles the rest.
pub(super) fn fence(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    broker: &BrokerRegistration,
    records: &mut Vec<MetadataRecord>,
) {
    leave(image, soft, broker.id, records);
    records.push(fence_record(broker).into());
}

/// Fences a broker that shuts down. The record marks the controlled shutdown even if the broker led no partition. If the broker
/// later registers and reports a crash, the controller can then tell that its disk was restored from a backup.
pub(super) fn fence_for_stop(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    broker: &BrokerRegistration,
    records: &mut Vec<MetadataRecord>,
) {
    leave(image, soft, broker.id, records);
    let mut record = fence_record(broker);
    if !broker.in_controlled_shutdown {
        record.in_controlled_shutdown = IN_CONTROLLED_SHUTDOWN;
    }
    records.push(record.into());
}

/// Unfences the broker and elects leaders for partitions without one.
pub(super) fn unfence(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    broker: &BrokerRegistration,
    records: &mut Vec<MetadataRecord>,
) {
    records.push(unfence_record(broker.id, broker.epoch).into());
    soft.unfinished.leaderless = true;
    let leaderless = image.topics.without_leader();
    let transition = BrokerTransition::comes(broker.id);
    let _progress = updates::change_partitions(image, soft, transition, leaderless, records);
}

/// Starts the controlled shutdown: other brokers take over the partitions that this one leads.
pub(super) fn begin_shutdown(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    broker: &BrokerRegistration,
    records: &mut Vec<MetadataRecord>,
) {
    if !broker.in_controlled_shutdown {
        let stopping = change(broker.id, broker.epoch, |record| {
            record.in_controlled_shutdown = IN_CONTROLLED_SHUTDOWN;
        });
        records.push(stopping.into());
    }
    leave(image, soft, broker.id, records);
}

/// Removes the broker from its ISRs, as far as the batch has space. Later ticks handle the rest.
fn leave(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    id: i32,
    records: &mut Vec<MetadataRecord>,
) {
    soft.unfinished.note(id);
    let in_sync = image.topics.in_sync_of(id);
    let transition = BrokerTransition::leaves(id);
    // Leaves space for the record that fences the broker or starts its shutdown.
    let records_max = RECORDS_MAX - 1;
    let _progress =
        updates::change_partitions_within(image, soft, transition, in_sync, records, records_max);
}

/// Removes the replicas in a broker's failed log directories from their ISRs. The broker's registration keeps listing the
/// directories until all those replicas are removed, so that its next heartbeat continues the work if the batch was too small.
pub(super) fn lose_directories(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    broker: &BrokerRegistration,
    offline: &[Uuid],
    records: &mut Vec<MetadataRecord>,
) {
    let (lost, left): (Vec<Uuid>, Vec<Uuid>) =
        broker.log_dirs.iter().partition(|dir| offline.contains(dir));
    if lost.is_empty() {
        return;
    }
    let is_lost = |id: &PartitionId| {
        let partition = updates::find(image, *id).map(|(_, partition)| partition);
        let directory = partition.and_then(|partition| partition.directory(broker.id));
        directory.is_some_and(|directory| lost.contains(&directory))
    };
    let in_sync = image.topics.in_sync_of(broker.id).filter(is_lost);
    let transition = BrokerTransition::leaves(broker.id);
    let records_max = RECORDS_MAX - 1;
    let progress =
        updates::change_partitions_within(image, soft, transition, in_sync, records, records_max);
    // An empty list would mean "no change". A broker without any directory stops by itself.
    if progress == UpdateProgress::Complete && !left.is_empty() {
        records.push(change(broker.id, broker.epoch, |record| record.log_dirs = left).into());
    }
}
