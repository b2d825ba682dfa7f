//! Loads a coordinator shard by replaying its partition's log. A record that cannot be read is an error. The state machine is told
//! where records are missing because files were lost and the operator has accepted the loss.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`. A *gap* is a
//! range of offsets in a log whose segment files are missing.

use std::collections::VecDeque;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator::{CoordinatorMachine, CoordinatorRecord};
use ottla_env::Env;
use ottla_plant::{Plant, planted};
use ottla_protocol::records::control::ControlRecord;
use ottla_protocol::records::{self, BatchError, BatchHeader};

use super::live_shard::{LedPartition, LiveShard, ShardHandles};
use crate::drivers::retrying_read;
use crate::log::{ReadError, ReadOptions, Slices};

/// Bytes to read at a time. A larger batch is read alone.
const CHUNK_BYTES: usize = 4 << 20;
/// Size limit for a decompressed batch.
const BATCH_OUTPUT_MAX: usize = 256 << 20;
/// Producer id for records outside of transactions.
const NO_PRODUCER_ID: i64 = -1;

/// The reason why a shard cannot be loaded.
#[derive(Debug)]
pub(super) enum LoadError {
    Read(ReadError),
    Batch {
        offset: i64,
        error: BatchError,
    },
    Record {
        offset: i64,
        error: String,
    },
    /// The log has no records at an offset below its end.
    MissingRecords {
        offset: i64,
        log_end: i64,
    },
    /// Files of the log are missing, and may still be restored. Decisions made without their records would be wrong afterwards.
    Gap,
    /// This node stops.
    Stopped,
}

impl fmt::Display for LoadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LoadError::Read(error) => error.fmt(f),
            LoadError::Batch { offset, error } => {
                write!(f, "cannot read the batch at offset {offset}: {error}")
            }
            LoadError::Record { offset, error } => {
                write!(f, "cannot read the record at offset {offset}: {error}")
            }
            LoadError::MissingRecords { offset, log_end } => {
                write!(
                    f,
                    "there is no record at offset {offset}, although the log ends at {log_end}"
                )
            }
            LoadError::Gap => f.write_str(
                "files of its log are missing: if no other replica has them, stop this node and put them back, or run \
                 `ottla cluster accept-loss`",
            ),
            LoadError::Stopped => f.write_str("this node stops"),
        }
    }
}

impl std::error::Error for LoadError {}

/// Loads the shard up to the log end offset at the time when this node became the leader. Some of these records may not be
/// committed yet. They will be, because a leader never truncates its own log. Failed reads are retried while `is_needed` returns
/// true. With `skips_damage`, damaged batches are skipped.
pub(super) async fn load<E: Env, M: CoordinatorMachine>(
    world: ShardHandles<E, M>,
    led: LedPartition<E>,
    settings: M::Settings,
    skips_damage: bool,
    is_needed: impl Fn() -> bool,
) -> Result<Arc<LiveShard<E, M>>, LoadError> {
    let mut machine = M::create(settings);
    let log = &led.partition.log;
    if log.skips_awaited_records() {
        return Err(LoadError::Gap);
    }
    let mut offsets = log.offsets();
    if planted(Plant::LoadedToHighWatermark) {
        offsets.log_end = offsets.high_watermark.max(offsets.local_log_start_offset.get());
    }
    let mut gaps = VecDeque::from(log.gap_starts());
    let mut next = offsets.local_log_start_offset.get();
    while next < offsets.log_end {
        let options =
            ReadOptions { max_bytes: CHUNK_BYTES, min_one_batch: true, upper: offsets.log_end };
        let read = retrying_read::read(&world.env, log, next, &options, &is_needed).await;
        if skips_damage && let Err(ReadError::Corrupt { .. }) = read {
            let own = Arc::clone(log);
            if let Ok(Ok((damaged, markers))) =
                world.env.run_blocking(move || own.fillers_for_damage(next)).await
            {
                machine.skip_missing();
                replay(&mut machine, &markers.concat().into(), next..offsets.log_end, &mut gaps)?;
                next = damaged.end;
                continue;
            }
        }
        let slices = read.map_err(LoadError::Read)?.ok_or(LoadError::Stopped)?;
        let next_offset = slices.next_offset;
        if next_offset <= next {
            return Err(LoadError::MissingRecords { offset: next, log_end: offsets.log_end });
        }
        for chunk in whole_batches(slices) {
            replay(&mut machine, &chunk, next..offsets.log_end, &mut gaps)?;
        }
        next = next_offset;
    }
    skip_gaps(&mut machine, &mut gaps, offsets.log_end);
    Ok(LiveShard::new(world, led, machine, offsets.log_end))
}

/// Returns chunks with whole batches. If a batch spans two chunks, all are joined into one.
fn whole_batches(slices: Slices) -> Vec<Bytes> {
    let whole = |chunk: &Bytes| records::batches(chunk).all(|batch| batch.is_ok());
    if slices.chunks.iter().all(whole) {
        return slices.chunks.into_vec();
    }
    vec![slices.into_bytes()]
}

fn replay<M: CoordinatorMachine>(
    machine: &mut M,
    chunk: &Bytes,
    offsets: Range<i64>,
    gaps: &mut VecDeque<i64>,
) -> Result<(), LoadError> {
    for batch in records::batches(chunk) {
        let (header, batch) =
            batch.map_err(|error| LoadError::Batch { offset: offsets.start, error })?;
        skip_gaps(machine, gaps, header.base_offset);
        replay_batch(machine, &header, &batch, &offsets)?;
    }
    Ok(())
}

/// Tells the state machine of the gaps that begin at or before `offset`.
fn skip_gaps<M: CoordinatorMachine>(machine: &mut M, gaps: &mut VecDeque<i64>, offset: i64) {
    while gaps.front().is_some_and(|start| *start <= offset) {
        gaps.pop_front();
        machine.skip_missing();
    }
}

fn replay_batch<M: CoordinatorMachine>(
    machine: &mut M,
    header: &BatchHeader,
    batch: &Bytes,
    offsets: &Range<i64>,
) -> Result<(), LoadError> {
    let read_error = |error| LoadError::Batch { offset: header.base_offset, error };
    let transactional = header.is_transactional() && header.has_producer_id();
    let producer_id = if transactional { header.producer_id } else { NO_PRODUCER_ID };
    for record in records::records(header, batch, BATCH_OUTPUT_MAX).map_err(read_error)? {
        let record = record.map_err(read_error)?;
        let last = record.offset + 1 == offsets.end;
        if record.offset < offsets.start || (last && planted(Plant::GroupReplayDropsLast)) {
            continue;
        }
        if header.is_control() && planted(Plant::MarkersNotLoaded) {
            continue;
        }
        if header.is_control() {
            match ControlRecord::parse(&record).map_err(read_error)? {
                ControlRecord::Commit(_) => machine.end_transaction(producer_id, true),
                ControlRecord::Abort(_) => machine.end_transaction(producer_id, false),
                _ => {}
            }
            continue;
        }
        let offset = record.offset;
        let key = record.key.unwrap_or_default();
        let record = CoordinatorRecord { key, value: record.value };
        let applied = machine.replay(offset, producer_id, &record);
        applied.map_err(|error| LoadError::Record { offset, error: error.to_string() })?;
    }
    Ok(())
}
