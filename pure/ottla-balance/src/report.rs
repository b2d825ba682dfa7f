//! The balancer's state. The active controller sends it in a tagged field of ListPartitionReassignments, if the request
//! has the field. Apache Kafka ignores it.

use ottla_protocol::RawTaggedField;
use serde::{Deserialize, Serialize};

use crate::moves::{Hindrance, ProposedMove};

/// Far above the tags that Kafka gives out.
const TAG: u32 = 10_200;
/// Limit for each list of a report.
pub(crate) const ROWS_MAX: usize = 200;

/// The result of the balancer's last round.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BalanceReport {
    /// The value of `ottla.balance`.
    pub mode: String,
    /// False until this controller has made its first plan.
    pub has_planned: bool,
    /// Sentences that say why some goals wait.
    pub waits: Vec<String>,
    /// The first moves: those under way, then the planned ones.
    pub moves: Vec<ReportedMove>,
    pub moves_total: usize,
    pub hindrances: Vec<Hindrance>,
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

impl BalanceReport {
    /// The field for a request.
    pub fn question() -> RawTaggedField {
        RawTaggedField { tag: TAG, data: Default::default() }
    }

    pub fn is_asked(fields: &[RawTaggedField]) -> bool {
        fields.iter().any(|field| field.tag == TAG)
    }

    /// The field for the answer.
    pub fn field(&self) -> RawTaggedField {
        RawTaggedField { tag: TAG, data: serde_json::to_vec(self).unwrap_or_default().into() }
    }

    /// The report among the tagged fields of an answer. `None` if the controller has no balancer.
    pub fn among(fields: &[RawTaggedField]) -> Option<BalanceReport> {
        serde_json::from_slice(&fields.iter().find(|field| field.tag == TAG)?.data).ok()
    }
}
