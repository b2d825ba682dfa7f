//! The page that shows where produce and fetch requests spend their time. Each "wait" is one such place, and comes with its likely
//! fix.

use askama::Template;
use serde::Serialize;

use crate::layout::{ConsolePage, ConsoleSection};
use crate::plot::ShareBar;
use crate::shown::{DisplayCount, span};

#[derive(Template, Serialize, Default)]
#[template(path = "waits.html")]
pub struct WaitsPage {
    /// The length of the period that the numbers cover, in seconds.
    pub seconds: f64,
    /// Sentences about brokers whose numbers are missing.
    pub gaps: Vec<String>,
    /// One panel for produce requests and one for fetch requests. It is empty until the brokers' counters have been read twice.
    pub panels: Vec<WaitPanel>,
}

#[derive(Serialize)]
pub struct WaitPanel {
    pub name: &'static str,
    pub requests: DisplayCount,
    /// The places where the requests wait, with the longest wait first.
    pub waits: Vec<WaitLine>,
}

#[derive(Serialize)]
pub struct WaitLine {
    pub wait: &'static str,
    pub node: Option<i32>,
    /// This wait's share of the total time, from 0 to 1.
    pub share: f64,
    pub request_ms: Option<f64>,
    /// The advice. Commands in it are between backticks.
    pub cure: String,
}

impl WaitLine {
    fn bar(&self) -> ShareBar {
        ShareBar(self.share)
    }

    fn request_time(&self) -> String {
        match self.request_ms {
            Some(..0.01) => "< 0.01 ms".to_owned(),
            Some(millis) => span(millis),
            None => "–".to_owned(),
        }
    }

    /// The pieces of the advice, each with whether it is a command.
    fn pieces(&self) -> impl Iterator<Item = (bool, &str)> {
        // A wait below a millisecond needs no advice, whatever its share.
        let cure =
            if self.request_ms.is_some_and(|millis| millis < 1.0) { "–" } else { &self.cure };
        [false, true].into_iter().cycle().zip(cure.split('`'))
    }
}

impl ConsolePage for WaitsPage {
    const SECTION: ConsoleSection = ConsoleSection::Waits;
    const STYLE: Option<&'static str> = Some("sections.css");

    fn title(&self) -> String {
        "Waits".to_owned()
    }
}
