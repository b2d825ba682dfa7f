//! Reads of a partition that reach into the tier. On a node without a store they fail, and clients retry.

use std::sync::Arc;

use ottla_env::Env;
use ottla_protocol::ErrorCode;

use super::hosted::HostedPartition;
use crate::log::{Offsets, ReadOptions, TimestampedOffset};
use crate::tier::{NodeTier, TierDelay, TierRead};

impl<E: Env> HostedPartition<E> {
    pub(crate) fn tier(&self) -> Option<&Arc<NodeTier<E>>> {
        self.replica.node_wide.tier.get()
    }

    /// Reads below the local start, without waiting.
    pub(crate) fn read_tiered(
        &self,
        from: i64,
        options: &ReadOptions,
    ) -> Result<TierRead, TierDelay> {
        self.tier().ok_or(TierDelay::Failed)?.read(&self.log, from, options)
    }

    /// The first offset that is not deleted.
    pub(crate) fn earliest(&self) -> Result<i64, ErrorCode> {
        if self.log.lacks_start() {
            return Err(ErrorCode::KafkaStorageError);
        }
        Ok(self.log.offsets().earliest)
    }

    /// The highest epoch up to `epoch`, and its end. A log that lacks its start in the tier lacks the earlier epochs too.
    pub(crate) fn end_of_epoch(
        &self,
        epoch: i32,
        offsets: &Offsets,
    ) -> Result<(i32, i64), ErrorCode> {
        let (found, end) = self.log.end_offset_for_epoch(epoch);
        if offsets.has_tiered() && end <= offsets.log_start && self.log.lacks_start() {
            return Err(ErrorCode::KafkaStorageError);
        }
        Ok((found, end))
    }

    /// Finds the first record below `upper` with this timestamp or a later one; without a timestamp, with the largest. Waits
    /// for the disk and for the store.
    pub(crate) async fn search(
        &self,
        env: &E,
        timestamp: Option<i64>,
        upper: i64,
    ) -> Result<Option<TimestampedOffset>, ErrorCode> {
        if !self.log.offsets().has_tiered() {
            let log = Arc::clone(&self.log);
            let found = env.run_blocking(move || match timestamp {
                None => log.max_timestamp_offset(upper),
                Some(timestamp) => log.offset_for_timestamp(timestamp, upper),
            });
            let found = found.await.map_err(|_stopped| ErrorCode::KafkaStorageError)?;
            // Otherwise the first records have left the disk meanwhile.
            if !self.log.offsets().has_tiered() {
                return found.map_err(|error| error.kafka_code());
            }
        }
        let tier = self.tier().ok_or(ErrorCode::KafkaStorageError)?;
        match timestamp {
            None => tier.max_timestamp_offset(&self.log, upper).await,
            Some(timestamp) => tier.offset_for_timestamp(&self.log, timestamp, upper).await,
        }
    }
}
