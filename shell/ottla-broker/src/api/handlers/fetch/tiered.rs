//! The part of a fetch that lies in the tier. It never waits for the store: the fetch goes on with its other partitions, and
//! reads again when a load has ended.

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
    pub(super) waits: Vec<TierWait>,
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
                Ok(None)
            }
            Err(delay) => {
                if let TierDelay::Slow(wait) = delay {
                    self.waits.push(wait);
                }
                fetched.is_error_patient = true;
                Err(ErrorCode::KafkaStorageError)
            }
        }
    }
}

/// Waits for the first of these loads. Waits forever without one.
pub(super) async fn loaded(waits: &[TierWait]) {
    if waits.is_empty() {
        return std::future::pending().await;
    }
    futures_util::future::select_all(waits.iter().map(|wait| Box::pin(wait.clone().ended()))).await;
}

const SERVED_MAX: usize = 4;
