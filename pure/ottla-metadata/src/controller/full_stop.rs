//! Keeps enough replicas electable when a whole cluster stops, and while it starts again.
//!
//! A broker that stops leaves its ISRs. With `min.insync.replicas=1` the last broker then commits alone, so no other replica is
//! known to have all committed records. Two of three nodes could form a quorum after the stop, but could not elect a leader.
//!
//! So a voter stays in the ISR if its departure would leave less than a majority of the replicas in the ISR, and would not make it
//! an eligible leader replica. This applies in two situations: when the voter's stop leaves the quorum without a majority, and when
//! this controller has heard from no other ISR member, so that possibly none of them is running. A larger ISR is always safe,
//! because the leader commits nothing without all of its members. The price is that acks=all waits on the last node until a second
//! one is back.

use super::ControllerSoftState;
use super::leaders::TopicRules;
use crate::image::{BrokerRegistration, MetadataImage, PartitionRegistration};

const VOTERS_MIN: usize = 3;

/// Decides in which ISRs a broker stays although it is stopping, stopped or restarting.
pub(super) struct IsrRetention<'a> {
    image: &'a MetadataImage,
    soft: &'a ControllerSoftState,
    broker: i32,
    ends_quorum: bool,
}

impl<'a> IsrRetention<'a> {
    /// Returns `None` unless the broker is one of three or more voters. A smaller quorum loses its majority whenever a voter
    /// restarts, and such a restart must not block producers.
    pub(super) fn of(
        image: &'a MetadataImage,
        soft: &'a ControllerSoftState,
        broker: i32,
    ) -> Option<Self> {
        let ends_quorum = lacks_majority(image, soft, Some(broker));
        let applies = soft.voters.len() >= VOTERS_MIN && soft.voters.contains(&broker);
        applies.then_some(IsrRetention { image, soft, broker, ends_quorum })
    }

    /// Whether the broker stays in the partition's ISR.
    pub(super) fn keeps(&self, partition: &PartitionRegistration, rules: TopicRules) -> bool {
        let mut others = partition.isr.iter().copied().filter(|id| *id != self.broker);
        let remaining = others.clone().count();
        let stays_eligible = rules.eligible_leader_replicas && remaining < rules.min_isr;
        let is_minority = (1..=partition.replication_factor() / 2).contains(&remaining);
        let is_running = |id: i32| {
            self.image.brokers.get(id).is_some_and(|other| is_known_to_run(self.soft, other))
        };
        is_minority && !stays_eligible && (self.ends_quorum || !others.any(is_running))
    }
}

/// Whether an inactive broker may currently be kept in an ISR: the quorum lacks a majority, or this controller has not heard from
/// some active broker. The ISRs must then be checked again after each heartbeat.
pub(super) fn may_retain(image: &MetadataImage, soft: &ControllerSoftState) -> bool {
    let is_unheard =
        |broker: &BrokerRegistration| broker.is_active() && !is_known_to_run(soft, broker);
    soft.voters.len() >= VOTERS_MIN
        && (lacks_majority(image, soft, None) || image.brokers.iter().any(is_unheard))
}

fn is_known_to_run(soft: &ControllerSoftState, broker: &BrokerRegistration) -> bool {
    broker.is_active() && soft.logs.failed_dirs(broker).is_some()
}

/// Whether so many voters have stopped that the others are no majority.
fn lacks_majority(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    stopping: Option<i32>,
) -> bool {
    let has_stopped = |id: &&i32| {
        let broker = image.brokers.get(**id);
        stopping == Some(**id) || broker.is_some_and(|broker| broker.in_controlled_shutdown)
    };
    let stopped = soft.voters.iter().filter(has_stopped).count();
    2 * stopped >= soft.voters.len()
}
