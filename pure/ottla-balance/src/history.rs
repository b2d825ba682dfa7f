//! The peak sizes and the traffic of partitions, which the balancer has collected over time. The active controller sends them in a
//! tagged field of ListPartitionReassignments.
//!
//! `ottla cluster rebalance` uses them, so that it computes the same plan as the controller. With the sizes and the traffic of a
//! single moment it would compute a different plan, and the command and the controller would undo each other's moves.

use std::collections::BTreeMap;

use ottla_protocol::json_field;
use serde::{Deserialize, Serialize};

use crate::view::{BalanceView, PartitionView};

/// The peak size and the traffic of each topic's partitions. Partitions for which neither is known are left out.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BalanceHistory {
    topics: BTreeMap<String, BTreeMap<i32, PartitionHistory>>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct PartitionHistory {
    peak_bytes: i64,
    traffic: u64,
    stalls_in_moves: bool,
}

impl BalanceHistory {
    pub(crate) fn of(view: &BalanceView) -> BalanceHistory {
        let entry = |partition: &PartitionView| {
            let &PartitionView { index, peak_bytes, traffic, stalls_in_moves, .. } = partition;
            let history = PartitionHistory { peak_bytes, traffic, stalls_in_moves };
            (history != PartitionHistory::default()).then_some((index, history))
        };
        let topics = view.topics.iter().map(|(name, partitions)| {
            (name.to_string(), partitions.iter().filter_map(entry).collect())
        });
        BalanceHistory { topics: topics.collect() }
    }

    /// Copies the controller's peak sizes and traffic into the view. Topics that the controller has not seen yet stay unchanged.
    pub fn apply(&self, view: &mut BalanceView) {
        for (name, partitions) in &mut view.topics {
            let Some(known) = self.topics.get(name.as_str()) else { continue };
            for partition in partitions {
                let history = known.get(&partition.index).copied().unwrap_or_default();
                partition.peak_bytes = history.peak_bytes.clamp(0, crate::view::BYTES_MAX);
                partition.traffic = history.traffic;
                partition.stalls_in_moves = history.stalls_in_moves;
            }
        }
    }
}

json_field!(BalanceHistory in BalanceHistoryJson);
