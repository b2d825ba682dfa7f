//! Collects brokers that left or joined the in-sync replicas, for the node's log: one line for each broker and cause,
//! for any number of partitions.

use std::collections::BTreeMap;

use ottla_replica::leader::Leader;
use ottla_replica::{IsrMember, Lag};
use smallvec::SmallVec;

/// The reason why a follower left the ISR.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LeaveReason {
    Silent,
    Slow,
    /// It joined at the high watermark, and has never reached the end of the log.
    NeverCaughtUp,
    Late,
}

/// A lag of this size counts from the mark for "never", not from a real time.
const NEVER_MS: i64 = i64::MAX / 4;
const LATE: &str =
    "it has held up acknowledgements (ottla.replica.delay.max.ms), and returns once it keeps up";

/// The ISR of a partition before its leader asked for a change, with the lag of each follower.
#[derive(Debug, Default, Clone)]
pub(super) struct IsrBefore(SmallVec<(i32, Option<Lag>), 3>);

impl IsrBefore {
    pub(super) fn of(leader: &Leader, now_ms: i64) -> Self {
        let isr = leader.isr().committed().iter();
        Self(isr.map(|id| (*id, leader.lag_of(*id, now_ms))).collect())
    }
}

/// Changes that are not logged yet.
#[derive(Debug, Default)]
pub(super) struct IsrChanges {
    /// Number of partitions, and the longest lag in milliseconds.
    left: BTreeMap<(i32, LeaveReason), (usize, i64)>,
    joined: BTreeMap<i32, usize>,
    /// The number of partitions whose leadership this node has transferred, by new leader.
    transferred: BTreeMap<i32, usize>,
}

impl IsrChanges {
    pub(super) fn is_empty(&self) -> bool {
        self.left.is_empty() && self.joined.is_empty() && self.transferred.is_empty()
    }

    pub(super) fn add_leadership_transfer(&mut self, successor: i32) {
        *self.transferred.entry(successor).or_default() += 1;
    }

    /// Adds a change that the controller made. `requested` is the ISR that the leader wanted, and `isr` the new one.
    /// A broker that is in `requested` and not in `isr` was fenced, which the controller logs, or its replica was
    /// moved away.
    pub(super) fn add(&mut self, before: &IsrBefore, requested: &[IsrMember], isr: &[i32]) {
        let is_requested = |id: i32| requested.iter().any(|member| member.id == id);
        for (id, lag) in before.0.iter().filter(|(id, _)| !isr.contains(id) && !is_requested(*id)) {
            let Some(lag) = lag else { continue };
            // A stopped broker was last caught up shortly before its last fetch. So when its lag reaches the limit, the time since
            // that fetch is still a little shorter. Half of the lag is therefore enough to call the broker silent.
            let (reason, for_ms) = match lag.silent_ms * 2 >= lag.behind_ms {
                _ if lag.is_late => (LeaveReason::Late, 0),
                _ if lag.behind_ms >= NEVER_MS => (LeaveReason::NeverCaughtUp, 0),
                true => (LeaveReason::Silent, lag.silent_ms),
                false => (LeaveReason::Slow, lag.behind_ms),
            };
            let (count, longest_ms) = self.left.entry((*id, reason)).or_default();
            (*count, *longest_ms) = (*count + 1, for_ms.max(*longest_ms));
        }
        for id in isr.iter().filter(|id| before.0.iter().all(|(known, _)| known != *id)) {
            *self.joined.entry(*id).or_default() += 1;
        }
    }

    /// Logs all collected changes.
    pub(super) fn log(&mut self) {
        for line in self.take() {
            match line {
                (true, text) => tracing::warn!("{text}"),
                (false, text) => tracing::info!("{text}"),
            }
        }
    }

    /// Returns the lines to log, and whether each is a warning.
    fn take(&mut self) -> Vec<(bool, String)> {
        let partitions = |count: usize| match count {
            1 => "1 partition".to_owned(),
            _ => format!("{count} partitions"),
        };
        let left = std::mem::take(&mut self.left).into_iter();
        let left = left.map(|((id, reason), (count, for_ms))| {
            let seconds = for_ms / 1000;
            let reason = match reason {
                LeaveReason::Silent => format!("no fetch for {seconds} s"),
                LeaveReason::NeverCaughtUp => {
                    "it has not reached the end of the log since it joined".to_owned()
                }
                LeaveReason::Late => LATE.to_owned(),
                LeaveReason::Slow => {
                    format!("it fetches too slowly, and has been behind for {seconds} s")
                }
            };
            let partitions = partitions(count);
            (true, format!("broker {id} left the in-sync replicas of {partitions}: {reason}"))
        });
        let joined = std::mem::take(&mut self.joined).into_iter();
        let joined = joined.map(|(id, count)| {
            let partitions = partitions(count);
            (
                false,
                format!(
                    "broker {id} joined the in-sync replicas of {partitions}: it has caught up"
                ),
            )
        });
        let transferred = std::mem::take(&mut self.transferred).into_iter().map(|(id, count)| {
            let partitions = partitions(count);
            (true, format!("broker {id} leads {partitions} in place of this node, whose disk is much slower"))
        });
        left.chain(joined).chain(transferred).collect()
    }
}

#[cfg(test)]
mod tests {
    use smallvec::SmallVec;

    use super::*;

    /// Goal: the death of a broker with many partitions causes one line with its cause.
    #[test]
    fn changes_with_the_same_broker_and_cause_are_one_line() {
        let member =
            |id, silent_ms, behind_ms| (id, Some(Lag { silent_ms, behind_ms, is_late: false }));
        let mut changes = IsrChanges::default();
        let requested = [IsrMember::bare(1), IsrMember::bare(2)];
        assert!(changes.is_empty());
        for silent_ms in [30_100, 30_900, 29_600] {
            let before = IsrBefore(SmallVec::from([
                (1, None),
                member(2, 5, 5),
                member(3, silent_ms, 31_000),
            ]));
            changes.add(&before, &requested, &[1, 2]);
        }
        let before = IsrBefore(SmallVec::from([(1, None), member(3, 200, 45_000)]));
        changes.add(&before, &requested, &[1, 2]);
        // The replica of broker 4 was moved to broker 2, which has just caught up.
        let before = IsrBefore(SmallVec::from([(1, None), member(4, 200, 200)]));
        changes.add(&before, &[requested[0], requested[1], IsrMember::bare(4)], &[1, 2]);
        assert_eq!(
            changes.take(),
            [
                (
                    true,
                    "broker 3 left the in-sync replicas of 3 partitions: no fetch for 30 s".into()
                ),
                (
                    true,
                    "broker 3 left the in-sync replicas of 1 partition: it fetches too slowly, and \
                     has been behind for 45 s"
                        .into()
                ),
                (false, "broker 2 joined the in-sync replicas of 2 partitions: it has caught up".into()),
            ]
        );
        assert!(changes.is_empty());
        changes.add(&IsrBefore(SmallVec::from([member(3, 200, i64::MAX / 2)])), &requested, &[]);
        assert!(
            changes.take()[0].1.ends_with("has not reached the end of the log since it joined")
        );
    }
}
