//! Tracks which brokers this node has found slow, across all partitions that it leads. A *stall* is a period in which a follower
//! delays commits because its log end offset does not advance.
//!
//! A single stall says nothing about a broker. The follower leaves the ISR so that producers do not wait, and rejoins after a short
//! probation. A broker that stalls again and again is slow. Removing it each time would make the ISR flap, and keeping it out would
//! trade a replica for speed. So a slow broker stays in sync, and only a stall far longer than its usual ones removes it.

use std::collections::{BTreeMap, VecDeque};

/// A follower returns to the ISR after this time without a stall.
const PROBATION_MS: i64 = 2_000;
/// A broker is slow after this many stalls, if none of the pauses between them is longer than [`SERIES_GAP_MS`].
const SLOW_STALLS: usize = 4;
const SERIES_GAP_MS: i64 = 30_000;
/// A broker stops being slow after this time without a stall.
const RECOVERY_MS: i64 = 120_000;
/// The number of recent stalls from which the usual length of a stall is estimated.
const STALLS_KEPT: usize = 8;
/// A follower with a slow disk reports that in each fetch. The report expires after this time, or after the stall that would remove
/// the broker from an ISR if that is longer.
const DISK_REPORT_MS: i64 = 1_500;

/// The recent stalls of each broker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SlowBrokers {
    by_broker: BTreeMap<i32, StallHistory>,
}

/// The state of a broker that has stalled recently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerSpeed {
    /// A stall has just ended. The broker does not join an ISR yet.
    OnProbation,
    Slow {
        /// Only a stall of this length removes the broker from an ISR.
        stall_max_ms: i32,
        /// The broker itself says that each of its writes takes long.
        has_slow_disk: bool,
    },
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct StallHistory {
    /// The lengths of the recent stalls, the newest last.
    lengths_ms: VecDeque<i32>,
    ended_at_ms: Option<i64>,
    is_slow: bool,
    disk_reported_at_ms: Option<i64>,
}

impl SlowBrokers {
    /// Notes a stall that has just ended. Each partition reports it, so stalls that overlap count as one.
    pub fn note_stall(&mut self, broker: i32, length_ms: i32, now_ms: i64) {
        let history = self.by_broker.entry(broker).or_default();
        let began_at_ms = now_ms - i64::from(length_ms);
        let gap_ms = history.ended_at_ms.map_or(i64::MAX, |ended| began_at_ms - ended);
        history.is_slow &= gap_ms < RECOVERY_MS;
        history.ended_at_ms = Some(now_ms);
        if gap_ms < 0 {
            return;
        }
        if gap_ms > SERIES_GAP_MS && !history.is_slow {
            history.lengths_ms.clear();
        }
        if history.lengths_ms.len() == STALLS_KEPT {
            history.lengths_ms.pop_front();
        }
        history.lengths_ms.push_back(length_ms);
        history.is_slow |= history.lengths_ms.len() >= SLOW_STALLS;
    }

    /// Notes a broker's own report that its disk is slow.
    pub fn note_slow_disk(&mut self, broker: i32, now_ms: i64) {
        if let Some(history) = self.by_broker.get_mut(&broker) {
            history.disk_reported_at_ms = Some(now_ms);
        }
    }

    /// Notes that this node transfers a leadership because its own disk is slow.
    pub fn note_leadership_transfer(&mut self, own_id: i32, now_ms: i64) {
        let history = self.by_broker.entry(own_id).or_default();
        history.is_slow = true;
        history.ended_at_ms = Some(now_ms);
        history.disk_reported_at_ms = Some(now_ms);
    }

    /// The brokers that are slow or on probation. `limit_ms` is `ottla.replica.delay.max.ms`.
    pub fn speeds(&self, now_ms: i64, limit_ms: i32) -> Vec<(i32, BrokerSpeed)> {
        let speeds = self.by_broker.iter().filter_map(|(id, history)| {
            let speed = history.speed(now_ms, limit_ms)?;
            Some((*id, speed))
        });
        speeds.collect()
    }
}

impl StallHistory {
    fn speed(&self, now_ms: i64, limit_ms: i32) -> Option<BrokerSpeed> {
        let quiet_ms = now_ms - self.ended_at_ms?;
        if !self.is_slow || quiet_ms >= RECOVERY_MS {
            return (quiet_ms < PROBATION_MS).then_some(BrokerSpeed::OnProbation);
        }
        // The longest stall is left out, because it may have been a one-off pause of the whole process.
        let mut lengths_ms = Vec::from(self.lengths_ms.clone());
        lengths_ms.sort_unstable();
        let usual_ms = lengths_ms.iter().rev().nth(1).copied().unwrap_or(0);
        let stall_max_ms = usual_ms.saturating_mul(2).saturating_add(limit_ms);
        let report_ms = DISK_REPORT_MS.max(stall_max_ms.into());
        let has_slow_disk = self.disk_reported_at_ms.is_some_and(|at| now_ms - at < report_ms);
        Some(BrokerSpeed::Slow { stall_max_ms, has_slow_disk })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_freeze_in_many_partitions_is_one_stall() {
        let mut brokers = SlowBrokers::default();
        for partition in 0..100 {
            brokers.note_stall(3, 5_000, 10_000 + partition);
        }
        assert_eq!(brokers.speeds(11_000, 300), [(3, BrokerSpeed::OnProbation)]);
        assert_eq!(brokers.speeds(13_000, 300), []);
    }

    #[test]
    fn a_series_of_stalls_makes_a_broker_slow_until_it_has_been_quick_for_two_minutes() {
        for (gap_ms, is_slow) in [(1_000, true), (29_000, true), (31_000, false)] {
            let mut brokers = SlowBrokers::default();
            let mut now_ms = 0;
            for length_ms in [400, 9_000, 500, 450] {
                now_ms += gap_ms + i64::from(length_ms);
                brokers.note_stall(3, length_ms, now_ms);
            }
            let slow = (3, BrokerSpeed::Slow { stall_max_ms: 1_300, has_slow_disk: false });
            assert_eq!(brokers.speeds(now_ms + 119_000, 300), is_slow.then_some(slow).as_slice());
            assert_eq!(brokers.speeds(now_ms + 120_000, 300), []);
        }
    }
}
