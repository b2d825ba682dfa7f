//! Finds offsets in a log and its tier, for ListOffsets and for share groups. The callers set time limits.

use std::sync::Arc;

use ottla_env::Env;
use ottla_log::segment::{TimestampOffset, find_timestamp};
use ottla_log::{PartitionLog, TimestampedOffset};
use ottla_protocol::ErrorCode;
use ottla_tier::{TierObject, TieredLog};

use super::cache::{CachedPart, KEPT_BRIEFLY};
use super::{NodeTier, TierDelay};
use crate::search_limit::SearchLimit;

type SearchResult<T = Option<TimestampedOffset>> = Result<T, ErrorCode>;

impl<E: Env> NodeTier<E> {
    /// Returns the object that has the highest uploaded offset.
    pub fn newest(
        self: &Arc<Self>,
        log: &PartitionLog<E>,
    ) -> Result<Option<TierObject>, TierDelay> {
        let partition = self.of(log.id());
        let Some(log) = log.tiered() else { return Ok(None) };
        if !log.is_attached && log.local_log_start > 0 {
            return Err(TierDelay::Failed);
        }
        let known = partition.known.lock();
        let newest = known.is_listed.then(|| known.catalogue.newest(&log).cloned());
        drop(known);
        newest.ok_or_else(|| self.await_listing(&partition))
    }

    /// The first record below `upper` whose timestamp is at least `timestamp`.
    pub(crate) async fn offset_for_timestamp(
        self: &Arc<Self>,
        log: &Arc<PartitionLog<E>>,
        timestamp: i64,
        upper: i64,
        limit: &SearchLimit,
    ) -> SearchResult {
        let mut from = 0;
        loop {
            let facts = log.tiered().ok_or(UNAVAILABLE)?;
            from = facts.log_start_offset.max(from);
            while from < facts.local_log_start {
                let object = self.object_at(log, &facts, from).await?;
                if let Some(found) = self.find_in(log, &object, timestamp, from, limit).await? {
                    return Ok(Some(found).filter(|found| found.offset < upper));
                }
                from = object.offsets.end;
            }
            let own = Arc::clone(log);
            let found = limit.run(&self.env, move || own.offset_for_timestamp(timestamp, upper));
            let found = found.await?;
            // If the local log start offset has risen, records were removed from the disk during the search. Search again.
            if log.offsets().local_log_start_offset.get() <= from {
                return found.map_err(|error| error.kafka_code());
            }
        }
    }

    /// The first record with the largest timestamp. Unlike Kafka, this also searches the tiered records.
    pub(crate) async fn max_timestamp_offset(
        self: &Arc<Self>,
        log: &Arc<PartitionLog<E>>,
        upper: i64,
        limit: &SearchLimit,
    ) -> SearchResult {
        let own = Arc::clone(log);
        let local = limit.run(&self.env, move || own.max_timestamp_offset(upper)).await;
        let local = local?.map_err(|error| error.kafka_code())?;
        let facts = log.tiered().ok_or(UNAVAILABLE)?;
        let mut from = facts.log_start_offset;
        let mut times = Vec::new();
        while from < facts.local_log_start {
            let object = self.object_at(log, &facts, from).await?;
            times.extend((object.bytes > 0).then_some(object.newest_ms));
            from = object.offsets.end;
        }
        times.retain(|time| local.is_none_or(|local| local.timestamp <= *time));
        times.sort_unstable();
        // Try the second largest timestamp too, because the record with the largest one may be a deleted record below the log start
        // offset, in the first object.
        for time in times.into_iter().rev().take(2) {
            if let Some(found) = self.offset_for_timestamp(log, time, upper, limit).await? {
                return Ok(Some(found));
            }
        }
        Ok(local)
    }

    async fn object_at(
        self: &Arc<Self>,
        log: &PartitionLog<E>,
        facts: &TieredLog,
        offset: i64,
    ) -> SearchResult<TierObject> {
        let partition = self.of(log.id());
        self.retry_until_loaded(|| self.holding(&partition, facts, offset)).await.ok_or(UNAVAILABLE)
    }

    async fn find_in(
        self: &Arc<Self>,
        log: &PartitionLog<E>,
        object: &TierObject,
        timestamp: i64,
        from: i64,
        limit: &SearchLimit,
    ) -> SearchResult {
        if object.newest_ms < timestamp {
            return Ok(None);
        }
        let partition = self.of(log.id());
        let index =
            self.retry_until_loaded(|| self.index(&partition, object)).await.ok_or(UNAVAILABLE)?;
        for chunk in &index.value.chunks {
            if chunk.end_offset <= from || chunk.max_timestamp < timestamp {
                continue;
            }
            let load = || self.chunk(&partition, object, chunk, None, KEPT_BRIEFLY);
            let bytes = self.retry_until_loaded(load).await.ok_or(UNAVAILABLE)?;
            // Let the chunk be evicted, because a search of many partitions needs the memory for the next ones.
            self.cache.note_spent(&(partition.path(object), CachedPart::of(chunk)));
            let search = move || find_timestamp(&bytes[..], 0, timestamp, from, UNPACKED_BYTES_MAX);
            let found = limit.run(&self.env, search).await?;
            if let Some(found) = found.map_err(|_| ErrorCode::CorruptMessage)? {
                let TimestampOffset { timestamp, offset, leader_epoch } = found;
                return Ok(Some(TimestampedOffset { offset, timestamp, leader_epoch }));
            }
        }
        Ok(None)
    }
}

const UNAVAILABLE: ErrorCode = ErrorCode::KafkaStorageError;
/// Limit for a decompressed batch.
const UNPACKED_BYTES_MAX: usize = 256 << 20;
