//! Starts a new leader epoch for each partition that a restarted broker still leads. The broker may have lost records in the
//! restart, and its new records must not get the same offsets in the same epoch. See
//! [`super::ControllerCommand::RenewLeaderEpochs`].

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::PartitionChangeRecord;

use super::{ControllerDecision, ControllerReply, ControllerSoftState, RECORDS_MAX, updates};
use crate::image::{MetadataImage, PartitionId};
use crate::record::MetadataRecord;

pub(super) fn renew_leader_epochs(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    broker_id: i32,
) -> ControllerDecision {
    let Some(broker) = image.brokers.get(broker_id) else {
        let message = format!("Broker {broker_id} is not registered.");
        return ControllerDecision::refuse(ErrorCode::BrokerIdNotRegistered, message);
    };
    // Go through the partitions only once for each broker epoch. If the last command did not reach them all, continue where it
    // stopped.
    let from = match soft.renewal {
        Some((epoch, position)) if epoch == broker.epoch => position,
        _ => 0,
    };
    let led = image.topics.led_by(broker_id).skip(from);
    let led: Vec<PartitionId> = led.take(RECORDS_MAX).collect();
    let done = from + led.len();
    // Skip a partition whose epochs are about to overflow: its last epoch is reserved for having no leader.
    let has_epochs =
        |id: &PartitionId| updates::find(image, *id).is_some_and(|(_, is)| is.changes_left() > 1);
    let renewed = led.into_iter().filter(has_epochs).map(|id| name_leader(id, broker_id)).collect();
    soft.renewal = Some((broker.epoch, done));
    let rest = image.topics.led_count(broker_id).saturating_sub(done);
    ControllerDecision { records: renewed, reply: ControllerReply::Remaining(rest) }
}

/// A change that names a leader starts a new leader epoch, even if the leader stays the same.
fn name_leader(id: PartitionId, leader: i32) -> MetadataRecord {
    let topic_id = id.topic_id;
    let partition_id = id.partition;
    PartitionChangeRecord { partition_id, topic_id, leader, ..Default::default() }.into()
}
