//! Reads the records of a log that are in tiered storage.
//!
//! An object in the tier has an index and several *chunks*: runs of batches that are downloaded and cached as a unit. A *load* is a
//! background download into the node's cache.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_log::index::AbortedTransaction;
use ottla_log::{PartitionLog, ReadOptions, Slices};
use ottla_tier::{TierChunk, TierObject, TieredLog};
use smallvec::SmallVec;

use super::cache::{CachedPart, CachedValue, KEPT_BRIEFLY, KEPT_FOR_CONSUMER};
use super::upload::CHUNK_BYTES_MAX;
use super::{NodeTier, PartitionTier, TierDelay, TierWait};

pub enum TierRead {
    /// Batches of one chunk, and their aborted transactions.
    Records(Slices, Vec<AbortedTransaction>),
    /// The tier has no record at or after the requested offset. The local log continues at this offset.
    Local(i64),
    /// The records have been deleted meanwhile.
    Deleted,
}

/// The result of a cache lookup that starts no download of records.
pub struct CacheLookup {
    /// `None` if the next records are not cached, and no download has begun.
    pub read: Option<Result<TierRead, TierDelay>>,
    /// The size of the chunk with the next records. It is an estimate until the object's index has been downloaded.
    pub chunk_bytes: usize,
    /// The read has reached the chunk's end.
    pub is_spent: bool,
}

impl<E: Env> NodeTier<E> {
    /// Reads from the cache, and starts the downloads that this read and the next ones need. A missing object is reported as a
    /// failure and not as deleted records, because consumers would otherwise reset their offsets.
    pub(crate) fn read(
        self: &Arc<Self>,
        log: &PartitionLog<E>,
        from: i64,
        options: &ReadOptions,
    ) -> Result<TierRead, TierDelay> {
        let lookup = self.peek(log, from, options);
        match lookup.read {
            Some(Ok(TierRead::Records(slices, aborted))) => {
                if lookup.is_spent || slices.bytes >= lookup.chunk_bytes / 16 {
                    self.load_ahead(
                        log,
                        slices.next_offset,
                        READ_AHEAD_BYTES.min(options.max_bytes.saturating_mul(16)),
                    );
                }
                Ok(TierRead::Records(slices, aborted))
            }
            Some(other) => other,
            None => {
                Err(self.load(log, from, options).map_or(TierDelay::Failed, TierDelay::Loading))
            }
        }
    }

    /// The memory that one fetch may occupy with chunks. Several consumers must fit into the cache.
    pub fn fetch_budget(&self, max_bytes: usize) -> usize {
        max_bytes.max(READ_AHEAD_BYTES).min(self.cache.capacity() / 4)
    }

    /// Reads from the cache, and leaves it to the caller to start the downloads that are missing.
    pub fn peek(
        self: &Arc<Self>,
        log: &PartitionLog<E>,
        from: i64,
        options: &ReadOptions,
    ) -> CacheLookup {
        let mut lookup = CacheLookup { read: None, chunk_bytes: 0, is_spent: false };
        lookup.read = self.read_cached(log, from, options, &mut lookup).transpose();
        lookup
    }

    fn read_cached(
        self: &Arc<Self>,
        log: &PartitionLog<E>,
        mut from: i64,
        options: &ReadOptions,
        lookup: &mut CacheLookup,
    ) -> Result<Option<TierRead>, TierDelay> {
        let partition = self.of(log.id());
        let log = log.tiered().ok_or(TierDelay::Failed)?;
        if from < log.log_start_offset {
            return Ok(Some(TierRead::Deleted));
        }
        while from < log.local_log_start {
            let object = self.holding(&partition, &log, from)?;
            let path = partition.path(&object);
            lookup.chunk_bytes =
                usize::try_from(object.bytes).unwrap_or(usize::MAX).min(CHUNK_BYTES_MAX);
            let index = self.cache.peek(&(path.clone(), CachedPart::Index)).transpose()?;
            let Some(CachedValue::Index(index)) = index else { return Ok(None) };
            let Some(number) = index.value.chunk_of(from) else {
                from = object.offsets.end;
                continue;
            };
            let listed = &index.value.chunks[number];
            lookup.chunk_bytes =
                usize::try_from(listed.bytes.end - listed.bytes.start).unwrap_or(usize::MAX);
            let key = (path, CachedPart::of(listed));
            let Some(CachedValue::Chunk(chunk)) = self.cache.peek(&key).transpose()? else {
                return Ok(None);
            };
            let ReadOptions { max_bytes, min_one_batch, upper } = *options;
            let (place, next_offset) =
                TierChunk::select(&chunk, from..upper, max_bytes, min_one_batch);
            lookup.is_spent = place.end == chunk.len();
            if lookup.is_spent {
                self.cache.note_spent(&key);
            }
            let mut aborted = Vec::new();
            index.value.aborted.collect(from, next_offset, &mut aborted);
            let slices = match place.len() {
                0 => Slices::empty(from),
                bytes => {
                    Slices { chunks: SmallVec::from([chunk.slice(place)]), bytes, next_offset }
                }
            };
            return Ok(Some(TierRead::Records(slices, aborted)));
        }
        Ok(Some(TierRead::Local(from)))
    }

    /// Starts the download of the records that [`NodeTier::peek`] did not find at `from`. `None` if there is nothing to wait for,
    /// so that the caller can try again at once.
    pub fn load(
        self: &Arc<Self>,
        log: &PartitionLog<E>,
        mut from: i64,
        options: &ReadOptions,
    ) -> Option<TierWait> {
        let partition = self.of(log.id());
        let log = log.tiered()?;
        let is_consumer = options.max_bytes >= CONSUMER_BYTES_MIN;
        let kept_for = if is_consumer { KEPT_FOR_CONSUMER } else { KEPT_BRIEFLY };
        let mut begin = || -> Result<(), TierDelay> {
            while (log.log_start_offset..log.local_log_start).contains(&from) {
                let object = self.holding(&partition, &log, from)?;
                let index = self.index(&partition, &object)?;
                if let Some(number) = index.value.chunk_of(from) {
                    let chunk = &index.value.chunks[number];
                    return self.chunk(&partition, &object, chunk, None, kept_for).map(drop);
                }
                from = object.offsets.end;
            }
            Ok(())
        };
        match begin().err()? {
            TierDelay::Queued(wait) | TierDelay::Loading(wait) | TierDelay::Slow(wait) => {
                Some(wait)
            }
            TierDelay::Failed => None,
        }
    }

    /// Loads up to `bytes` of chunks from the offset `from` on, as far as no other reader needs the memory.
    pub fn load_ahead(
        self: &Arc<Self>,
        log: &PartitionLog<E>,
        mut from: i64,
        bytes: usize,
    ) -> Option<()> {
        let partition = self.of(log.id());
        let log = log.tiered()?;
        let mut left = bytes.min(READ_AHEAD_BYTES) as u64;
        for _ in 0..OBJECTS_AHEAD {
            let object = partition.known.lock().catalogue.holding(&log, from).cloned();
            if from >= log.local_log_start {
                return None;
            }
            let object = object?;
            let Ok(index) = self.index(&partition, &object) else {
                left = left.checked_sub(object.bytes)?;
                from = object.offsets.end;
                continue;
            };
            for chunk in index.value.chunks.iter().skip_while(|chunk| chunk.end_offset <= from) {
                let size = chunk.bytes.end - chunk.bytes.start;
                left = left.checked_sub(size)?;
                if !self.cache.has(&(partition.path(&object), CachedPart::of(chunk))) {
                    let memory = Some(self.cache.reserve_spare(size)?);
                    let _loads = self.chunk(&partition, &object, chunk, memory, KEPT_FOR_CONSUMER);
                }
            }
            from = object.offsets.end;
        }
        Some(())
    }

    /// Repeats a cache lookup until the downloads that it needs have ended. The caller sets a time limit.
    pub async fn retry_until_loaded<T>(
        &self,
        lookup: impl Fn() -> Result<T, TierDelay>,
    ) -> Option<T> {
        for _ in 0..FAILURES_MAX {
            loop {
                match lookup() {
                    Ok(found) => return Some(found),
                    Err(
                        TierDelay::Queued(wait) | TierDelay::Loading(wait) | TierDelay::Slow(wait),
                    ) => wait.ended().await,
                    Err(TierDelay::Failed) => break,
                }
            }
            self.env.sleep(FAILURE_WAIT).await;
        }
        None
    }

    pub(super) fn holding(
        self: &Arc<Self>,
        partition: &Arc<PartitionTier>,
        log: &TieredLog,
        offset: i64,
    ) -> Result<TierObject, TierDelay> {
        if !log.is_attached {
            return Err(TierDelay::Failed);
        }
        let found = partition.known.lock().catalogue.holding(log, offset).cloned();
        found.ok_or_else(|| self.await_listing(partition))
    }
}

/// Limit for the read-ahead of one reader in one partition.
const READ_AHEAD_BYTES: usize = 16 << 20;
const OBJECTS_AHEAD: usize = 4;
/// A reader that asks for fewer bytes, such as a page of the console, usually reads no further and gets no read-ahead.
pub const CONSUMER_BYTES_MIN: usize = 64 << 10;
const FAILURES_MAX: usize = 2;
const FAILURE_WAIT: Duration = Duration::from_millis(600);
