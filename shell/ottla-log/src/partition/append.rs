//! Appends batches to a log: checks them, assigns offsets, and *stages* them, which means adding them to the buffers of the
//! write-ahead log. Small batches are copied there once, and large ones stay in their request's buffer. An append never waits for
//! the disk.

use std::sync::Arc;

use bytes::Bytes;
use ottla_env::{Env, Panicked, contained};
use ottla_plant::{Plant, planted};
use ottla_protocol::ErrorCode;
use ottla_protocol::records::{BatchHeader, Compression};
use smallvec::SmallVec;

use super::{LogState, MovedOffset, PartitionLog};
use crate::config::LogConfig;
use crate::fault::{AppendError, LogError};
use crate::kafka_dir::METADATA_FOLDER;
use crate::options::{AppendOptions, Appended, DirIndex, FlushMode, RecordsBuffer};
use crate::producers::{BatchMemory, EndMarker, Producers, SequenceCheck, end_marker};
use crate::segment::is_out_of_reach;
use crate::validate::{
    BatchOrigin, BatchRules, Depth, OFFSET_MAX, Validated, assign, convert, validate,
};
use crate::write::retained::RetainedRecords;
use crate::write::tail::{BatchLocation, TailBytes};
use crate::write::wal::{
    Author, EntryHead, EntryKind, EntryPayload, RetainedPayload, StageError, Staged, StagedEntry,
    Urgency,
};

/// The error message for records that the topic's size limit allows, but that are too large for the write-ahead log.
const TOO_LARGE: &str = "the records take more than a quarter of the write-ahead log; send less at once, or raise \
    ottla.wal.size.max";
/// Log append time of a topic that keeps the producers' timestamps.
const NO_TIME: i64 = -1;

impl<E: Env> PartitionLog<E> {
    /// Appends whole batches. The log keeps a reference to large batches instead of copying them, so they must not be a small part
    /// of a much larger buffer.
    ///
    /// # Errors
    /// The error for the produce response, or the reason why the log cannot accept records now. The log is unchanged then.
    pub fn append(
        self: &Arc<Self>,
        records: Bytes,
        options: &AppendOptions,
    ) -> Result<Appended, AppendError> {
        self.append_from(RecordsBuffer::Own, records, options)
    }

    /// Like [`PartitionLog::append`], for batches that may be a part of a larger buffer.
    ///
    /// # Errors
    /// The errors of [`PartitionLog::append`].
    pub fn append_from(
        self: &Arc<Self>,
        buffer: RecordsBuffer<'_>,
        records: Bytes,
        options: &AppendOptions,
    ) -> Result<Appended, AppendError> {
        let state = self.state.lock();
        // Clone the value, not the `Arc`: all partitions of a topic share its reference count, which would be contended.
        let config = LogConfig::clone(&state.config);
        let is_bulk = self.volume.wal.is_bulk(state.wal.pending_bytes + records.len());
        let writeback_mark = state.wal.writeback_mark;
        drop(state);
        if self.volume.options.flush == FlushMode::None && !self.is_internal() {
            self.volume.wal.admit_unsynced(writeback_mark)?;
        }
        match options.origin {
            BatchOrigin::Client => self.volume.wal.admit(records.len(), is_bulk)?,
            // A follower accepts records of internal topics even on a full disk, because they can free space, for example by
            // deleting a topic.
            BatchOrigin::Replica if !self.is_internal() => self.volume.wal.admit_copy()?,
            BatchOrigin::Replica | BatchOrigin::Coordinator => {}
        }
        let rules = BatchRules {
            config: &config,
            origin: options.origin,
            depth: Depth::Full,
            now_ms: options.now_ms,
        };
        let unreadable =
            |panicked: Panicked| refused(ErrorCode::UnknownServerError, panicked.to_string());
        let validated = contained(|| validate(records, &rules)).map_err(unreadable)??;
        let retained_buffer = self.retained_buffer(buffer, &validated, options.origin);
        let former_local_log_start = match options.origin {
            BatchOrigin::Replica => {
                self.begin_in_batch(&validated.batches[0], options.leader_epoch)?
            }
            _ => None,
        };
        let (appended, replicated) = self.append_validated(&validated, retained_buffer, options)?;
        if let Some(local_log_start) = former_local_log_start {
            self.delete_before(local_log_start);
        }
        if !options.defer_write {
            self.volume.wal.kick();
        }
        if replicated && !appended.duplicate {
            self.notify(MovedOffset::LogEnd);
        }
        Ok(appended)
    }

    fn is_internal(&self) -> bool {
        self.id.topic.as_bytes().starts_with(b"__")
    }

    /// The topic's codec, if an append would convert this batch to it.
    pub fn conversion(&self, header: &BatchHeader) -> Option<Compression> {
        let target = self.state.lock().config.compression;
        convert::conversion(target, header.compression().ok()?)
    }

    /// The buffer that the log keeps in memory instead of copying the records. `None` if it copies them.
    fn retained_buffer<'a>(
        &self,
        buffer: RecordsBuffer<'a>,
        validated: &'a Validated,
        origin: BatchOrigin,
    ) -> Option<&'a Bytes> {
        let records = &validated.records;
        let buffer = match buffer {
            RecordsBuffer::Pooled => return None,
            RecordsBuffer::Request(frame) if frame.as_ptr_range().contains(&records.as_ptr()) => {
                frame
            }
            // Batches that validation has rewritten are no longer in the request's buffer.
            RecordsBuffer::Request(_) | RecordsBuffer::Own => records,
        };
        let is_retained = self.volume.wal.retains(records.len(), buffer.len())
            && (origin == BatchOrigin::Replica || validated.batches.len() == 1);
        is_retained.then_some(buffer)
    }

    fn append_validated(
        self: &Arc<Self>,
        validated: &Validated,
        retained_buffer: Option<&Bytes>,
        options: &AppendOptions,
    ) -> Result<(Appended, bool), AppendError> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if state.deleted {
            return Err(AppendError::Deleted);
        }
        if let Err(code) = state.role.source.check(options.origin, options.leader_epoch) {
            return Err(refused(code, "this node is not the leader in that epoch".to_owned()));
        }
        let markers = match check_producers(state, validated, options)? {
            ProducerCheck::New(markers) => markers,
            ProducerCheck::Retry(known) => {
                let appended = retry_answer(&known, validated, state, self.dir_index());
                return Ok((appended, state.role.replicated));
            }
        };
        let replica = options.origin == BatchOrigin::Replica;
        let first = first_offset(state, validated, options)?;
        let head =
            EntryHead::append(self.number, first, options.leader_epoch, state.offsets.log_end);
        let records = &validated.records;
        let fill = |room: &mut [u8]| {
            room.copy_from_slice(records);
            if !replica {
                assign(room, &validated.batches, first, options.leader_epoch);
            }
        };
        // Mark the partition dirty before staging. The flusher first reads the position of the write-ahead log, then takes the list
        // of dirty partitions. In the other order, it could count this entry as flushed without having seen the partition.
        self.mark_dirty(state);
        if planted(Plant::ProducerBeforeAppend) {
            for header in &validated.batches {
                state.derived.producers.apply(header, None);
            }
        }
        let urgency = match options.origin {
            BatchOrigin::Client => Urgency::Client,
            _ if METADATA_FOLDER.strip_suffix("-0") == Some(&self.id.topic) => Urgency::Metadata,
            BatchOrigin::Replica | BatchOrigin::Coordinator => Urgency::MayWait,
        };
        let checked = if options.origin.is_trusted() { &[][..] } else { &validated.batches };
        let retained = retained_buffer.map(|buffer| retain(buffer, validated, first, options));
        let memory = retained.as_ref().map(|kept| TailBytes::Retained(Arc::clone(&kept.records)));
        let payload = EntryPayload { len: records.len(), fill, checked, retained };
        let placed = match self.stage(state, &head, payload, urgency) {
            Ok(placed) => placed,
            Err(error) => {
                if planted(Plant::OffsetsOfFailedAppend) {
                    state.offsets.log_end += 1;
                }
                return Err(error.into());
            }
        };
        let lsn = placed.lsn;
        let epoch = (!replica).then_some(options.leader_epoch);
        let former_end = state.offsets.log_end;
        apply_batches(state, &validated.batches, &markers, placed, memory, epoch);
        self.note_load(state, records.len(), options);
        if self.volume.options.flush == FlushMode::None {
            self.apply_flush_policy(state, former_end);
        }
        let appended = Appended {
            base_offset: first,
            last_offset: state.offsets.log_end - 1,
            log_append_time_ms: validated.log_append_time_ms,
            log_start_offset: state.log_start_offset(),
            lsn,
            dir_index: self.dir_index(),
            sync_round: state.syncs.last_round(),
            duplicate: false,
        };
        Ok((appended, state.role.replicated))
    }

    /// Tells the I/O scheduler whether the append that was just staged is a bulk append, or one that it should protect.
    fn note_load(&self, state: &mut LogState, len: usize, options: &AppendOptions) {
        let wal = &self.volume.wal;
        let is_copy = options.origin == BatchOrigin::Replica;
        let now_ms = if is_copy { self.volume.env.wall_ms() } else { options.now_ms };
        if wal.is_bulk(state.wal.pending_bytes) {
            state.wal.pattern.note_bulk_append(now_ms);
            if options.origin == BatchOrigin::Client {
                wal.note_bulk_append(len, state.wal.applied_lsn);
            }
        } else if state.wal.pattern.note_small_append(now_ms)
            // A node always appends to internal topics, so they would keep the limits on for ever.
            && !self.is_internal()
        {
            wal.scheduler.note_small_append();
        }
    }

    /// Stages an entry of this partition in the write-ahead log.
    pub(super) fn stage(
        self: &Arc<Self>,
        state: &mut LogState,
        head: &EntryHead,
        payload: EntryPayload<'_, impl FnOnce(&mut [u8])>,
        urgency: Urgency,
    ) -> Result<StagedEntry, StageError> {
        let author = Author {
            partition: &|| Arc::clone(self) as Arc<dyn Staged>,
            buffer: state.tail.buffer(),
            run_mark: &mut state.wal.run_mark,
        };
        let placed = self.volume.wal.stage(head, payload, urgency, author)?;
        state.wal.applied_lsn = placed.lsn;
        if matches!(head.kind, EntryKind::Truncate | EntryKind::Restart) {
            state.wal.truncation_lsn = placed.lsn;
        }
        if urgency == Urgency::MustGo {
            self.volume.wal.kick();
        }
        Ok(placed)
    }

    pub(super) fn mark_dirty(&self, state: &mut LogState) {
        if !state.file_work.is_dirty {
            state.file_work.is_dirty = true;
            self.volume.dirty.lock().push(self.number);
        }
    }
}

/// Result of the check against the producers' state.
enum ProducerCheck {
    /// The batches are new. For each batch, its transaction marker if it is one.
    New(SmallVec<Option<EndMarker>, 1>),
    /// The batch is a duplicate. The value describes the copy that the log already has.
    Retry(BatchMemory),
}

/// Checks batches against the producers' state: producer epochs, sequence numbers and markers.
fn check_producers(
    state: &LogState,
    validated: &Validated,
    options: &AppendOptions,
) -> Result<ProducerCheck, AppendError> {
    let origin = options.origin;
    let mut markers = SmallVec::new();
    let mut at = 0;
    for header in &validated.batches {
        let end = at + header.size_in_bytes();
        let mut marker = None;
        // A batch without a producer id is neither a retry nor a marker.
        if header.has_producer_id() {
            if header.is_control() {
                marker = end_marker(header, &validated.records.slice(at..end))
                    .map_err(|error| refused(ErrorCode::InvalidRecord, error.to_string()))?;
            }
            if origin == BatchOrigin::Replica && planted(Plant::FollowerMissesMarkers) {
                marker = None;
            }
            if origin == BatchOrigin::Coordinator
                && let Some(marker) = marker
            {
                state.derived.producers.check_marker(header, marker)?;
            } else if let SequenceCheck::Duplicate(known) =
                state.derived.producers.check(header, origin)?
            {
                return Ok(ProducerCheck::Retry(known));
            }
            if header.is_transactional() {
                let producers = &state.derived.producers;
                state.guards.check(producers, header, marker, options.transaction)?;
            }
        }
        markers.push(marker);
        at = end;
    }
    Ok(ProducerCheck::New(markers))
}

/// Builds a payload that refers to the batches in `buffer` instead of copying them. They get offsets from `first` on.
fn retain<'a>(
    buffer: &'a Bytes,
    validated: &Validated,
    first: i64,
    options: &AppendOptions,
) -> RetainedPayload<'a> {
    let records = validated.records.clone();
    let last = validated.batches.last().expect("validation leaves at least one batch");
    let (records, end_offset) = match options.origin {
        BatchOrigin::Replica => (RetainedRecords::unchanged(records), last.next_offset()),
        BatchOrigin::Client | BatchOrigin::Coordinator => (
            RetainedRecords::assigned(records, first, options.leader_epoch),
            first + i64::from(last.last_offset_delta) + 1,
        ),
    };
    RetainedPayload { records: Arc::new(records), buffer, end_offset }
}

/// Adds the staged batches to the state. `epoch` is the leader's, which has just assigned the offsets. `None` for
/// batches from another log, which keep their offsets and epochs.
fn apply_batches(
    state: &mut LogState,
    batches: &[BatchHeader],
    markers: &[Option<EndMarker>],
    placed: StagedEntry,
    retained: Option<TailBytes>,
    epoch: Option<i32>,
) {
    let StagedEntry { lsn, buffer, memory, range } = placed;
    let mut memory = retained.or(memory.map(TailBytes::Staged));
    let mut at = range.start;
    for (header, marker) in batches.iter().zip(markers) {
        let mut header = *header;
        if let Some(epoch) = epoch {
            header.base_offset = state.offsets.log_end;
            header.partition_leader_epoch = epoch;
        } else if is_out_of_reach(state.offsets.log_end, header.last_offset()) {
            state.wal.truncation_lsn = lsn;
        }
        let end = at + header.size_in_bytes();
        state.apply(
            &header,
            *marker,
            BatchLocation { buffer, memory: memory.take(), range: at..end },
        );
        at = end;
    }
    if epoch.is_none() && planted(Plant::FollowerForgetsProducers) {
        state.derived.producers = Producers::new().into();
    }
    assert!(at == range.end, "the entry holds exactly the validated batches");
    state.wal.push(lsn, state.offsets.log_end, range.len());
    if planted(Plant::HighWatermarkAtAppend) {
        state.raise_high_watermark(state.offsets.log_end);
    }
    state.offsets.check();
}

/// The offset of the first record. Batches that a follower fetched keep their offsets, which must not be below its log end offset.
#[inline]
fn first_offset(
    state: &LogState,
    validated: &Validated,
    options: &AppendOptions,
) -> Result<i64, AppendError> {
    if options.origin != BatchOrigin::Replica {
        if state.offsets.log_end > OFFSET_MAX {
            let message = "the partition has used up its offsets; write to a new topic".to_owned();
            return Err(refused(ErrorCode::OffsetOutOfRange, message));
        }
        return Ok(state.offsets.log_end);
    }
    let first = validated.batches[0].base_offset;
    if first < state.offsets.log_end {
        let message = format!("offset {first} is below the log end {}", state.offsets.log_end);
        return Err(refused(ErrorCode::OffsetOutOfRange, message));
    }
    check_epochs(state, validated, options.leader_epoch)?;
    Ok(first)
}

/// The result of an append that is a producer's retry: the offsets that the batch got the first time.
fn retry_answer(
    known: &BatchMemory,
    validated: &Validated,
    state: &LogState,
    dir_index: DirIndex,
) -> Appended {
    Appended {
        base_offset: known.first_offset(),
        last_offset: known.last_offset,
        // With `LogAppendTime`, a retry gets the timestamp of the first attempt.
        log_append_time_ms: match validated.log_append_time_ms {
            NO_TIME => NO_TIME,
            _ => known.timestamp,
        },
        log_start_offset: state.log_start_offset(),
        lsn: if planted(Plant::DuplicateAnsweredEarly) { 0 } else { state.wal.applied_lsn },
        dir_index,
        sync_round: state.syncs.last_round(),
        duplicate: true,
    }
}

/// Checks the leader epochs of fetched batches: they never fall, and none is above the current leader's.
fn check_epochs(
    state: &LogState,
    validated: &Validated,
    leader_epoch: i32,
) -> Result<(), AppendError> {
    let mut newest = state.derived.epochs.latest().map_or(-1, |latest| latest.epoch);
    for header in &validated.batches {
        let epoch = header.partition_leader_epoch;
        // Batches from old brokers have no epoch (-1).
        if epoch >= 0 && (epoch < newest || epoch > leader_epoch) {
            let message = format!(
                "offset {} has leader epoch {epoch}, but the log is at {newest} and the leader at {leader_epoch}",
                header.base_offset
            );
            return Err(refused(ErrorCode::CorruptMessage, message));
        }
        newest = newest.max(epoch);
    }
    Ok(())
}

fn refused(code: ErrorCode, message: String) -> AppendError {
    AppendError::Refused { code, message, record_errors: Vec::new() }
}

/// The error message for producers while the directory cannot accept records. KAFKA_STORAGE_ERROR is retriable: clients refresh
/// their metadata and retry.
const UNFIT: &str =
    "the log directory cannot accept records now, see the broker's log for the cause; retry later";

impl From<StageError> for AppendError {
    fn from(error: StageError) -> AppendError {
        match error {
            StageError::Busy => AppendError::Busy,
            StageError::Failed(failed) => AppendError::Failed(failed),
            StageError::Unfit => refused(ErrorCode::KafkaStorageError, UNFIT.to_owned()),
            StageError::TooLarge => refused(ErrorCode::RecordListTooLarge, TOO_LARGE.to_owned()),
        }
    }
}

impl From<StageError> for LogError {
    fn from(error: StageError) -> LogError {
        match error {
            StageError::Busy => LogError::Busy,
            StageError::Failed(failed) => LogError::Failed(failed),
            StageError::Unfit => {
                LogError::Refused { code: ErrorCode::KafkaStorageError, message: UNFIT.to_owned() }
            }
            StageError::TooLarge => LogError::Refused {
                code: ErrorCode::RecordListTooLarge,
                message: TOO_LARGE.to_owned(),
            },
        }
    }
}
