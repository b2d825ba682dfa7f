//! The list of a topic's records, and the page of one record.

use std::collections::BTreeMap;

use askama::Template;
use serde::Serialize;

use super::topic::TopicHead;
use crate::layout::{ConsolePage, ConsoleSection};
use crate::link;
use crate::payload::DisplayPayload;
use crate::shown::{DisplayBytes, DisplayCount, DisplayTime, counted};

#[derive(Template, Serialize)]
#[template(path = "topic_records.html")]
pub struct TopicRecordsPage {
    pub topic: TopicHead,
    pub records: RecordLines,
    /// The reason why the list is missing or incomplete.
    pub notice: String,
    /// The positions from which the page's script continues the list. `None` if the records cannot be read.
    pub places: Option<ListPositions>,
    /// The parameters of the URL.
    #[serde(skip)]
    pub query: BTreeMap<String, String>,
    #[serde(skip)]
    pub may_read: bool,
    #[serde(skip)]
    pub may_download: bool,
}

#[derive(Template, Serialize)]
#[template(path = "topic_keys.html")]
pub struct TopicKeysPage {
    pub topic: TopicHead,
    #[serde(skip)]
    pub prefix: String,
    /// The number of keys in the topic. `None` if they cannot be read.
    pub total: Option<DisplayCount>,
    pub records: RecordLines,
    /// The links to the neighbouring pages of keys.
    pub earlier: Option<String>,
    pub later: Option<String>,
    pub notice: String,
}

/// The positions from which the page's script continues a list of records. A position has an offset for each partition, and is
/// written as `0:12,1:7`.
#[derive(Serialize)]
pub struct ListPositions {
    /// The position after the last record of the list.
    pub next: String,
    /// The end offsets of the partitions. They are set only if the list begins with the newest record.
    pub ends: Option<String>,
    pub has_more: bool,
    /// The number of further records that would fill the page.
    pub missing: usize,
}

#[derive(Template, Serialize, Default)]
#[template(path = "parts/record_lines.html")]
#[serde(transparent)]
pub struct RecordLines {
    pub lines: Vec<RecordLine>,
    /// Whether key and value stand before the record's time and position.
    #[serde(skip)]
    pub has_key_first: bool,
}

#[derive(Serialize)]
pub struct RecordLine {
    pub link: String,
    pub partition: i32,
    pub offset: i64,
    pub timestamp: DisplayTime,
    pub transaction: Option<TransactionMark>,
    pub key: DisplayPayload,
    pub value: DisplayPayload,
    /// The chosen columns by their names, in place of the value. A cell is `None` if the record lacks the field.
    pub fields: Vec<(String, Option<DisplayPayload>)>,
    pub headers: usize,
    /// The record header in which the search text was found.
    pub found_header: Option<DisplayPayload>,
}

/// The preview of an uploaded file: its first records, before any of them is sent.
#[derive(Template, Default)]
#[template(path = "parts/load_preview.html")]
pub struct LoadPreview {
    /// The key and the value of each of the first records.
    pub first: Vec<(DisplayPayload, DisplayPayload)>,
    pub count: usize,
    /// Lines that tell the user how the file's columns will be read.
    pub plan: Vec<String>,
    /// Sentences that tell the user what was guessed while the file was read.
    pub notes: Vec<String>,
}

/// The reason why a consumer of committed records does not get a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum TransactionMark {
    Aborted,
    /// The record's transaction, or an earlier one in the partition, is still open, so the leader does not report the outcome yet.
    Pending,
}

impl TransactionMark {
    pub fn name(self) -> &'static str {
        match self {
            TransactionMark::Aborted => "aborted",
            TransactionMark::Pending => "pending",
        }
    }

    fn meaning(self) -> &'static str {
        match self {
            TransactionMark::Aborted => {
                "The transaction of this record was aborted. Consumers of committed records never get it."
            }
            TransactionMark::Pending => {
                "The transaction of this record, or an earlier one, is still open. The record may yet turn out as aborted."
            }
        }
    }
}

/// The names in the parameter `columns`.
pub fn column_names(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|name| !name.is_empty())
}

impl TopicRecordsPage {
    fn columns(&self) -> Vec<&str> {
        column_names(self.asked("columns")).collect()
    }

    fn unguarded_download(&self) -> String {
        self.download("csv") + "&guard=false"
    }

    fn asked(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }

    fn selected(&self, name: &str, value: &str) -> &'static str {
        if self.asked(name) == value { "selected" } else { "" }
    }

    fn download(&self, format: &str) -> String {
        let query =
            self.query.iter().filter(|(name, _)| !matches!(name.as_str(), "format" | "guard"));
        let query = query.map(|(name, value)| (name.as_str(), value.as_str()));
        let mark = (format == "csv").then_some(("bom", "true"));
        link::with_query(
            &self.topic.path("/download"),
            query.chain([("format", format)]).chain(mark),
        )
    }

    /// Counts the choices under "Options" that differ from their defaults.
    fn options_count(&self) -> usize {
        let names = ["in", "regex", "key", "value", "uncommitted"];
        names.into_iter().filter(|name| !self.asked(name).is_empty()).count()
    }
}

#[derive(Template, Serialize)]
#[template(path = "record.html")]
pub struct RecordPage {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub timestamp: DisplayTime,
    pub is_append_time: bool,
    pub transaction: Option<TransactionMark>,
    pub bytes: DisplayBytes,
    pub key: DisplayPayload,
    pub value: DisplayPayload,
    pub headers: Vec<(DisplayPayload, DisplayPayload)>,
    /// The subject and the version of the key's schema, and of the value's.
    #[serde(skip)]
    pub subjects: [Option<(String, i32)>; 2],
    /// The number of headers that the page does not show.
    pub further_headers: usize,
    /// The fields of the form that sends this record again. `None` if it is too large, or the user may not send.
    #[serde(skip)]
    pub resend: Option<Vec<(&'static str, String)>>,
    #[serde(skip)]
    pub may_download: bool,
    /// The display formats that the user has chosen for the key and for the value, such as `text` or `hex`.
    #[serde(skip)]
    pub views: [String; 2],
}

impl RecordPage {
    fn link(&self) -> String {
        link::record(&self.topic, self.partition, self.offset)
    }

    fn send_path(&self) -> String {
        link::topic(&self.topic) + "/send"
    }

    /// Label, name and content of key and value.
    fn parts(&self) -> [(&'static str, &'static str, &DisplayPayload); 2] {
        [("Key", "key", &self.key), ("Value", "value", &self.value)]
    }

    /// Returns the display formats (auto, text and hex) for the key or the value. Each has its label, its link, and a flag that
    /// says whether it is the current one.
    fn views_of(&self, part: &str) -> [(&'static str, String, bool); 3] {
        let at = usize::from(part == "value");
        [("Auto", ""), ("Text", "text"), ("Hex", "hex")].map(|(label, name)| {
            let mut views = self.views.each_ref().map(String::as_str);
            let is_current = std::mem::replace(&mut views[at], name) == name;
            (
                label,
                link::with_query(&self.link(), ["key", "value"].into_iter().zip(views)),
                is_current,
            )
        })
    }
}

impl ConsolePage for TopicRecordsPage {
    const SECTION: ConsoleSection = ConsoleSection::Topics;
    const SCRIPT: Option<&'static str> = Some("records.js");
    const STYLE: Option<&'static str> = Some("records.css");

    fn title(&self) -> String {
        self.topic.name.clone()
    }
}

impl ConsolePage for TopicKeysPage {
    const SECTION: ConsoleSection = ConsoleSection::Topics;
    const STYLE: Option<&'static str> = Some("records.css");

    fn title(&self) -> String {
        self.topic.name.clone()
    }
}

impl ConsolePage for RecordPage {
    const SECTION: ConsoleSection = ConsoleSection::Topics;
    const STYLE: Option<&'static str> = Some("records.css");

    fn title(&self) -> String {
        format!("Offset {} of {}-{}", self.offset, self.topic, self.partition)
    }
}
