//! What a table stores about its columns and its upkeep, beside its position.

use serde::{Deserialize, Serialize};

use crate::declared::DeclaredColumns;
use crate::evolution::FieldColumns;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TableProperties {
    pub settings: TableSettings,
    pub(crate) field_columns: FieldColumns,
    pub error_rows: ErrorRows,
}

/// The table keeps its settings, because a run that lacks a flag would otherwise leave columns empty, or expire snapshots for good.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableSettings {
    pub columns: DeclaredColumns,
    /// Whether `kafka_value` stays null for a JSON value that fits its columns.
    pub drops_json_text: bool,
    /// How long a snapshot lasts after the next one has replaced it, unless that is the default.
    pub snapshot_age_ms: Option<i64>,
}

/// The settings that a run gives its tables. Where it has none, each table keeps its own.
#[derive(Debug, Clone, Default)]
pub struct SettingChanges {
    pub columns: Option<DeclaredColumns>,
    pub drops_json_text: Option<bool>,
    pub snapshot_age_ms: Option<i64>,
}

/// The table's rows with a `kafka_error`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorRows {
    pub count: u64,
    /// The rows that the table had in format 1, which counted no errors.
    pub uncounted_rows: u64,
}

impl TableProperties {
    pub(crate) fn has_rows_of_format_1(&self) -> bool {
        self.error_rows.uncounted_rows > 0
    }
}

impl SettingChanges {
    pub fn applied_to(&self, stored: &TableSettings) -> TableSettings {
        TableSettings {
            columns: self.columns.as_ref().unwrap_or(&stored.columns).clone(),
            drops_json_text: self.drops_json_text.unwrap_or(stored.drops_json_text),
            snapshot_age_ms: self.snapshot_age_ms.or(stored.snapshot_age_ms),
        }
    }
}
