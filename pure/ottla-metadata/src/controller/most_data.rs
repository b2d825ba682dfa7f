//! Finds the replica with the most data, for an election in which no available replica is known to have all
//! committed records (ADR 27).

use std::cmp::Reverse;

use ottla_plant::{Plant, planted};

use super::leaders::Leaders;
use super::reported_logs::ReplicaReport;
use super::rivals::{LatestLog, Rivalry, is_continued};
use crate::image::{PartitionId, PartitionRegistration};
use crate::log_report::LogExtent;

/// The replicas that an election must compare.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Among {
    /// All of them. No replica is left out, so the election needs no permission unless the logs contradict each other.
    All,
    /// Those that are available. The election loses the records that only the others have.
    Available,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Winner {
    Replica(i32),
    /// The report of a live broker is on its way.
    Awaited,
    Nobody,
}

/// How much a replica has, from the least to the most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Holding {
    Nothing,
    /// The files of all its records are missing. It only knows this end of its log.
    Emptied(i64),
    /// Its broker sends no reports.
    Unknown,
    /// A later epoch ranks above a longer log. `rivals` checks that its leader has replaced the end of that log.
    Records {
        last_epoch: i32,
        log_end: i64,
        is_whole: bool,
        log_start: Reverse<i64>,
    },
    /// Its broker sends no reports, and it was the last leader. Apache Kafka elects this one.
    LastLeader,
}

impl Holding {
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

    /// Whether it may have the records in the gap of another replica.
    fn may_fill_gap(self) -> bool {
        match self {
            Self::Nothing | Self::Emptied(_) => false,
            Self::Records { log_end, is_whole, log_start, .. } => is_whole && log_start.0 < log_end,
            Self::Unknown | Self::LastLeader => true,
        }
    }
}

/// Compares `replicas`. Of equal ones the first wins.
pub(super) fn find(
    leaders: &Leaders<'_>,
    id: PartitionId,
    partition: &PartitionRegistration,
    replicas: &[i32],
    among: Among,
) -> Winner {
    let mut holdings = Vec::with_capacity(replicas.len());
    let (mut is_awaited, mut logs) = (false, Vec::new());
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
            ReplicaReport::Log(log) => Holding::of(log),
            ReplicaReport::Never if is_online && partition.last_known_elr[..] == [replica] => {
                Holding::LastLeader
            }
            ReplicaReport::Never if is_online => Holding::Unknown,
            // The old disk may only be offline, so this takes a permission.
            ReplicaReport::Never if among == Among::Available => Holding::Nothing,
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
    // Without any report the choice would be blind.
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
    logs.retain(|(log, replica)| holdings.contains(&(Holding::of(*log), *replica)));
    logs.retain(|(log, _)| matches!(Holding::of(*log), Holding::Records { .. }));
    match (most, most_whole) {
        (Some((Holding::LastLeader, replica)), _) => Winner::Replica(*replica),
        _ if is_awaited => Winner::Awaited,
        _ if needs_permission => Winner::Nobody,
        // Each of the two may have records that the other lacks, so the choice takes a permission. The whole one leads
        // then: a follower sets aside an end that it cuts off, but it does not fill a gap of its leader.
        (Some((Holding::Records { is_whole: false, .. }, _)), Some((_, replica))) => match among {
            Among::All => Winner::Nobody,
            Among::Available => face_rivals(*replica, &logs, among),
        },
        (Some((_, replica)), _) if knows_all || among == Among::Available => {
            face_rivals(*replica, &logs, among)
        }
        _ => Winner::Nobody,
    }
}

/// Lets the replica with the latest record win if it has all that the other `logs` may have committed. Otherwise the
/// choice takes a permission, and then the best evidence decides. Even a known commit is no proof: an unclean election
/// may have given it up.
fn face_rivals(latest: i32, logs: &[(LogExtent, i32)], among: Among) -> Winner {
    let log = logs.iter().find(|(_, replica)| *replica == latest);
    let all = || logs.iter().map(|(log, _)| *log);
    let Some(log) = log.and_then(|(log, _)| LatestLog::new(*log, all())) else {
        return Winner::Replica(latest);
    };
    if among == Among::All && all().any(|other| log.against(other) != Rivalry::Settled) {
        return Winner::Nobody;
    }
    let is_stronger = |other: LogExtent| !other.has_gap && log.against(other) == Rivalry::Stronger;
    let stronger = logs.iter().filter(|(other, _)| is_stronger(*other));
    match stronger.min_by_key(|(other, _)| Reverse(Holding::of(*other))) {
        // Its last record is older, so the recursion ends.
        Some((_, replica)) => face_rivals(*replica, logs, among),
        None => Winner::Replica(latest),
    }
}

/// A log without records may know no epoch. The records below its start were committed and deleted, so a log that ends
/// there or earlier has nothing that is still valid.
fn rank_deleted_last(holdings: &mut [(Holding, i32)]) {
    let starts = holdings.iter().filter_map(|(holding, _)| match holding {
        Holding::Records { last_epoch: -1, is_whole: true, log_start, .. } => Some(log_start.0),
        _ => None,
    });
    let Some(deleted_to) = starts.max() else { return };
    for (holding, _) in holdings {
        if matches!(*holding, Holding::Records { last_epoch: 0.., log_end, .. } if log_end <= deleted_to)
        {
            *holding = Holding::Nothing;
        }
    }
}

/// An emptied log has nothing to offer beside one that continues it.
fn rank_continued_last(holdings: &mut [(Holding, i32)], logs: &[(LogExtent, i32)]) {
    let is_behind = |log: LogExtent| {
        !log.has_gap && logs.iter().any(|(other, _)| !other.has_gap && is_continued(log, *other))
    };
    for (holding, replica) in holdings {
        if logs.iter().any(|(log, of)| of == replica && is_behind(*log)) {
            *holding = Holding::Nothing;
        }
    }
}
