//! A pack: one object of a backup, with unchanged record batches of one topic. Each of its chunks has whole batches of one
//! partition.
//!
//! The packs of a topic form a chain, in which each pack continues the one before it. A span is the offset range of one chunk.

use std::ops::Range;

use bytes::Bytes;
use ottla_protocol::Uuid;
use ottla_protocol::records::{BatchHeader, batches, crc32c};

use crate::codec::{ArchiveDamage, FieldReader, FieldWriter, Readable, damage};
use crate::footer::{ChunkEntry, ChunkFooter};

/// The contents of a pack, as its footer has them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackIndex {
    pub topic_id: Uuid,
    /// The pack's fingerprint: the CRC of its footer.
    pub print: u32,
    /// The fingerprint of the pack that this one continues. `None` if it begins a chain.
    pub follows: Option<u32>,
    pub written_ms: i64,
    /// The size of the whole object.
    pub bytes: u64,
    pub spans: Vec<PackSpan>,
}

/// The offsets that one chunk covers. Compaction may have removed any of them, or all.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackSpan {
    pub partition: usize,
    pub offsets: Range<i64>,
    /// The last batch of the span, if it ends exactly where the span does.
    pub last: Option<ClosingBatch>,
    pub has_transactions: bool,
}

/// Enough of a batch's header to recognise the batch in a later fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClosingBatch {
    pub leader_epoch: i32,
    pub crc: u32,
}

/// A pack that is being filled.
#[derive(Debug, Default)]
pub struct OpenPack {
    bytes: Vec<u8>,
    chunks: Vec<ChunkEntry>,
    spans: Vec<PackSpan>,
}

impl OpenPack {
    /// The memory that it takes.
    pub fn size(&self) -> usize {
        self.bytes.len() + self.spans.len() * SPAN_BYTES
    }

    pub fn push(&mut self, span: PackSpan, max_timestamp: i64, batches: &[u8]) {
        let len = batches.len() as u32;
        let crc = crc32c(batches);
        let first_offset = span.offsets.start;
        self.chunks.push(ChunkEntry { len, crc, first_batch: 0, first_offset, max_timestamp });
        self.spans.push(span);
        // Reserve room for the footer too, so that appending it does not double a full buffer.
        self.bytes.reserve(batches.len() + (self.spans.len() + 2) * SPAN_BYTES);
        self.bytes.extend_from_slice(batches);
    }

    /// The batches of several packs, with one chunk for each run of a partition's offsets.
    pub(crate) fn merged(packs: &[(PackIndex, Vec<Bytes>)]) -> OpenPack {
        let mut parts =
            Vec::from_iter(packs.iter().flat_map(|(index, chunks)| index.spans.iter().zip(chunks)));
        parts.sort_by_key(|(span, _)| span.partition);
        let mut pack = OpenPack::default();
        let continues = |one: &PackSpan, next: &PackSpan| {
            one.partition == next.partition && one.offsets.end == next.offsets.start
        };
        for run in parts.chunk_by(|one, next| continues(one.0, next.0)) {
            let mut span = run[run.len() - 1].0.clone();
            span.offsets.start = run[0].0.offsets.start;
            span.has_transactions = run.iter().any(|(span, _)| span.has_transactions);
            let bytes =
                Bytes::from(Vec::from_iter(run.iter().map(|(_, chunk)| &chunk[..])).concat());
            let times = batches(&bytes).flatten().map(|(header, _)| header.max_timestamp);
            pack.push(span, times.max().unwrap_or(-1), &bytes);
        }
        let bytes: usize = parts.iter().map(|(_, chunk)| chunk.len()).sum();
        assert_eq!(pack.bytes.len(), bytes, "a merge keeps all batches");
        pack
    }

    /// Appends the footer, and returns the finished object and its fingerprint.
    pub fn seal(self, topic_id: Uuid, follows: Option<u32>, written_ms: i64) -> (Bytes, u32) {
        let OpenPack { mut bytes, chunks, spans } = self;
        let listed: usize = chunks.iter().map(|chunk| chunk.len as usize).sum();
        assert_eq!(listed, bytes.len(), "the footer lists all batches of its pack");
        let mut notes = FieldWriter::default();
        notes.id(topic_id);
        notes.numbers(&[follows.map_or(-1, i64::from), written_ms]);
        for span in &spans {
            notes.numbers(&[span.partition as i64, span.offsets.end, span.has_transactions.into()]);
            ClosingBatch::put(span.last, &mut notes);
        }
        let footer = Bytes::from(ChunkFooter { chunks, notes: notes.0.into() }.encode());
        let (_, print) = ChunkFooter::decode(&footer).expect("the footer has just been encoded");
        bytes.extend_from_slice(&footer);
        (bytes.into(), print)
    }
}

impl PackIndex {
    /// Reads bytes that end with the footer.
    ///
    /// # Errors
    /// If the footer is damaged.
    pub fn decode(tail: &Bytes) -> Result<PackIndex, ArchiveDamage> {
        Self::with_footer(tail).map(|(index, _)| index)
    }

    /// Reads a whole pack, and checks it. Returns the batches of each span too.
    ///
    /// # Errors
    /// If any byte is damaged.
    pub fn open(whole: &Bytes) -> Result<(PackIndex, Vec<Bytes>), ArchiveDamage> {
        let (index, footer) = Self::with_footer(whole)?;
        if index.bytes != whole.len() as u64 {
            return Err(damage(format!("it has {} bytes instead of {}", whole.len(), index.bytes)));
        }
        let checked = |(place, chunk): (Range<u64>, &ChunkEntry)| {
            let bytes = whole.slice(place.start as usize..place.end as usize);
            let wrong = || damage(format!("the bytes {place:?} have a wrong CRC"));
            chunk.matches(&bytes).then_some(bytes).ok_or_else(wrong)
        };
        let chunks = footer.places().zip(&footer.chunks).map(checked).collect::<Readable<_>>()?;
        Ok((index, chunks))
    }

    fn with_footer(tail: &Bytes) -> Readable<(PackIndex, ChunkFooter)> {
        let (footer, print) = ChunkFooter::decode(tail)?;
        let mut notes = FieldReader(footer.notes.clone());
        let topic_id = notes.id()?;
        let follows = notes.optional()?;
        let written_ms = notes.number()?;
        let span = |chunk: &ChunkEntry| {
            Ok(PackSpan {
                partition: notes.number()?,
                offsets: chunk.first_offset..notes.number()?,
                has_transactions: notes.flag()?,
                last: ClosingBatch::read(&mut notes)?,
            })
        };
        let spans = footer.chunks.iter().map(span).collect::<Readable<_>>()?;
        let chunks_end = footer.places().last().map_or(0, |place| place.end);
        let bytes = chunks_end + ChunkFooter::size_in(tail)? as u64;
        Ok((PackIndex { topic_id, print, follows, written_ms, bytes, spans }, footer))
    }
}

impl ClosingBatch {
    pub(crate) fn of(header: &BatchHeader) -> ClosingBatch {
        ClosingBatch { leader_epoch: header.partition_leader_epoch, crc: header.crc }
    }

    pub(crate) fn put(last: Option<ClosingBatch>, out: &mut FieldWriter) {
        out.numbers(&last.map_or([-1, -1], |last| [last.leader_epoch.into(), last.crc.into()]));
    }

    pub(crate) fn read(input: &mut FieldReader) -> Readable<Option<ClosingBatch>> {
        let leader_epoch = input.number()?;
        Ok(input.optional()?.map(|crc| ClosingBatch { leader_epoch, crc }))
    }
}

/// The number of bytes that one span takes in the footer.
const SPAN_BYTES: usize = 80;
