//! Keeps one table up to date: it reads the topic all the time, and decides when to commit.

mod reports;

use std::collections::btree_map::Entry;
use std::mem::replace;
use std::time::Duration;

use ottla_env::{Env, MonoTime};
use ottla_iceberg::masks::MaskedField;
use ottla_iceberg::properties::TableSettings;
use ottla_iceberg::rows::RowEncoder;
use ottla_iceberg::table::TableChange;
use ottla_iceberg::upkeep::file_rows_max;
use ottla_iceberg::value_plans::{KnownSchemas, has_field, only_unknown_schemas};
use ottla_protocol::Str;
use ottla_schema::ParsedSchema;
use ottla_schema::framing::RecordPart;

use crate::context::{Lake, backoff};
use crate::error::{LakeError, LakeResult};
use crate::memory::MemoryGuard;
use crate::objects::TableObjects;
use crate::reader::TopicReader;
use crate::sample::newest_identifiers;
use crate::stored_table::StoredTable;

/// Returns when the table has caught up for `--exit`, or when the command stops.
///
/// Missing rights end a table that has not worked yet, so that a wrong set-up is noticed at once. Later they only pause it, because a
/// token may be renewed and an ACL corrected. `is_late` says that the topic has appeared after the start.
pub(crate) async fn keep_table<E: Env>(lake: &Lake<E>, topic: &Str, is_late: bool) -> LakeResult {
    let mut history = WriterHistory { has_worked: is_late, ..WriterHistory::default() };
    while !lake.is_stopping() {
        let writing = async {
            let table = StoredTable::load(TableObjects { lake, topic }).await?;
            TableWriter::new(table, &mut history).run().await
        };
        let outcome = Box::pin(writing).await;
        TableObjects { lake, topic }.discard_uploads().await;
        match outcome {
            Ok(()) => return Ok(()),
            Err(LakeError::Overtaken) if replace(&mut history.was_overtaken, true) => {}
            Err(LakeError::Overtaken) => tracing::warn!(
                "the table of {topic} is loaded again: another writer has committed, or it was removed"
            ),
            Err(error) if history.waits_for(&error) => {
                history.failures += 1;
                history.has_caught_up = false;
                lake.progress.set_pause(topic, Some(error.to_string()));
            }
            Err(error) => return Err(error),
        }
        lake.unless_stopping(lake.env.sleep(backoff(history.failures))).await;
    }
    stopped_early(lake, topic)
}

fn stopped_early<E: Env>(lake: &Lake<E>, topic: &Str) -> LakeResult {
    if lake.options.until_caught_up { Err(unfinished(lake, topic)) } else { Ok(()) }
}

pub(crate) fn unfinished<E: Env>(lake: &Lake<E>, topic: &Str) -> LakeError {
    LakeError::Unfinished(lake.progress.update(topic, |table| table.pause.clone()))
}

/// The state that outlasts a new load of the table.
#[derive(Default)]
struct WriterHistory {
    has_worked: bool,
    was_overtaken: bool,
    failures: u32,
    /// The table's count of lost offsets, as far as it is reported.
    lost_offsets: Option<i64>,
    possibly_lost_offsets: Option<i64>,
    /// Once the table has had this run's settings, a later change by another writer holds. Otherwise the two would take turns for ever.
    has_applied_settings: bool,
    /// These warnings come only once.
    has_checked_columns: bool,
    has_reported_lateness: bool,
    has_reported_other_settings: bool,
    has_reported_snapshot_limit: bool,
    /// Until then, rows do not wait for the interval.
    has_caught_up: bool,
    deleted_at: Option<MonoTime>,
    schemas: KnownSchemas,
}

impl WriterHistory {
    fn waits_for(&self, error: &LakeError) -> bool {
        error.is_outage()
            || self.has_worked && !matches!(error, LakeError::Refused(_) | LakeError::Unfinished(_))
    }
}

struct TableWriter<'a, E: Env> {
    lake: &'a Lake<E>,
    topic: &'a Str,
    table: StoredTable<'a, E>,
    reader: TopicReader<'a, E>,
    memory: MemoryGuard<'a>,
    history: &'a mut WriterHistory,
    /// The time of the last commit, or else of the load.
    committed_at: MonoTime,
    hint_checked_at: Option<MonoTime>,
    /// Since when the cluster has held up a partition.
    held_since: Option<MonoTime>,
}

impl<'a, E: Env> TableWriter<'a, E> {
    fn new(table: StoredTable<'a, E>, history: &'a mut WriterHistory) -> Self {
        let TableObjects { lake, topic } = table.objects;
        history.has_caught_up &= table.version() > 0;
        let reader = TopicReader::new(lake, topic, table.state.metadata.position.clone());
        TableWriter {
            lake,
            topic,
            table,
            reader,
            memory: lake.memory.guard(),
            history,
            committed_at: lake.env.now(),
            hint_checked_at: None,
            held_since: None,
        }
    }

    async fn run(mut self) -> LakeResult {
        let lake = self.lake;
        self.history.has_applied_settings = self.table.version() > 0
            && self.settings() == self.table.state.metadata.properties.settings;
        self.report();
        self.check_masks()?;
        self.check_hint().await?;
        // This needs no topic, which may be gone. Two writers with different paths to one table must not take turns at it.
        if self.table.has_moved() && !self.history.was_overtaken {
            self.table.correct_paths().await?;
        }
        loop {
            let failure = lake.unless_stopping(Box::pin(self.read())).await.and_then(Result::err);
            if let Some(error @ LakeError::Registry { .. }) = failure {
                // The records are read again later, so that they do not hold the memory of other tables.
                return Err(error);
            }
            let is_fatal = failure.as_ref().is_some_and(|error| !self.history.waits_for(error));
            let is_finished = lake.options.until_caught_up
                && self.reader.has_access()
                && !self.reader.is_in_doubt()
                && self.reader.unfinished_partition().is_none();
            let is_last = is_fatal || is_finished || lake.is_stopping();
            // After a fatal error, the records that were read before it may exist nowhere else.
            let has_work =
                if is_fatal { self.reader.pending.count() > 0 } else { self.has_changes() };
            let mut added_files = 0;
            if has_work && (is_last || self.is_commit_due()) {
                added_files = Box::pin(self.commit()).await?;
            }
            match failure {
                Some(error) if is_fatal => return Err(error),
                _ if lake.is_stopping() && !is_finished => return stopped_early(lake, self.topic),
                _ => {}
            }
            if self.reader.has_access() && self.table.version() > 0 {
                Box::pin(self.keep_up(added_files)).await?;
                self.history.has_worked = !lake.options.until_caught_up;
            }
            self.report();
            self.report_pause(failure.as_ref());
            if is_finished {
                return self.table.repair_hint().await;
            }
            if failure.is_some() || !self.reader.has_more() {
                lake.unless_stopping(self.rest()).await;
            }
        }
    }

    /// Reads until nothing is left, or a commit is due. Few tables read at one time, so that each gets large files from a backlog.
    async fn read(&mut self) -> LakeResult {
        let lake = self.lake;
        let commit_at = (self.reader.pending.count() > 0)
            .then(|| self.committed_at + lake.options.commit_interval);
        tokio::select! {
            biased;
            refreshed = lake.waiting_for("the cluster", self.topic, self.reader.refresh()) => refreshed?,
            () = lake.env.sleep_until(commit_at.unwrap_or(self.committed_at)), if commit_at.is_some() => return Ok(()),
        }
        let mut permit = tokio::select! {
            biased;
            permit = lake.reading.acquire() => permit.ok(),
            () = self.until_commit_is_due() => return Ok(()),
        };
        let mut step = self.reader.poll().await;
        let mut has_read = false;
        loop {
            self.memory.set(self.reader.pending.memory_bytes());
            self.report();
            // A registry that hangs must not keep the tables without schemas from reading.
            lake.watching(self.find_schemas(), USUAL_LOOKUP_MAX, || permit = None).await?;
            step?;
            while self.reader.has_more() && lake.memory.free_bytes() == 0 && !self.must_commit() {
                lake.env.sleep(MEMORY_PAUSE).await;
            }
            // A poll gets only one batch. Without a read after it, a table that waits long for its turns would fall behind.
            let may_read = !has_read && lake.memory.free_bytes() > 0 || !self.must_commit();
            if permit.is_none() || !self.reader.has_more() || !may_read {
                return Ok(());
            }
            step = self.reader.read().await;
            has_read = true;
        }
    }

    /// Waits for the next poll. With many tables they are rarer, so that idle topics cost the brokers little.
    async fn rest(&self) {
        let for_all = POLL_PAUSE_PER_TABLE * self.lake.progress.table_count() as u32;
        tokio::select! {
            biased;
            () = self.lake.env.sleep(POLL_PAUSE.min(self.lake.options.commit_interval).max(for_all)) => {}
            () = self.until_commit_is_due() => {}
        }
    }

    async fn until_commit_is_due(&self) {
        if self.reader.pending.count() == 0 {
            return std::future::pending().await;
        }
        while !self.is_commit_due() {
            self.lake.env.sleep(DUE_CHECK_PAUSE).await;
        }
    }

    async fn find_schemas(&mut self) -> LakeResult {
        let Some(source) = &self.lake.options.schemas else { return Ok(()) };
        while let Some(&(part, identifier)) = self.reader.pending.new_identifiers.last() {
            if let Entry::Vacant(entry) = self.history.schemas.entry((part, identifier)) {
                entry.insert(
                    self.lake
                        .waiting_for(
                            "the registry",
                            self.topic,
                            source.find(self.topic, part, identifier),
                        )
                        .await?,
                );
            }
            self.reader.pending.new_identifiers.pop();
        }
        Ok(())
    }

    fn settings(&self) -> TableSettings {
        let stored = &self.table.state.metadata.properties.settings;
        if self.history.has_applied_settings {
            stored.clone()
        } else {
            self.lake.options.settings.applied_to(stored)
        }
    }

    fn must_commit(&self) -> bool {
        self.has_changes() && self.is_commit_due()
    }

    fn has_changes(&self) -> bool {
        let metadata = &self.table.state.metadata;
        // Without a commit, an idle topic would look like a long pause to the next run, and its next gap like a loss.
        let idle_ms_min = if self.lake.options.until_caught_up || self.lake.is_stopping() {
            1000
        } else {
            IDLE_COMMIT_MS_MIN
        };
        let unrecorded_ms = self.reader.position.caught_up_ms - metadata.position.caught_up_ms;
        self.reader.has_access()
            && (self.reader.pending.count() > 0 || !self.reader.is_in_doubt())
            && (self.reader.position.partitions != metadata.position.partitions
                || !self.history.has_applied_settings
                || metadata.has_format_1
                || self
                    .reader
                    .tombstone_life_ms
                    .is_some_and(|life_ms| unrecorded_ms > (life_ms / 20).max(idle_ms_min))
                || metadata.has_only_expired_history(self.lake.env.wall_ms()))
    }

    fn is_commit_due(&self) -> bool {
        self.memory.must_release()
            || self.reader.position.lost_offsets > self.table.state.metadata.position.lost_offsets
                && !self.reader.has_more()
            || !self.history.has_caught_up && !self.reader.has_more()
            || self.lake.env.now().since(self.committed_at) >= self.lake.options.commit_interval
    }

    /// Refuses a run after which the table would have a field that the user believes to be hidden.
    fn check_masks(&self) -> LakeResult<()> {
        let changes = &self.lake.options.settings;
        let stored = &self.table.state.metadata.properties.settings;
        let rows = self.table.state.rows();
        changes.check_masks(stored, rows).map_err(LakeError::Refused)?;
        let pending = &self.reader.pending;
        if rows > 0 || pending.count() == 0 {
            return Ok(());
        }
        let mut named =
            changes.masks.iter().map(|(field, _)| field).filter(|field| !field.is_for_later);
        match named.find(|field| !has_field(pending, &self.history.schemas, &field.path)) {
            Some(MaskedField { path, .. }) => Err(LakeError::Refused(format!(
                "its first records have no field {path}; correct the name, or write \"{path}?\" if only some records or topics have it"
            ))),
            None => Ok(()),
        }
    }

    /// Returns the number of new files.
    async fn commit(&mut self) -> LakeResult<usize> {
        let topic = self.topic;
        self.committed_at = self.lake.env.now();
        self.history.has_caught_up |= self.reader.pending.count() > 0 && !self.reader.has_more();
        self.find_schemas().await?;
        self.table.check_current().await?;
        Box::pin(self.check_first_schemas()).await?;
        self.check_masks()?;
        let mut pending = std::mem::take(&mut self.reader.pending);
        let rows = pending.count();
        let position = self.reader.position.clone();
        let rows_max = file_rows_max(
            self.table.state.rows() + rows as i64 + self.reader.end_offsets()
                - position.offset_sum(),
        );
        let metadata = &self.table.state.metadata;
        let earlier_error_rows = metadata.properties.error_rows.count;
        let mut properties = metadata.properties.clone();
        properties.settings = self.settings();
        let old_columns = match self.table.state.rows() {
            0 => Vec::new(),
            _ => metadata.properties.settings.columns.paths(),
        };
        let mut encoder = RowEncoder::new(
            &mut pending,
            &self.history.schemas,
            metadata.schema(),
            properties,
            self.table.state.rows(),
            self.lake.options.topics.spells(topic) && self.lake.options.settings.columns.is_some(),
            self.lake.options.settings.hash_key.as_ref(),
        );
        let mut files = Vec::new();
        while !encoder.is_done() {
            let encoded = encoder
                .next_file(self.table.new_file_name(encoder.schema.schema_id), rows_max as usize);
            let (file, bytes) = encoded.map_err(|error| {
                LakeError::Refused(format!(
                    "cannot encode its rows; please report this as a bug: {error}"
                ))
            })?;
            self.table.objects.upload(&file.name, bytes).await?;
            files.push(file);
        }
        let empty_columns = encoder.empty_declared_columns();
        let new_columns = Vec::from_iter(
            empty_columns.iter().filter(|path| !old_columns.contains(path)).cloned(),
        );
        if self.lake.options.settings.columns.is_some()
            && let Some(field) = encoder.field_in_other_case(&new_columns)
        {
            return Err(LakeError::Refused(format!(
                "the records of {topic} have the field {field:?}, but --columns has it in another case, so its column would stay null; \
                 write the name as the records do"
            )));
        }
        let RowEncoder { schema, properties, mut notes, first_error, .. } = encoder;
        let error_rows = properties.error_rows.count - earlier_error_rows;
        if rows > 0
            && !self.history.has_checked_columns
            && self.lake.options.settings.columns.is_some()
        {
            notes.extend((!empty_columns.is_empty()).then(|| {
                format!("these declared columns are null in all {rows} new rows, so check their names: {}", empty_columns.join(", "))
            }));
        }
        drop(pending);
        self.memory.set(0);
        self.forget_schemas();
        if self.table.state.metadata.has_only_expired_history(self.lake.env.wall_ms()) {
            self.history.deleted_at = None;
        }
        let count = files.len();
        self.table
            .commit(TableChange::Append {
                files,
                schema,
                position,
                properties: Box::new(properties),
            })
            .await?;
        self.history.has_applied_settings = true;
        self.history.has_checked_columns |= rows > 0;
        for note in notes {
            tracing::warn!("in the table of {topic}, {}", note.escape_debug());
        }
        if let Some(error) = first_error {
            tracing::warn!(first = error, "{error_rows} new rows of {topic} have a kafka_error");
        }
        self.lake.progress.update(topic, |table| {
            table.added_rows += rows as u64;
            table.error_rows += error_rows;
        });
        self.history.failures = 0;
        self.report();
        self.table.publish().await?;
        self.hint_checked_at = Some(self.lake.env.now());
        Ok(count)
    }

    /// A table keeps its rows for good. If its first values mostly name schemas that the registry lacks, that is probably the wrong
    /// registry. Later, such a value is only one bad record. The newest values count too, because old schemas may have been deleted.
    async fn check_first_schemas(&self) -> LakeResult {
        let TableObjects { lake, topic } = self.table.objects;
        let Some(source) = &lake.options.schemas else { return Ok(()) };
        if self.table.state.rows() > 0 {
            return Ok(());
        }
        let Some(reason) = only_unknown_schemas(&self.reader.pending, &self.history.schemas) else {
            return Ok(());
        };
        let newest = newest_identifiers(&lake.client, topic);
        for identifier in lake.waiting_for("the cluster", topic, newest).await? {
            let found = source.find(topic, RecordPart::Value, identifier);
            if lake.waiting_for("the registry", topic, found).await?.is_ok() {
                return Ok(());
            }
        }
        Err(LakeError::Refused(format!(
            "its values seem to name schemas, but the registry has none of them, so no row is written ({reason}). Name their \
             registry with --registry, or keep them as bytes with --raw"
        )))
    }

    fn forget_schemas(&mut self) {
        let schemas = &mut self.history.schemas;
        // An id that is unknown now may be registered or imported later.
        schemas.retain(|_, schema| schema.is_ok());
        let bytes: usize = schemas.values().flatten().map(ParsedSchema::memory_bytes).sum();
        if bytes * self.lake.progress.table_count() > SCHEMA_BYTES_MAX {
            schemas.clear();
        }
    }

    async fn check_hint(&mut self) -> LakeResult {
        let now = self.lake.env.now();
        if self.hint_checked_at.is_none_or(|at| {
            now.since(at) >= self.lake.options.commit_interval.clamp(HINT_CHECK_MIN, HINT_CHECK_MAX)
        }) {
            self.hint_checked_at = Some(now);
            self.table.repair_hint().await?;
        }
        Ok(())
    }

    /// Merges and deletes files. A failure of either is reported, but does not stop new rows.
    async fn keep_up(&mut self, added_files: usize) -> LakeResult {
        self.check_hint().await?;
        let mut follows_plain_commit = false;
        if added_files > 0 {
            let merged = self.table.merge(added_files).await;
            follows_plain_commit = merged != Ok(true);
            self.report_upkeep(0, merged.err()).await?;
        }
        // A pass waits for a commit without a merge, which spreads the requests.
        let pause = self.table.deletion_pause();
        let now = self.lake.env.now();
        if self
            .history
            .deleted_at
            .is_none_or(|at| now.since(at) >= pause * (1 + u32::from(!follows_plain_commit)))
        {
            let deleted = self.table.clean_up().await;
            self.report_upkeep(1, deleted.err()).await?;
            self.history.deleted_at = Some(now);
        }
        Ok(())
    }

    async fn report_upkeep(&self, step: usize, failure: Option<LakeError>) -> LakeResult {
        match failure {
            Some(LakeError::Overtaken) => return Err(LakeError::Overtaken),
            // A file may be missing only because this writer has slept until its version has expired.
            Some(LakeError::Refused(_)) => self.table.check_current().await?,
            _ => {}
        }
        let last = self
            .lake
            .progress
            .update(self.topic, |table| replace(&mut table.upkeep_failures[step], failure.clone()));
        if let (None, Some(error)) = (last, failure) {
            tracing::error!("the table of {} needs attention: {error}", self.topic);
        }
        Ok(())
    }
}

const POLL_PAUSE: Duration = Duration::from_millis(500);
const POLL_PAUSE_PER_TABLE: Duration = Duration::from_millis(10);
const USUAL_LOOKUP_MAX: Duration = Duration::from_millis(200);
const MEMORY_PAUSE: Duration = Duration::from_millis(10);
const DUE_CHECK_PAUSE: Duration = Duration::from_millis(250);
const HINT_CHECK_MIN: Duration = Duration::from_secs(2);
const HINT_CHECK_MAX: Duration = Duration::from_secs(60);
const IDLE_COMMIT_MS_MIN: i64 = 600_000;
/// For all tables together.
const SCHEMA_BYTES_MAX: usize = 32 << 20;
