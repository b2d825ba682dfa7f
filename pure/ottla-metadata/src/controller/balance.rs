//! Begins and cancels the balancer's reassignments. The balancer plans outside the controller, from a metadata image that may be
//! outdated, so each change names the partition epoch that it was planned from.

use std::collections::BTreeSet;

use ottla_config::BalanceMode;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_partition_reassignments_request::ReassignablePartition;

use super::refusal::Refusal;
use super::{
    ControllerDecision, ControllerReply, ControllerSoftState, RECORDS_MAX, reassign, updates,
};
use crate::image::{MetadataImage, PartitionId};
use crate::record::MetadataRecord;

/// A change of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BalancerChange {
    pub id: PartitionId,
    pub partition_epoch: i32,
    /// The new replicas, as many as the partition has now. `None` cancels the partition's reassignment.
    pub replicas: Option<Vec<i32>>,
}

pub(super) fn change(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    changes: Vec<BalancerChange>,
) -> ControllerDecision {
    let mut records = Vec::new();
    let mut changed = BTreeSet::new();
    let outcomes = changes.into_iter().map(|BalancerChange { id, partition_epoch, replicas }| {
        if soft.config.ottla.balance != BalanceMode::On {
            return Err(Refusal::new(ErrorCode::PolicyViolation, "The balancer is not on."));
        }
        let found =
            updates::find(image, id).filter(|(_, now)| now.partition_epoch == partition_epoch);
        let Some((topic, _)) = found.filter(|_| records.len() < RECORDS_MAX && changed.insert(id))
        else {
            let message = "The partition has changed since the plan.";
            return Err(Refusal::new(ErrorCode::InvalidUpdateVersion, message));
        };
        let wanted =
            ReassignablePartition { partition_index: id.partition, replicas, ..Default::default() };
        let record = reassign::alter_one(image, soft, &topic.name, &wanted, false)?;
        records.extend(record.map(MetadataRecord::from));
        Ok(())
    });
    let reply = ControllerReply::Balanced(outcomes.collect());
    ControllerDecision { records, reply }
}
