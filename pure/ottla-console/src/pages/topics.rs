//! The list of topics.

use askama::Template;
use serde::Serialize;

use crate::layout::{ConsolePage, ConsoleSection};
use crate::link;
use crate::shown::{DisplayByteRate, DisplayBytes, DisplayCount, DisplayDuration, DisplayRate};
use crate::table::TablePage;

#[derive(Template, Serialize)]
#[template(path = "topics.html")]
pub struct TopicsPage {
    pub table: TablePage<TopicLine>,
    /// A summary such as `12 topics with 40 partitions`.
    #[serde(skip)]
    pub summary: String,
    #[serde(skip)]
    pub shows_internal: bool,
    #[serde(skip)]
    pub may_create: bool,
}

#[derive(Serialize)]
pub struct TopicLine {
    pub name: String,
    pub partitions: DisplayCount,
    pub replicas: usize,
    /// The end offsets minus the start offsets. With compaction or transactions, the topic has fewer records than that.
    pub records: DisplayCount,
    /// The size of one replica.
    pub bytes: DisplayBytes,
    pub records_in: DisplayRate,
    pub bytes_in: DisplayByteRate,
    pub bytes_out: DisplayByteRate,
    pub groups: DisplayCount,
    /// The lag of the group that is furthest behind.
    pub lag_ms: DisplayDuration,
    #[serde(flatten)]
    pub marks: TopicBadges,
}

/// The badges beside a topic's name.
#[derive(Template, Serialize)]
#[template(path = "parts/topic_marks.html")]
pub struct TopicBadges {
    pub is_internal: bool,
    pub is_compacted: bool,
    /// The number of partitions that are offline. The next field counts those that are under-replicated.
    pub offline: usize,
    pub under_replicated: usize,
}

impl ConsolePage for TopicsPage {
    const SECTION: ConsoleSection = ConsoleSection::Topics;

    fn title(&self) -> String {
        "Topics".to_owned()
    }
}
