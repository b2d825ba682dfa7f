//! Reads records that a log has given to the tier.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_log::index::AbortedTransaction;
use ottla_tier::{TierChunk, TierObject, TieredLog};
use smallvec::smallvec;

use super::cache::CachedPart;
use super::{NodeTier, PartitionTier, TierDelay};
use crate::log::{PartitionLog, ReadOptions, Slices};

pub(crate) enum TierRead {
    /// Batches of one chunk, and their aborted transactions.
    Records(Slices, Vec<AbortedTransaction>),
    /// The tier has no record from the offset on. The log goes on with its local ones, at this offset.
    Local(i64),
    /// The records have been deleted meanwhile.
    Deleted,
}

impl<E: Env> NodeTier<E> {
    /// Reads from memory, and starts the loads that this read and the next ones need. A missing object is a failure and no
    /// deletion: consumers would reset their offsets.
    pub(crate) fn read(
        self: &Arc<Self>,
        log: &PartitionLog<E>,
        mut from: i64,
        options: &ReadOptions,
    ) -> Result<TierRead, TierDelay> {
        let (partition, log) = (self.of(log.id()), log.tiered().ok_or(TierDelay::Failed)?);
        if from < log.earliest {
            return Ok(TierRead::Deleted);
        }
        while from < log.log_start {
            let object = self.holding(&partition, &log, from)?;
            let index = self.index(&partition, &object)?;
            let Some(number) = index.value.chunk_of(from) else {
                from = object.offsets.end;
                continue;
            };
            let listed = &index.value.chunks[number];
            let chunk = self.chunk(&partition, &object, listed, None)?;
            let ReadOptions { max_bytes, min_one_batch, upper } = *options;
            let (place, next_offset) =
                TierChunk::select(&chunk, from..upper, max_bytes, min_one_batch);
            let is_spent = place.end == chunk.len();
            if is_spent {
                self.cache.note_spent(&(partition.path(&object), CachedPart::of(listed)));
            }
            // A reader that wants a single record, like a page of the console, needs nothing more.
            if is_spent || place.start > 0 && place.len() >= chunk.len() / 16 {
                self.read_ahead(&partition, &log, (object, number + 1));
            }
            let mut aborted = Vec::new();
            index.value.aborted.collect(from, next_offset, &mut aborted);
            let slices = match place.len() {
                0 => Slices::empty(from),
                bytes => Slices { chunks: smallvec![chunk.slice(place)], bytes, next_offset },
            };
            return Ok(TierRead::Records(slices, aborted));
        }
        Ok(TierRead::Local(from))
    }

    /// Repeats a look at the cache until its loads have ended. The caller sets a time limit.
    pub(crate) async fn patiently<T>(&self, look: impl Fn() -> Result<T, TierDelay>) -> Option<T> {
        for _ in 0..FAILURES_MAX {
            loop {
                match look() {
                    Ok(found) => return Some(found),
                    Err(TierDelay::Loading(wait) | TierDelay::Slow(wait)) => wait.ended().await,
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

    /// Loads the chunks from this one on, as far as no other reader needs the memory.
    fn read_ahead(
        self: &Arc<Self>,
        partition: &Arc<PartitionTier>,
        log: &TieredLog,
        (mut object, mut first): (TierObject, usize),
    ) -> Option<()> {
        let mut left = CHUNKS_AHEAD;
        while left > 0 {
            let Ok(index) = self.index(partition, &object) else {
                left -= 1;
                (object, first) = (partition.after(log, &object)?, 0);
                continue;
            };
            for chunk in index.value.chunks.iter().skip(first).take(left) {
                left -= 1;
                if !self.cache.has(&(partition.path(&object), CachedPart::of(chunk))) {
                    let memory = self.cache.reserve_spare(chunk.bytes.end - chunk.bytes.start)?;
                    let _loads = self.chunk(partition, &object, chunk, Some(memory));
                }
            }
            (object, first) = (partition.after(log, &object)?, 0);
        }
        Some(())
    }
}

impl PartitionTier {
    /// The next object whose records the log has not.
    fn after(&self, log: &TieredLog, object: &TierObject) -> Option<TierObject> {
        let next = Some(object.offsets.end).filter(|next| *next < log.log_start)?;
        self.known.lock().catalogue.holding(log, next).cloned()
    }
}

const CHUNKS_AHEAD: usize = 4;
const FAILURES_MAX: usize = 2;
const FAILURE_WAIT: Duration = Duration::from_millis(600);
