//! The console's page for the partition balancer: the replica moves that it plans, each with its reason.

use askama::Template;
use serde::Serialize;

use crate::layout::{ConsolePage, ConsoleSection};
use crate::link;
use crate::shown::{DisplayBytes, DisplayCount};

#[derive(Template, Serialize, Default)]
#[template(path = "balance.html")]
pub struct BalancePage {
    /// The value of `ottla.balance`. Empty if the active controller has no balancer.
    pub mode: String,
    pub has_planned: bool,
    /// Sentences that explain why the balancer postpones some of its goals.
    pub waits: Vec<String>,
    /// The first few hundred moves that the user may see. The list of obstacles is limited in the same way.
    pub moves: Vec<BalanceMoveLine>,
    pub moves_total: usize,
    pub hindrances: Vec<String>,
    pub hindrances_total: usize,
}

#[derive(Serialize)]
pub struct BalanceMoveLine {
    pub topic: String,
    pub partition: i32,
    pub is_under_way: bool,
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    /// The log directories, each written as `BROKER:PATH`.
    pub directories: Vec<String>,
    pub bytes: DisplayBytes,
    pub reason: String,
}

impl BalanceMoveLine {
    /// Returns the target brokers of the move, each with the CSS class of its badge. Brokers that get a new replica are
    /// highlighted.
    fn targets(&self) -> Vec<(i32, &'static str)> {
        self.to.iter().map(|id| (*id, if self.from.contains(id) { "" } else { "info" })).collect()
    }
}

impl ConsolePage for BalancePage {
    const SECTION: ConsoleSection = ConsoleSection::Cluster;
    const STYLE: Option<&'static str> = Some("sections.css");

    fn title(&self) -> String {
        "Balancer".to_owned()
    }
}
