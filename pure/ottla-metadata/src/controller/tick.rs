//! Handles expired timers. It fences brokers without heartbeats, finishes work that did not fit into a
//! batch, returns leadership to preferred replicas, elects leaders uncleanly where that is allowed, and
//! writes a no-op record into an idle log. A tick does only one of these, so that the next one sees its
//! result.

use ottla_config::BalanceMode;
use ottla_protocol::messages::NoOpRecord;

use super::leaders::{Leaders, RulesByTopic};
use super::partition_change::{ElectionKind, PartitionChange};
use super::updates::{self, BrokerTransition};
use super::{ControllerDecision, ControllerReply, ControllerSoftState, fencing, move_throttle};
use crate::image::{MetadataImage, PartitionId};
use crate::record::MetadataRecord;

/// The maximum number of elections in one tick, as in Kafka.
pub(super) const ELECTIONS_MAX: usize = 1_000;

/// The maximum time between two rounds of preferred leader elections while the balancer is on.
const BALANCED_PREFERRED_MS: i64 = 3_000;

/// Times at which periodic work was done last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Clocks {
    pub(super) preferred_ms: i64,
    pub(super) unclean_ms: i64,
    /// Time of the last written records.
    pub(super) written_ms: i64,
    /// The last time at which the replication throttle for reassignments was either in use or not set. A throttle that stays unused
    /// is removed some time after this.
    pub(super) throttle_used_ms: i64,
}

impl Clocks {
    pub(super) fn new(now_ms: i64) -> Clocks {
        Clocks {
            preferred_ms: now_ms,
            unclean_ms: now_ms,
            written_ms: now_ms,
            throttle_used_ms: now_ms,
        }
    }
}

/// Intervals of periodic work. `None` if there is nothing to do.
struct Intervals {
    preferred_ms: Option<i64>,
    unclean_ms: Option<i64>,
    idle_ms: Option<i64>,
    throttle_ms: Option<i64>,
}

impl Intervals {
    fn of(image: &MetadataImage, soft: &ControllerSoftState) -> Self {
        let config = &soft.config.replication;
        let mut preferred = config.leader_imbalance_check_interval_seconds.saturating_mul(1000);
        if soft.config.ottla.balance == BalanceMode::On {
            preferred = preferred.min(BALANCED_PREFERRED_MS);
        }
        let balances = config.auto_leader_rebalance_enable && image.topics.has_not_preferred();
        let has_leaderless = image.topics.without_leader().next().is_some();
        let idle = i64::from(soft.config.quorum.metadata_max_idle_interval_ms);
        // Write no-op records only if a broker on another node reads the metadata log.
        let has_readers = image.brokers.iter().any(|broker| broker.id != soft.node_id);
        Self {
            preferred_ms: balances.then_some(preferred),
            unclean_ms: has_leaderless.then_some(config.unclean_leader_election_interval_ms),
            idle_ms: (idle > 0 && has_readers).then_some(idle),
            throttle_ms: move_throttle::is_idle(image).then_some(move_throttle::IDLE_MAX_MS),
        }
    }
}

/// Time of the next tick. A time in the past means now.
pub(super) fn deadline_ms(image: &MetadataImage, soft: &ControllerSoftState) -> Option<i64> {
    if soft.unfinished.is_due() {
        return Some(0);
    }
    let Some(clocks) = soft.clocks else { return Some(0) };
    let intervals = Intervals::of(image, soft);
    let due = |since: i64, interval: Option<i64>| interval.map(|i| since.saturating_add(i));
    let deadlines = [
        soft.sessions.deadline_ms(&image.brokers, soft.session_timeout_ms()),
        soft.logs.deadline_ms(),
        due(clocks.preferred_ms, intervals.preferred_ms),
        due(clocks.unclean_ms, intervals.unclean_ms),
        due(clocks.written_ms, intervals.idle_ms),
        due(clocks.throttle_used_ms, intervals.throttle_ms),
    ];
    deadlines.into_iter().flatten().min()
}

pub(super) fn tick(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    now_ms: i64,
) -> ControllerDecision {
    let mut records = Vec::new();
    soft.unfinished.leaderless |= soft.logs.end_waits(now_ms);
    let steps = [
        fence_expired,
        remove_inactive,
        elect_missing_leaders,
        elect_preferred,
        elect_uncleanly,
        end_move_throttle,
        write_no_op,
    ];
    for step in steps {
        step(image, soft, now_ms, &mut records);
        if !records.is_empty() {
            break;
        }
    }
    ControllerDecision { records, reply: ControllerReply::Done }
}

/// Fences at most one broker whose session has expired. Heartbeats of other such brokers may still arrive before the next tick.
fn fence_expired(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    now_ms: i64,
    records: &mut Vec<MetadataRecord>,
) {
    let timeout_ms = soft.session_timeout_ms();
    let expired = soft.sessions.expired(&image.brokers, now_ms, timeout_ms);
    if let Some(broker) = expired.and_then(|id| image.brokers.get(id)) {
        fencing::fence(image, soft, broker, records);
    }
}

/// Removes inactive brokers from the ISRs that they are still in.
fn remove_inactive(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    _now_ms: i64,
    records: &mut Vec<MetadataRecord>,
) {
    while let Some(id) = soft.unfinished.inactive() {
        if image.brokers.get(id).is_some_and(|broker| !broker.is_active()) {
            let in_sync = image.topics.in_sync_of(id);
            let transition = BrokerTransition::leaves(id);
            let _progress = updates::change_partitions(image, soft, transition, in_sync, records);
            if !records.is_empty() {
                return;
            }
        }
        soft.unfinished.forget(id);
    }
}

/// Elects leaders for partitions without one, if a replica is available. Also ends reassignments that an election has completed,
/// because no leader would send AlterPartition for them.
fn elect_missing_leaders(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    _now_ms: i64,
    records: &mut Vec<MetadataRecord>,
) {
    if !soft.unfinished.leaderless {
        return;
    }
    let is_led =
        |id: &PartitionId| updates::find(image, *id).is_some_and(|(_, is)| is.has_leader());
    let ids = image.topics.without_leader().chain(image.topics.reassigning().filter(is_led));
    let _progress =
        updates::change_partitions(image, soft, BrokerTransition::default(), ids, records);
    soft.unfinished.leaderless = !records.is_empty();
}

/// Returns leadership to preferred replicas (`auto.leader.rebalance.enable`).
fn elect_preferred(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    now_ms: i64,
    records: &mut Vec<MetadataRecord>,
) {
    let interval = Intervals::of(image, soft).preferred_ms;
    if !is_due(soft.clocks.map(|clocks| clocks.preferred_ms), interval, now_ms) {
        return;
    }
    let ids = image.topics.not_preferred();
    elect(image, soft, ElectionKind::Preferred, ids, records);
    if let Some(clocks) = soft.clocks.as_mut()
        && records.len() < ELECTIONS_MAX
    {
        clocks.preferred_ms = now_ms;
    }
}

/// Elects leaders that are not in sync, for topics that allow it (`unclean.leader.election.enable`).
fn elect_uncleanly(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    now_ms: i64,
    records: &mut Vec<MetadataRecord>,
) {
    let interval = Intervals::of(image, soft).unclean_ms;
    if !is_due(soft.clocks.map(|clocks| clocks.unclean_ms), interval, now_ms) {
        return;
    }
    let ids = image.topics.without_leader();
    elect(image, soft, ElectionKind::Unclean, ids, records);
    if let Some(clocks) = soft.clocks.as_mut()
        && records.len() < ELECTIONS_MAX
    {
        clocks.unclean_ms = now_ms;
    }
}

fn is_due(since: Option<i64>, interval: Option<i64>, now_ms: i64) -> bool {
    since.zip(interval).is_some_and(|(since, interval)| since.saturating_add(interval) <= now_ms)
}

fn elect(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    election: ElectionKind,
    ids: impl Iterator<Item = PartitionId>,
    records: &mut Vec<MetadataRecord>,
) {
    let leaders = Leaders::of(image, soft);
    let mut rules = RulesByTopic::new(image, soft);
    for id in ids {
        if records.len() >= ELECTIONS_MAX {
            return;
        }
        let Some((topic, partition)) = updates::find(image, id) else { continue };
        let rules = rules.of(topic);
        if election == ElectionKind::Unclean && !rules.unclean_elections {
            continue;
        }
        // Do not elect a preferred replica on a slow broker, because it would only transfer the leadership away again.
        let is_slow = |id: &i32| leaders.is_slow(*id);
        let is_for_slow = partition.replicas.first().is_some_and(is_slow);
        if election == ElectionKind::Preferred && is_for_slow && !is_slow(&partition.leader) {
            continue;
        }
        let change = PartitionChange::new(partition, id, rules).election(election).build(&leaders);
        records.extend(change.map(MetadataRecord::from));
    }
}

fn end_move_throttle(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    now_ms: i64,
    records: &mut Vec<MetadataRecord>,
) {
    let interval = Intervals::of(image, soft).throttle_ms;
    if is_due(soft.clocks.map(|clocks| clocks.throttle_used_ms), interval, now_ms) {
        records.push(move_throttle::removal());
    }
}

/// Writes a no-op record, so that readers of the log can tell an idle controller from a dead one.
fn write_no_op(
    image: &MetadataImage,
    soft: &mut ControllerSoftState,
    now_ms: i64,
    records: &mut Vec<MetadataRecord>,
) {
    let interval = Intervals::of(image, soft).idle_ms;
    if is_due(soft.clocks.map(|clocks| clocks.written_ms), interval, now_ms) {
        records.push(NoOpRecord::default().into());
    }
}
