//! Fetches batches into packs (the objects of a backup), and uploads the packs. It holds in memory the responses of one round of
//! fetches, the open packs, and the uploads in progress.
//!
//! The packs of a topic form a chain, in which each continues the one before it. A pack is open while it is filled, and sealed when
//! it is finished for upload. A restore point is one state of the cluster, and lists the chain of each topic.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::future::join_all;
use ottla_archive::chain::{ChainBreak, InheritedSetting, TopicChain};
use ottla_archive::names;
use ottla_archive::pack::OpenPack;
use ottla_client::cursor::{CursorEvent, LogPosition};
use ottla_client::partition_reader::{PartitionReader, ReadLimits, ReadStep};
use ottla_client::{Client, Isolation};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, Uuid};

use crate::error::{BackupError, BackupResult};
use crate::progress::BackupProgress;
use crate::source::{self, PlaceOffsets, SourcePlace};
use crate::vault::{BackupVault, PACK_BYTES_MAX, READS_AT_ONCE, Transfer};

pub(crate) struct PackCopier<E: Env> {
    client: Client<E>,
    vault: BackupVault<E>,
    progress: BackupProgress,
    pub(crate) topics: BTreeMap<Uuid, TopicCopy>,
    /// The maximum size of a pack. A pack is sealed once it reaches half of this size, and one fetch response adds at most the
    /// other half.
    pub(crate) pack_bytes: usize,
    open_bytes: usize,
    uploads: VecDeque<Transfer<()>>,
    /// Describes the first range of missing offsets since the last restore point that compaction cannot explain.
    pub(crate) hole: Option<String>,
    /// The topics whose full copy was restarted while the current restore point was being made.
    pub(crate) restarted: BTreeSet<Uuid>,
    /// Whether an unfinished full copy in the store replaces a topic's chain.
    pub(crate) resumes_full_copies: bool,
    /// A full restore point is being made.
    pub(crate) is_full: bool,
}

pub(crate) struct TopicCopy {
    pub(crate) chain: TopicChain,
    open: OpenPack,
    /// Whether a listing has confirmed that the store has no pack with the chain's next number or a higher one.
    pub(crate) is_listed: bool,
    /// The leader epoch in which each partition was compared with its copy, since the last restore point.
    pub(crate) compared: BTreeMap<usize, i32>,
    pub(crate) is_compacted: bool,
    /// Whether this process has passed offsets without records in the topic.
    pub(crate) has_holes: bool,
    pub(crate) inherited: Vec<InheritedSetting>,
    /// From this time on, an offset that is missing among the new records forces a new full copy, unless the leader rules out that
    /// it was a tombstone for a key in the backup. `None` if missing offsets do no harm.
    pub(crate) tombstones_until_ms: Option<i64>,
    /// If a killed backup process began this chain of packs: the time at which it began. Cleared once a restore point has the
    /// chain.
    pub(crate) resumed_from_ms: Option<i64>,
}

/// The purpose of the end offsets up to which the copier fetches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CopyGoal {
    CatchUp,
    /// They are the final end offsets of a restore point. The restore point must not lack a record that the log cleaner has removed
    /// because of a newer record after those offsets.
    Cut,
}

/// The effect of a fetch response on the copy of a partition.
#[derive(Debug, PartialEq, Eq)]
enum TakenAnswer {
    Nothing,
    Progress,
    /// The topic must be copied whole again, for this reason.
    Restart(String),
}

impl TopicCopy {
    pub(crate) fn new(chain: TopicChain) -> TopicCopy {
        TopicCopy {
            chain,
            open: OpenPack::default(),
            is_listed: false,
            compared: BTreeMap::new(),
            is_compacted: false,
            has_holes: false,
            inherited: Vec::new(),
            tombstones_until_ms: None,
            resumed_from_ms: None,
        }
    }

    pub(crate) fn begin_anew(&mut self, now_ms: i64, reason: &str) {
        tracing::info!("the backup copies all of \"{}\" again: {reason}", self.chain.name);
        self.chain.begin_anew(now_ms);
        self.open = OpenPack::default();
        (self.tombstones_until_ms, self.resumed_from_ms) = (None, None);
    }
}

impl<E: Env> PackCopier<E> {
    pub(crate) fn new(
        client: Client<E>,
        vault: BackupVault<E>,
        progress: BackupProgress,
        memory_bytes: usize,
    ) -> Self {
        let pack_bytes = (memory_bytes / PACKS_IN_MEMORY).clamp(PACK_BYTES_MIN, PACK_BYTES_MAX);
        let (topics, uploads) = Default::default();
        PackCopier {
            client,
            vault,
            progress,
            topics,
            pack_bytes,
            open_bytes: 0,
            uploads,
            hole: None,
            restarted: BTreeSet::new(),
            resumes_full_copies: true,
            is_full: false,
        }
    }

    /// Adopts the packs that a killed backup process has left, for each topic that has something to copy.
    pub(crate) async fn resume(&mut self, ends: &PlaceOffsets) -> BackupResult {
        for (id, topic) in &mut self.topics {
            let is_behind =
                |(index, end): (&(Uuid, usize), &i64)| topic.chain.partitions[index.1].end < *end;
            if topic.is_listed || !ends.range((*id, 0)..=(*id, usize::MAX)).any(is_behind) {
                continue;
            }
            for numbers in
                self.vault.packs_from(*id, topic.chain.next_pack).await?.chunks(READS_AT_ONCE)
            {
                let reads =
                    Vec::from_iter(numbers.iter().map(|number| self.vault.index(*id, *number)));
                for (number, index) in numbers.iter().zip(join_all(reads).await) {
                    let keeps_chain = !self.resumes_full_copies && topic.chain.tip.is_some();
                    match index {
                        Ok(index) if keeps_chain && index.follows.is_none() => {
                            topic.chain.adopt(*number, None);
                        }
                        Err(BackupError::Damaged(_)) => topic.chain.adopt(*number, None),
                        index => topic.chain.adopt(*number, Some(&index?)),
                    }
                }
            }
            topic.is_listed = true;
            topic.resumed_from_ms = topic.chain.tip.map(|_| topic.chain.based_ms);
        }
        Ok(())
    }

    /// Copies each partition up to its given end offset, and returns the number of copied bytes. After an error, the chains keep
    /// the batches that have arrived.
    pub(crate) async fn copy(
        &mut self,
        places: &[SourcePlace],
        goals: &PlaceOffsets,
        kind: CopyGoal,
    ) -> BackupResult<u64> {
        let left = places.iter().map(|place| (goals[&place.key()] - self.end_of(place)).max(0));
        self.progress.begin(left.sum::<i64>().cast_unsigned());
        let before = self.progress.bytes();
        let behind = Vec::from_iter(
            places.iter().filter(|one| self.end_of(one) < goals[&one.key()]).cloned(),
        );
        let mut queues =
            Vec::from_iter(source::by_leader(&behind).into_values().map(VecDeque::from));
        let mut restarts = BTreeMap::new();
        while let Some(first) = queues.first().and_then(VecDeque::front).cloned() {
            let max_bytes = i32::try_from(self.pack_bytes / 2 / queues.len()).unwrap_or(i32::MAX);
            let mut calls = Vec::new();
            for queue in &mut queues {
                let next = queue.drain(..queue.len().min(PARTITIONS_AT_ONCE));
                let readers = next.map(|place| (self.reader(&place), place)).collect();
                calls.push(read(self.client.clone(), readers, max_bytes));
            }
            let answers = join_all(calls).await;
            let mut outcome = Ok(());
            let mut has_moved = false;
            for (queue, answers) in queues.iter_mut().zip(answers) {
                let mut unfinished = Vec::new();
                for ((reader, place), step) in answers? {
                    // The topic's copy has just been restarted, so this response belongs to its old chain.
                    if restarts.contains_key(&place.topic_id) {
                        continue;
                    }
                    let goal = goals[&place.key()];
                    match self.take(&place, reader, step, (goal, kind)).await {
                        Ok(TakenAnswer::Restart(reason)) => {
                            let topic = self
                                .topics
                                .get_mut(&place.topic_id)
                                .expect("every place has its chain");
                            topic.begin_anew(self.vault.env.wall_ms(), &reason);
                            self.restarted.insert(place.topic_id);
                            restarts.insert(place.topic_id, reason);
                            has_moved = true;
                        }
                        Ok(taken) => has_moved |= taken == TakenAnswer::Progress,
                        Err(error) => outcome = outcome.and(Err(error)),
                    }
                    self.seal_full(place.topic_id).await?;
                    unfinished.extend((self.end_of(&place) < goal).then_some(place));
                }
                unfinished.into_iter().rev().for_each(|place| queue.push_front(place));
            }
            outcome?;
            if !has_moved {
                return Err(source::silence(&first, self.end_of(&first)));
            }
            for queue in queues.iter_mut().filter(|_| !restarts.is_empty()) {
                queue.retain(|place| !restarts.contains_key(&place.topic_id));
            }
            queues.retain(|queue| !queue.is_empty());
        }
        // The copies of all affected topics have been restarted by now, so a single retry covers them all.
        if let Some((_, reason)) = restarts.pop_first() {
            return Err(BackupError::Unsettled(reason));
        }
        assert!(
            places.iter().all(|one| self.end_of(one) >= goals[&one.key()]),
            "a restore point has all records below its cut"
        );
        Ok(self.progress.bytes() - before)
    }

    pub(crate) fn end_of(&self, place: &SourcePlace) -> i64 {
        self.topics[&place.topic_id].chain.partitions[place.index].end
    }

    /// Each fetch has a new reader, because the chain also moves without one. The comparison is part of the first fetch, so that
    /// it costs no request, and an attempt that fails later does not repeat it.
    fn reader(&self, place: &SourcePlace) -> PartitionReader {
        let topic = &self.topics[&place.topic_id];
        let copy = &topic.chain.partitions[place.index];
        let compares =
            copy.start < copy.end && topic.compared.get(&place.index) != Some(&place.leader_epoch);
        let last_record = if compares { source::position_after(copy).last_record } else { None };
        let mut reader = place.reader(LogPosition { last_record, ..LogPosition::at(copy.end) });
        reader.cursor.skip_epoch_check();
        reader
    }

    async fn take(
        &mut self,
        place: &SourcePlace,
        reader: PartitionReader,
        step: ReadStep,
        (goal, kind): (i64, CopyGoal),
    ) -> BackupResult<TakenAnswer> {
        let now_ms = self.client.env().wall_ms();
        let topic = self.topics.get_mut(&place.topic_id).expect("every place has its chain");
        let partition = &topic.chain.partitions[place.index];
        let mut has_compared = false;
        let sifted = match step.event {
            CursorEvent::Rejected(code) => return Err(reader.failure(code, None).into()),
            // The next attempt finds the offsets of the log again.
            _ if step.ends.is_none() => {
                return Err(reader.failure(ErrorCode::OffsetOutOfRange, None).into());
            }
            CursorEvent::Batches(batches) => {
                let epoch = place.leader_epoch;
                has_compared = topic.compared.insert(place.index, epoch) != Some(epoch);
                partition.sift(place.index, &batches.into_bytes(), goal)
            }
            CursorEvent::Divergence(_) => Err(ChainBreak::Diverged),
            CursorEvent::Damaged(error) => Err(ChainBreak::Unreadable(error)),
            _ => Ok(None),
        };
        let fresh = match sifted {
            Ok(fresh) => fresh,
            Err(ChainBreak::Diverged) => {
                return Ok(TakenAnswer::Restart(format!("{place} was truncated")));
            }
            Err(ChainBreak::Unreadable(error)) => {
                let text = format!("cannot read {place} at offset {}: {error}", partition.end);
                return Err(BackupError::Refused(text));
            }
        };
        let Some(fresh) = fresh else {
            return Ok(if has_compared { TakenAnswer::Progress } else { TakenAnswer::Nothing });
        };
        if fresh.has_holes && topic.tombstones_until_ms.is_some_and(|until_ms| now_ms >= until_ms) {
            // Ask after the fetch, so that the answer covers all that the cleaner had removed by then. In a new leader epoch the log
            // may have been truncated too, and compaction would hide that.
            let is_harmless = partition.leader_epoch == place.leader_epoch
                && source::has_all_tombstones(&self.client, place, partition.end).await?;
            if !is_harmless {
                return Ok(TakenAnswer::Restart(format!(
                    "the cleaner may have removed tombstones of {place} since the last point"
                )));
            }
        }
        // A full restore point also passes the old holes that a restore or an earlier compaction has left. No records come back there.
        if fresh.has_holes
            && !topic.is_compacted
            && self.hole.is_none()
            && !(self.is_full
                && source::hole_causes(&self.client, place).await?.has_gap == Some(false))
        {
            self.hole = Some(format!(
                "{place} is not compacted, but lacks records at or after offset {}; if they come back, run `ottla backup create --full`",
                fresh.span.offsets.start
            ));
        }
        let offsets = fresh.span.offsets.end - fresh.span.offsets.start;
        self.progress.add(fresh.bytes.len() as u64, offsets.cast_unsigned());
        self.open_bytes += fresh.bytes.len();
        topic.has_holes |= fresh.has_holes;
        topic.chain.extend(&fresh.span);
        topic.open.push(fresh.span, fresh.max_timestamp, &fresh.bytes);
        let has_grown = step.ends.is_some_and(|ends| ends.high_watermark > goal);
        if fresh.has_holes && kind == CopyGoal::Cut && has_grown {
            return Err(BackupError::Unsettled(format!(
                "the cleaner overtakes the backup of {place}"
            )));
        }
        Ok(TakenAnswer::Progress)
    }

    /// Seals a topic's pack if it is full. Also seals the largest open packs if all of them together take too much memory.
    async fn seal_full(&mut self, id: Uuid) -> BackupResult {
        if self.topics[&id].open.size() >= self.pack_bytes / 2 {
            self.seal(id).await?;
        }
        if self.open_bytes <= self.pack_bytes {
            return Ok(());
        }
        let mut sizes = Vec::from_iter(self.topics.iter().map(|(id, one)| (one.open.size(), *id)));
        sizes.sort_unstable();
        self.open_bytes = sizes.iter().map(|(size, _)| size).sum();
        while let Some((_, id)) = sizes.pop().filter(|_| self.open_bytes > self.pack_bytes / 2) {
            self.seal(id).await?;
        }
        Ok(())
    }

    async fn seal(&mut self, id: Uuid) -> BackupResult {
        let topic = self.topics.get_mut(&id).expect("only known topics are sealed");
        if topic.open.size() == 0 {
            return Ok(());
        }
        self.open_bytes = self.open_bytes.saturating_sub(topic.open.size());
        let (number, bytes) =
            topic.chain.seal(std::mem::take(&mut topic.open), self.vault.env.wall_ms());
        if self.uploads.len() >= UPLOADS_MAX
            && let Some(oldest) = self.uploads.pop_front()
        {
            oldest.outcome().await?;
        }
        self.uploads.push_back(self.vault.upload(names::pack(id, number), bytes));
        Ok(())
    }

    /// Returns once the store has all that was copied.
    pub(crate) async fn flush(&mut self) -> BackupResult {
        for id in Vec::from_iter(self.topics.keys().copied()) {
            self.seal(id).await?;
        }
        self.settle().await
    }

    /// Waits for all uploads, so that the next listing shows them.
    pub(crate) async fn settle(&mut self) -> BackupResult {
        let mut outcome = Ok(());
        while let Some(upload) = self.uploads.pop_front() {
            outcome = outcome.and(upload.outcome().await);
        }
        outcome
    }
}

/// Fetches from one leader without waiting for new records. Records of open and aborted transactions are included.
async fn read<E: Env>(
    client: Client<E>,
    mut wanted: Vec<(PartitionReader, SourcePlace)>,
    max_bytes: i32,
) -> BackupResult<impl Iterator<Item = ((PartitionReader, SourcePlace), ReadStep)>> {
    let limits = ReadLimits {
        max_bytes,
        partition_max_bytes: max_bytes,
        max_wait: Duration::ZERO,
        isolation: Isolation::ReadUncommitted,
    };
    let leader = wanted[0].1.leader;
    let mut readers = Vec::from_iter(wanted.iter_mut().map(|(reader, _)| reader));
    let steps = client.read_from(leader, &mut readers, limits).await?;
    Ok(wanted.into_iter().zip(steps))
}

const UPLOADS_MAX: usize = 4;
/// The memory limit is divided into this many pack sizes. They cover the uploads in progress, one pack that waits for its upload,
/// the open packs (whose buffers may be twice their size), and the fetch responses.
const PACKS_IN_MEMORY: usize = UPLOADS_MAX + 4;
const PACK_BYTES_MIN: usize = 8 << 10;
const PARTITIONS_AT_ONCE: usize = 256;
