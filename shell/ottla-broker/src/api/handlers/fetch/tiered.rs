//! The part of a fetch that lies in the tier. It never waits for the store: the fetch goes on with its other partitions, and
//! reads again when a load has ended.
//!
//! Tools take an answer without any record for proof that compaction has removed the rest. So such an answer waits for the tier
//! beyond its deadline, and then has an error for each partition that still waits.

use std::time::Duration;

use futures_util::future::select_all;
use ottla_env::Env;
use ottla_protocol::ErrorCode;

use crate::api::fetch_response::{FetchedBytes, FetchedPartition};
use crate::log::ReadOptions;
use crate::partition::registry::HostedPartition;
use crate::tier::{TierDelay, TierRead, TierWait};

/// The tiered partitions of one pass.
#[derive(Default)]
pub(super) struct TierPass {
    /// The loads that would bring records.
    waits: Vec<TierWait>,
    /// The partitions that have no error yet, and no records.
    loading: usize,
    /// Each keeps a chunk in memory until the client has read the answer.
    served: usize,
}

impl TierPass {
    /// Adds the records from `from` on. Returns the offset at which the local log goes on, if the tier has none.
    pub(super) fn read<E: Env, F>(
        &mut self,
        partition: &HostedPartition<E>,
        (from, options): (i64, &ReadOptions),
        fetched: &mut FetchedPartition<F>,
    ) -> Result<Option<i64>, ErrorCode> {
        if self.served >= SERVED_MAX || options.max_bytes == 0 && !options.min_one_batch {
            fetched.has_backlog = true;
            return Ok(None);
        }
        match partition.read_tiered(from, options) {
            Ok(TierRead::Records(slices, aborted)) => {
                self.served += usize::from(slices.bytes > 0);
                fetched.has_backlog = slices.next_offset < options.upper;
                (fetched.bytes, fetched.next_offset) = (slices.bytes, slices.next_offset);
                fetched.records = FetchedBytes::Memory(slices.chunks);
                if let Some(skipped) = &mut fetched.aborted {
                    skipped.extend(aborted.iter().map(|one| (one.producer_id, one.first_offset)));
                }
                Ok(None)
            }
            Ok(TierRead::Local(offset)) => Ok(Some(offset)),
            Ok(TierRead::Deleted) => Err(ErrorCode::OffsetOutOfRange),
            Err(TierDelay::Loading(wait)) => {
                self.waits.push(wait);
                fetched.awaits_tier = true;
                Ok(None)
            }
            Err(delay) => {
                if let TierDelay::Slow(wait) = delay {
                    self.waits.push(wait);
                }
                fetched.awaits_tier = true;
                Err(ErrorCode::KafkaStorageError)
            }
        }
    }

    pub(super) fn note<F>(&mut self, fetched: &FetchedPartition<F>) {
        self.loading += usize::from(fetched.awaits_tier && fetched.error.is_none());
    }

    pub(super) fn is_loading(&self) -> bool {
        self.loading > 0
    }

    /// Waits until another pass may find more. Waits forever if no partition waits for the tier.
    pub(super) async fn loaded(&self, env: &impl Env) {
        // These records have left the disk during the pass, so their load has not begun.
        if self.loading > self.waits.len() {
            return env.sleep(Duration::from_millis(1)).await;
        }
        if self.waits.is_empty() {
            return std::future::pending().await;
        }
        select_all(self.waits.iter().map(|wait| Box::pin(wait.clone().ended()))).await;
    }
}

/// Gives an error to the partitions that wait for the tier, in an answer without records.
pub(super) fn give_up<F>(fetched: &mut [FetchedPartition<F>]) {
    for one in fetched.iter_mut().filter(|one| one.awaits_tier) {
        one.error.get_or_insert(ErrorCode::KafkaStorageError);
    }
}

const SERVED_MAX: usize = 4;
