//! The pages of one topic: the heading that all its tabs share, and the tabs for partitions, settings and groups.

use askama::Template;
use serde::Serialize;

use super::topics::TopicBadges;
use crate::layout::{ConsolePage, ConsoleSection};
use crate::link;
use crate::name::DisplayName;
use crate::plot::ShareBar;
use crate::shown::{DisplayByteRate, DisplayBytes, DisplayCount, DisplayDuration, DisplayRate};
use crate::table::TablePage;

#[derive(Template, Serialize)]
#[template(path = "parts/topic_head.html")]
pub struct TopicHead {
    pub name: String,
    pub id: String,
    pub partitions: DisplayCount,
    pub replicas: usize,
    pub records: DisplayCount,
    pub bytes: DisplayBytes,
    pub records_in: DisplayRate,
    pub bytes_in: DisplayByteRate,
    pub bytes_out: DisplayByteRate,
    #[serde(flatten)]
    pub marks: TopicBadges,
    /// The last part of the current tab's URL path, such as `/settings`.
    #[serde(skip)]
    pub tab: &'static str,
    #[serde(skip)]
    pub may_send: bool,
    #[serde(skip)]
    pub may_delete: bool,
}

const TABS: [(&str, &str); 5] = [
    ("", "Records"),
    ("/keys", "Last of each key"),
    ("/partitions", "Partitions"),
    ("/settings", "Settings"),
    ("/groups", "Groups"),
];

impl TopicHead {
    /// The path of the topic, with an end such as `/settings`.
    pub fn path(&self, end: &str) -> String {
        link::topic(&self.name) + end
    }

    fn tabs(&self) -> Vec<(String, &'static str, bool)> {
        let shown = TABS.into_iter().filter(|(end, _)| *end != "/keys" || self.marks.is_compacted);
        let schemas = (
            link::with_query("/console/schemas", [("topic", self.name.as_str())]),
            "Schemas",
            false,
        );
        shown
            .map(|(end, label)| (self.path(end), label, end == self.tab))
            .chain([schemas])
            .collect()
    }
}

#[derive(Template, Serialize)]
#[template(path = "topic_partitions.html")]
pub struct TopicPartitionsPage {
    pub topic: TopicHead,
    pub table: TablePage<PartitionLine>,
    #[serde(skip)]
    pub may_add: bool,
}

#[derive(Default, Serialize)]
pub struct PartitionLine {
    pub partition: i32,
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
    pub start: DisplayCount,
    /// The high watermark.
    pub end: DisplayCount,
    pub records: DisplayCount,
    pub bytes: DisplayBytes,
    /// The partition's number of records, as a share of the largest on the page.
    #[serde(skip)]
    pub share: ShareBar,
}

#[derive(Template, Serialize)]
#[template(path = "topic_settings.html")]
pub struct TopicSettingsPage {
    pub topic: TopicHead,
    /// The topic's settings, with the changed ones first. `None` if the user may not read them.
    pub table: Option<Vec<SettingLine>>,
    #[serde(skip)]
    pub may_alter: bool,
    #[serde(skip)]
    pub may_create: bool,
}

#[derive(Serialize)]
pub struct SettingLine {
    pub name: String,
    pub value: String,
    /// Where the value comes from: `topic`, `broker`, `cluster`, `set at start` or `default`.
    pub source: &'static str,
    #[serde(skip)]
    pub documentation: String,
}

impl SettingLine {
    pub fn is_changed(&self) -> bool {
        self.source == "topic"
    }

    /// Returns a time or a size with a readable unit, if that is clearer than the plain number.
    pub(super) fn meaning(&self) -> Option<String> {
        let is_time = self.name.ends_with(".ms");
        let is_size = self.name.ends_with(".bytes");
        match self.value.parse::<i64>().ok().filter(|_| is_time || is_size)? {
            i64::MAX => Some("no limit".to_owned()),
            -1 if self.name.starts_with("retention.") => Some("no limit".to_owned()),
            ..1000 => None,
            millis if is_time => Some(DisplayDuration::from(millis).to_string()),
            bytes => Some(DisplayBytes::from(bytes.unsigned_abs()).to_string()),
        }
    }
}

impl TopicSettingsPage {
    /// Returns the changed settings as text, one on each line.
    fn changed(&self) -> String {
        let changed = self.table.iter().flatten().filter(|line| line.is_changed());
        changed.map(|line| format!("{}={}\n", line.name, line.value)).collect()
    }
}

#[derive(Template, Serialize)]
#[template(path = "topic_groups.html")]
pub struct TopicGroupsPage {
    pub topic: TopicHead,
    pub table: TablePage<ReaderLine>,
    /// False while the groups have not been measured, or a broker does not answer.
    pub is_complete: bool,
}

#[derive(Serialize)]
pub struct ReaderLine {
    pub group: DisplayName,
    pub members: DisplayCount,
    pub lag: DisplayCount,
    pub lag_ms: DisplayDuration,
}

impl ConsolePage for TopicPartitionsPage {
    const SECTION: ConsoleSection = ConsoleSection::Topics;

    fn title(&self) -> String {
        format!("Partitions of {}", self.topic.name)
    }
}

impl ConsolePage for TopicSettingsPage {
    const SECTION: ConsoleSection = ConsoleSection::Topics;

    fn title(&self) -> String {
        format!("Settings of {}", self.topic.name)
    }
}

impl ConsolePage for TopicGroupsPage {
    const SECTION: ConsoleSection = ConsoleSection::Topics;

    fn title(&self) -> String {
        format!("Groups of {}", self.topic.name)
    }
}
