//! Decides how a restore lays the batches of a partition out as Kafka's segments. The same packs (backup objects with record
//! batches) always give the same bytes at the same file positions, so a restore may repeat any step after it was killed.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_protocol::records::{BatchBuilder, BatchOptions, batches, control};

use crate::chain::PartitionChain;
use crate::codec::{ArchiveDamage, FieldReader, FieldWriter, check_format, damage};
use crate::committed::{opens, outcome};

/// The state of one partition's files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SegmentPlan {
    /// Base offset and size of the last segment.
    segment: Option<(i64, u64)>,
    /// The offset after the last batch.
    next: i64,
    leader_epoch: i32,
    /// The epoch of each producer with an open transaction.
    open: BTreeMap<i64, i16>,
}

/// Bytes to write to the segment with the given base offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentWrite {
    pub base_offset: i64,
    pub position: u64,
    pub bytes: Bytes,
}

/// The saved progress of a restore into data directories.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoreStand {
    /// The log end offsets of each finished topic, in the order of the restore point.
    pub ends: Vec<Vec<i64>>,
    /// The number of packs that are already restored of the first unfinished topic.
    pub packs: usize,
    pub plans: Vec<SegmentPlan>,
}

impl SegmentPlan {
    /// Assigns the batches of a chunk to segments, skipping those that end below the log start offset.
    ///
    /// # Errors
    /// If they cannot be read.
    pub fn place(&mut self, chunk: &Bytes, start: i64) -> Result<Vec<SegmentWrite>, ArchiveDamage> {
        let mut writes = Vec::<SegmentWrite>::new();
        let mut end = 0;
        for batch in batches(chunk) {
            let (header, batch) = batch?;
            end += batch.len();
            if header.next_offset() <= start {
                continue;
            }
            if outcome(&header, &batch)?.is_some() {
                self.open.remove(&header.producer_id);
            } else if opens(&header) {
                self.open.insert(header.producer_id, header.producer_epoch);
            }
            self.leader_epoch = header.partition_leader_epoch;
            let first = header.base_offset.min(start);
            let write = self.append(first, header.base_offset..header.next_offset(), batch);
            match writes.last_mut().filter(|last| last.base_offset == write.base_offset) {
                Some(last) => {
                    last.bytes = chunk.slice(end - write.bytes.len() - last.bytes.len()..end)
                }
                None => writes.push(write),
            }
        }
        Ok(writes)
    }

    /// The offset after the last batch.
    pub fn next_offset(&self) -> i64 {
        self.next
    }

    /// Fills offsets whose batches are lost with an empty batch, like one that the log cleaner leaves. The lost offsets may have
    /// held the marker of any open transaction. So each such transaction is aborted there; otherwise it would get the outcome of
    /// its producer's next one.
    pub fn fill(
        &mut self,
        lost: std::ops::Range<i64>,
        start: i64,
        time_ms: i64,
    ) -> Vec<SegmentWrite> {
        let mut writes = Vec::new();
        let mut base_offset = lost.start.max(self.next);
        let usual = BatchOptions { leader_epoch: self.leader_epoch, ..BatchOptions::default() };
        while base_offset < lost.end {
            let options = BatchOptions { base_offset, ..usual };
            let (end, bytes) = if let Some((producer_id, producer_epoch)) = self.open.pop_first() {
                let options = BatchOptions { producer_id, producer_epoch, ..options };
                let marker = control::end_transaction(options, time_ms, false, 0);
                (base_offset + 1, marker.expect("a marker has no text that could be too long"))
            } else {
                let end = lost.end.min(base_offset.saturating_add(i32::MAX.into()));
                let mut builder = BatchBuilder::new(options);
                builder.keep_last_offset(end - 1);
                (end, builder.build())
            };
            writes.push(self.append(start, base_offset..end, bytes));
            base_offset = end;
        }
        writes
    }

    /// Aborts the open transactions, whose producers write to another cluster. Returns the log end offset too.
    pub fn finish(mut self, partition: &PartitionChain, time_ms: i64) -> (Vec<SegmentWrite>, i64) {
        let mut writes = Vec::new();
        for (producer_id, epoch) in std::mem::take(&mut self.open) {
            let options = BatchOptions {
                base_offset: self.next.max(partition.end),
                leader_epoch: self.leader_epoch,
                producer_id,
                producer_epoch: epoch.saturating_add(1),
                ..BatchOptions::default()
            };
            let offsets = options.base_offset..options.base_offset + 1;
            let marker = control::end_transaction(options, time_ms, false, 0);
            let marker = marker.expect("a marker has no text that could be too long");
            writes.push(self.append(partition.start, offsets, marker));
        }
        // If no record lies at the log's end, only the name of an empty segment can record the log end offset.
        if self.segment.is_none() || self.next < partition.end {
            writes.push(SegmentWrite {
                base_offset: partition.end,
                position: 0,
                bytes: Bytes::new(),
            });
        }
        (writes, self.next.max(partition.end))
    }

    /// Appends bytes to the last segment, or starts a new one. `first` is the base offset to use if there is no segment yet. Later
    /// segments begin where the previous one ends, because a hole between two segments looks like a missing file.
    fn append(&mut self, first: i64, offsets: std::ops::Range<i64>, bytes: Bytes) -> SegmentWrite {
        let spans = |base: i64| offsets.end - base <= i64::from(i32::MAX);
        let (base_offset, position) = match self.segment {
            Some((base, size)) if size < SEGMENT_BYTES && spans(base) => (base, size),
            Some((base, _)) if spans(self.next) && self.next > base => (self.next, 0),
            None if spans(first) => (first, 0),
            _ => (offsets.start, 0),
        };
        (self.segment, self.next) =
            (Some((base_offset, position + bytes.len() as u64)), offsets.end);
        SegmentWrite { base_offset, position, bytes }
    }
}

impl RestoreStand {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter(FORMAT.to_vec());
        out.list(&self.ends, |out, ends| out.list(ends, |out, end| out.numbers(&[*end])));
        out.numbers(&[self.packs as i64]);
        out.list(&self.plans, |out, plan| {
            let (base_offset, size) = plan.segment.unwrap_or((-1, 0));
            out.numbers(&[base_offset, size.cast_signed(), plan.next, plan.leader_epoch.into()]);
            let open = Vec::from_iter(&plan.open);
            out.list(&open, |out, (id, epoch)| out.numbers(&[**id, (**epoch).into()]));
        });
        out.checksum();
        out.0
    }

    /// # Errors
    /// If the bytes are damaged, or of another release.
    pub fn decode(bytes: Bytes) -> Result<RestoreStand, ArchiveDamage> {
        check_format(&bytes, FORMAT)?;
        let mut input = FieldReader::checked(bytes)?;
        input.take(FORMAT.len())?;
        let plan = |input: &mut FieldReader| {
            Ok(SegmentPlan {
                segment: Some((input.number()?, input.number()?)).filter(|(base, _)| *base >= 0),
                next: input.number()?,
                leader_epoch: input.number()?,
                open: input
                    .list(|input| Ok((input.number()?, input.number()?)))?
                    .into_iter()
                    .collect(),
            })
        };
        let ends = input.list(|input| input.list(FieldReader::number))?;
        let stand = RestoreStand { ends, packs: input.number()?, plans: input.list(plan)? };
        if input.0.is_empty() { Ok(stand) } else { Err(damage("it has bytes after its end")) }
    }
}

const SEGMENT_BYTES: u64 = 128 << 20;
const FORMAT: &[u8; 6] = b"OTRS\0\x01";
