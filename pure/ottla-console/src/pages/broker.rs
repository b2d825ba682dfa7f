//! The pages of one broker: its listeners, disks and partitions, and its settings.

use askama::Template;
use serde::Serialize;

use super::cluster::{ClusterNodeLine, DiskLine};
use super::topic::SettingLine;
use crate::layout::{ConsolePage, ConsoleSection};
use crate::link;
use crate::shown::DisplayBytes;
use crate::table::TablePage;

#[derive(Template, Serialize)]
#[template(path = "broker.html")]
pub struct BrokerPage {
    pub id: i32,
    /// `None` until the cluster has been measured.
    pub node: Option<ClusterNodeLine>,
    pub listeners: Vec<ListenerLine>,
    pub disks: Vec<DiskLine>,
    pub table: TablePage<ReplicaLine>,
    /// Says why sizes and directories are missing.
    pub gaps: Vec<String>,
}

#[derive(Serialize)]
pub struct ListenerLine {
    pub name: String,
    /// The advertised host and port.
    pub address: String,
    pub protocol: &'static str,
}

#[derive(Serialize)]
pub struct ReplicaLine {
    pub topic: String,
    pub partition: i32,
    /// `leader`, `follower`, `out of sync` or `offline`.
    pub role: &'static str,
    pub directory: Option<String>,
    pub bytes: DisplayBytes,
}

#[derive(Template, Serialize)]
#[template(path = "broker_settings.html")]
pub struct BrokerSettingsPage {
    pub id: i32,
    pub table: TablePage<BrokerSettingLine>,
    #[serde(skip)]
    pub may_alter: bool,
}

#[derive(Serialize)]
pub struct BrokerSettingLine {
    #[serde(flatten)]
    pub setting: SettingLine,
    pub is_secret: bool,
    pub is_read_only: bool,
}

impl ReplicaLine {
    fn tone(&self) -> &'static str {
        match self.role {
            "leader" => "info",
            "follower" => "",
            _ => "bad",
        }
    }
}

impl BrokerSettingLine {
    /// Whether the value was set while the cluster ran.
    pub fn is_dynamic(&self) -> bool {
        matches!(self.setting.source, "broker" | "cluster")
    }
}

impl BrokerSettingsPage {
    fn path(&self) -> String {
        link::broker(self.id) + "/settings"
    }
}

impl ConsolePage for BrokerPage {
    const SECTION: ConsoleSection = ConsoleSection::Cluster;
    const STYLE: Option<&'static str> = Some("sections.css");

    fn title(&self) -> String {
        format!("Broker {}", self.id)
    }
}

impl ConsolePage for BrokerSettingsPage {
    const SECTION: ConsoleSection = ConsoleSection::Cluster;

    fn title(&self) -> String {
        format!("Settings of broker {}", self.id)
    }
}
