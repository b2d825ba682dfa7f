//! The reads of a partition that may need tiered storage. On a node without an object store they fail with a retriable error.

use std::sync::Arc;

use ottla_env::Env;
use ottla_log::{Offsets, ReadOptions, TimestampedOffset};
use ottla_protocol::ErrorCode;

use super::hosted::HostedPartition;
use crate::tier::{NodeTier, TierDelay, TierRead};

impl<E: Env> HostedPartition<E> {
    pub fn tier(&self) -> Option<&Arc<NodeTier<E>>> {
        self.replica.node_wide.tier.get()
    }

    /// Reads records below the local log start offset from the tier's cache. Never waits for the object store.
    pub fn read_tiered(&self, from: i64, options: &ReadOptions) -> Result<TierRead, TierDelay> {
        self.tier().ok_or(TierDelay::Failed)?.read(&self.log, from, options)
    }

    /// The log start offset: the first offset that clients can read, from the tier or from the disk.
    pub fn log_start_offset(&self) -> Result<i64, ErrorCode> {
        if self.log.lacks_start() {
            return Err(ErrorCode::KafkaStorageError);
        }
        Ok(self.log.offsets().log_start_offset)
    }

    /// The highest leader epoch up to `epoch`, and its end offset. Fails for an epoch that ends in the tier if the log has not
    /// loaded its state from there yet, because it then does not know those epochs.
    pub fn end_of_epoch(&self, epoch: i32, offsets: &Offsets) -> Result<(i32, i64), ErrorCode> {
        let (found, end) = self.log.end_offset_for_epoch(epoch);
        if offsets.has_tiered()
            && end <= offsets.local_log_start_offset.get()
            && self.log.lacks_start()
        {
            return Err(ErrorCode::KafkaStorageError);
        }
        Ok((found, end))
    }

    /// Finds the first record below `upper` whose timestamp is at least `timestamp`, or with `None` the record with the largest
    /// timestamp. Waits for the disk and for the object store.
    pub async fn search(&self, env: &E, timestamp: Option<i64>, upper: i64) -> SearchOutcome {
        if self.log.offsets().has_tiered() {
            return self.search_with_tier(timestamp, upper).await;
        }
        let mut outcomes = Self::search_each(env, &[(self, timestamp, upper)]).await;
        outcomes.pop().expect("each search has an outcome")
    }

    /// Like [`HostedPartition::search`], for many partitions without tiered records. Several share one job of the blocking pool,
    /// because the change of threads takes longer than a search in the page cache.
    pub async fn search_each(
        env: &E,
        searches: &[(&Self, Option<i64>, i64)],
    ) -> Vec<SearchOutcome> {
        let mut outcomes = Vec::with_capacity(searches.len());
        for searches in searches.chunks(SEARCHES_OF_A_JOB) {
            let mut logs = Vec::with_capacity(searches.len());
            for (partition, timestamp, upper) in searches {
                logs.push((Arc::clone(&partition.log), *timestamp, *upper));
            }
            let job = move || {
                Vec::from_iter(logs.into_iter().map(|(log, timestamp, upper)| {
                    let found = match timestamp {
                        None => log.max_timestamp_offset(upper),
                        Some(timestamp) => log.offset_for_timestamp(timestamp, upper),
                    };
                    found.map_err(|error| error.kafka_code())
                }))
            };
            let found = searches[0].0.replica.node_wide.searches.run(env, job).await;
            let found = found.unwrap_or_else(|error| vec![Err(error); searches.len()]);
            for (&(partition, timestamp, upper), found) in searches.iter().zip(found) {
                // If the log has tiered records now, its first segments were removed from the disk during the search. Search again.
                outcomes.push(match partition.log.offsets().has_tiered() {
                    true => Box::pin(partition.search_with_tier(timestamp, upper)).await,
                    false => found,
                });
            }
        }
        outcomes
    }

    async fn search_with_tier(&self, timestamp: Option<i64>, upper: i64) -> SearchOutcome {
        let limit = &self.replica.node_wide.searches;
        let tier = self.tier().ok_or(ErrorCode::KafkaStorageError)?;
        match timestamp {
            None => tier.max_timestamp_offset(&self.log, upper, limit).await,
            Some(timestamp) => tier.offset_for_timestamp(&self.log, timestamp, upper, limit).await,
        }
    }
}

type SearchOutcome = Result<Option<TimestampedOffset>, ErrorCode>;

/// Other requests wait for at most this many searches of one that names thousands of partitions.
const SEARCHES_OF_A_JOB: usize = 8;
