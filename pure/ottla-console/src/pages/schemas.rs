//! The subjects of the schema registry, one subject, and the verdict on a new schema.

use askama::Template;
use serde::Serialize;

use crate::layout::{ConsolePage, ConsoleSection};
use crate::link;
use crate::name::DisplayName;
use crate::shown::counted;
use crate::table::TablePage;

#[derive(Template, Serialize)]
#[template(path = "schemas.html")]
pub struct SchemasPage {
    /// The topic to which the list is limited.
    #[serde(skip)]
    pub topic: Option<String>,
    pub table: TablePage<SubjectLine>,
    #[serde(skip)]
    pub may_add: bool,
}

/// A subject with its latest version.
#[derive(Serialize)]
pub struct SubjectLine {
    pub subject: DisplayName,
    pub format: String,
    pub versions: usize,
    pub latest: i32,
    pub id: i32,
    pub level: String,
}

#[derive(Template, Serialize)]
#[template(path = "schema.html")]
pub struct SchemaPage {
    #[serde(flatten)]
    pub line: SubjectLine,
    /// The topic that the subject belongs to, if that topic exists.
    pub topic: Option<String>,
    /// Number and id of each version, the newest first.
    pub version_ids: Vec<(i32, i32)>,
    pub version: i32,
    pub text: String,
    /// The schemas that this one references, each with its import name, its subject and its version.
    pub references: Vec<(DisplayName, DisplayName, i32)>,
    pub comparison: Option<VersionComparison>,
    /// The text of the latest version, which prefills the form for a new version.
    #[serde(skip)]
    pub draft: String,
    #[serde(skip)]
    pub levels: Vec<&'static str>,
    #[serde(skip)]
    pub may_add: bool,
    #[serde(skip)]
    pub may_configure: bool,
    #[serde(skip)]
    pub may_delete: bool,
}

/// A comparison of the shown schema version with another version of the subject.
#[derive(Serialize)]
pub struct VersionComparison {
    pub with: i32,
    /// The reasons why the shown version cannot read the other's data, and the other way round.
    pub backward: Vec<String>,
    pub forward: Vec<String>,
    pub changes: SchemaChanges,
}

#[derive(Template, Serialize, Default)]
#[template(path = "parts/changes.html")]
pub struct SchemaChanges {
    pub lines: Vec<ChangedLine>,
}

#[derive(Serialize, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum ChangedLine {
    Same(String),
    Added(String),
    Removed(String),
    /// This many lines are not shown.
    Skipped(usize),
}

#[derive(Template)]
#[template(path = "parts/verdict.html")]
pub struct SchemaVerdict {
    pub level: String,
    /// Empty if the schema is compatible.
    pub reasons: Vec<String>,
    /// The number of the subject's latest version, if it has one.
    pub latest: Option<i32>,
    /// The version that has this schema already.
    pub same_as: Option<i32>,
    pub changes: SchemaChanges,
}

impl ConsolePage for SchemasPage {
    const SECTION: ConsoleSection = ConsoleSection::Schemas;
    const STYLE: Option<&'static str> = Some("sections.css");

    fn title(&self) -> String {
        "Schemas".to_owned()
    }
}

impl ConsolePage for SchemaPage {
    const SECTION: ConsoleSection = ConsoleSection::Schemas;
    const STYLE: Option<&'static str> = Some("sections.css");

    fn title(&self) -> String {
        format!("Schema {}", self.line.subject)
    }
}
