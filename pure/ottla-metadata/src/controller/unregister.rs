//! UnregisterBroker: removes a broker that will not return, the last step of a decommission (KIP-500). Also
//! RegisterController and UnregisterController.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::register_controller_record::{ControllerEndpoint, ControllerFeature};
use ottla_protocol::messages::{
    ControllerRegistrationRequest, RegisterControllerRecord, UnregisterBrokerRecord,
    UnregisterControllerRecord,
};

use super::updates::{self, BrokerTransition, UpdateProgress};
use super::{ControllerDecision, ControllerReply, ControllerSoftState, RECORDS_MAX};
use crate::image::MetadataImage;

/// Removes the broker from all ISRs and then from the cluster. It stays in the replica lists, which only a reassignment changes. It
/// also stays the last member of an ISR, or an eligible leader replica, so that its records are not discarded without an unclean
/// election.
pub(super) fn broker(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    id: i32,
) -> ControllerDecision {
    let Some(broker) = image.brokers.get(id) else {
        let message = format!("Broker ID {id} is not currently registered");
        return ControllerDecision::refuse(ErrorCode::BrokerIdNotRegistered, message);
    };
    let mut records = Vec::new();
    let mut leave = |ids: &mut dyn Iterator<Item = _>| {
        let transition = BrokerTransition::leaves(id);
        updates::change_partitions_within(
            image,
            soft,
            transition,
            ids,
            &mut records,
            RECORDS_MAX - 1,
        )
    };
    let progress = leave(&mut image.topics.in_sync_of(id));
    let progress = progress.and(leave(&mut image.topics.eligible_of(id)));
    if progress == UpdateProgress::More {
        let message = "Some partitions of this broker still need another leader or ISR. Try again.";
        let refusal = super::Refusal::new(ErrorCode::RequestTimedOut, message);
        return ControllerDecision { records, reply: ControllerReply::Refused(refusal) };
    }
    let broker_id = id;
    let broker_epoch = broker.epoch;
    let gone = UnregisterBrokerRecord { broker_id, broker_epoch, ..Default::default() };
    records.push(gone.into());
    soft.logs.forget(id);
    ControllerDecision { records, reply: ControllerReply::Done }
}

pub(super) fn register_controller(
    image: &MetadataImage,
    request: ControllerRegistrationRequest,
) -> ControllerDecision {
    if !image.features.has_controller_registration() {
        let message = "The current MetadataVersion is too old to support controller registrations.";
        return ControllerDecision::refuse(ErrorCode::UnsupportedVersion, message);
    }
    let end_points = request.listeners.into_iter().map(|listener| ControllerEndpoint {
        name: listener.name,
        host: listener.host,
        port: listener.port,
        security_protocol: listener.security_protocol,
        ..Default::default()
    });
    let features = request.features.into_iter().map(|feature| ControllerFeature {
        name: feature.name,
        min_supported_version: feature.min_supported_version,
        max_supported_version: feature.max_supported_version,
        ..Default::default()
    });
    let record = RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: request.incarnation_id,
        zk_migration_ready: false,
        end_points: end_points.collect(),
        features: features.collect(),
        ..Default::default()
    };
    ControllerDecision { records: vec![record.into()], reply: ControllerReply::Done }
}

/// Unregisters a controller that has left the quorum for good.
pub(super) fn controller(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    id: i32,
) -> ControllerDecision {
    if id == soft.node_id {
        let message = "Controller cannot unregister itself while it is active.";
        return ControllerDecision::refuse(ErrorCode::InvalidRequest, message);
    }
    if !image.features.has_controller_unregistration() {
        let message =
            "The current MetadataVersion is too old to support controller unregistration.";
        return ControllerDecision::refuse(ErrorCode::UnsupportedVersion, message);
    }
    if image.controllers.get(id).is_none() {
        let message = format!("Controller ID {id} is not currently registered.");
        return ControllerDecision::refuse(ErrorCode::ControllerIdNotRegistered, message);
    }
    let record = UnregisterControllerRecord { controller_id: id, ..Default::default() };
    ControllerDecision { records: vec![record.into()], reply: ControllerReply::Done }
}
