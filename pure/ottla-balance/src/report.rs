//! The balancer's state. The active controller sends it in a tagged field of ListPartitionReassignments, if the request
//! has the field. Apache Kafka ignores it.

use ottla_protocol::json_field;
use serde::{Deserialize, Serialize};

use crate::moves::{BalanceProblem, ProposedMove};

/// The maximum number of entries in each list of a report.
pub(crate) const ROWS_MAX: usize = 200;

/// The result of the balancer's last round.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BalanceReport {
    /// The value of `ottla.balance`.
    pub mode: String,
    /// False until this controller has made its first plan.
    pub has_planned: bool,
    /// Sentences that explain why the balancer postpones some of its moves.
    pub waits: Vec<String>,
    /// The first moves: those under way, then the planned ones.
    pub moves: Vec<ReportedMove>,
    pub moves_total: usize,
    pub hindrances: Vec<BalanceProblem>,
    pub hindrances_total: usize,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReportedMove {
    pub topic: String,
    pub partition: i32,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    pub directories: Vec<(i32, String)>,
    /// The bytes to copy.
    pub bytes: i64,
    pub reason: String,
    pub is_under_way: bool,
}

impl ReportedMove {
    pub(crate) fn of(proposed: &ProposedMove, is_under_way: bool) -> ReportedMove {
        let directories = proposed.directories.iter().map(|(id, path)| (*id, path.to_string()));
        ReportedMove {
            topic: proposed.topic.to_string(),
            partition: proposed.partition,
            from: proposed.from.clone(),
            to: proposed.to.clone(),
            directories: directories.collect(),
            bytes: proposed.bytes * proposed.copies() as i64,
            reason: proposed.reason.to_string(),
            is_under_way,
        }
    }
}

json_field!(BalanceReport in BalanceJson);
