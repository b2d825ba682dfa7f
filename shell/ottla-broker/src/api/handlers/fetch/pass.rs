//! Makes one *pass* of a fetch: reads all requested partitions once. It waits for the disk, but not for new records.

use std::sync::Arc;

use ottla_client::wait_report::{WaitCause, WaitSide};
use ottla_env::{Env, File};
use ottla_protocol::ErrorCode;
use ottla_replica_manager::{FetchIsolation, HostedPartition};

use super::checks::{CheckedPartition, Visible, check_partition};
use super::params::FetchParams;
use super::throttle;
use super::tiered::{TierPass, TierReads};
use super::{FileOf, leaders, sent_offsets};
use crate::api::fetch_response::{FetchedBytes, FetchedPartition};
use crate::fetch_session::{
    CachedPartition, CachedPartitionKey, FetchContext, IdleMark, NextStart,
};
use crate::log::{
    ColdRead, ColdRecords, FileRun, LogGap, Offsets, ReadError, ReadOptions, ReadView, Sendable,
    Slices, WorkPiece,
};
use crate::memory_account::MemoryCharge;
use crate::meters::AwaitedThing;
use crate::node::Node;

/// Result of reading all partitions once.
pub(super) struct FetchPass<F> {
    /// In the order in which they were read. In a fetch session only those that changed.
    pub(super) fetched: Vec<FetchedPartition<F>>,
    pub(super) bytes: usize,
    /// The response must not wait: it has an error, a diverging epoch, a preferred replica or a new high watermark for a follower,
    /// or there are more records than it can hold.
    pub(super) is_urgent: bool,
    /// Milliseconds until a throttled follower may get more records (KIP-73).
    pub(super) throttled_for: Option<i64>,
    /// The partition that the next fetch reads first, so that every partition is served even if responses are full.
    /// It is the first one whose records did not fit: only the first partition with records may exceed its limit (KIP-74), so a
    /// large batch would otherwise wait until no other partition has any. `None` if the pass has read no records.
    pub(super) next_start: Option<NextStart>,
    pub(super) tier: TierPass,
    /// The records that are in memory. `None` until there are some.
    memory: Option<MemoryCharge>,
}

impl<F> FetchPass<F> {
    /// The results that the next pass may reuse. The records are dropped, because it reads them again.
    pub(super) fn without_records(mut self) -> Vec<FetchedPartition<F>> {
        self.drop_records();
        self.fetched
    }

    /// Frees the records before a wait. Another pass must follow.
    pub(super) fn drop_records(&mut self) {
        self.fetched.retain(|fetched| fetched.bytes == 0);
        self.memory = None;
    }

    /// The limits for the next partition, from which the client wants at most `max_bytes` below the offset `upper`.
    fn next_limits<E: Env>(
        &self,
        node: &Node<E>,
        params: &FetchParams,
        max_bytes: i32,
        upper: i64,
    ) -> PartitionReadLimits {
        let left = params.max_bytes.saturating_sub(self.bytes);
        let max_bytes = usize::try_from(max_bytes).unwrap_or(0).min(left);
        let options = ReadOptions { max_bytes, min_one_batch: self.bytes == 0, upper };
        // Followers are few, they read at once, and producers wait for them.
        let memory_bytes = match params.follower() {
            Some(_) => usize::MAX,
            None => node.response_memory.room(self.memory.as_ref().map_or(0, MemoryCharge::bytes)),
        };
        PartitionReadLimits { options, memory_bytes }
    }
}

struct PartitionReadLimits {
    options: ReadOptions,
    /// Further records come from files, or with the next fetch.
    memory_bytes: usize,
}

/// Reads all partitions of a request, within its limits. The partitions that are still idle keep their results from the `previous`
/// pass. In the first pass they have none, because an earlier response of the session has told the client their offsets.
pub(super) async fn read<E: Env>(
    node: &Arc<Node<E>>,
    params: &FetchParams,
    fetch_context: &mut FetchContext,
    previous: Vec<FetchedPartition<FileOf<E>>>,
) -> FetchPass<FileOf<E>> {
    let places = fetch_context.places_to_read();
    let is_incremental = fetch_context.is_incremental();
    let partitions = fetch_context.partitions();
    let mut pass = FetchPass {
        fetched: Vec::new(),
        bytes: 0,
        is_urgent: false,
        throttled_for: None,
        next_start: None,
        tier: TierPass::default(),
        memory: None,
    };
    if !is_incremental {
        pass.fetched.reserve(places.len());
    }
    let mut tier = TierReads::new(params.max_bytes);
    let mut previous = previous.into_iter();
    let mut first_omitted = None;
    for at in places {
        let has_previous = previous.as_slice().first().is_some_and(|fetched| fetched.place == at);
        let previous = if has_previous { previous.next() } else { None };
        let (key, cached) = partitions.get_index_mut(at).expect("a place names a partition");
        if cached.idle.as_ref().is_some_and(IdleMark::holds) {
            if let Some(fetched) = previous {
                pass.fetched.push(fetched);
            }
            continue;
        }
        cached.idle = None;
        let mut fetched = FetchedPartition::empty(key);
        let outcome = match check_partition(node, params, key, cached, &mut fetched) {
            Ok(CheckedPartition::Visible(visible)) => {
                let limits = pass.next_limits(node, params, cached.max_bytes, visible.upper);
                let from = cached.fetch_offset;
                read_records(node, params, &visible, from, &limits, &mut tier, &mut fetched).await
            }
            Ok(CheckedPartition::Idle(mark)) => {
                cached.idle = Some(mark);
                Ok(())
            }
            Ok(CheckedPartition::Withheld) => Ok(()),
            Err(error) => Err(error),
        };
        if let Err(error) = outcome {
            fail(node, params, key, error, &mut fetched);
        }
        fetched.place = at;
        tier.note(&fetched);
        pass.bytes += fetched.bytes;
        pass.throttled_for = pass.throttled_for.into_iter().chain(fetched.throttled_for).min();
        pass.is_urgent |= fetched.error.is_some() && !fetched.awaits_tier
            || fetched.diverging.is_some()
            || fetched.preferred_replica >= 0
            || fetched.has_backlog
            || (params.informs_follower && has_committed(&fetched, cached));
        if fetched.bytes > 0 {
            pass.next_start = Some(NextStart::After(at));
            if let FetchedBytes::Memory(_) = fetched.records {
                let memory = pass.memory.get_or_insert_with(|| node.response_memory.charge());
                memory.set(memory.bytes() + fetched.bytes);
            }
        } else if fetched.has_backlog && pass.bytes > 0 {
            first_omitted.get_or_insert(at);
        }
        if !is_incremental || must_respond(&fetched, cached) {
            pass.fetched.push(fetched);
        }
    }
    pass.next_start = first_omitted.map(NextStart::At).or(pass.next_start);
    pass.tier = tier.admit();
    pass
}

/// Whether records have been committed since the last response of the session.
fn has_committed<F>(fetched: &FetchedPartition<F>, cached: &CachedPartition) -> bool {
    cached.sent.is_some_and(|sent| sent.high_watermark < fetched.high_watermark)
}

/// Whether the partition has something that the session's client does not know yet.
fn must_respond<F>(fetched: &FetchedPartition<F>, cached: &CachedPartition) -> bool {
    fetched.bytes > 0
        || fetched.error.is_some()
        || fetched.diverging.is_some()
        || fetched.preferred_replica >= 0
        || sent_offsets(fetched) != cached.sent
        // If the leader deleted records up to an offset within a gap (offsets whose files are missing), no offset of its log has
        // changed. The follower must be told anyway, because it may still have those records.
        || (0..LogGap::deleted_to(&fetched.gaps, fetched.log_start_offset))
            .contains(&cached.gaps.map_or(cached.log_start_offset, |gaps| gaps.deleted_to))
}

/// Reads from the disk. A consumer that is catching up pauses afterwards, so that appends get the disk. A follower does not pause,
/// because producers may be waiting for the other partitions of its fetch.
async fn read_cold<E: Env>(
    env: &E,
    params: &FetchParams,
    partition: &HostedPartition<E>,
    cold: ColdRead<E>,
    upper: i64,
) -> Result<PartitionRead<FileOf<E>>, ErrorCode> {
    let began = env.now();
    let read = cold.run_on_pool(ColdRead::run_for_sending).await;
    let read = match read.map_err(|_| ErrorCode::KafkaStorageError)? {
        Ok(ColdRecords::Memory(slices)) => PartitionRead::of(slices),
        Ok(ColdRecords::File(run)) => PartitionRead::in_file(run),
        // Clients retry KAFKA_STORAGE_ERROR but not CORRUPT_MESSAGE, and the records are about to be repaired from another replica.
        Err(ReadError::Corrupt { .. }) if partition.log.is_replicated() => {
            return Err(ErrorCode::KafkaStorageError);
        }
        Err(error) => return Err(error.kafka_code()),
    };
    if params.isolation() == FetchIsolation::HighWatermark
        && read.bytes > 0
        && read.next_offset < upper
    {
        partition.log.give_way_unless_limited(WorkPiece { began, bytes: read.bytes as u64 }).await;
    }
    Ok(read)
}

/// Adds the records of a partition to `fetched`, from the tier or from the local log.
async fn read_records<E: Env>(
    node: &Node<E>,
    params: &FetchParams,
    Visible { partition, view, .. }: &Visible<E>,
    fetch_offset: i64,
    limits: &PartitionReadLimits,
    tier: &mut TierReads<E>,
    fetched: &mut FetchedPartition<FileOf<E>>,
) -> Result<(), ErrorCode> {
    let local_from = match fetch_offset < view.offsets.local_log_start_offset.get() {
        true => {
            let max_bytes = limits.options.max_bytes.min(limits.memory_bytes);
            tier.read(
                partition,
                fetch_offset,
                &ReadOptions { max_bytes, ..limits.options },
                fetched,
            )?
        }
        false => Some(fetch_offset),
    };
    if let Some(from) = local_from {
        read_local(node, params, partition, view, from, limits, fetched).await?;
    }
    if fetched.bytes > 0 {
        params.assert_may_see(fetched.next_offset, &view.offsets);
        if let Some(follower) = params.follower() {
            throttle::count(node, partition, follower, fetched.bytes);
        }
    }
    Ok(())
}

/// Replaces the result of a partition with an error.
#[cold]
fn fail<E: Env>(
    node: &Node<E>,
    params: &FetchParams,
    key: &CachedPartitionKey,
    error: ErrorCode,
    fetched: &mut FetchedPartition<FileOf<E>>,
) {
    *fetched = FetchedPartition {
        error: Some(error),
        awaits_tier: fetched.awaits_tier,
        gaps: std::mem::take(&mut fetched.gaps),
        ..FetchedPartition::empty(key)
    };
    if params.wants_leaders {
        fetched.current_leader = leaders::leader_of(node, key, error);
    }
    // As in Kafka, the list of aborted transactions is empty for partitions that do not exist or are denied, and null for other
    // errors.
    if matches!(
        error,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::TopicAuthorizationFailed
    ) {
        fetched.aborted = Some(Vec::new());
    }
}

async fn read_local<E: Env>(
    node: &Node<E>,
    params: &FetchParams,
    partition: &HostedPartition<E>,
    view: &ReadView,
    from: i64,
    PartitionReadLimits { options, memory_bytes }: &PartitionReadLimits,
    fetched: &mut FetchedPartition<FileOf<E>>,
) -> Result<(), ErrorCode> {
    let run = match partition.log.read_for_sending_within(from, options, *memory_bytes) {
        Ok(Sendable::Hot(slices)) => Ok(PartitionRead::of(slices)),
        Ok(Sendable::Warm(run)) => Ok(PartitionRead::in_file(run)),
        Ok(Sendable::Cold(cold)) => {
            let disk = AwaitedThing::Known(WaitCause::Disk);
            let _wait =
                params.is_application().then(|| node.meters.begin_wait(WaitSide::Fetch, disk));
            read_cold(&node.env, params, partition, cold, options.upper).await
        }
        Err(error) => Err(error.kafka_code()),
    };
    let filled = run.and_then(|run| {
        // If no records were read, they may not have fitted into the rest of the response.
        fetched.has_backlog =
            run.next_offset < options.upper && (run.bytes > 0 || !options.min_one_batch);
        fill(fetched, params, partition, view, from, run)
    });
    // The records have moved to the tier during the read. The client must not reset its offset.
    let is_tiered =
        |now: Offsets| (now.log_start_offset..now.local_log_start_offset.get()).contains(&from);
    if filled == Err(ErrorCode::OffsetOutOfRange)
        && !params.is_repair
        && is_tiered(partition.log.offsets())
    {
        (fetched.has_backlog, fetched.awaits_tier) = (false, true);
        return Ok(());
    }
    filled
}

/// Records that were read from a partition.
struct PartitionRead<F> {
    records: FetchedBytes<F>,
    bytes: usize,
    next_offset: i64,
}

impl<F: File> PartitionRead<F> {
    fn of(slices: Slices) -> PartitionRead<F> {
        let Slices { chunks, bytes, next_offset } = slices;
        PartitionRead { records: FetchedBytes::Memory(chunks), bytes, next_offset }
    }

    fn in_file(run: FileRun<F>) -> PartitionRead<F> {
        let bytes = run.range.len();
        PartitionRead {
            records: FetchedBytes::File(run.range),
            bytes,
            next_offset: run.next_offset,
        }
    }
}

/// Adds the records from offset `from` on, if they belong to the same view of the log as the rest of the response.
fn fill<E: Env>(
    fetched: &mut FetchedPartition<FileOf<E>>,
    params: &FetchParams,
    partition: &HostedPartition<E>,
    view: &ReadView,
    from: i64,
    run: PartitionRead<FileOf<E>>,
) -> Result<(), ErrorCode> {
    if run.bytes > 0 {
        let confirmed = partition.log.confirm(view, from..run.next_offset, params.reads_committed);
        let Some(aborted) = confirmed.map_err(|error| error.kafka_code())? else {
            // The log has changed during the read. Respond at once without the records, so that the client fetches again.
            fetched.has_backlog = true;
            return Ok(());
        };
        partition.log.note_fetch(from..run.next_offset, params.is_application());
        let skipped = aborted.iter().map(|one| (one.producer_id, one.first_offset));
        fetched.aborted = params.reads_committed.then(|| skipped.collect());
    }
    fetched.bytes = run.bytes;
    fetched.next_offset = run.next_offset;
    fetched.records = run.records;
    Ok(())
}
