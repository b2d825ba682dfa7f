//! Reads the log for a queue (share-partition), and acquires records for a ShareFetch.
//!
//! A *scan* reads records so that the queue can examine them before it decides which to deliver.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_env::{Env, ReadQueue};
use ottla_log::index::AbortedTransaction;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::share_fetch_response::AcquiredRecords;
use ottla_queue::{AcquireParams, LockHolder, LogReading, QueueRefusal, QueueRules, QueueStep};
use ottla_replica_manager::{HostedPartition, TierDelay, TierRead};

use super::led::LedQueue;
use super::settings::QueueSettings;
use crate::log::{ColdRead, ReadError, ReadOptions, ReadOutcome, Slices};

/// The bytes that one step of a scan reads.
const SCAN_BYTES: usize = 256 << 10;
/// The maximum number of steps that one fetch makes in a queue at a time. After that, other fetches get their turn.
const STEPS_MAX: usize = 64;
/// Each read asks for this many bytes more than its records are expected to have.
const SPARE_BYTES: usize = 1024;
const TIER_WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(1);

/// The room that is left in the response to a fetch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TakeLimits {
    /// The parameters for acquiring records. Their field `upper` is ignored.
    pub(crate) terms: AcquireParams,
    pub(crate) max_bytes: usize,
    /// The response has no records yet, so it gets one batch of any size.
    pub(crate) is_first: bool,
}

pub(crate) enum TakeOutcome {
    Records(Bytes, Vec<AcquiredRecords>),
    Nothing,
    /// The queue wants offsets for which the log returns nothing yet. The fetch must not wait for the queue, which would wake it at
    /// once.
    Stuck,
    /// Like `Stuck`, but because the records are still being loaded from the tier.
    AwaitsTier,
}

pub(super) enum QueueRead {
    Complete(LogReading),
    /// Retention or the cleaner has changed the log meanwhile.
    LogChanged,
    /// The records are on their way from the tier.
    AwaitsTier,
}

impl<E: Env> LedQueue<E> {
    /// Acquires records for a consumer. Waits for the disk, but not for new records.
    pub(crate) async fn take(
        &self,
        holder: LockHolder,
        limits: TakeLimits,
    ) -> Result<TakeOutcome, QueueRefusal> {
        if self.next_step(AcquireParams { max_records: 1, ..limits.terms }, false)?.is_none() {
            return Ok(TakeOutcome::Nothing);
        }
        let mut offset_bytes = self.reader.lock().await;
        let _reading = ReadMark::set(self);
        for steps in 0..STEPS_MAX {
            let Some((step, terms, settings)) = self.next_step(limits.terms, steps == 0)? else {
                break;
            };
            let (reading, examines) = match &step {
                QueueStep::Scan(offsets) => {
                    (LogReading::new(vec![offsets.clone()], SCAN_BYTES, true), true)
                }
                QueueStep::Acquire { wanted, examines } => {
                    let begun = self.with_state(|state| {
                        let machine = state.machine.as_ref()?;
                        Some(machine.begin_reading(
                            wanted.clone(),
                            limits.max_bytes,
                            limits.is_first,
                        ))
                    });
                    let Some(reading) = begun else { break };
                    (reading, *examines)
                }
            };
            let read =
                self.read(reading, terms.upper, settings.reads_committed, false, &mut offset_bytes);
            let mut reading = match read.await? {
                QueueRead::Complete(reading) if !reading.is_empty() => reading,
                QueueRead::LogChanged => continue,
                QueueRead::Complete(_) => return Ok(TakeOutcome::Stuck),
                QueueRead::AwaitsTier => return Ok(TakeOutcome::AwaitsTier),
            };
            if settings.rules.reorders()
                && matches!(step, QueueStep::Acquire { .. })
                && reading.needs_decompression()
            {
                let decompressing = self.env.run_blocking(move || {
                    reading.decompress();
                    reading
                });
                reading = decompressing.await.map_err(|_| ErrorCode::KafkaStorageError)?;
            }
            let rules = examines.then(|| self.rules(&settings));
            if let Some(rules) = rules.clone() {
                reading = self.examine(reading, rules, matches!(step, QueueStep::Scan(_))).await?;
            }
            let acquired = self.step(|state| {
                // Cache no records if the group's settings have changed since the read, because the read may include aborted
                // records.
                let room =
                    if Arc::ptr_eq(&state.settings, &settings) { state.ahead_room() } else { 0 };
                let Some(machine) = state.serving()? else { return Ok(Vec::new()) };
                let (QueueStep::Scan(offsets), Some(rules)) = (step, &rules) else {
                    let acquired = machine.acquire(holder, &terms, &reading);
                    machine.read_ahead(&reading, room);
                    return Ok::<_, QueueRefusal>(acquired);
                };
                machine.scan(offsets.start, &reading, rules);
                Ok(Vec::new())
            })?;
            if !acquired.is_empty() {
                return Ok(TakeOutcome::Records(
                    reading.records_of(&acquired, settings.rules.reorders()),
                    acquired,
                ));
            }
        }
        Ok(TakeOutcome::Nothing)
    }

    /// The bytes from the first offset that a fetch would get to the end of the log, or `enough` if there are more.
    pub(crate) async fn ready_bytes(&self, terms: AcquireParams, enough: usize) -> usize {
        let Ok(Some((step, AcquireParams { upper, .. }, _))) = self.next_step(terms, false) else {
            return 0;
        };
        let from = match step {
            QueueStep::Scan(offsets) => offsets.start,
            QueueStep::Acquire { wanted, .. } => wanted.first().map_or(upper, |first| first.start),
        };
        match self
            .read_once(from, &ReadOptions { max_bytes: enough, min_one_batch: true, upper })
            .await
        {
            Ok(slices) if slices.next_offset >= upper => slices.bytes,
            // Report enough bytes, so that the fetch runs, meets the same error and returns it.
            _ => enough,
        }
    }

    fn next_step(
        &self,
        terms: AcquireParams,
        fills: bool,
    ) -> Result<Option<(QueueStep, AcquireParams, Arc<QueueSettings>)>, QueueRefusal> {
        self.with_state(|state| {
            let terms = AcquireParams { upper: state.upper, ..terms };
            let step = state.serving()?.and_then(|machine| machine.next_step(&terms, fills));
            Ok(step.map(|step| (step, terms, Arc::clone(&state.settings))))
        })
    }

    /// Reads the offsets that `reading` still needs. `offset_bytes` is the usual size of a record, so that little more than
    /// necessary is read from the disk. A fetch has other queues to serve, so it sets `waits_for_tier` only to finish a read that
    /// has begun.
    pub(super) async fn read(
        &self,
        reading: LogReading,
        upper: i64,
        hides_aborted: bool,
        waits_for_tier: bool,
        offset_bytes: &mut usize,
    ) -> Result<QueueRead, ErrorCode> {
        let partition = Arc::clone(&self.partition);
        let mut reads =
            QueueReads { partition, reading, upper, hides_aborted, offset_bytes: *offset_bytes };
        let mut end = reads.run(None)?;
        loop {
            *offset_bytes = reads.offset_bytes;
            match end {
                ReadsEnd::Complete => return Ok(QueueRead::Complete(reads.reading)),
                ReadsEnd::LogChanged => return Ok(QueueRead::LogChanged),
                ReadsEnd::NeedsPool(pool) => {
                    // One call does all remaining reads that suit its pool: scattered records need many, and a thread switch may
                    // cost more than a read.
                    let work = move || reads.run(Some(pool)).map(|end| (reads, end));
                    let rest = match pool {
                        ReadPool::General => self.env.run_blocking(work).await,
                        ReadPool::Disk(queue) => self.env.run_disk_read(queue, work).await,
                    };
                    (reads, end) = rest.map_err(|_| ErrorCode::KafkaStorageError)??;
                }
                ReadsEnd::NeedsTier(TierDelay::Queued(wait) | TierDelay::Loading(wait)) => {
                    if !waits_for_tier && reads.reading.is_empty() {
                        return Ok(QueueRead::AwaitsTier);
                    }
                    if self.env.timeout(TIER_WAIT_MAX, wait.ended()).await.is_err() {
                        return Ok(QueueRead::AwaitsTier);
                    }
                    end = reads.run(None)?;
                }
                ReadsEnd::NeedsTier(_) => return Ok(QueueRead::AwaitsTier),
            }
        }
    }

    async fn read_once(&self, from: i64, options: &ReadOptions) -> Result<Slices, ReadError> {
        match self.partition.log.read(from, options)? {
            ReadOutcome::Hot(slices) => Ok(slices),
            ReadOutcome::Cold(cold) => {
                cold.run_on_pool(ColdRead::run).await.unwrap_or(Ok(Slices::empty(from)))
            }
        }
    }

    async fn examine(
        &self,
        mut reading: LogReading,
        rules: QueueRules,
        is_scan: bool,
    ) -> Result<LogReading, ErrorCode> {
        let is_heavy = reading.is_heavy();
        let examine = move || {
            if is_scan {
                reading.examine(&rules)
            } else {
                reading.examine_wanted(&rules)
            }
            reading
        };
        match is_heavy {
            true => self.env.run_blocking(examine).await.map_err(|_| ErrorCode::KafkaStorageError),
            false => Ok(examine()),
        }
    }
}

/// The reads of the log that are needed to complete one [`LogReading`].
struct QueueReads<E: Env> {
    partition: Arc<HostedPartition<E>>,
    reading: LogReading,
    upper: i64,
    hides_aborted: bool,
    offset_bytes: usize,
}

enum ReadsEnd {
    Complete,
    NeedsPool(ReadPool),
    NeedsTier(TierDelay),
    LogChanged,
}

/// The threads for a cold read, as [`ColdRead::run_on_pool`] chooses them. They are ordered from quick reads to slow ones, and each
/// may also do the reads of those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ReadPool {
    /// It opens files, and reads from the page cache.
    General,
    Disk(ReadQueue),
}

impl<E: Env> QueueReads<E> {
    /// `pool` is where this call runs. It is `None` on a thread that may not block.
    fn run(&mut self, pool: Option<ReadPool>) -> Result<ReadsEnd, ErrorCode> {
        let Self { partition, reading, upper, hides_aborted, offset_bytes } = self;
        let log = &partition.log;
        while let Some((Range { start, end }, bytes_left)) = reading.next_read() {
            let expected = usize::try_from(end - start).unwrap_or(0).saturating_mul(*offset_bytes);
            let max_bytes = expected.saturating_add(expected / 8 + SPARE_BYTES).min(bytes_left);
            let view = log.begin_read();
            let options = ReadOptions { max_bytes, min_one_batch: true, upper: *upper };
            let mut start = start;
            if (view.offsets.log_start_offset..view.offsets.local_log_start_offset.get())
                .contains(&start)
            {
                match partition.read_tiered(start, &options) {
                    Ok(TierRead::Records(slices, mut aborted)) => {
                        aborted.retain(|_| *hides_aborted);
                        absorb(reading, &slices, &aborted, offset_bytes)?;
                        continue;
                    }
                    Ok(TierRead::Local(offset)) => start = offset,
                    Ok(TierRead::Deleted) => return Ok(ReadsEnd::LogChanged),
                    Err(delay) => return Ok(ReadsEnd::NeedsTier(delay)),
                }
            }
            let read = match log.read(start, &options) {
                Ok(ReadOutcome::Hot(slices)) => Ok(slices),
                Ok(ReadOutcome::Cold(cold)) => {
                    let Some(pool) = pool else {
                        return Ok(ReadsEnd::NeedsPool(ReadPool::General));
                    };
                    let needed = cold.disk_queue().map_or(ReadPool::General, ReadPool::Disk);
                    if needed > pool {
                        return Ok(ReadsEnd::NeedsPool(needed));
                    }
                    cold.run()
                }
                Err(error) => Err(error),
            };
            let confirmed = read.and_then(|slices| {
                let aborted = log.confirm(&view, start..slices.next_offset, *hides_aborted)?;
                Ok(aborted.map(|aborted| (slices, aborted)))
            });
            let (slices, aborted) = match confirmed {
                Ok(Some(read)) => read,
                Ok(None) => return Ok(ReadsEnd::LogChanged),
                Err(ReadError::OffsetOutOfRange { local_log_start, .. })
                    if start < local_log_start =>
                {
                    return Ok(ReadsEnd::LogChanged);
                }
                Err(error) => return Err(error.kafka_code()),
            };
            absorb(reading, &slices, &aborted, offset_bytes)?;
        }
        Ok(ReadsEnd::Complete)
    }
}

fn absorb(
    reading: &mut LogReading,
    slices: &Slices,
    aborted: &[AbortedTransaction],
    offset_bytes: &mut usize,
) -> Result<(), ErrorCode> {
    let aborted = aborted.iter().map(|one| (one.producer_id, one.first_offset..one.last_offset));
    let absorbed = reading.absorb(&slices.chunks, &aborted.collect::<Vec<_>>());
    absorbed.map_err(|_| ErrorCode::CorruptMessage)?;
    *offset_bytes = reading.offset_bytes().unwrap_or(*offset_bytes);
    Ok(())
}

/// Marks a queue as being read by a fetch, until this is dropped. Meanwhile waiting fetches are not woken, because they would only
/// have to wait for that fetch.
struct ReadMark<'a, E: Env>(&'a LedQueue<E>);

impl<'a, E: Env> ReadMark<'a, E> {
    fn set(queue: &'a LedQueue<E>) -> Self {
        queue.step(|state| (state.is_read, state.called) = (true, None));
        Self(queue)
    }
}

impl<E: Env> Drop for ReadMark<'_, E> {
    fn drop(&mut self) {
        self.0.step(|state| state.is_read = false);
    }
}
