//! The checks of one partition before its records are read: ACLs, leader epoch, role, divergence and offset range. A follower's
//! fetch offset is also passed to the leader here.
//!
//! A *gap* is a range of offsets in a log whose segment files are missing.

use std::sync::Arc;

use ottla_env::Env;
use ottla_plant::{Plant, planted};
use ottla_protocol::{ErrorCode, Str};
use ottla_replica::leader::FollowerFetch;
use ottla_replica_manager::{FetchIsolation, HostedPartition};

use super::params::{FetchParams, FetchingClient};
use super::{FileOf, throttle};
use crate::api::fetch_response::{DivergingEpoch, FetchedPartition};
use crate::api::named_topic::NamedTopic;
use crate::fetch_session::{CachedPartition, CachedPartitionKey, IdleMark};
use crate::log::{LogGap, Offsets, ReadView};
use crate::node::Node;

/// The result of the checks.
pub(super) enum CheckedPartition<E: Env> {
    Visible(Visible<E>),
    /// The client has all records.
    Idle(IdleMark),
    /// The client gets no records, because its log diverges, it shall read from another replica, or it is throttled.
    Withheld,
}

/// A partition with records that the client may read.
pub(super) struct Visible<E: Env> {
    pub(super) partition: Arc<HostedPartition<E>>,
    /// The state of the log before the request was checked against it.
    pub(super) view: ReadView,
    /// End of the records that the client may read.
    pub(super) upper: i64,
}

/// Checks a request for one partition, and puts everything but records into `fetched`.
pub(super) fn check_partition<E: Env>(
    node: &Node<E>,
    params: &FetchParams,
    key: &CachedPartitionKey,
    cached: &CachedPartition,
    fetched: &mut FetchedPartition<FileOf<E>>,
) -> Result<CheckedPartition<E>, ErrorCode> {
    check_access(params, key)?;
    let partition = NamedTopic::from(key).partition(node, key.partition)?;
    let changes = partition.watchers().changes();
    // In Fetch every negative epoch stands for no epoch. Other APIs accept only -1.
    partition.check_leader_epoch(cached.current_leader_epoch.max(-1))?;
    check_role(node, params, &partition, cached, fetched)?;
    let view = partition.log.begin_read();
    let mut offsets = view.offsets;
    if params.is_repair {
        // A repair compares only the records on the replicas' disks, so hide the tier.
        offsets.log_start_offset = offsets.local_log_start_offset.get();
    }
    note_offsets(fetched, offsets);
    if params.reads_committed {
        fetched.aborted = Some(Vec::new());
    }
    fetched.diverging = divergence(&partition, cached, &offsets)?;
    if fetched.diverging.is_some() {
        return Ok(CheckedPartition::Withheld);
    }
    let is_outside = cached.fetch_offset < offsets.local_log_start_offset.get()
        || cached.fetch_offset > offsets.log_end;
    if is_outside && let Some(error) = outside_log(&partition, params, cached, &offsets) {
        return Err(error);
    }
    if let FetchingClient::Consumer { rack: Some(rack), .. } = &params.client
        && let Some(nearer) = nearer_replica(node, &partition, rack, cached.fetch_offset)
    {
        fetched.preferred_replica = nearer;
        return Ok(CheckedPartition::Withheld);
    }
    if let FetchingClient::Follower { id, broker_epoch } = params.client {
        partition.fetched(FollowerFetch {
            replica: id,
            broker_epoch,
            is_eligible: state_of(node, id, broker_epoch) == FollowerState::Active,
            offset: cached.fetch_offset,
            log_start: cached.log_start_offset,
            gaps: cached.gaps,
            deleted_to: LogGap::deleted_to(&fetched.gaps, offsets.log_start_offset),
            log_end: offsets.log_end,
        });
        // This fetch may have moved the high watermark.
        offsets = partition.log.offsets();
        note_offsets(fetched, offsets);
        fetched.throttled_for = throttle::wait_ms(node, &partition, id);
        if fetched.throttled_for.is_some() {
            return Ok(CheckedPartition::Withheld);
        }
    }
    let upper = params.visible_end(&offsets);
    Ok(match cached.fetch_offset < upper {
        true => CheckedPartition::Visible(Visible { partition, view, upper }),
        false => {
            CheckedPartition::Idle(IdleMark { watchers: Arc::clone(partition.watchers()), changes })
        }
    })
}

/// Checks that this replica may serve the client. If the client is another replica, adds this log's gaps to the response.
fn check_role<E: Env>(
    node: &Node<E>,
    params: &FetchParams,
    partition: &HostedPartition<E>,
    cached: &CachedPartition,
    fetched: &mut FetchedPartition<FileOf<E>>,
) -> Result<(), ErrorCode> {
    match params.client {
        FetchingClient::Follower { id, broker_epoch } => {
            partition.check_follower(id, broker_epoch, cached.current_leader_epoch >= 0)?;
            // The broker has restarted since, perhaps with an empty disk, and may lack records it had then.
            if state_of(node, id, broker_epoch) == FollowerState::Restarted {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            (fetched.gaps, fetched.purged_end) = (partition.log.gaps(), partition.log.purged_end());
        }
        FetchingClient::Consumer { .. } if params.is_repair => {
            partition.check_replica()?;
            (fetched.gaps, fetched.purged_end) = (partition.log.gaps(), partition.log.purged_end());
        }
        FetchingClient::Consumer { may_read_followers: true, .. } => {
            partition.check_serves(cached.fetch_offset)?;
        }
        FetchingClient::Consumer { may_read_followers: false, .. } => partition.check_leader()?,
    }
    Ok(())
}

/// The error for an offset outside the local log. `None` if the client is a consumer and the offset is in the tier.
fn outside_log<E: Env>(
    partition: &HostedPartition<E>,
    params: &FetchParams,
    cached: &CachedPartition,
    offsets: &Offsets,
) -> Option<ErrorCode> {
    if !(offsets.log_start_offset..offsets.local_log_start_offset.get())
        .contains(&cached.fetch_offset)
    {
        return Some(out_of_range(partition, params, cached));
    }
    (params.isolation() == FetchIsolation::LogEnd).then_some(ErrorCode::OffsetMovedToTieredStorage)
}

/// The error for an offset outside this log. A consumer that sends neither a rack nor a leader epoch believes that this node is the
/// leader. After OFFSET_OUT_OF_RANGE it would reset its position, although a follower may merely lag. So a follower answers it with
/// NOT_LEADER_OR_FOLLOWER.
fn out_of_range<E: Env>(
    partition: &HostedPartition<E>,
    params: &FetchParams,
    cached: &CachedPartition,
) -> ErrorCode {
    let wants_leader = matches!(params.client, FetchingClient::Consumer { rack: None, .. })
        && cached.current_leader_epoch < 0;
    match wants_leader && !partition.is_leader() {
        true => ErrorCode::NotLeaderOrFollower,
        false => ErrorCode::OffsetOutOfRange,
    }
}

/// Compares the client's log with this one, if the client sent the epoch of its last record (KIP-595). If they diverge,
/// returns the end of the last epoch that both have.
fn divergence<E: Env>(
    partition: &HostedPartition<E>,
    cached: &CachedPartition,
    offsets: &Offsets,
) -> Result<Option<DivergingEpoch>, ErrorCode> {
    if cached.last_fetched_epoch < 0 {
        return Ok(None);
    }
    let (epoch, end_offset) = partition.end_of_epoch(cached.last_fetched_epoch, offsets)?;
    if epoch < 0 || end_offset < 0 {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let diverges = epoch < cached.last_fetched_epoch || end_offset < cached.fetch_offset;
    Ok(diverges.then_some(DivergingEpoch { epoch, end_offset }))
}

/// A follower in the consumer's rack that has the record at `offset`, if this node leads and is in another rack
/// (KIP-392). If there are several, the one with the highest log end offset.
fn nearer_replica<E: Env>(
    node: &Node<E>,
    partition: &HostedPartition<E>,
    rack: &Str,
    offset: i64,
) -> Option<i32> {
    let image = node.metadata.image();
    let in_rack = |id: i32| {
        let broker = image.brokers.get(id).filter(|broker| broker.is_active());
        broker.is_some_and(|broker| broker.rack.as_ref() == Some(rack))
    };
    if in_rack(node.identity.node_id) {
        return None;
    }
    partition.with_leader(|leader| {
        let followers = leader.followers().filter(|id| in_rack(*id) && leader.serves(*id, offset));
        followers.max_by_key(|id| leader.position_of(*id))
    })?
}

/// Checked for each response, because a fetch session outlives changes of the ACLs.
pub(super) fn check_access(
    params: &FetchParams,
    key: &CachedPartitionKey,
) -> Result<(), ErrorCode> {
    let Some(access) = &params.access else { return Ok(()) };
    match params.client {
        FetchingClient::Follower { .. } => access.check_cluster(),
        FetchingClient::Consumer { .. } if params.is_repair && access.check_cluster().is_ok() => {
            Ok(())
        }
        FetchingClient::Consumer { .. } => access.check_topic(key.into()),
    }
}

/// A follower's registration, compared with the broker epoch in its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FollowerState {
    /// It may join the ISR (KIP-841, KIP-903).
    Active,
    /// It is fenced, shuts down, or its registration has not reached this node.
    Inactive,
    /// It has registered with a higher epoch since: the request is from before its restart.
    Restarted,
}

fn state_of<E: Env>(node: &Node<E>, id: i32, broker_epoch: i64) -> FollowerState {
    if planted(Plant::StrangerFollows) {
        return FollowerState::Active;
    }
    let image = node.metadata.image();
    let Some(broker) = image.brokers.get(id) else { return FollowerState::Inactive };
    match broker_epoch {
        // Requests before v15 have no broker epoch.
        ..0 if broker.is_active() => FollowerState::Active,
        epoch if epoch == broker.epoch && broker.is_active() => FollowerState::Active,
        0.. if broker_epoch < broker.epoch => FollowerState::Restarted,
        _ => FollowerState::Inactive,
    }
}

fn note_offsets<F>(fetched: &mut FetchedPartition<F>, offsets: Offsets) {
    fetched.high_watermark = offsets.high_watermark;
    fetched.last_stable_offset = offsets.last_stable;
    fetched.log_start_offset = offsets.log_start_offset;
}
