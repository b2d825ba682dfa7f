//! Elects a leader when the replicas return from a crash (ADR 48).
//!
//! A replica in the ISR or among the eligible leader replicas is assumed to have all committed records; it is called complete here.
//! But a volume that was rolled back to a snapshot looks like a crash, so such a replica may lack committed records after all. If
//! another replica's log has all of its records and more, that replica is elected instead.

use super::divergence::LatestLog;
use super::leaders::Leaders;
use super::most_data::Winner;
use super::reported_logs::{CrashWait, ReplicaReport};
use crate::image::{PartitionId, PartitionRegistration};
use crate::log_report::{LogExtent, LogStanding};

/// Returns the replica to elect: `candidate`, or a replica whose log extends the candidate's. `is_complete` tells whether a replica
/// is assumed to have all committed records.
pub(super) fn find(
    leaders: &Leaders<'_>,
    id: PartitionId,
    partition: &PartitionRegistration,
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
    let mut is_awaited = false;
    let mut has_second_complete = false;
    for other in replicas.iter().copied().filter(|other| *other != candidate) {
        match leaders.may_lead(partition, other).then(|| leaders.reported(id, partition, other)) {
            Some(ReplicaReport::Log(log)) => {
                has_second_complete |= is_complete(other);
                if continues(log, best.0, is_complete(other)) {
                    best = (log, other);
                }
            }
            None | Some(ReplicaReport::Awaited) => is_awaited = true,
            Some(ReplicaReport::Unavailable | ReplicaReport::Never) => {}
        }
    }
    // There is no need to wait once a second complete replica has reported: one of the two has all committed records, unless both
    // were rolled back.
    if may_wait && is_awaited && !has_second_complete {
        Winner::Awaited
    } else {
        Winner::Replica(best.1)
    }
}

/// Whether `log` has all records of `shorter`, and more.
fn continues(log: LogExtent, shorter: LogExtent, is_complete: bool) -> bool {
    let Some(latest) = LatestLog::new(log, std::iter::empty()) else { return false };
    // A replica that was out of sync qualifies only if no unclean election can have chosen another replica since it last led or
    // followed, and if its log starts no later than the shorter log.
    let is_valid = log.history.is_some_and(|its| its.standing == LogStanding::Valid)
        && log.log_start <= shorter.log_start;
    (is_complete || is_valid)
        && !log.has_gap
        && log.log_end > shorter.log_end
        && (shorter.log_end == 0 || latest.contains(shorter))
}
