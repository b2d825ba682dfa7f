//! Finds the replica with the most data, for an election in which no available replica is known to have all
//! committed records (ADR 27).
//!
//! Brokers report the offsets and leader epochs of their logs in their heartbeats. A log has a gap if some of its segment files are
//! missing; it then keeps its log end offset, but lacks records.

use std::cmp::Reverse;

use ottla_plant::{Plant, planted};

use super::divergence::{Divergence, LatestLog, is_continued};
use super::leaders::Leaders;
use super::reported_logs::ReplicaReport;
use crate::image::{PartitionId, PartitionRegistration};
use crate::log_report::LogExtent;

/// The replicas that an election must compare.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Among {
    /// All replicas. Since none is left out, the election is clean, unless the logs contradict each other.
    All,
    /// Only the available replicas. This is an unclean election: it loses the records that only the other replicas have.
    Available,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Winner {
    Replica(i32),
    /// The election must wait, because a live broker has not reported its log yet.
    Awaited,
    /// No replica may be elected.
    Nobody,
}

/// Ranks a replica by the data that it has, from the least to the most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ReplicaRank {
    Nothing,
    /// All segment files are missing. The replica only knows this log end offset.
    Emptied(i64),
    /// The replica's broker does not report its logs.
    Unknown,
    /// The replica has records. A log whose last record has a higher leader epoch ranks above a longer log. The module `divergence`
    /// then checks that the leader of that epoch has really replaced the end of the longer log.
    Records {
        last_epoch: i32,
        log_end: i64,
        is_whole: bool,
        log_start: Reverse<i64>,
    },
    /// The replica was the last leader, and its broker does not report its logs. Apache Kafka elects this replica.
    LastLeader,
}

impl ReplicaRank {
    fn of(log: LogExtent) -> Self {
        let LogExtent { last_epoch, log_start, log_end, has_gap, .. } = log;
        match log_end {
            0 => Self::Nothing,
            _ if has_gap && log_start == log_end => Self::Emptied(log_end),
            _ => Self::Records {
                last_epoch,
                log_end,
                is_whole: !has_gap,
                log_start: Reverse(log_start),
            },
        }
    }

    /// Whether this replica may have the records that another replica lacks because its segment files are missing.
    fn may_fill_gap(self) -> bool {
        match self {
            Self::Nothing | Self::Emptied(_) => false,
            Self::Records { log_end, is_whole, log_start, .. } => is_whole && log_start.0 < log_end,
            Self::Unknown | Self::LastLeader => true,
        }
    }
}

/// Finds the replica with the most data among `replicas`. On a tie, the first one wins.
pub(super) fn find(
    leaders: &Leaders<'_>,
    id: PartitionId,
    partition: &PartitionRegistration,
    replicas: &[i32],
    among: Among,
) -> Winner {
    let mut holdings = Vec::with_capacity(replicas.len());
    let mut is_awaited = false;
    let mut logs = Vec::new();
    for replica in replicas.iter().copied() {
        let is_online = leaders.may_lead(partition, replica);
        let has_new_disk = leaders.replaced_directory(partition, replica).is_some();
        let reported = match is_online || has_new_disk {
            // Brokers do not report on a partition with one replica: there is nothing to compare.
            true if partition.replicas.len() == 1 => ReplicaReport::Never,
            true => leaders.reported(id, partition, replica),
            false => ReplicaReport::Unavailable,
        };
        if let ReplicaReport::Log(log) = reported {
            logs.push((log, replica));
        }
        is_awaited |= reported == ReplicaReport::Awaited;
        let holding = match reported {
            ReplicaReport::Log(log) => ReplicaRank::of(log),
            ReplicaReport::Never if is_online && partition.last_known_elr[..] == [replica] => {
                ReplicaRank::LastLeader
            }
            ReplicaReport::Never if is_online => ReplicaRank::Unknown,
            // The replica has a new disk. Its old disk may only be offline, so only an unclean election may treat it as empty.
            ReplicaReport::Never if among == Among::Available => ReplicaRank::Nothing,
            ReplicaReport::Never | ReplicaReport::Unavailable | ReplicaReport::Awaited => continue,
        };
        holdings.push((holding, replica));
    }
    rank_deleted_last(&mut holdings);
    rank_continued_last(&mut holdings, &logs);
    let most = match planted(Plant::FirstReplicaElected) {
        true => holdings.first(),
        false => holdings.iter().min_by_key(|(holding, _)| Reverse(*holding)),
    };
    // A clean election needs to know the state of every replica, and at least one reported log.
    let knows_all = holdings.len() == replicas.len() && (!logs.is_empty() || replicas.len() == 1);
    let whole = holdings.iter().filter(|(holding, _)| holding.may_fill_gap());
    let most_whole = whole.min_by_key(|(holding, _)| Reverse(*holding));
    let is_proven = |replica: i32| {
        let log = logs.iter().find(|(_, of)| *of == replica);
        let all = logs.iter().map(|(log, _)| *log);
        let log = log.filter(|(log, _)| log.log_end > 0);
        let log = log.and_then(|(log, _)| LatestLog::new(*log, all.clone()));
        log.is_none_or(|log| log.is_proven(all))
    };
    let needs_permission = among == Among::All && most.is_some_and(|most| !is_proven(most.1));
    logs.retain(|(log, replica)| holdings.contains(&(ReplicaRank::of(*log), *replica)));
    logs.retain(|(log, _)| matches!(ReplicaRank::of(*log), ReplicaRank::Records { .. }));
    match (most, most_whole) {
        (Some((ReplicaRank::LastLeader, replica)), _) => Winner::Replica(*replica),
        _ if is_awaited => Winner::Awaited,
        _ if needs_permission => Winner::Nobody,
        // The longest log has a gap (missing segment files), and a shorter log has none. Each may have records that the other
        // lacks, so only an unclean election may choose, and it elects the log without a gap. The longer replica then saves the
        // records that it truncates in a `-stray` directory, whereas a gap in the leader's log would never be filled from a
        // follower.
        (Some((ReplicaRank::Records { is_whole: false, .. }, _)), Some((_, replica))) => {
            match among {
                Among::All => Winner::Nobody,
                Among::Available => resolve_divergence(*replica, &logs, among),
            }
        }
        (Some((_, replica)), _) if knows_all || among == Among::Available => {
            resolve_divergence(*replica, &logs, among)
        }
        _ => Winner::Nobody,
    }
}

/// Elects `latest`, the replica whose last record has the highest leader epoch, if it has all records that the other `logs` may
/// have committed. Otherwise only an unclean election may choose, and it elects the replica whose log is most likely to be the
/// valid one. Even a known commit is no proof, because an earlier unclean election may have discarded it.
fn resolve_divergence(latest: i32, logs: &[(LogExtent, i32)], among: Among) -> Winner {
    let log = logs.iter().find(|(_, replica)| *replica == latest);
    let all = || logs.iter().map(|(log, _)| *log);
    let Some(log) = log.and_then(|(log, _)| LatestLog::new(*log, all())) else {
        return Winner::Replica(latest);
    };
    if among == Among::All && all().any(|other| log.against(other) != Divergence::Settled) {
        return Winner::Nobody;
    }
    let is_stronger =
        |other: LogExtent| !other.has_gap && log.against(other) == Divergence::Stronger;
    let stronger = logs.iter().filter(|(other, _)| is_stronger(*other));
    match stronger.min_by_key(|(other, _)| Reverse(ReplicaRank::of(*other))) {
        // That replica's last record has an older epoch, so the recursion ends.
        Some((_, replica)) => resolve_divergence(*replica, logs, among),
        None => Winner::Replica(latest),
    }
}

/// Ranks a log as empty if it ends at or below the start of another replica's log that reports no leader epoch. An empty log may
/// report none, which would rank it last. But the records below its start were committed and then deleted, so a log that ends there
/// or earlier has no record worth keeping.
fn rank_deleted_last(holdings: &mut [(ReplicaRank, i32)]) {
    let starts = holdings.iter().filter_map(|(holding, _)| match holding {
        ReplicaRank::Records { last_epoch: -1, is_whole: true, log_start, .. } => Some(log_start.0),
        _ => None,
    });
    let Some(deleted_to) = starts.max() else { return };
    for (holding, _) in holdings {
        if matches!(*holding, ReplicaRank::Records { last_epoch: 0.., log_end, .. } if log_end <= deleted_to)
        {
            *holding = ReplicaRank::Nothing;
        }
    }
}

/// Ranks an empty log last if another log continues from its end.
fn rank_continued_last(holdings: &mut [(ReplicaRank, i32)], logs: &[(LogExtent, i32)]) {
    let is_behind = |log: LogExtent| {
        !log.has_gap && logs.iter().any(|(other, _)| !other.has_gap && is_continued(log, *other))
    };
    for (holding, replica) in holdings {
        if logs.iter().any(|(log, of)| of == replica && is_behind(*log)) {
            *holding = ReplicaRank::Nothing;
        }
    }
}
