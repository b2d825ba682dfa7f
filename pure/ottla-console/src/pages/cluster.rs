//! The console's cluster page: nodes, disks, the quorum, replicas that are out of sync or being reassigned, and open transactions.

use askama::Template;
use serde::Serialize;

use crate::layout::{ConsolePage, ConsoleSection};
use crate::link;
use crate::name::DisplayName;
use crate::plot::ShareBar;
use crate::shown::{DisplayBytes, DisplayCount, DisplayDuration, counted};
use crate::table::TablePage;

#[derive(Template, Serialize, Default)]
#[template(path = "cluster.html")]
pub struct ClusterPage {
    pub cluster_id: String,
    pub is_measured: bool,
    /// One sentence for each kind of problem, with the worst first.
    pub problems: Vec<String>,
    pub gaps: Vec<String>,
    pub partitions: usize,
    pub not_preferred: usize,
    pub nodes: Vec<ClusterNodeLine>,
    pub disks: Vec<DiskLine>,
    pub quorum: Option<QuorumSummary>,
    /// The partitions that have no leader, or that have a replica which is out of sync.
    pub table: Option<TablePage<UnhealthyPartitionLine>>,
    /// The first few hundred reassignments. The transactions are limited in the same way.
    pub moves: Vec<MoveLine>,
    pub moves_total: usize,
    pub transactions: Vec<OpenTransactionLine>,
    pub transactions_total: usize,
    #[serde(skip)]
    pub may_elect: bool,
    #[serde(skip)]
    pub may_abort_any: bool,
}

#[derive(Serialize)]
pub struct ClusterNodeLine {
    pub id: i32,
    pub address: Option<String>,
    pub rack: Option<String>,
    /// The node's version and commit. `None` if the node does not report them.
    pub version: Option<String>,
    pub is_broker: bool,
    pub is_voter: bool,
    pub is_quorum_leader: bool,
    /// The node's state, in the words of `ottla cluster status`.
    pub state: &'static str,
    pub leaders: DisplayCount,
    pub replicas: DisplayCount,
    pub metadata_lag: DisplayCount,
    pub metadata_age_ms: DisplayDuration,
}

#[derive(Serialize)]
pub struct DiskLine {
    pub node: i32,
    pub path: String,
    pub is_offline: bool,
    pub free: DisplayBytes,
    pub total: DisplayBytes,
    /// The number of damaged offset ranges in this log directory. The next field counts those that the node has repaired there
    /// since its start.
    pub damaged: u64,
    pub repairs: u64,
    pub scrub_age_ms: DisplayDuration,
}

#[derive(Serialize)]
pub struct QuorumSummary {
    pub leader: i32,
    pub epoch: i32,
    pub high_watermark: DisplayCount,
}

#[derive(Serialize)]
pub struct UnhealthyPartitionLine {
    pub topic: String,
    pub partition: i32,
    pub leader: Option<i32>,
    pub in_sync: Vec<i32>,
    pub out_of_sync: Vec<i32>,
}

#[derive(Serialize)]
pub struct MoveLine {
    pub topic: String,
    pub partition: i32,
    pub staying: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}

#[derive(Serialize)]
pub struct OpenTransactionLine {
    pub id: DisplayName,
    pub state: String,
    pub open_ms: DisplayDuration,
    pub timeout_ms: DisplayDuration,
    pub partitions: usize,
    #[serde(skip)]
    pub may_abort: bool,
}

impl ClusterNodeLine {
    /// Describes when the node last caught up with the metadata log. A running node fetches twice a second.
    fn caught_up(&self) -> String {
        match self.metadata_age_ms.0 {
            Some(..2000) => "now".to_owned(),
            Some(_) => format!("{} ago", self.metadata_age_ms),
            None => self.metadata_age_ms.to_string(),
        }
    }

    pub(super) fn tone(&self) -> &'static str {
        match self.state {
            "up" => "good",
            "down" | "silent" => "bad",
            "fenced" => "warn",
            _ => "",
        }
    }
}

impl DiskLine {
    pub(super) fn used(&self) -> Option<ShareBar> {
        let (free, total) = self.free.0.zip(self.total.0)?;
        Some(ShareBar(1.0 - free as f64 / total.max(1) as f64))
    }

    pub(super) fn tone(&self) -> &'static str {
        if self.used().is_some_and(|used| used.0 > 0.9) { "warn" } else { "" }
    }
}

impl ConsolePage for ClusterPage {
    const SECTION: ConsoleSection = ConsoleSection::Cluster;
    const STYLE: Option<&'static str> = Some("sections.css");

    fn title(&self) -> String {
        "Cluster".to_owned()
    }
}
