//! The console's overview page: the cluster's health, plots of the last hour, and the busiest topics and groups.

use askama::Template;
use serde::Serialize;

use crate::layout::{ConsolePage, ConsoleSection};
use crate::link;
use crate::name::DisplayName;
use crate::plot::{ShareBar, TimePlot};
use crate::shown::{DisplayByteRate, DisplayBytes, DisplayCount, DisplayDuration, DisplayRate};

#[derive(Template, Serialize)]
#[template(path = "overview.html")]
pub struct OverviewPage {
    pub cluster_id: String,
    /// `None` if the user may not describe the cluster. Then the page has no plots either.
    pub health: Option<HealthVerdict>,
    pub plots: Vec<TimePlot>,
    /// These count only the topics and groups that the user may describe.
    pub topics: DisplayCount,
    pub partitions: DisplayCount,
    pub groups: DisplayCount,
    pub records: DisplayCount,
    pub bytes: DisplayBytes,
    pub busiest: Vec<BusyTopic>,
    pub slowest: Vec<SlowGroup>,
    /// Tells a new user how to connect a client. It is set only while the cluster has no records that users have written.
    pub first_steps: Option<FirstSteps>,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct HealthVerdict {
    /// `good`, `warn` or `bad`.
    pub level: &'static str,
    pub sentence: String,
    /// The other problems, apart from the worst one.
    pub further: Vec<String>,
}

#[derive(Serialize)]
pub struct BusyTopic {
    pub name: String,
    pub records_in: DisplayRate,
    pub bytes_in: DisplayByteRate,
    /// The topic's byte rate, as a share of the busiest topic's.
    pub share: ShareBar,
}

#[derive(Serialize)]
pub struct SlowGroup {
    pub id: DisplayName,
    pub members: DisplayCount,
    pub lag: DisplayCount,
    pub lag_ms: DisplayDuration,
}

#[derive(Serialize)]
pub struct FirstSteps {
    pub bootstrap: String,
    /// The listener's protocol, if clients need more settings than the address.
    pub protocol: Option<&'static str>,
}

impl ConsolePage for OverviewPage {
    const SECTION: ConsoleSection = ConsoleSection::Overview;

    fn title(&self) -> String {
        "Overview".to_owned()
    }
}
