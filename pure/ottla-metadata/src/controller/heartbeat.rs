//! BrokerHeartbeat: a broker reports that it is alive, whether it wants to be fenced or to stop, its failed directories, and the
//! log end offsets of its partitions that have no leader. The response tells it whether it is fenced and may shut down.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use super::refusal::Refusal;
use super::{ControllerDecision, ControllerReply, ControllerSoftState, fencing};
use crate::image::{BrokerRegistration, MetadataImage};
use crate::record::MetadataRecord;

/// State of a broker, as in Kafka's `BrokerControlState`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BrokerPhase {
    Fenced,
    Unfenced,
    ControlledShutdown,
    /// The broker is fenced and may stop at once.
    ShutdownNow,
}

/// Facts that determine the next state.
#[derive(Debug, Clone, Copy)]
pub(super) struct HeartbeatFacts {
    pub(super) wants_fence: bool,
    pub(super) wants_shutdown: bool,
    /// The broker has applied its own registration and is not shutting down.
    pub(super) may_serve: bool,
    pub(super) is_leader: bool,
    /// Every active broker has applied the changes that the shutdown caused.
    pub(super) is_shutdown_known: bool,
}

impl BrokerPhase {
    fn of(broker: &BrokerRegistration, is_shutting_down: bool) -> Self {
        match (broker.fenced, is_shutting_down) {
            (true, _) => Self::Fenced,
            (false, true) => Self::ControlledShutdown,
            (false, false) => Self::Unfenced,
        }
    }

    /// The state transitions of Kafka's controller.
    pub(super) fn next(self, facts: HeartbeatFacts) -> Self {
        match self {
            Self::Fenced if facts.wants_shutdown => Self::ShutdownNow,
            Self::Fenced if !facts.wants_fence && facts.may_serve => Self::Unfenced,
            Self::Fenced => Self::Fenced,
            Self::Unfenced if facts.wants_fence && facts.wants_shutdown => Self::ShutdownNow,
            Self::Unfenced if facts.wants_fence => Self::Fenced,
            Self::Unfenced if facts.wants_shutdown && facts.is_leader => Self::ControlledShutdown,
            Self::Unfenced if facts.wants_shutdown => Self::ShutdownNow,
            Self::Unfenced => Self::Unfenced,
            Self::ControlledShutdown if facts.is_leader || !facts.is_shutdown_known => {
                Self::ControlledShutdown
            }
            Self::ControlledShutdown | Self::ShutdownNow => Self::ShutdownNow,
        }
    }

    fn is_fenced(self) -> bool {
        matches!(self, Self::Fenced | Self::ShutdownNow)
    }
}

pub(super) fn heartbeat(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    now_ms: i64,
    request: &BrokerHeartbeatRequest,
) -> ControllerDecision {
    let broker = match registered(image, request.broker_id, request.broker_epoch) {
        Ok(broker) => broker,
        Err(refusal) => return ControllerDecision::answer(ControllerReply::Refused(refusal)),
    };
    let id = broker.id;
    let time_limit_ms = soft.session_timeout_ms();
    soft.slow.note(&image.brokers, request);
    soft.unfinished.leaderless |= soft.logs.note(image, request, now_ms, time_limit_ms);
    let offset = request.current_metadata_offset;
    let shutdown_offset = soft.sessions.shutdown_offset(id);
    let knows_registration = offset >= broker.epoch;
    let state = BrokerPhase::of(broker, shutdown_offset.is_some());
    let mut records = directories(image, soft, broker, request);
    // If log directories were lost, this heartbeat only handles them, and the broker's state does not change.
    let next = if records.is_empty() {
        let lowest = soft.sessions.lowest_active_offset(&image.brokers);
        state.next(HeartbeatFacts {
            wants_fence: request.want_fence,
            wants_shutdown: request.want_shut_down,
            may_serve: knows_registration && !broker.in_controlled_shutdown,
            is_leader: image.topics.led_count(id) > 0,
            is_shutdown_known: shutdown_offset.is_none_or(|offset| offset <= lowest),
        })
    } else {
        state
    };
    if next != state {
        change(image, soft, broker, next, &mut records);
    }
    soft.sessions.touch(id, now_ms, offset, next.is_fenced());
    if next == BrokerPhase::ShutdownNow {
        soft.sessions.end(id);
    }
    if next == BrokerPhase::ControlledShutdown {
        // The other brokers must apply the records of this decision before the broker may stop.
        soft.sessions.begin_shutdown(id, image.next_offset + records.len() as i64 - 1);
    }
    let response = BrokerHeartbeatResponse {
        is_caught_up: knows_registration && soft.sessions.knows_fence(id, offset),
        is_fenced: next.is_fenced(),
        should_shut_down: next == BrokerPhase::ShutdownNow,
        ..Default::default()
    };
    ControllerDecision { records, reply: ControllerReply::BrokerHeartbeat(response) }
}

/// Fences a broker whose process is gone, see [`super::ControllerCommand::BrokerLost`]. Ignored if the
/// broker has a new epoch or runs in this process.
pub(super) fn lost(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    id: i32,
    epoch: i64,
) -> ControllerDecision {
    let mut records = Vec::new();
    if let Ok(broker) = registered(image, id, epoch)
        && !broker.fenced
        && !soft.sessions.is_own(id)
    {
        soft.sessions.end(id);
        fencing::fence(image, soft, broker, &mut records);
    }
    ControllerDecision { records, reply: ControllerReply::Done }
}

fn change(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    broker: &BrokerRegistration,
    next: BrokerPhase,
    records: &mut Vec<MetadataRecord>,
) {
    match next {
        // The broker is fenced already.
        BrokerPhase::ShutdownNow if broker.fenced => {}
        BrokerPhase::ShutdownNow => fencing::fence_for_stop(image, soft, broker, records),
        BrokerPhase::Fenced => fencing::fence(image, soft, broker, records),
        BrokerPhase::Unfenced => fencing::unfence(image, soft, broker, records),
        BrokerPhase::ControlledShutdown => fencing::begin_shutdown(image, soft, broker, records),
    }
}

/// Changes of the broker's log directories.
fn directories(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    broker: &BrokerRegistration,
    request: &BrokerHeartbeatRequest,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    if image.features.has_directories() {
        fencing::lose_directories(image, soft, broker, &request.offline_log_dirs, &mut records);
    }
    if let Some(cordoned) = &request.cordoned_log_dirs
        && image.features.has_cordoned_directories()
        && *cordoned != broker.cordoned_log_dirs
    {
        let change = fencing::change(broker.id, broker.epoch, |record| {
            record.cordoned_log_dirs = Some(cordoned.clone());
        });
        records.push(change.into());
    }
    records
}

/// The broker's registration, or an error if the epoch is not its current one.
pub(super) fn registered(
    image: &MetadataImage,
    id: i32,
    epoch: i64,
) -> Result<&BrokerRegistration, Refusal> {
    let stale = |message| Err(Refusal::new(ErrorCode::StaleBrokerEpoch, message));
    match image.brokers.get(id) {
        None => stale(format!("No broker registration found for broker id {id}")),
        Some(broker) if broker.epoch != epoch => {
            let expected = broker.epoch;
            stale(format!("Expected broker epoch {expected}, but got broker epoch {epoch}"))
        }
        Some(broker) => Ok(broker),
    }
}
