//! Reads all requested partitions once. Waits for the disk, but not for new records.

use std::sync::Arc;

use ottla_client::wait_report::{WaitCause, WaitSide};
use ottla_config::{BrokerConfig, ReplicaSelector};
use ottla_env::{Env, File};
use ottla_plant::{Plant, planted};
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::private_fields::{SlowFollowerDisk, TakesUncommitted};
use ottla_protocol::{ErrorCode, Str};
use ottla_replica::leader::FollowerFetch;

use super::throttle;
use super::tiered::{TierPass, TierReads};
use super::{FileOf, leaders, request, sent_offsets};
use crate::api::access::RequestAccess;
use crate::api::fetch_response::{DivergingEpoch, FetchedBytes, FetchedPartition};
use crate::api::named_topic::NamedTopic;
use crate::drivers::repair::REPAIRING_REPLICA;
use crate::log::{
    ColdRead, ColdRecords, FileRun, LogGap, Offsets, ReadError, ReadOptions, ReadView, Sendable,
    Slices, WorkPiece,
};
use crate::meters::AwaitedThing;
use crate::node::Node;
use crate::partition::registry::HostedPartition;
use crate::partition::session::{Interest, InterestKey, Turn};
use crate::partition::watchers::Sight;

/// The client, and the parts of its request that apply to all partitions. Kafka's class has the same name.
pub(super) struct FetchTerms {
    pub(super) max_bytes: usize,
    reads_committed: bool,
    /// Whether the request's version can name the current leader in the response. As in Kafka, the leader's address is always
    /// included.
    wants_leaders: bool,
    /// The client is a follower from which consumers may read (KIP-392), so it must learn of a new high watermark at once.
    pub(super) informs_follower: bool,
    client: FetchingClient,
    /// A broker reads as a consumer, to repair its own replica.
    is_repair: bool,
    /// The repairing broker checks each batch against its own leader epochs, so it may read up to the log end offset.
    takes_uncommitted: bool,
    /// `None` if the client may read everything.
    access: Option<Box<RequestAccess>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum FetchingClient {
    /// A broker that claims to have replicas of the partitions.
    Follower { id: i32, broker_epoch: i64 },
    /// A consumer. It has a rack if it prefers replicas of its rack, and if this node supports that.
    Consumer { may_read_followers: bool, rack: Option<Str> },
}

impl FetchTerms {
    pub(super) fn of(
        request: &FetchRequest,
        version: i16,
        config: &BrokerConfig,
        access: Option<Box<RequestAccess>>,
    ) -> FetchTerms {
        let max_bytes = request.max_bytes.min(config.listener.fetch_max_bytes);
        let by_rack = config.replication.replica_selector == ReplicaSelector::RackAware;
        let client = match request::replica(request, version) {
            (id @ 0.., broker_epoch) => FetchingClient::Follower { id, broker_epoch },
            _ => {
                let may_read_followers = version >= request::FROM_FOLLOWERS;
                let rack = Some(&request.rack_id).filter(|rack| by_rack && !rack.is_empty());
                FetchingClient::Consumer { may_read_followers, rack: rack.map(Str::detach) }
            }
        };
        let is_repair = request::replica(request, version).0 == REPAIRING_REPLICA;
        let takes_uncommitted = is_repair
            && TakesUncommitted::is_among(&request.unknown_tagged_fields)
            && access.as_ref().is_none_or(|access| access.check_cluster().is_ok());
        FetchTerms {
            max_bytes: usize::try_from(max_bytes).unwrap_or(0),
            reads_committed: request.isolation_level == 1,
            wants_leaders: version >= leaders::WITH_NODES,
            informs_follower: by_rack && matches!(client, FetchingClient::Follower { .. }),
            is_repair,
            takes_uncommitted,
            client,
            access,
        }
    }

    /// The follower, if it reports a slow disk and has the rights of a broker.
    pub(super) fn follower_with_slow_disk(&self, request: &FetchRequest) -> Option<i32> {
        let is_reported = SlowFollowerDisk::is_among(&request.unknown_tagged_fields)
            && self.access.as_ref().is_none_or(|access| access.check_cluster().is_ok());
        if is_reported { self.follower() } else { None }
    }

    /// The records that the client may see.
    pub(super) fn sight(&self) -> Sight {
        match self.client {
            FetchingClient::Follower { .. } => Sight::All,
            FetchingClient::Consumer { .. } => Sight::Committed,
        }
    }

    /// The id of the broker, if the client is a follower.
    pub(super) fn follower(&self) -> Option<i32> {
        match self.client {
            FetchingClient::Follower { id, .. } => Some(id),
            FetchingClient::Consumer { .. } => None,
        }
    }

    /// Whether the client is an ordinary consumer, and not a broker.
    pub(super) fn is_application(&self) -> bool {
        self.sight() == Sight::Committed && !self.is_repair
    }

    /// End of the records that the client may see.
    pub(super) fn visible_end(&self, offsets: &Offsets) -> i64 {
        match self.client {
            _ if self.takes_uncommitted || planted(Plant::ReadAboveHighWatermark) => {
                offsets.log_end
            }
            FetchingClient::Follower { .. } => offsets.log_end,
            FetchingClient::Consumer { .. } if self.reads_committed => offsets.last_stable,
            FetchingClient::Consumer { .. } => offsets.high_watermark,
        }
    }
}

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
    /// Index of the partition that the next fetch reads first, so that every partition is served even if responses are full.
    pub(super) next_start: usize,
    pub(super) tier: TierPass,
}

/// Reads all partitions of a request, within its limits.
pub(super) async fn read<E: Env>(
    node: &Arc<Node<E>>,
    reader: &FetchTerms,
    turn: &mut Turn,
) -> FetchPass<FileOf<E>> {
    let (start, is_incremental) = (turn.start(), turn.is_incremental());
    let interests = turn.interests();
    let count = interests.len();
    let mut pass = FetchPass {
        fetched: Vec::new(),
        bytes: 0,
        is_urgent: false,
        throttled_for: None,
        next_start: start,
        tier: TierPass::default(),
    };
    if !is_incremental {
        pass.fetched.reserve(count);
    }
    let mut tier = TierReads::new(reader.max_bytes);
    for step in 0..count {
        let at = (start + step) % count;
        let (key, interest) = interests.get_index(at).expect("the index is below the count");
        let left = reader.max_bytes.saturating_sub(pass.bytes);
        let mut fetched =
            read_one(node, reader, (key, interest), (left, pass.bytes == 0), &mut tier).await;
        fetched.place = at;
        tier.note(&fetched);
        pass.bytes += fetched.bytes;
        pass.throttled_for = pass.throttled_for.into_iter().chain(fetched.throttled_for).min();
        pass.is_urgent |= fetched.error.is_some() && !fetched.awaits_tier
            || fetched.diverging.is_some()
            || fetched.preferred_replica >= 0
            || fetched.has_backlog
            || (reader.informs_follower && has_committed(&fetched, interest));
        if fetched.bytes > 0 {
            pass.next_start = (at + 1) % count;
        }
        if !is_incremental || is_news(&fetched, interest) {
            pass.fetched.push(fetched);
        }
    }
    pass.tier = tier.admit();
    pass
}

/// Whether records have been committed since the last response of the session.
fn has_committed<F>(fetched: &FetchedPartition<F>, interest: &Interest) -> bool {
    interest.sent.is_some_and(|sent| sent.high_watermark < fetched.high_watermark)
}

/// Whether the partition has something that the session's client does not know yet.
fn is_news<F>(fetched: &FetchedPartition<F>, interest: &Interest) -> bool {
    fetched.bytes > 0
        || fetched.error.is_some()
        || fetched.diverging.is_some()
        || fetched.preferred_replica >= 0
        || sent_offsets(fetched) != interest.sent
        // A deletion that ends within a gap changes no offset of this log. The follower must hear of it anyway, because it may
        // still have those records.
        || (0..LogGap::deleted_to(&fetched.gaps, fetched.log_start_offset))
            .contains(&interest.gaps.map_or(interest.log_start_offset, |gaps| gaps.deleted_to))
}

/// Reads from the disk. A consumer that is catching up pauses afterwards, so that appends get the disk. A follower does not pause,
/// because producers may be waiting for the other partitions of its fetch.
async fn read_cold<E: Env>(
    env: &E,
    reader: &FetchTerms,
    partition: &HostedPartition<E>,
    cold: ColdRead<E>,
    upper: i64,
) -> Result<PartitionRead<FileOf<E>>, ErrorCode> {
    let began = env.now();
    let read = env.run_blocking(|| cold.run_for_sending()).await;
    let read = match read.map_err(|_| ErrorCode::KafkaStorageError)? {
        Ok(ColdRecords::Memory(slices)) => PartitionRead::of(slices),
        Ok(ColdRecords::File(run)) => PartitionRead::in_file(run),
        // Clients retry KAFKA_STORAGE_ERROR but not CORRUPT_MESSAGE, and the records are about to be repaired from another replica.
        Err(ReadError::Corrupt { .. }) if partition.log.is_replicated() => {
            return Err(ErrorCode::KafkaStorageError);
        }
        Err(error) => return Err(error.kafka_code()),
    };
    if reader.sight() == Sight::Committed && read.bytes > 0 && read.next_offset < upper {
        partition.log.give_way(WorkPiece { began, bytes: read.bytes as u64 }).await;
    }
    Ok(read)
}

async fn read_one<E: Env>(
    node: &Arc<Node<E>>,
    reader: &FetchTerms,
    (key, interest): (&InterestKey, &Interest),
    (left, min_one_batch): (usize, bool),
    tier: &mut TierReads<E>,
) -> FetchedPartition<FileOf<E>> {
    let mut fetched = FetchedPartition::empty(key);
    let outcome = match look(node, reader, key, interest, &mut fetched) {
        Ok(None) => return fetched,
        Err(error) => Err(error),
        Ok(Some(Visible { partition, view, upper })) => {
            let own = usize::try_from(interest.max_bytes).unwrap_or(0);
            let options = ReadOptions { max_bytes: own.min(left), min_one_batch, upper };
            let from = match interest.fetch_offset {
                from if from < view.offsets.log_start => {
                    tier.read(&partition, (from, &options), &mut fetched)
                }
                from => Ok(Some(from)),
            };
            match from {
                Ok(Some(from)) => {
                    let local = (&view, from, &options);
                    read_local(node, reader, &partition, local, &mut fetched)
                        .await
                        .map(|()| partition)
                }
                other => other.map(|_| partition),
            }
        }
    };
    match outcome {
        Ok(partition) => {
            if let Some(follower) = reader.follower().filter(|_| fetched.bytes > 0) {
                throttle::count(node, &partition, follower, fetched.bytes);
            }
            fetched
        }
        Err(error) => {
            let mut fetched = FetchedPartition {
                error: Some(error),
                awaits_tier: fetched.awaits_tier,
                gaps: fetched.gaps,
                ..FetchedPartition::empty(key)
            };
            if reader.wants_leaders {
                fetched.current_leader = leaders::leader_of(node, key, error);
            }
            // As in Kafka, the list is empty for partitions that do not exist or are denied, and null for other errors.
            if matches!(
                error,
                ErrorCode::UnknownTopicOrPartition
                    | ErrorCode::UnknownTopicId
                    | ErrorCode::TopicAuthorizationFailed
            ) {
                fetched.aborted = Some(Vec::new());
            }
            fetched
        }
    }
}

async fn read_local<E: Env>(
    node: &Node<E>,
    reader: &FetchTerms,
    partition: &HostedPartition<E>,
    (view, from, options): (&ReadView, i64, &ReadOptions),
    fetched: &mut FetchedPartition<FileOf<E>>,
) -> Result<(), ErrorCode> {
    let run = match partition.log.read_for_sending(from, options) {
        Ok(Sendable::Hot(slices)) => Ok(PartitionRead::of(slices)),
        Ok(Sendable::Warm(run)) => Ok(PartitionRead::in_file(run)),
        Ok(Sendable::Cold(cold)) => {
            let disk = AwaitedThing::Known(WaitCause::Disk);
            let _wait =
                reader.is_application().then(|| node.meters.begin_wait(WaitSide::Fetch, disk));
            read_cold(&node.env, reader, partition, cold, options.upper).await
        }
        Err(error) => Err(error.kafka_code()),
    };
    let filled = run.and_then(|run| {
        // If no records were read, they may not have fitted into the rest of the answer.
        fetched.has_backlog =
            run.next_offset < options.upper && (run.bytes > 0 || !options.min_one_batch);
        fill(fetched, reader, partition, (view, from), run)
    });
    // The records have moved to the tier during the read. The client must not reset its offset.
    let is_tiered = |now: Offsets| (now.earliest..now.log_start).contains(&from);
    if filled == Err(ErrorCode::OffsetOutOfRange)
        && !reader.is_repair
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

/// A partition with records that the client may read.
struct Visible<E: Env> {
    partition: Arc<HostedPartition<E>>,
    /// The state of the log before the request was checked against it.
    view: ReadView,
    /// End of the records that the client may read.
    upper: i64,
}

/// Checks a request for one partition, and puts everything but records into `fetched`. `None` if there are no records
/// to send: the client has all of them, its log diverges, it shall read from another replica, or it is throttled.
fn look<E: Env>(
    node: &Node<E>,
    reader: &FetchTerms,
    key: &InterestKey,
    interest: &Interest,
    fetched: &mut FetchedPartition<FileOf<E>>,
) -> Result<Option<Visible<E>>, ErrorCode> {
    check_access(reader, key)?;
    let partition = NamedTopic::from(key).partition(node, key.partition)?;
    // In Fetch every negative epoch stands for no epoch. Other APIs accept only -1.
    partition.check_leader_epoch(interest.current_leader_epoch.max(-1))?;
    check_role(node, reader, &partition, interest, fetched)?;
    let view = partition.log.begin_read();
    let mut offsets = view.offsets;
    if reader.is_repair {
        // A repair compares only the records on the replicas' disks, so hide the tier.
        offsets.earliest = offsets.log_start;
    }
    note_offsets(fetched, offsets);
    if reader.reads_committed {
        fetched.aborted = Some(Vec::new());
    }
    fetched.diverging = divergence(&partition, interest, &offsets)?;
    if fetched.diverging.is_some() {
        return Ok(None);
    }
    let is_outside =
        interest.fetch_offset < offsets.log_start || interest.fetch_offset > offsets.log_end;
    if is_outside && let Some(error) = outside_log(&partition, reader, interest, &offsets) {
        return Err(error);
    }
    if let FetchingClient::Consumer { rack: Some(rack), .. } = &reader.client
        && let Some(nearer) = nearer_replica(node, &partition, rack, interest.fetch_offset)
    {
        fetched.preferred_replica = nearer;
        return Ok(None);
    }
    if let FetchingClient::Follower { id, broker_epoch } = reader.client {
        partition.fetched(FollowerFetch {
            replica: id,
            broker_epoch,
            is_eligible: state_of(node, id, broker_epoch) == FollowerState::Active,
            offset: interest.fetch_offset,
            log_start: interest.log_start_offset,
            gaps: interest.gaps,
            deleted_to: LogGap::deleted_to(&fetched.gaps, offsets.earliest),
            log_end: offsets.log_end,
        });
        // This fetch may have moved the high watermark.
        offsets = partition.log.offsets();
        note_offsets(fetched, offsets);
        fetched.throttled_for = throttle::wait_ms(node, &partition, id);
        if fetched.throttled_for.is_some() {
            return Ok(None);
        }
    }
    let upper = reader.visible_end(&offsets);
    Ok((interest.fetch_offset < upper).then_some(Visible { partition, view, upper }))
}

/// Checks that this replica may serve the client. If the client is another replica, adds this log's gaps to the response.
fn check_role<E: Env>(
    node: &Node<E>,
    reader: &FetchTerms,
    partition: &HostedPartition<E>,
    interest: &Interest,
    fetched: &mut FetchedPartition<FileOf<E>>,
) -> Result<(), ErrorCode> {
    match reader.client {
        FetchingClient::Follower { id, broker_epoch } => {
            partition.judge(id, broker_epoch, interest.current_leader_epoch >= 0)?;
            // The broker has restarted since, perhaps with an empty disk, and may lack records it had then.
            if state_of(node, id, broker_epoch) == FollowerState::Restarted {
                return Err(ErrorCode::NotLeaderOrFollower);
            }
            (fetched.gaps, fetched.purged_end) = (partition.log.gaps(), partition.log.purged_end());
        }
        FetchingClient::Consumer { .. } if reader.is_repair => {
            partition.check_replica()?;
            (fetched.gaps, fetched.purged_end) = (partition.log.gaps(), partition.log.purged_end());
        }
        FetchingClient::Consumer { may_read_followers: true, .. } => {
            partition.check_serves(interest.fetch_offset)?;
        }
        FetchingClient::Consumer { may_read_followers: false, .. } => partition.check_leader()?,
    }
    Ok(())
}

/// The error for an offset outside the local log. `None` if the client is a consumer and the offset is in the tier.
fn outside_log<E: Env>(
    partition: &HostedPartition<E>,
    reader: &FetchTerms,
    interest: &Interest,
    offsets: &Offsets,
) -> Option<ErrorCode> {
    if !(offsets.earliest..offsets.log_start).contains(&interest.fetch_offset) {
        return Some(out_of_range(partition, reader, interest));
    }
    (reader.sight() == Sight::All).then_some(ErrorCode::OffsetMovedToTieredStorage)
}

/// The error for an offset outside this log. A consumer that sends neither a rack nor a leader epoch believes that this node is the
/// leader. After OFFSET_OUT_OF_RANGE it would reset its position, although a follower may merely lag. So a follower answers it with
/// NOT_LEADER_OR_FOLLOWER.
fn out_of_range<E: Env>(
    partition: &HostedPartition<E>,
    reader: &FetchTerms,
    interest: &Interest,
) -> ErrorCode {
    let wants_leader = matches!(reader.client, FetchingClient::Consumer { rack: None, .. })
        && interest.current_leader_epoch < 0;
    match wants_leader && !partition.is_leader() {
        true => ErrorCode::NotLeaderOrFollower,
        false => ErrorCode::OffsetOutOfRange,
    }
}

/// Compares the client's log with this one, if the client sent the epoch of its last record (KIP-595). If they diverge,
/// returns the end of the last epoch that both have.
fn divergence<E: Env>(
    partition: &HostedPartition<E>,
    interest: &Interest,
    offsets: &Offsets,
) -> Result<Option<DivergingEpoch>, ErrorCode> {
    if interest.last_fetched_epoch < 0 {
        return Ok(None);
    }
    let (epoch, end_offset) = partition.end_of_epoch(interest.last_fetched_epoch, offsets)?;
    if epoch < 0 || end_offset < 0 {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let diverges = epoch < interest.last_fetched_epoch || end_offset < interest.fetch_offset;
    Ok(diverges.then_some(DivergingEpoch { epoch, end_offset }))
}

/// A follower in the consumer's rack that has the record at `offset`, if this node leads and is in another rack
/// (KIP-392). If there are several, the one with the highest log end offset.
fn nearer_replica<E: Env>(
    node: &Node<E>,
    partition: &HostedPartition<E>,
    rack: &Str,
    offset: i64,
) -> Option<i32> {
    let image = node.metadata.image();
    let in_rack = |id: i32| {
        let broker = image.brokers.get(id).filter(|broker| broker.is_active());
        broker.is_some_and(|broker| broker.rack.as_ref() == Some(rack))
    };
    if in_rack(node.identity.node_id) {
        return None;
    }
    partition.with_leader(|leader| {
        let followers = leader.followers().filter(|id| in_rack(*id) && leader.serves(*id, offset));
        followers.max_by_key(|id| leader.position_of(*id))
    })?
}

/// Checked for each answer, because a fetch session outlives changes of the ACLs.
fn check_access(reader: &FetchTerms, key: &InterestKey) -> Result<(), ErrorCode> {
    let Some(access) = &reader.access else { return Ok(()) };
    match reader.client {
        FetchingClient::Follower { .. } => access.check_cluster(),
        FetchingClient::Consumer { .. } if reader.is_repair && access.check_cluster().is_ok() => {
            Ok(())
        }
        FetchingClient::Consumer { .. } => access.check_topic(key.into()),
    }
}

/// A follower's registration, compared with the broker epoch in its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FollowerState {
    /// It may join the ISR (KIP-841, KIP-903).
    Active,
    /// It is fenced, shuts down, or its registration has not reached this node.
    Inactive,
    /// It has registered with a higher epoch since: the request is from before its restart.
    Restarted,
}

fn state_of<E: Env>(node: &Node<E>, id: i32, broker_epoch: i64) -> FollowerState {
    if planted(Plant::StrangerFollows) {
        return FollowerState::Active;
    }
    let image = node.metadata.image();
    let Some(broker) = image.brokers.get(id) else { return FollowerState::Inactive };
    match broker_epoch {
        // Requests before v15 have no broker epoch.
        ..0 if broker.is_active() => FollowerState::Active,
        epoch if epoch == broker.epoch && broker.is_active() => FollowerState::Active,
        0.. if broker_epoch < broker.epoch => FollowerState::Restarted,
        _ => FollowerState::Inactive,
    }
}

fn note_offsets<F>(fetched: &mut FetchedPartition<F>, offsets: Offsets) {
    fetched.high_watermark = offsets.high_watermark;
    fetched.last_stable_offset = offsets.last_stable;
    fetched.log_start_offset = offsets.earliest;
}

/// Adds the records from offset `from` on, if they belong to the same view of the log as the rest of the answer.
fn fill<E: Env>(
    fetched: &mut FetchedPartition<FileOf<E>>,
    reader: &FetchTerms,
    partition: &HostedPartition<E>,
    (view, from): (&ReadView, i64),
    run: PartitionRead<FileOf<E>>,
) -> Result<(), ErrorCode> {
    if run.bytes > 0 {
        let confirmed = partition.log.confirm(view, from..run.next_offset, reader.reads_committed);
        let Some(aborted) = confirmed.map_err(|error| error.kafka_code())? else {
            // The log has changed during the read. Respond at once without the records, so that the client fetches again.
            fetched.has_backlog = true;
            return Ok(());
        };
        partition.log.note_fetch(from..run.next_offset, reader.is_application());
        let skipped = aborted.iter().map(|one| (one.producer_id, one.first_offset));
        fetched.aborted = reader.reads_committed.then(|| skipped.collect());
    }
    fetched.bytes = run.bytes;
    fetched.next_offset = run.next_offset;
    fetched.records = run.records;
    Ok(())
}
