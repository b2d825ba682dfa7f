//! All timers of a group coordinator's shard, in one table. The driver asks for the next deadline and sends a `Timeout` when it has
//! passed.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::Str;

use crate::now::Now;

/// Reason for a deadline.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// The member's session ends.
    Heartbeat { group: Str, member: Str },
    /// The join phase ends.
    Join { group: Str },
    /// The members that joined must have sent SyncGroup by this deadline.
    Sync { group: Str },
    /// The group's record is rewritten with the new member ids of its static members.
    StaticIds { group: Str },
    /// The initial rebalance delay of a streams group ends.
    FirstTasks { group: Str },
    /// A member of a consumer group of KIP-848, or of a streams group, is removed unless the event in `wait` has happened.
    Member { group: Str, member: Str, wait: MemberWait },
    /// The session of a member of a share group ends.
    ShareSession { group: Str, member: Str },
    /// Next check for expired offsets.
    ExpireOffsets,
}

/// An event for which a consumer group waits. A member that does not cause it in time is removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberWait {
    /// The next heartbeat.
    Session,
    /// The end of a revocation of partitions.
    Revocation,
    /// JoinGroup, from a member of the classic protocol.
    Join,
    /// SyncGroup, from a member of the classic protocol.
    Sync,
}

impl MemberWait {
    pub(crate) const ALL: [Self; 4] = [Self::Session, Self::Revocation, Self::Join, Self::Sync];
}

/// Each timer has at most one deadline.
#[derive(Debug, Clone, Default)]
pub struct GroupTimers {
    deadlines: BTreeMap<Timer, i64>,
    /// The same pairs, ordered by deadline.
    queue: BTreeSet<(i64, Timer)>,
    /// The changes of the current command.
    changes: TimerChanges,
}

/// Timers with the deadline that they had before a change, in the order of the changes.
pub(crate) type TimerChanges = Vec<(Timer, Option<i64>)>;

impl GroupTimers {
    /// Sets the deadline of `timer` to `after_ms` from now. An earlier deadline is replaced.
    pub fn schedule(&mut self, now: Now, timer: Timer, after_ms: i64) {
        let deadline = now.mono_ms.saturating_add(after_ms.max(0));
        let earlier = self.set(&timer, Some(deadline));
        self.changes.push((timer, earlier));
    }

    pub fn cancel(&mut self, timer: &Timer) {
        if let Some(earlier) = self.set(timer, None) {
            self.changes.push((timer.clone(), Some(earlier)));
        }
    }

    /// Sets or clears the timer's deadline, and returns its previous deadline.
    fn set(&mut self, timer: &Timer, deadline: Option<i64>) -> Option<i64> {
        let earlier = match deadline {
            Some(deadline) => self.deadlines.insert(timer.clone(), deadline),
            None => self.deadlines.remove(timer),
        };
        if earlier != deadline {
            if let Some(earlier) = earlier {
                self.queue.remove(&(earlier, timer.clone()));
            }
            self.queue.extend(deadline.map(|deadline| (deadline, timer.clone())));
        }
        earlier
    }

    /// Keeps the timer changes made so far, even if the records of the command cannot be written and the command is undone.
    pub(crate) fn keep_changes(&mut self) {
        self.changes.clear();
    }

    pub(crate) fn take_changes(&mut self) -> TimerChanges {
        std::mem::take(&mut self.changes)
    }

    pub(crate) fn restore(&mut self, changes: TimerChanges) {
        for (timer, deadline) in changes.into_iter().rev() {
            self.set(&timer, deadline);
        }
    }

    /// All timers with their deadlines.
    pub fn deadlines(&self) -> &BTreeMap<Timer, i64> {
        &self.deadlines
    }

    /// Earliest deadline, in milliseconds of the monotonic clock.
    pub fn deadline(&self) -> Option<i64> {
        self.queue.first().map(|(deadline, _)| *deadline)
    }

    /// Deadline of `timer`, if it is scheduled.
    pub fn deadline_of(&self, timer: &Timer) -> Option<i64> {
        self.deadlines.get(timer).copied()
    }

    /// Removes and returns the earliest timer if it is due.
    pub fn take_due(&mut self, now: Now) -> Option<Timer> {
        if self.deadline()? > now.mono_ms {
            return None;
        }
        let (_, timer) = self.queue.pop_first()?;
        self.deadlines.remove(&timer);
        Some(timer)
    }

    pub fn len(&self) -> usize {
        self.deadlines.len()
    }

    pub fn is_empty(&self) -> bool {
        self.deadlines.is_empty()
    }
}

#[cfg(test)]
mod tests;
