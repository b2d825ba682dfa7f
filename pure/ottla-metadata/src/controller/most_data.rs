//! Finds the replica with the most data, for an election in which no available replica is known to have all
//! committed records (ADR 27).

use std::cmp::Reverse;

use ottla_plant::{Plant, planted};

use super::leaders::Leaders;
use super::reported_logs::ReplicaReport;
use crate::image::{PartitionId, PartitionRegistration};

/// The replicas that an election must compare.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Among {
    /// All of them. The election loses no record that a replica still has, so it needs nobody's permission.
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
    /// Its broker sends no reports.
    Unknown,
    /// A later epoch wins over a longer log, because its leader has replaced the end of that log.
    Records {
        last_epoch: i32,
        log_end: i64,
        log_start: Reverse<i64>,
    },
    /// Its broker sends no reports, and it was the last leader. Apache Kafka elects this one.
    LastLeader,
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
    let (mut is_awaited, mut has_report) = (false, false);
    for replica in replicas.iter().copied() {
        let is_online = leaders.may_lead(partition, replica);
        let has_new_disk = leaders.replaced_directory(partition, replica).is_some();
        let reported = match is_online || has_new_disk {
            // Brokers do not report on a partition with one replica: there is nothing to compare.
            true if partition.replicas.len() == 1 => ReplicaReport::Never,
            true => leaders.reported(id, partition, replica),
            false => ReplicaReport::Unavailable,
        };
        has_report |= matches!(reported, ReplicaReport::Log(_));
        is_awaited |= reported == ReplicaReport::Awaited;
        let holding = match reported {
            ReplicaReport::Log(log) if log.log_end == 0 => Holding::Nothing,
            ReplicaReport::Log(log) => Holding::Records {
                last_epoch: log.last_epoch,
                log_end: log.log_end,
                log_start: Reverse(log.log_start),
            },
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
    let most = match planted(Plant::FirstReplicaElected) {
        true => holdings.first(),
        false => holdings.iter().min_by_key(|(holding, _)| Reverse(*holding)),
    };
    // Without any report the choice would be blind.
    let knows_all = holdings.len() == replicas.len() && (has_report || replicas.len() == 1);
    match most {
        Some((Holding::LastLeader, replica)) => Winner::Replica(*replica),
        _ if is_awaited => Winner::Awaited,
        Some((_, replica)) if knows_all || among == Among::Available => Winner::Replica(*replica),
        _ => Winner::Nobody,
    }
}
