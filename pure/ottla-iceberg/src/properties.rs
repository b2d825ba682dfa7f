//! What a table stores about its columns and its upkeep, beside its position.

use serde::{Deserialize, Serialize};

use crate::declared::DeclaredColumns;
use crate::evolution::FieldColumns;
use crate::masks::{FieldMasks, HashKey, MaskKind, MaskedField};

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
    #[serde(default, skip_serializing_if = "FieldMasks::is_empty")]
    pub masks: FieldMasks,
}

/// The settings that a run gives its tables. Where it has none, each table keeps its own.
#[derive(Debug, Clone, Default)]
pub struct SettingChanges {
    pub columns: Option<DeclaredColumns>,
    pub drops_json_text: Option<bool>,
    pub snapshot_age_ms: Option<i64>,
    /// These are added to the table's masks.
    pub masks: Vec<(MaskedField, MaskKind)>,
    pub hash_key: Option<HashKey>,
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
        let mut masks = stored.masks.clone();
        self.masks.iter().for_each(|(field, kind)| masks.add(&field.path, *kind));
        if masks.has_hashes() && masks.key_check.is_none() {
            masks.key_check = self.hash_key.as_ref().map(HashKey::check);
        }
        TableSettings {
            masks,
            columns: self.columns.as_ref().unwrap_or(&stored.columns).clone(),
            drops_json_text: self.drops_json_text.unwrap_or(stored.drops_json_text),
            snapshot_age_ms: self.snapshot_age_ms.or(stored.snapshot_age_ms),
        }
    }

    /// The fields that this run hides and the table has not, unless the user has marked them as meant for later records.
    fn new_masks(&self, stored: &TableSettings) -> Vec<&str> {
        let new = self.masks.iter().filter(|(field, kind)| {
            !field.is_for_later && stored.masks.fields.get(&field.path).is_none_or(|old| old < kind)
        });
        new.map(|(field, _)| field.path.as_str()).collect()
    }

    /// # Errors
    /// If this run cannot add rows to a table with these settings and `rows`, because of its masks.
    pub fn check_masks(&self, stored: &TableSettings, rows: i64) -> Result<(), String> {
        let masks = self.applied_to(stored).masks;
        let key_check = self.hash_key.as_ref().map(HashKey::check);
        if masks.has_hashes() && key_check.is_none() {
            return Err(
                "its table has hashed fields; give --hash-key-file the key with which it has begun"
                    .to_owned(),
            );
        }
        if masks.has_hashes() && key_check != masks.key_check {
            return Err("its table has hashes of another key than that of --hash-key-file; give the key with which it has begun".to_owned());
        }
        match self.new_masks(stored).first() {
            Some(path) if rows > 0 => Err(format!(
                "its table has {rows} rows that would keep the field {path}; delete the table and run this again, or write \"{path}?\" to hide it only in later rows"
            )),
            _ => Ok(()),
        }
    }
}
