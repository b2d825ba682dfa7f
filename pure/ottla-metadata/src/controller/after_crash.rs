//! Elects a leader when the replicas return from a crash. A volume that was rolled back to a snapshot looks like a crash, so its
//! replica may count as complete and lack committed records. A replica whose log continues it leads instead (ADR 48).

use super::leaders::Leaders;
use super::most_data::Winner;
use super::reported_logs::{CrashWait, ReplicaReport};
use super::rivals::LatestLog;
use crate::image::{PartitionId, PartitionRegistration};
use crate::log_report::{LogExtent, LogStanding};

/// The replica that leads in place of `candidate`, or the candidate. `is_complete` names those that count as complete.
pub(super) fn find(
    leaders: &Leaders<'_>,
    (id, partition): (PartitionId, &PartitionRegistration),
    replicas: &[i32],
    candidate: i32,
    is_complete: impl Fn(i32) -> bool,
) -> Winner {
    let wait = leaders.crash_wait(candidate);
    if wait == CrashWait::NoCrash || replicas.len() == 1 {
        return Winner::Replica(candidate);
    }
    let may_wait = wait == CrashWait::Running;
    let mut best = match leaders.reported(id, partition, candidate) {
        ReplicaReport::Log(log) => (log, candidate),
        ReplicaReport::Awaited if may_wait => return Winner::Awaited,
        _ => return Winner::Replica(candidate),
    };
    let (mut is_awaited, mut has_witness) = (false, false);
    for other in replicas.iter().copied().filter(|other| *other != candidate) {
        match leaders.may_lead(partition, other).then(|| leaders.reported(id, partition, other)) {
            Some(ReplicaReport::Log(log)) => {
                has_witness |= is_complete(other);
                if continues(log, best.0, is_complete(other)) {
                    best = (log, other);
                }
            }
            None | Some(ReplicaReport::Awaited) => is_awaited = true,
            Some(ReplicaReport::Unavailable | ReplicaReport::Never) => {}
        }
    }
    // One of two complete replicas has all committed records, unless both were rolled back.
    if may_wait && is_awaited && !has_witness { Winner::Awaited } else { Winner::Replica(best.1) }
}

/// Whether `log` has all records of `shorter`, and more.
fn continues(log: LogExtent, shorter: LogExtent, is_complete: bool) -> bool {
    let Some(latest) = LatestLog::new(log, std::iter::empty()) else { return false };
    // The start and the standing of a replica that was out of sync prove nothing.
    let is_valid = log.history.is_some_and(|its| its.standing == LogStanding::Valid)
        && log.log_start <= shorter.log_start;
    (is_complete || is_valid)
        && !log.has_gap
        && log.log_end > shorter.log_end
        && (shorter.log_end == 0 || latest.contains(shorter))
}
