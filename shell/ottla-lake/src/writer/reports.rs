//! What a table's writer tells the log and the progress: its pauses, its losses and its counts.

use std::mem::replace;
use std::time::Duration;

use ottla_env::Env;
use ottla_iceberg::upkeep::KEPT_SNAPSHOTS_MAX;

use super::TableWriter;
use crate::error::LakeError;

impl<E: Env> TableWriter<'_, E> {
    /// A change of leaders is no pause, so the cluster gets a moment first.
    pub(super) fn report_pause(&mut self, failure: Option<&LakeError>) {
        let mut cause = failure
            .map(ToString::to_string)
            .or_else(|| self.reader.obstacle.as_ref().map(ToString::to_string));
        if let Some((partition, since_ms)) = self.reader.open_transaction()
            && (self.lake.options.until_caught_up && !self.reader.has_more()
                || self.lake.env.wall_ms() - since_ms > USUAL_TRANSACTION_MS_MAX)
        {
            cause.get_or_insert(format!(
                "{partition} has an open transaction; see `ottla txn list`"
            ));
        }
        let now = self.lake.env.now();
        self.held_since = cause.as_ref().and(self.held_since.or(Some(now)));
        let has_recovered = cause.is_none() && (self.history.failures == 0 || !self.has_changes());
        if has_recovered
            || self.held_since.is_some_and(|since| now.since(since) >= SILENT_PAUSE_MAX)
        {
            self.lake.progress.set_pause(self.topic, cause);
        }
    }

    pub(super) fn report(&mut self) {
        let topic = self.topic;
        let stored = &self.table.state.metadata.position;
        let reported = self.history.lost_offsets.replace(stored.lost_offsets);
        let new_losses = reported.map_or(0, |reported| (stored.lost_offsets - reported).max(0));
        match stored.losses.last() {
            Some(last) if new_losses > 0 => tracing::error!(
                "{topic} has removed {new_losses} offsets before they were copied, lastly {} to {} of partition {}",
                last.offsets.start,
                last.offsets.end - 1,
                last.partition
            ),
            Some(_) if reported.is_none() => tracing::warn!(
                "the table of {topic} has lost {} offsets in earlier runs; its property ottla.lake.position lists them",
                stored.lost_offsets
            ),
            _ => {}
        }
        let read = &self.reader.position;
        self.lake.progress.update(topic, |table| {
            table.lost_offsets += new_losses.cast_unsigned();
            table.work_done = table.work_done.max(self.reader.work_done());
            table.end_offsets =
                self.reader.has_access().then(|| self.reader.end_offsets()).or(table.end_offsets);
            if self.table.version() > 0 {
                table.rows = Some(self.table.state.rows());
                table.table_error_rows = self.table.state.metadata.properties.error_rows;
                table.committed_offsets = Some(stored.offset_sum());
                let complete = if self.reader.pending.count() == 0 { read } else { stored };
                let held_since_ms = self.reader.open_transaction().map_or(i64::MAX, |(_, ms)| ms);
                table.complete_ms =
                    table.complete_ms.max(Some(complete.caught_up_ms.min(held_since_ms)));
            } else if self.reader.has_access() {
                table.committed_offsets =
                    Some(read.offset_sum() - self.reader.pending.count() as i64);
            }
            table.complete_ms.get_or_insert(self.lake.env.wall_ms());
        });
        self.report_doubts(reported.is_none());
    }

    /// A run with `--exit` says the rest in its summary.
    fn report_doubts(&mut self, is_start: bool) {
        let topic = self.topic;
        let metadata = &self.table.state.metadata;
        let stored = metadata.position.possibly_lost_offsets;
        let new = stored - self.history.possibly_lost_offsets.replace(stored).unwrap_or(stored);
        if is_start && stored > 0 {
            tracing::warn!(
                "earlier runs may have missed tombstones of {topic}, among {stored} offsets that compaction had removed"
            );
        }
        let (errors, doubt) = self.lake.progress.update(topic, |table| {
            table.possibly_lost_offsets += new.max(0).cast_unsigned();
            (is_start.then(|| table.error_summary(topic)), (new > 0).then(|| table.possible_loss()))
        });
        if !self.lake.options.until_caught_up {
            errors.into_iter().flatten().for_each(|text| tracing::warn!("{text}"));
            doubt.into_iter().flatten().for_each(|text| tracing::error!("{topic}: {text}"));
        }
        if self.reader.was_barely_late() && !replace(&mut self.history.has_reported_lateness, true)
        {
            tracing::warn!(
                "the copy of {topic} has paused for a little longer than delete.retention.ms; raise that setting, so that it cannot miss a tombstone"
            );
        }
        let settings = &metadata.properties.settings;
        if self.history.has_applied_settings
            && self.lake.options.settings.applied_to(settings) != *settings
            && !replace(&mut self.history.has_reported_other_settings, true)
        {
            tracing::warn!(
                "another writer has changed the settings of the table of {topic}, so this run's --columns, --json-text or \
                 --keep-snapshots no longer holds; give all writers the same flags"
            );
        }
        if metadata.has_too_many_snapshots()
            && !replace(&mut self.history.has_reported_snapshot_limit, true)
        {
            tracing::warn!(
                "the table of {topic} keeps only {KEPT_SNAPSHOTS_MAX} snapshots, so they expire earlier than --keep-snapshots says"
            );
        }
    }
}

/// A transaction that stays open for longer shows as a pause.
const USUAL_TRANSACTION_MS_MAX: i64 = 60_000;
const SILENT_PAUSE_MAX: Duration = Duration::from_secs(4);
