//! One version of a table: the file `vN.metadata.json`.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::evolution::FieldColumns;
use crate::names;
use crate::position::TopicPosition;
use crate::properties::{ErrorRows, TableProperties};
use crate::schema::TableSchema;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableMetadata {
    /// 0 before the first commit.
    pub version: i64,
    pub(crate) uuid: String,
    pub location: String,
    pub(crate) updated_ms: i64,
    /// The schemas of the snapshots. The last is the current one.
    pub(crate) schemas: Vec<TableSchema>,
    /// The last is the current one.
    pub(crate) snapshots: Vec<Snapshot>,
    pub position: TopicPosition,
    pub properties: TableProperties,
    /// Spark cannot read the manifest lists of format 1 as a table, so such a table needs a new snapshot even without new rows.
    pub has_format_1: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    pub(crate) snapshot_id: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) parent_snapshot_id: Option<i64>,
    /// The version that has added the snapshot.
    pub(crate) sequence_number: i64,
    pub(crate) timestamp_ms: i64,
    pub(crate) manifest_list: String,
    pub(crate) schema_id: i32,
    pub(crate) summary: SnapshotSummary,
}

/// Iceberg wants these numbers as text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SnapshotSummary {
    pub(crate) operation: String,
    pub(crate) added_data_files: String,
    pub(crate) added_records: String,
    pub(crate) total_data_files: String,
    pub(crate) total_records: String,
    /// A table has no deletes, but Doris needs these two counts.
    #[serde(default = "zero")]
    pub(crate) total_position_deletes: String,
    #[serde(default = "zero")]
    pub(crate) total_equality_deletes: String,
}

pub(crate) fn zero() -> String {
    "0".to_owned()
}

impl TableMetadata {
    pub fn new(location: String, position: TopicPosition, mut random: [u8; 16]) -> TableMetadata {
        // These bits mark a random UUID (RFC 9562).
        random[6] = random[6] & 0x0f | 0x40;
        random[8] = random[8] & 0x3f | 0x80;
        let uuid = ottla_schema::registry::SchemaGuid(random).to_string();
        TableMetadata {
            version: 0,
            uuid,
            location,
            updated_ms: 0,
            schemas: vec![TableSchema::default()],
            snapshots: Vec::new(),
            position,
            properties: TableProperties::default(),
            has_format_1: false,
        }
    }

    pub fn schema(&self) -> &TableSchema {
        self.schemas.last().expect("a table has a schema")
    }

    /// The name of the current snapshot's manifest list.
    pub fn manifest_list(&self) -> &str {
        names::of_path(&self.current_snapshot().manifest_list)
    }

    fn current_snapshot(&self) -> &Snapshot {
        self.snapshots.last().expect("the first commit adds a snapshot")
    }

    pub fn snapshot_count(&self) -> usize {
        self.snapshots.len()
    }

    pub fn encode(&self) -> Vec<u8> {
        let current = self.current_snapshot();
        let log = self
            .snapshots
            .iter()
            .map(|one| json!({"snapshot-id": one.snapshot_id, "timestamp-ms": one.timestamp_ms}));
        let file = json!({
            "format-version": 2,
            "table-uuid": self.uuid,
            "location": self.location,
            "last-sequence-number": current.sequence_number,
            "last-updated-ms": self.updated_ms,
            "last-column-id": self.schema().last_column_id(),
            "current-schema-id": self.schema().schema_id,
            "schemas": self.schemas,
            "default-spec-id": 0,
            "partition-specs": [{"spec-id": 0, "fields": []}],
            "last-partition-id": 999,
            "default-sort-order-id": 0,
            "sort-orders": [{"order-id": 0, "fields": []}],
            "properties": {
                FORMAT_KEY: if self.properties.settings.masks.is_empty() { FORMAT } else { FORMAT_WITH_MASKS },
                VERSION_KEY: self.version.to_string(),
                POSITION_KEY: json!(self.position).to_string(),
                SETTINGS_KEY: json!(self.properties.settings).to_string(),
                FIELDS_KEY: json!(self.properties.field_columns).to_string(),
                ERROR_ROWS_KEY: json!(self.properties.error_rows).to_string(),
                // Other engines then refuse to expire snapshots and to delete files.
                "gc.enabled": "false",
            },
            "current-snapshot-id": current.snapshot_id,
            "refs": {"main": {"snapshot-id": current.snapshot_id, "type": "branch"}},
            "snapshots": self.snapshots,
            "snapshot-log": Vec::from_iter(log),
            "metadata-log": [],
        });
        serde_json::to_vec(&file).expect("JSON has only text keys")
    }

    /// # Errors
    /// The rest of a sentence that begins with the file's name.
    pub fn decode(version: i64, bytes: &[u8]) -> Result<TableMetadata, &'static str> {
        const DAMAGED: &str =
            "is damaged; put a good copy in its place, or choose another place with --to";
        let file: Value = serde_json::from_slice(bytes).map_err(|_| DAMAGED)?;
        let properties = &file["properties"];
        match properties[FORMAT_KEY].as_str() {
            None => Err(
                "belongs to a table that `ottla lake` has not written; choose another place with --to",
            ),
            Some(FORMAT_1 | FORMAT | FORMAT_WITH_MASKS)
                if properties[VERSION_KEY].as_str() == Some(&version.to_string()) =>
            {
                Self::of_json(version, &file).ok_or(DAMAGED)
            }
            Some(FORMAT_1 | FORMAT | FORMAT_WITH_MASKS) => Err(
                "is a change by another program, and only `ottla lake` may write to its table; delete that file to undo the change",
            ),
            Some(_) => Err("has a later format; use a newer release of Ottla"),
        }
    }

    fn of_json(version: i64, file: &Value) -> Option<TableMetadata> {
        let property = |key: &str| file["properties"][key].as_str();
        let mut metadata = TableMetadata {
            version,
            uuid: file["table-uuid"].as_str()?.to_owned(),
            location: file["location"].as_str()?.to_owned(),
            updated_ms: file["last-updated-ms"].as_i64()?,
            schemas: Deserialize::deserialize(&file["schemas"]).ok()?,
            snapshots: Deserialize::deserialize(&file["snapshots"]).ok()?,
            position: serde_json::from_str(property(POSITION_KEY)?).ok()?,
            properties: TableProperties::default(),
            has_format_1: property(FORMAT_KEY)? == FORMAT_1,
        };
        metadata.properties = if metadata.has_format_1 {
            let uncounted_rows = metadata.snapshots.last()?.summary.total_records.parse().ok()?;
            TableProperties {
                field_columns: FieldColumns::of_format_1(metadata.schemas.last()?),
                error_rows: ErrorRows { count: 0, uncounted_rows },
                ..TableProperties::default()
            }
        } else {
            TableProperties {
                settings: serde_json::from_str(property(SETTINGS_KEY)?).ok()?,
                field_columns: serde_json::from_str(property(FIELDS_KEY)?).ok()?,
                error_rows: serde_json::from_str(property(ERROR_ROWS_KEY)?).ok()?,
            }
        };
        let is_whole = metadata.schemas.last()?.fields.starts_with(&TableSchema::default().fields)
            && file["current-snapshot-id"] == metadata.snapshots.last()?.snapshot_id;
        is_whole.then_some(metadata)
    }
}

const FORMAT_KEY: &str = "ottla.lake.format";
const FORMAT: &str = "2";
/// A release that knows no masks refuses this format. It would otherwise write the hidden fields.
const FORMAT_WITH_MASKS: &str = "3";
const FORMAT_1: &str = "1";
/// Another engine's commit keeps the properties, so this one then differs from the number in the file's name.
const VERSION_KEY: &str = "ottla.lake.version";
const POSITION_KEY: &str = "ottla.lake.position";
const SETTINGS_KEY: &str = "ottla.lake.settings";
const FIELDS_KEY: &str = "ottla.lake.fields";
const ERROR_ROWS_KEY: &str = "ottla.lake.error-rows";
