//! The progress of each table in this run, for the terminal, the exit code and the metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_iceberg::properties::ErrorRows;
use ottla_prometheus::{PageText, describe, series};
use ottla_protocol::Str;
use parking_lot::Mutex;

use crate::error::LakeError;

/// Clones share their state.
#[derive(Clone, Default)]
pub struct LakeProgress(Arc<Mutex<BTreeMap<Str, TableProgress>>>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TableProgress {
    /// The rows that this run has committed, and those of them with a `kafka_error`.
    pub added_rows: u64,
    pub error_rows: u64,
    /// The offsets that the table has lost during this run.
    pub lost_offsets: u64,
    /// The offsets that compaction had removed before this run read them, and that may have been tombstones.
    pub possibly_lost_offsets: u64,
    /// The rows of the whole table with a `kafka_error`.
    pub table_error_rows: ErrorRows,
    /// The rows of the whole table. `None` until it is known to exist.
    pub rows: Option<i64>,
    /// What the table waits for.
    pub pause: Option<String>,
    /// Why the table has stopped.
    pub failure: Option<LakeError>,
    /// Why files cannot be merged, and why they cannot be deleted or found.
    pub upkeep_failures: [Option<LakeError>; 2],
    pub(crate) has_ended: bool,
    pub(crate) is_write_failing: bool,
    pub(crate) work_done: i64,
    /// These two are sums of an offset of each partition.
    pub(crate) committed_offsets: Option<i64>,
    pub(crate) end_offsets: Option<i64>,
    /// The table has all records that were committed before this time.
    pub(crate) complete_ms: Option<i64>,
}

impl TableProgress {
    /// Whether the table has all records, as the cluster has confirmed a moment ago.
    pub fn is_up_to_date(&self, now_ms: i64) -> bool {
        const CONFIRMED_MS_MAX: i64 = 15_000;
        self.lag() == Some(0)
            && self.failure.is_none()
            && self.complete_ms > Some(now_ms - CONFIRMED_MS_MAX)
    }

    /// The sentence about the table's rows with a `kafka_error`, if it has any.
    pub fn error_summary(&self, topic: &str) -> Option<String> {
        let ErrorRows { count, uncounted_rows } = self.table_error_rows;
        let rows = self.rows?;
        let uncounted = (uncounted_rows > 0)
            .then(|| format!("; the {uncounted_rows} rows of release 0.6.0 are not counted"));
        (count > 0).then(|| {
            format!(
                "{count} of the {rows} rows of {topic} are not fully decoded, and their kafka_error says why{}",
                uncounted.unwrap_or_default()
            )
        })
    }

    /// What the user must know about [`Self::possibly_lost_offsets`], if there are any.
    pub fn possible_loss(&self) -> Option<String> {
        (self.possibly_lost_offsets > 0).then(|| {
            format!(
                "compaction has removed {} offsets while the copy paused for longer than delete.retention.ms. If one was a tombstone, \
                 its key is still alive in the table. Raise that setting, or copy more often",
                self.possibly_lost_offsets
            )
        })
    }

    /// The offsets that are not in the table yet.
    pub fn lag(&self) -> Option<u64> {
        Some((self.end_offsets? - self.committed_offsets?).max(0).cast_unsigned())
    }
}

impl LakeProgress {
    pub fn tables(&self) -> BTreeMap<Str, TableProgress> {
        self.0.lock().clone()
    }

    pub(crate) fn update<T>(&self, topic: &Str, change: impl FnOnce(&mut TableProgress) -> T) -> T {
        change(self.0.lock().entry(topic.clone()).or_default())
    }

    pub(crate) fn table_count(&self) -> usize {
        self.0.lock().len()
    }

    /// Logs when a pause begins, when the cause of a slow call becomes known, and when the pause ends.
    pub(crate) fn set_pause(&self, topic: &Str, cause: Option<String>) {
        match (
            self.update(topic, |table| std::mem::replace(&mut table.pause, cause.clone())),
            cause,
        ) {
            (None, Some(cause)) => tracing::warn!("the table of {topic} waits: {cause}"),
            (Some(last), Some(cause)) if last.ends_with(IS_SLOW) => {
                tracing::warn!("the table of {topic} still waits: {cause}")
            }
            (Some(_), None) => tracing::info!("the table of {topic} continues"),
            _ => {}
        }
    }

    /// A page in Prometheus' text format.
    pub fn metrics(&self, now_ms: i64) -> String {
        let tables = self.0.lock();
        let mut page = Vec::new();
        let mut add = |name: &str, help: &str, value: &dyn Fn(&TableProgress) -> Option<u64>| {
            describe(
                &mut page,
                [PREFIX, name],
                help,
                Some(if name.ends_with("_total") { "counter" } else { "gauge" }),
            );
            for (topic, value) in
                tables.iter().filter_map(|(topic, table)| Some((topic, value(table)?)))
            {
                series(&mut page, [PREFIX, name], [("topic", topic as &dyn PageText)], &value);
            }
        };
        add("rows_total", "Rows that this process has committed.", &|table| Some(table.added_rows));
        add("error_rows_total", "Those of them that have a kafka_error.", &|table| {
            Some(table.error_rows)
        });
        add(
            "lost_records_total",
            "Offsets that the topic has removed before they were read.",
            &|table| Some(table.lost_offsets),
        );
        add(
            "possibly_lost_records_total",
            "Offsets that compaction has removed before they were read, and that may have been tombstones.",
            &|table| Some(table.possibly_lost_offsets),
        );
        add("table_error_rows", "Rows of the whole table that have a kafka_error.", &|table| {
            table.rows.and(Some(table.table_error_rows.count))
        });
        add("lag_records", "Offsets that are not in the table yet.", &TableProgress::lag);
        add(
            "lag_seconds",
            "Time since the table last had all committed records, or since its creation.",
            &|table| Some((now_ms - table.complete_ms?).max(0).cast_unsigned() / 1000),
        );
        add(
            "paused",
            "1 while the table waits for the cluster, the registry or the store.",
            &|table| Some(table.pause.is_some().into()),
        );
        add(
            "failed",
            "1 if the table has stopped, or cannot find, merge or delete its files.",
            &|table| {
                Some((table.failure.is_some() || table.upkeep_failures != [None, None]).into())
            },
        );
        String::from_utf8_lossy(&page).into_owned()
    }
}

/// The end of the cause of a pause, while the call has no answer yet.
pub(crate) const IS_SLOW: &str = "is slow or away";
const PREFIX: &str = "ottla_lake_";
