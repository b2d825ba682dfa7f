//! A chain is the backup of one topic: a sequence of packs (objects with record batches), and the offsets that they hold. A chain
//! belongs to a topic id, so a recreated topic gets a new one.
//!
//! A restore point is one state of the cluster in the backup. It stores each topic's chain as it was at that moment.

use std::ops::Range;

use bytes::Bytes;
use ottla_protocol::records::{BatchError, batches};
use ottla_protocol::{Str, Uuid};

use crate::pack::{ClosingBatch, OpenPack, PackIndex, PackSpan};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicChain {
    pub name: Str,
    pub id: Uuid,
    /// The ascending ranges of the numbers of the chain's packs. Numbers between the ranges are not part of the chain; a killed
    /// backup process may have left packs with them.
    pub packs: Vec<Range<u64>>,
    /// The number that the next pack gets. No number is used twice.
    pub next_pack: u64,
    /// The fingerprint (footer CRC) of the chain's last pack. `None` if the chain has no pack yet.
    pub tip: Option<u32>,
    /// The size of the packs.
    pub bytes: u64,
    /// The size of all packs that were written for this chain, including those that were dropped from it since.
    pub written_bytes: u64,
    /// The time at which the chain began, with a whole copy of the topic.
    pub based_ms: i64,
    /// Whether packs were added after the restore point in which the chain began.
    pub has_grown: bool,
    pub has_transactions: bool,
    pub partitions: Vec<PartitionChain>,
    /// The sizes of the small packs at the end of the chain, oldest first. They are the candidates for a merge.
    pub small_packs: Vec<u64>,
    /// The broker defaults in the source cluster that decide which records the topic keeps. A restore point of release 0.4.0 has
    /// none.
    pub inherited: Vec<InheritedSetting>,
}

/// A setting that a topic has from its broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InheritedSetting {
    pub key: Str,
    pub value: Str,
    /// Whether the value comes from a node's own configuration. A restored cluster would have another value, because a restore does
    /// not bring that configuration back.
    pub is_of_node: bool,
}

/// The copied offsets of one partition. Invariant: `stored_from <= start <= end`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PartitionChain {
    /// The lowest offset that the chain's packs may hold.
    pub stored_from: i64,
    /// The log start offset.
    pub start: i64,
    /// The next offset to copy.
    pub end: i64,
    /// The last copied batch, which ends at `end`.
    pub last: Option<ClosingBatch>,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
}

/// The batches of a fetch response that have not been copied yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FreshBatches {
    pub span: PackSpan,
    pub bytes: Bytes,
    pub max_timestamp: i64,
    /// Some offsets of the span have no record, because the log cleaner has removed them.
    pub has_holes: bool,
}

/// The reason why a fetch response does not continue a chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChainBreak {
    /// The log has other records than those that were copied: it was truncated, and has grown again.
    Diverged,
    Unreadable(BatchError),
}

impl TopicChain {
    pub fn new(name: Str, id: Uuid, now_ms: i64) -> TopicChain {
        TopicChain { name, id, based_ms: now_ms, ..TopicChain::default() }
    }

    pub fn numbers(&self) -> impl Iterator<Item = u64> {
        self.packs.iter().cloned().flatten()
    }

    /// The number of the chain's first pack. No later restore point uses a pack with a lower number.
    pub fn first_pack(&self) -> u64 {
        self.packs.first().map_or(self.next_pack, |range| range.start)
    }

    /// Forgets all that was copied. Earlier restore points keep their packs.
    pub fn begin_anew(&mut self, now_ms: i64) {
        let partitions = vec![PartitionChain::default(); self.partitions.len()];
        // The time also identifies the chain, so it must differ from that of the previous chain.
        let based_ms = now_ms + i64::from(now_ms == self.based_ms);
        let fresh = TopicChain::new(self.name.clone(), self.id, based_ms);
        *self = TopicChain { next_pack: self.next_pack, partitions, ..fresh };
    }

    /// Notes batches that go into the next pack.
    pub fn extend(&mut self, span: &PackSpan) {
        let partition = &mut self.partitions[span.partition];
        if span.offsets.start > partition.end {
            partition.raise_start(span.offsets.start);
        }
        (partition.end, partition.last) = (span.offsets.end, span.last);
        self.has_transactions |= span.has_transactions;
    }

    /// Finishes an open pack and appends it to the chain. Returns the pack's number and its bytes.
    pub fn seal(&mut self, pack: OpenPack, now_ms: i64) -> (u64, Bytes) {
        let (bytes, print) = pack.seal(self.id, self.tip, now_ms);
        let number = self.next_pack;
        self.add_pack(number, print, bytes.len() as u64);
        (number, bytes)
    }

    /// Adopts a pack that a killed backup process has left, if it continues the chain or begins a new one. Otherwise only skips its
    /// number.
    pub fn adopt(&mut self, number: u64, pack: Option<&PackIndex>) {
        self.next_pack = number + 1;
        let count = self.partitions.len();
        let is_own = |pack: &&PackIndex| {
            pack.topic_id == self.id && pack.spans.iter().all(|span| span.partition < count)
        };
        let Some(pack) = pack.filter(is_own) else { return };
        let is_ahead = |span: &PackSpan| span.offsets.start >= self.partitions[span.partition].end;
        match pack.follows {
            None => self.begin_anew(pack.written_ms),
            follows if follows == self.tip && pack.spans.iter().all(is_ahead) => {}
            Some(_) => return,
        }
        pack.spans.iter().for_each(|span| self.extend(span));
        self.add_pack(number, pack.print, pack.bytes);
    }

    /// Drops the first pack if the topic has deleted all of its records.
    pub fn drop_first(&mut self, pack: &PackIndex) -> bool {
        let is_deleted = |span: &PackSpan| {
            self.partitions.get(span.partition).is_some_and(|one| span.offsets.end <= one.start)
        };
        if self.packs.is_empty() || !pack.spans.iter().all(is_deleted) {
            return false;
        }
        for span in &pack.spans {
            let partition = &mut self.partitions[span.partition];
            partition.stored_from = partition.stored_from.max(span.offsets.end);
        }
        self.bytes = self.bytes.saturating_sub(pack.bytes);
        self.packs[0].start += 1;
        self.packs.retain(|range| !range.is_empty());
        if self.numbers().take(self.small_packs.len()).count() < self.small_packs.len() {
            self.small_packs.remove(0);
        }
        true
    }

    /// Returns the numbers of the small packs at the end of the chain that should be merged into one pack of at most `bytes_max`.
    ///
    /// Each restore point adds a pack to every topic with new records, so without merges a restore would need more requests the
    /// older the backup is. But a merge writes the same bytes again. So packs are merged only if their total size is at least four
    /// times that of the largest, which limits how often a byte is rewritten.
    pub fn packs_to_merge(&self, bytes_max: u64) -> Vec<u64> {
        let mut total = 0;
        let mut largest = 0;
        let mut chosen = 0;
        for (count, size) in (1..).zip(self.small_packs.iter().rev()) {
            total += size;
            largest = largest.max(*size);
            if count >= MERGED_PACKS_MIN && largest * MERGE_GROWTH <= total && total <= bytes_max {
                chosen = count;
            }
        }
        let mut numbers =
            Vec::from_iter(self.packs.iter().rev().flat_map(|run| run.clone().rev()).take(chosen));
        numbers.reverse();
        numbers
    }

    /// Replaces the last packs of the chain by one pack with the same batches. Returns its number and its bytes, or `None` if the
    /// given packs are not the last ones. Earlier restore points still use the old packs.
    pub fn merge(
        &mut self,
        packs: &[(PackIndex, Vec<Bytes>)],
        now_ms: i64,
    ) -> Option<(u64, Bytes)> {
        let is_linked = packs.windows(2).all(|pair| pair[1].0.follows == Some(pair[0].0.print));
        if !is_linked || Some(packs.last()?.0.print) != self.tip {
            return None;
        }
        // Always name a predecessor. A backup process that finds this pack after a kill would otherwise take it for the start of a
        // new chain.
        let follows = packs.first()?.0.follows.or(Some(0));
        let (bytes, print) = OpenPack::merged(packs).seal(self.id, follows, now_ms);
        for (index, _) in packs {
            self.packs.last_mut()?.end -= 1;
            self.packs.retain(|range| !range.is_empty());
            self.small_packs.pop();
            self.bytes = self.bytes.saturating_sub(index.bytes);
        }
        let number = self.next_pack;
        self.add_pack(number, print, bytes.len() as u64);
        Some((number, bytes))
    }

    pub fn has_pack(&self, number: u64) -> bool {
        self.packs.iter().any(|range| range.contains(&number))
    }

    /// Whether a new full copy should replace the chain, because the chain holds much data that the topic has removed. This has two
    /// causes: a single partition that deletes nothing keeps its first pack and all later ones in the chain, and compaction of the
    /// topic never shrinks the packs.
    pub fn is_outworn(&self, is_compacted: bool, now_ms: i64) -> bool {
        let sum = |of: fn(&PartitionChain) -> i64| self.partitions.iter().map(of).sum::<i64>();
        let dead = sum(|one| one.start - one.stored_from);
        let live = sum(|one| one.end - one.start);
        let age_ms = now_ms.saturating_sub(self.based_ms);
        !self.packs.is_empty()
            && (is_compacted && self.has_grown && age_ms >= 7 * DAY_MS
                || dead / 2 > live && age_ms >= DAY_MS)
    }

    fn add_pack(&mut self, number: u64, print: u32, bytes: u64) {
        match self.packs.last_mut() {
            Some(last) if last.end == number => last.end += 1,
            _ => self.packs.push(number..number + 1),
        }
        (self.next_pack, self.tip, self.bytes) = (number + 1, Some(print), self.bytes + bytes);
        self.written_bytes += bytes;
        self.small_packs.push(bytes);
        if bytes >= SMALL_PACK_BYTES {
            self.small_packs.clear();
        } else if self.small_packs.len() > SMALL_PACKS_MAX {
            self.small_packs.remove(0);
        }
    }
}

impl PartitionChain {
    /// Advances to the log start offset. Lower offsets that were not copied yet never will be.
    pub fn raise_start(&mut self, start: i64) {
        if start > self.end {
            if self.stored_from == self.end {
                self.stored_from = start;
            }
            (self.end, self.last) = (start, None);
        }
        self.start = self.start.max(start);
    }

    /// Checks the batches of a fetch response, and returns those that have not been copied yet and begin below the offset `goal`,
    /// or `None` if there are none. It reads only the batch headers, and never decodes a record.
    ///
    /// # Errors
    /// If the response does not continue the batches that were copied before.
    pub fn sift(
        &self,
        partition: usize,
        answer: &Bytes,
        goal: i64,
    ) -> Result<Option<FreshBatches>, ChainBreak> {
        let offsets = self.end..self.end;
        let mut span = PackSpan { partition, offsets, last: None, has_transactions: false };
        let mut taken = 0..0;
        let mut max_timestamp = -1;
        let mut has_holes = false;
        for batch in batches(answer) {
            let (header, batch) = match batch {
                Ok(batch) => batch,
                // A broker cuts a fetch response at the size limit, so the last batch may be incomplete.
                Err(BatchError::Truncated { .. }) => break,
                Err(error) => return Err(ChainBreak::Unreadable(error)),
            };
            let is_first = taken.is_empty();
            if is_first && header.next_offset() <= self.end {
                taken = taken.end + batch.len()..taken.end + batch.len();
                continue;
            }
            // A log may start within a batch, but a copy never ends within one.
            if is_first
                && header.base_offset < self.end
                && (self.last.is_some() || self.start < self.end)
            {
                return Err(ChainBreak::Diverged);
            }
            if span.offsets.end >= goal {
                break;
            }
            has_holes |= header.base_offset > span.offsets.end;
            if header.base_offset >= goal {
                (span.offsets.end, span.last) = (goal, None);
                break;
            }
            if !is_first && header.base_offset < span.offsets.end {
                let disorder = BatchError::InvalidRecord("the offsets of two batches overlap");
                return Err(ChainBreak::Unreadable(disorder));
            }
            header.verify_crc(&batch).map_err(ChainBreak::Unreadable)?;
            has_holes |= header.records_count <= header.last_offset_delta;
            max_timestamp = max_timestamp.max(header.max_timestamp);
            (span.offsets.end, span.last) = (header.next_offset(), Some(ClosingBatch::of(&header)));
            span.has_transactions |= header.is_transactional();
            taken.end += batch.len();
        }
        let bytes = answer.slice(taken);
        Ok((!span.offsets.is_empty()).then_some(FreshBatches {
            span,
            bytes,
            max_timestamp,
            has_holes,
        }))
    }
}

const DAY_MS: i64 = 24 * 3_600_000;
const SMALL_PACK_BYTES: u64 = 1 << 20;
const SMALL_PACKS_MAX: usize = 64;
const MERGED_PACKS_MIN: usize = 8;
const MERGE_GROWTH: u64 = 4;
