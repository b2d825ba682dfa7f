//! The part of a fetch that reads from tiered storage. It never waits for the object store: the fetch continues with its other
//! partitions, and reads again when a download has ended.
//!
//! A fetch may name a thousand tiered partitions. If each began a download, the chunks would evict each other from the cache before
//! the consumer has read them. So a pass first checks the cache for all partitions. Then it begins only as many downloads as fit
//! into the fetch's memory budget, together with the chunks that the fetch has not finished reading.
//!
//! Some tools conclude from a response without any record that compaction has removed the remaining records. So such a response
//! waits for the tier beyond its deadline. If the object store is the cause, each partition that still waits then gets an error. If
//! memory or the download quota is the cause, the response has no partitions and a throttle time, as for a consumer over its quota.
//!
//! A *pass* is one read of all requested partitions. A *chunk* is the piece of a tiered object that is downloaded and cached as a
//! unit, and a *load* is such a download.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_replica_manager::{CONSUMER_BYTES_MIN, HostedPartition, TierDelay, TierRead, TierWait};

use crate::api::fetch_response::{FetchedBytes, FetchedPartition};
use crate::log::ReadOptions;

/// The maximum number of downloads for one fetch, however small their chunks are.
const LOADS_MAX: usize = 64;

/// The state of one pass while it reads the tiered partitions.
pub(super) struct TierReads<E: Env> {
    fetch_max_bytes: usize,
    /// The size of the chunks that this fetch waits for, or has not read to their end.
    held_bytes: usize,
    /// The size of the chunks in the response. They stay in memory until the client has read it.
    served_bytes: usize,
    /// The response was full before the pass had visited all partitions.
    is_full: bool,
    unloaded: Vec<UnloadedRecords<E>>,
    /// The partitions that got records, each with the offset that the consumer will fetch next.
    served: Vec<(Arc<HostedPartition<E>>, i64)>,
    pass: TierPass,
}

/// Tiered records that are not in the cache, and whose download has not begun.
struct UnloadedRecords<E: Env> {
    partition: Arc<HostedPartition<E>>,
    from: i64,
    options: ReadOptions,
    chunk_bytes: usize,
}

/// The partitions of a finished pass that wait for the tier.
#[derive(Default)]
pub(super) struct TierPass {
    /// Handles to wait for the downloads that will bring records.
    waits: Vec<TierWait>,
    /// The number of partitions that have neither records nor an error yet.
    waiting: usize,
    /// The number of waiting partitions whose download does not fit into the budget.
    unadmitted: usize,
    /// Whether a download waits for memory or for the download quota, or has had to.
    is_queued: bool,
}

impl<E: Env> TierReads<E> {
    pub(super) fn new(fetch_max_bytes: usize) -> TierReads<E> {
        TierReads {
            fetch_max_bytes,
            held_bytes: 0,
            served_bytes: 0,
            is_full: false,
            unloaded: Vec::new(),
            served: Vec::new(),
            pass: TierPass::default(),
        }
    }

    /// Adds the cached records from offset `from` on. If the tier has no more records, returns the offset at which the local log
    /// continues.
    pub(super) fn read<F>(
        &mut self,
        partition: &Arc<HostedPartition<E>>,
        from: i64,
        options: &ReadOptions,
        fetched: &mut FetchedPartition<F>,
    ) -> Result<Option<i64>, ErrorCode> {
        let Some(tier) = partition.tier() else {
            fetched.awaits_tier = true;
            return Err(ErrorCode::KafkaStorageError);
        };
        if self.served_bytes >= tier.fetch_budget(self.fetch_max_bytes)
            || options.max_bytes == 0 && !options.min_one_batch
        {
            self.is_full = true;
            fetched.has_backlog = true;
            return Ok(None);
        }
        let lookup = tier.peek(&partition.log, from, options);
        fetched.awaits_tier = !matches!(lookup.read, Some(Ok(_)));
        self.held_bytes +=
            if lookup.read.is_none() || lookup.is_spent { 0 } else { lookup.chunk_bytes };
        match lookup.read {
            Some(Ok(TierRead::Records(slices, aborted))) => {
                self.served_bytes += if slices.bytes > 0 { lookup.chunk_bytes } else { 0 };
                if lookup.is_spent || slices.bytes >= CONSUMER_BYTES_MIN {
                    self.served.push((Arc::clone(partition), slices.next_offset));
                }
                fetched.has_backlog = slices.next_offset < options.upper;
                (fetched.bytes, fetched.next_offset) = (slices.bytes, slices.next_offset);
                fetched.records = FetchedBytes::Memory(slices.chunks);
                if let Some(skipped) = &mut fetched.aborted {
                    skipped.extend(aborted.iter().map(|one| (one.producer_id, one.first_offset)));
                }
            }
            Some(Ok(TierRead::Local(offset))) => return Ok(Some(offset)),
            Some(Ok(TierRead::Deleted)) => return Err(ErrorCode::OffsetOutOfRange),
            Some(Err(TierDelay::Queued(wait))) => {
                self.pass.is_queued = true;
                self.pass.waits.push(wait);
            }
            Some(Err(TierDelay::Loading(wait))) => self.pass.waits.push(wait),
            Some(Err(TierDelay::Slow(wait))) => {
                self.pass.waits.push(wait);
                return Err(ErrorCode::KafkaStorageError);
            }
            Some(Err(TierDelay::Failed)) => {
                self.held_bytes -= lookup.chunk_bytes;
                return Err(ErrorCode::KafkaStorageError);
            }
            None => self.unloaded.push(UnloadedRecords {
                partition: Arc::clone(partition),
                from,
                options: *options,
                chunk_bytes: lookup.chunk_bytes,
            }),
        }
        Ok(None)
    }

    pub(super) fn note<F>(&mut self, fetched: &FetchedPartition<F>) {
        self.pass.waiting += usize::from(fetched.awaits_tier && fetched.error.is_none());
    }

    /// Begins the downloads that fit into the budget. The rest of the budget is used to read ahead for the partitions that got
    /// records.
    pub(super) fn admit(mut self) -> TierPass {
        for UnloadedRecords { partition, from, options, chunk_bytes } in &self.unloaded {
            let Some(tier) = partition.tier() else { continue };
            let fits = self.held_bytes + chunk_bytes <= tier.fetch_budget(self.fetch_max_bytes)
                && self.pass.waits.len() < LOADS_MAX;
            let is_first = self.pass.waits.is_empty() && self.served_bytes == 0;
            // Begin no download for a full response: it is sent at once, and the partitions that were skipped may hold chunks too.
            if self.is_full || !(fits || is_first) {
                self.pass.unadmitted += 1;
                continue;
            }
            self.held_bytes += chunk_bytes;
            self.pass.waits.extend(tier.load(&partition.log, *from, options));
        }
        if self.pass.unadmitted == 0 && !self.is_full {
            for (partition, next_offset) in &self.served {
                let Some(tier) = partition.tier() else { continue };
                let spare = tier.fetch_budget(self.fetch_max_bytes).saturating_sub(self.held_bytes);
                tier.load_ahead(&partition.log, *next_offset, spare / self.served.len());
            }
        }
        self.pass
    }
}

impl TierPass {
    pub(super) fn is_loading(&self) -> bool {
        self.waiting > 0
    }

    /// Whether the response is empty only because downloads have queued for memory or quota, and no partition has an error.
    pub(super) fn is_throttled<F>(&self, fetched: &[FetchedPartition<F>]) -> bool {
        self.is_queued && fetched.iter().all(|one| one.error.is_none())
    }

    /// Waits until another pass may find more. Waits forever if no partition waits for the tier.
    pub(super) async fn loaded(&self, env: &impl Env) {
        // Some partitions have no download to wait for: their records left the disk during the pass, or the download has just
        // ended.
        if self.waiting > self.waits.len() + self.unadmitted {
            return env.sleep(Duration::from_millis(1)).await;
        }
        if self.waits.is_empty() {
            return std::future::pending().await;
        }
        select_all(self.waits.iter().map(|wait| Box::pin(wait.clone().ended()))).await;
    }
}

/// Gives an error to the partitions that wait for the tier, in a response without records.
pub(super) fn give_up<F>(fetched: &mut [FetchedPartition<F>]) {
    for one in fetched.iter_mut().filter(|one| one.awaits_tier) {
        one.error.get_or_insert(ErrorCode::KafkaStorageError);
    }
}
