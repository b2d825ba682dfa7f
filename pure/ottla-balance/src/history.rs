//! The peak sizes and the traffic of partitions, which the balancer has collected over time. The active controller sends them in a
//! tagged field of ListPartitionReassignments.
//!
//! `ottla cluster rebalance` uses them, so that it computes the same plan as the controller. With the sizes and the traffic of a
//! single moment it would compute a different plan, and the command and the controller would undo each other's moves.
//!
//! A peak ends with the settings that allowed it. When a topic gets other limits for its size, or is created again, its peaks are
//! forgotten. The old records are deleted only minutes or hours later, so the sizes that follow the change cannot return either.
//! For that reason a peak also ends each time that its partition shrinks to a new low after such a change. Otherwise empty disks
//! would count as full for a day. The controller applies both rules in each round, and the command applies them again, because the
//! controller's last round may have been before the change.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::json_field;
use ottla_trees::CollectTree;
use serde::{Deserialize, Serialize};

use crate::view::{BalanceView, PartitionView};

/// The peak size and the traffic of each topic's partitions. Partitions for which neither is known are left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BalanceHistory {
    topics: BTreeMap<String, BTreeMap<i32, PartitionHistory>>,
    /// The settings under which the peaks were reached, as in [`BalanceView::size_settings`].
    size_settings: BTreeMap<String, BTreeSet<u32>>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct PartitionHistory {
    peak_bytes: i64,
    /// The peak ends if the partition shrinks below this size.
    low_bytes: i64,
    traffic: u64,
    stalls_in_moves: bool,
}

impl BalanceHistory {
    /// `low_bytes` gives the size below which the peak of a topic's partition ends.
    pub(crate) fn of(view: &BalanceView, low_bytes: impl Fn(&str, usize) -> i64) -> BalanceHistory {
        let entry = |partition: &PartitionView, low_bytes| {
            let &PartitionView { index, peak_bytes, traffic, stalls_in_moves, .. } = partition;
            let history = PartitionHistory { peak_bytes, low_bytes, traffic, stalls_in_moves };
            (history != PartitionHistory::default()).then_some((index, history))
        };
        let topics = view.topics.iter().map(|(name, partitions)| {
            let all = partitions.iter().enumerate();
            (
                name.to_string(),
                all.filter_map(|(at, one)| entry(one, low_bytes(name, at))).collect_map(),
            )
        });
        let settings = view.size_settings.iter().map(|(name, all)| (name.to_string(), all.clone()));
        BalanceHistory { topics: topics.collect_map(), size_settings: settings.collect_map() }
    }

    /// Copies the controller's peak sizes and traffic into the view. Topics that the controller has not seen yet stay unchanged.
    pub fn apply(&self, view: &mut BalanceView) {
        for (name, partitions) in &mut view.topics {
            let Some(known) = self.topics.get(name.as_str()) else { continue };
            let settings = self.size_settings.get(name.as_str()).zip(view.size_settings.get(name));
            let has_changed = settings.is_some_and(|(known, now)| has_new_settings(known, now));
            for partition in partitions {
                let history = known.get(&partition.index).copied().unwrap_or_default();
                if !has_changed && !has_shrunk(partition, history.low_bytes) {
                    partition.peak_bytes = history.peak_bytes.clamp(0, crate::view::BYTES_MAX);
                }
                partition.traffic = history.traffic;
                partition.stalls_in_moves = history.stalls_in_moves;
            }
        }
    }
}

/// Whether a node has settings that no node had before. Settings that are only missing may belong to a broker that is down.
pub(crate) fn has_new_settings(known: &BTreeSet<u32>, now: &BTreeSet<u32>) -> bool {
    !now.is_subset(known)
}

/// Whether the partition is known to be smaller than `low_bytes`.
pub(crate) fn has_shrunk(partition: &PartitionView, low_bytes: i64) -> bool {
    partition.smallest_bytes().is_some_and(|bytes| bytes < low_bytes)
}

json_field!(BalanceHistory in BalanceHistoryJson);
