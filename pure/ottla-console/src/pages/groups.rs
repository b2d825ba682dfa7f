//! The console's pages for groups: the list of groups, one group, and the preview of an offset reset.

use askama::Template;
use serde::Serialize;

use crate::layout::{ConsolePage, ConsoleSection};
use crate::link;
use crate::name::DisplayName;
use crate::plot::Sparkline;
use crate::shown::{DisplayCount, DisplayDuration, DisplayRate, counted};
use crate::table::TablePage;

#[derive(Template, Serialize)]
#[template(path = "groups.html")]
pub struct GroupsPage {
    pub is_measured: bool,
    /// Sentences about brokers whose numbers are missing.
    pub gaps: Vec<String>,
    pub totals: GroupTotals,
    pub table: TablePage<GroupLine>,
}

/// Totals over all groups that the user may see.
#[derive(Default, Serialize)]
pub struct GroupTotals {
    pub groups: usize,
    pub with_members: usize,
    /// The number of groups whose lag grows, or that have stalled: see [`GroupLine::is_falling_behind`].
    pub falling_behind: usize,
    pub lag: DisplayCount,
    pub worst_lag_ms: DisplayDuration,
}

#[derive(Default, Serialize)]
pub struct GroupLine {
    pub group: DisplayName,
    /// The type of the group: classic, consumer, share or streams.
    pub kind: String,
    pub state: String,
    pub members: usize,
    /// The names of the group's first few topics. `more_topics` counts the others.
    pub topics: Vec<String>,
    pub more_topics: usize,
    pub read_rate: DisplayRate,
    pub lag: DisplayCount,
    pub lag_ms: DisplayDuration,
    /// The records in partitions without a committed offset. The lag leaves them out.
    pub uncommitted: DisplayCount,
    /// The records that retention or DeleteRecords has removed before the group read them.
    pub removed_unread: DisplayCount,
    pub trend: Option<&'static str>,
    #[serde(skip)]
    pub course: Sparkline,
}

#[derive(Template, Serialize)]
#[template(path = "group.html")]
pub struct GroupPage {
    #[serde(flatten)]
    pub line: GroupLine,
    pub coordinator: i32,
    pub assignor: DisplayName,
    pub gaps: Vec<String>,
    /// The counts of records by their state. Only a share group has them.
    pub queue: Option<ShareGroupTotals>,
    pub by_topic: Vec<GroupTopicLine>,
    /// The members of the group, limited to the first few hundred.
    pub member_list: Vec<MemberLine>,
    /// The last rebalances and refused joins, the newest first.
    pub events: Vec<GroupEventLine>,
    pub table: TablePage<GroupPartitionLine>,
    #[serde(skip)]
    pub may_reset: bool,
    #[serde(skip)]
    pub may_delete: bool,
}

impl GroupPage {
    /// The newest event for which the page can suggest a fix.
    fn last_problem(&self) -> Option<&GroupEventLine> {
        self.events.iter().find(|event| event.fix.is_some())
    }
}

#[derive(Serialize)]
pub struct GroupEventLine {
    /// The time since the event.
    pub age_ms: DisplayDuration,
    pub reason: DisplayName,
    pub member_id: DisplayName,
    pub client_id: DisplayName,
    pub host: DisplayName,
    pub fix: Option<String>,
}

/// The records of a share group by their state, as far as the leaders report them.
#[derive(Default, Serialize)]
pub struct ShareGroupTotals {
    pub waiting: DisplayCount,
    pub held: DisplayCount,
    pub retried: DisplayCount,
    pub dead: DisplayCount,
}

#[derive(Serialize)]
pub struct GroupTopicLine {
    pub topic: String,
    pub partitions: usize,
    pub lag: DisplayCount,
    pub lag_ms: DisplayDuration,
}

#[derive(Serialize)]
pub struct MemberLine {
    pub member_id: DisplayName,
    pub instance_id: Option<DisplayName>,
    pub client_id: DisplayName,
    pub host: DisplayName,
    pub partitions: usize,
    pub lag: DisplayCount,
}

#[derive(Serialize)]
pub struct GroupPartitionLine {
    pub topic: String,
    pub partition: i32,
    pub committed: DisplayCount,
    pub end: DisplayCount,
    pub lag: DisplayCount,
    pub lag_ms: DisplayDuration,
    pub client_id: Option<DisplayName>,
}

#[derive(Template)]
#[template(path = "parts/reset.html")]
pub struct ResetPreview {
    /// The offset changes of the reset, limited to the first few hundred partitions.
    pub moves: Vec<ResetLine>,
    pub partitions: usize,
    pub replayed: i64,
    pub skipped: i64,
    pub clamped: usize,
    pub members: usize,
}

pub struct ResetLine {
    pub topic: String,
    pub partition: i32,
    pub before: DisplayCount,
    pub after: DisplayCount,
}

impl GroupPartitionLine {
    fn first_unread(&self) -> Option<String> {
        let offset = self.committed.0.filter(|_| !self.lag_ms.is_zero())?;
        Some(link::record(&self.topic, self.partition, offset))
    }
}

impl GroupLine {
    /// A blank row as JSON, from which the CSV of a cluster without groups gets its header.
    pub fn blank_json() -> String {
        serde_json::to_string(&GroupLine::default()).unwrap_or_default()
    }

    fn state_tone(&self) -> &'static str {
        match self.state.as_str() {
            "Stable" => "good",
            "Empty" | "Dead" | "" => "",
            _ => "warn",
        }
    }

    /// Workers over HTTP and consumers that assign their own partitions are no members, so a growing lag counts without members.
    /// A stalled consumer group without members does not count, because such groups are often left behind. The jobs of a queue
    /// always wait for somebody.
    pub fn is_falling_behind(trend: Option<&str>, members: usize, is_queue: bool) -> bool {
        trend == Some("growing") || trend == Some("stalled") && (members > 0 || is_queue)
    }

    fn trend_tone(&self) -> &'static str {
        if Self::is_falling_behind(self.trend, self.members, self.kind == "share") {
            "warn"
        } else {
            ""
        }
    }
}

impl ConsolePage for GroupsPage {
    const SECTION: ConsoleSection = ConsoleSection::Groups;
    const STYLE: Option<&'static str> = Some("sections.css");

    fn title(&self) -> String {
        "Groups".to_owned()
    }
}

impl ConsolePage for GroupPage {
    const SECTION: ConsoleSection = ConsoleSection::Groups;
    const STYLE: Option<&'static str> = Some("sections.css");

    fn title(&self) -> String {
        format!("Group {}", self.line.group)
    }
}
