//! The list of topics.

use askama::Template;
use serde::Serialize;

use crate::layout::{ConsolePage, ConsoleSection};
use crate::link;
use crate::shown::{ShownByteRate, ShownBytes, ShownCount, ShownRate, ShownSpan};
use crate::table::TablePage;

#[derive(Template, Serialize)]
#[template(path = "topics.html")]
pub struct TopicsPage {
    pub table: TablePage<TopicLine>,
    /// `12 topics with 40 partitions`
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
    pub partitions: ShownCount,
    pub replicas: usize,
    /// The offsets between start and end. Compaction and transactions leave fewer records than that.
    pub records: ShownCount,
    /// The size of one replica.
    pub bytes: ShownBytes,
    pub records_in: ShownRate,
    pub bytes_in: ShownByteRate,
    pub bytes_out: ShownByteRate,
    pub groups: ShownCount,
    /// The lag of the group that is furthest behind.
    pub lag_ms: ShownSpan,
    #[serde(flatten)]
    pub marks: TopicMarks,
}

/// The badges beside a topic's name.
#[derive(Template, Serialize)]
#[template(path = "parts/topic_marks.html")]
pub struct TopicMarks {
    pub is_internal: bool,
    pub is_compacted: bool,
    /// Numbers of partitions.
    pub offline: usize,
    pub under_replicated: usize,
}

impl ConsolePage for TopicsPage {
    const SECTION: ConsoleSection = ConsoleSection::Topics;

    fn title(&self) -> String {
        "Topics".to_owned()
    }
}
