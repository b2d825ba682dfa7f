//! The figures that the balancer has collected over time. The active controller sends them in a tagged field of
//! ListPartitionReassignments.
//!
//! `ottla cluster rebalance` plans with them, and so arrives at the controller's plan. With the sizes and the traffic of one
//! moment it would find another one, and the two would undo each other's moves.

use std::collections::BTreeMap;

use ottla_protocol::json_field;
use serde::{Deserialize, Serialize};

use crate::view::{BalanceView, PartitionView};

/// The figures of each topic's partitions. Partitions without any are left out.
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

    /// Gives a view the controller's figures. Topics that the controller has not seen yet keep their own.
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
