//! `LogReading`: the batches that a share partition has asked for, collected from one or more reads of the log.
//!
//! To examine a record is to read its key and headers, which decide when it may be delivered. An excerpt is a cached copy of a
//! batch that has only some of its records.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::messages::share_fetch_response::AcquiredRecords;
use ottla_protocol::records::{
    BatchError, BatchHeader, Compression, RecordRef, batches, excerpt, records, uncompressed,
};

use crate::header_time::time_ms;
use crate::rules::{QueueRules, TimeRule};

/// Limit for a decompressed batch. The records of a larger one count as having no key and no headers.
pub(crate) const UNPACKED_BYTES_MAX: usize = 256 << 20;
/// Wanted ranges that are at most this many offsets apart are fetched with one read.
const NEAR_OFFSETS: i64 = 64;
/// Reading stops after this many aborted batches and ranges that compaction has removed. They do not count towards the byte limit,
/// so they need a limit of their own.
const EMPTY_RANGES_MAX: usize = 1000;
/// Batches up to this size are examined on the current thread, which is faster than switching to another.
const LIGHT_BYTES: usize = 32 << 10;
/// A batch below this size is always sent whole, and not reduced to the acquired records.
const EXCERPT_BYTES_MIN: usize = 2 << 10;
/// The maximum size of the batches that one reading decompresses in order to reduce them.
const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;
/// This many offsets after the wanted ones are examined too, so that a backlog of expired records is cleared quickly.
const LOOK_AHEAD: i64 = 500;

/// The caller reads the log at [`LogReading::next_read`] and passes the result to [`LogReading::absorb`], until nothing
/// is left to read.
#[derive(Debug)]
pub struct LogReading {
    wanted: VecDeque<Range<i64>>,
    /// All offsets that were wanted.
    asked: Vec<Range<i64>>,
    /// Only the records in `asked` were examined, so no other may be delivered.
    is_narrowed: bool,
    max_bytes: usize,
    /// The first batch is kept even if it is larger than `max_bytes`.
    keeps_first: bool,
    /// The total size of `batches` in bytes. The next field is the number of offsets in them.
    bytes: usize,
    offsets: usize,
    /// Cached parts of batches that save a read of the log, in offset order.
    excerpts: VecDeque<ReadBatch>,
    /// The batches that were read, in offset order.
    pub(crate) batches: Vec<ReadBatch>,
    /// Offsets without a record to deliver: compaction has removed them, or their transaction was aborted.
    pub(crate) empty_ranges: Vec<Range<i64>>,
    /// The end of the offsets that were read.
    pub(crate) end: i64,
    /// The properties of the examined records, in offset order. Empty before [`LogReading::examine`].
    pub(crate) facts: Vec<RecordFacts>,
}

#[derive(Debug, Clone)]
pub(crate) struct ReadBatch {
    pub(crate) header: BatchHeader,
    pub(crate) bytes: Bytes,
    /// Set if this is a cached excerpt of a batch, which has only these offsets. No other offset may be acquired from it, because a
    /// consumer would acknowledge it as a gap, and the record would be lost.
    pub(crate) kept: Option<Arc<[Range<i64>]>>,
    /// The batch as the log has it, if `bytes` were decompressed.
    pub(crate) compressed: Option<Bytes>,
}

impl ReadBatch {
    pub(crate) fn offsets(&self) -> Range<i64> {
        self.header.base_offset..self.header.next_offset()
    }

    /// The ranges of the batch that may be delivered, in order.
    fn parts(&self) -> Vec<Range<i64>> {
        self.kept.as_deref().map_or_else(|| Vec::from([self.offsets()]), <[_]>::to_vec)
    }

    /// Whether this batch or excerpt has every one of the batch's offsets that is in `ranges`. The ranges must be sorted.
    pub(crate) fn has_all_of(&self, ranges: &[Range<i64>]) -> bool {
        let (own, Some(kept)) = (self.offsets(), &self.kept) else { return true };
        overlapping(ranges, &own).iter().all(|one| {
            let part = one.start.max(own.start)..one.end.min(own.end);
            matches!(overlapping(kept, &part), [only] if only.start <= part.start && part.end <= only.end)
        })
    }

    /// The batch without most of the records outside `ranges`, or the whole batch if that saves too little. The ranges must be
    /// sorted.
    fn reduced_to(&self, ranges: &[Range<i64>]) -> Bytes {
        let ranges = overlapping(ranges, &self.offsets());
        let reduced =
            self.is_worth_reducing(ranges).then(|| excerpt(&self.header, &self.bytes, ranges));
        reduced.flatten().unwrap_or_else(|| self.bytes.clone())
    }

    fn is_worth_reducing(&self, ranges: &[Range<i64>]) -> bool {
        let own = self.offsets();
        let needed = overlapping(ranges, &own)
            .iter()
            .map(|one| one.end.min(own.end) - one.start.max(own.start));
        (self.kept.is_some() || self.bytes.len() >= EXCERPT_BYTES_MIN)
            && needed.sum::<i64>() < i64::from(self.header.records_count) / 2
    }

    fn needs_decompression(&self, ranges: &[Range<i64>]) -> bool {
        self.header.compression() != Ok(Compression::None) && self.is_worth_reducing(ranges)
    }

    /// The largest form in which the batch is sent.
    fn stored(&self) -> &Bytes {
        self.compressed.as_ref().unwrap_or(&self.bytes)
    }
}

/// The properties of a record that decide when it is delivered. Times are those of the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordFacts {
    pub(crate) offset: i64,
    pub(crate) key: Option<u64>,
    pub(crate) due_ms: Option<i64>,
    pub(crate) expires_ms: Option<i64>,
    pub(crate) due_fault: Option<DueTimeFault>,
    pub(crate) is_expiry_unreadable: bool,
}

/// Why a record cannot be delivered at its due time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DueTimeFault {
    Unreadable,
    BeyondRetention,
}

impl LogReading {
    /// Starts reading the offset ranges in `wanted`, which must be sorted.
    pub fn new(wanted: Vec<Range<i64>>, max_bytes: usize, keeps_first: bool) -> LogReading {
        LogReading {
            wanted: wanted.clone().into(),
            asked: wanted,
            is_narrowed: false,
            max_bytes,
            keeps_first,
            bytes: 0,
            offsets: 0,
            excerpts: VecDeque::new(),
            batches: Vec::new(),
            empty_ranges: Vec::new(),
            end: 0,
            facts: Vec::new(),
        }
    }

    /// Uses these excerpts instead of their batches. They are in order, and each has all wanted offsets of its batch.
    pub(crate) fn with_excerpts(mut self, excerpts: VecDeque<ReadBatch>) -> LogReading {
        self.excerpts = excerpts;
        self.take_excerpts();
        self
    }

    /// Uses cached excerpts until it reaches a wanted offset that must be read from the log.
    fn take_excerpts(&mut self) {
        while let Some(next) = self.wanted.front().map(|range| range.start)
            && let Some(batch) = self.excerpts.pop_front_if(|one| one.offsets().start <= next)
        {
            // An earlier read of the log may already have returned this batch.
            let end = batch.offsets().end;
            if end <= next {
                continue;
            }
            if !self.keep(batch) {
                return self.wanted.clear();
            }
            self.take_wanted_below(end);
            self.end = end;
        }
    }

    /// The offsets to read next, and the maximum number of bytes that the read should return. It must return at least one batch,
    /// even a larger one.
    pub fn next_read(&self) -> Option<(Range<i64>, usize)> {
        let mut offsets = self.wanted.front()?.clone();
        for next in self.wanted.iter().skip(1) {
            if next.start - offsets.end > NEAR_OFFSETS {
                break;
            }
            offsets.end = next.end;
        }
        Some((offsets, self.max_bytes.saturating_sub(self.bytes)))
    }

    /// Takes the whole batches of one read. `aborted` has the producer and the offsets of each aborted transaction that
    /// the group must not see.
    ///
    /// # Errors
    /// If the bytes are not valid batches.
    pub fn absorb(
        &mut self,
        chunks: &[Bytes],
        aborted: &[(i64, Range<i64>)],
    ) -> Result<(), BatchError> {
        if chunks.is_empty() {
            self.wanted.clear();
        }
        for batch in chunks.iter().flat_map(batches) {
            let (header, bytes) = batch?;
            let batch = ReadBatch { header, bytes, kept: None, compressed: None };
            let offsets = batch.offsets();
            let removed = self.take_wanted_below(offsets.start);
            self.empty_ranges.extend(removed.map(|first| first.max(self.end)..offsets.start));
            self.end = self.end.max(offsets.start);
            let Some(next) = self.wanted.front() else { break };
            if next.start < offsets.end {
                let is_aborted = |(producer, range): &(i64, Range<i64>)| {
                    *producer == header.producer_id && range.contains(&offsets.start)
                };
                if header.is_transactional()
                    && !header.is_control()
                    && aborted.iter().any(is_aborted)
                {
                    self.empty_ranges.push(offsets.clone());
                } else if !self.keep(batch) {
                    self.wanted.clear();
                    break;
                }
                self.take_wanted_below(offsets.end);
            }
            self.end = offsets.end;
            if self.empty_ranges.len() >= EMPTY_RANGES_MAX {
                self.wanted.clear();
                break;
            }
        }
        self.take_excerpts();
        Ok(())
    }

    /// Removes the offsets below `end` from those that are still wanted, and returns the first of them, if there is one.
    fn take_wanted_below(&mut self, end: i64) -> Option<i64> {
        let first = self.wanted.front().map(|first| first.start).filter(|first| *first < end)?;
        while self.wanted.pop_front_if(|range| range.end <= end).is_some() {}
        if let Some(range) = self.wanted.front_mut() {
            range.start = range.start.max(end);
        }
        Some(first)
    }

    fn keep(&mut self, batch: ReadBatch) -> bool {
        let fits = self.bytes + batch.stored().len() <= self.max_bytes
            || self.keeps_first && self.batches.is_empty();
        if fits {
            self.bytes += batch.stored().len();
            self.offsets += match batch.kept {
                Some(_) => batch.header.records_count.unsigned_abs() as usize,
                None => batch.offsets().count(),
            };
            self.batches.push(batch);
        }
        fits
    }

    /// Whether nothing was found.
    pub fn is_empty(&self) -> bool {
        self.batches.is_empty() && self.empty_ranges.is_empty()
    }

    /// The average bytes per offset in the batches.
    pub fn offset_bytes(&self) -> Option<usize> {
        (self.offsets > 0).then(|| self.bytes.div_ceil(self.offsets))
    }

    /// Whether examining the records takes so long that it must run on a thread that may block.
    pub fn is_heavy(&self) -> bool {
        let is_heavy = |batch: &ReadBatch| {
            batch.bytes.len() > LIGHT_BYTES || batch.header.compression() != Ok(Compression::None)
        };
        self.bytes > LIGHT_BYTES || self.batches.iter().any(is_heavy)
    }

    /// Whether only a few records of a compressed batch are wanted. Without [`Self::decompress`], a consumer that takes one record at a
    /// time would get the whole batch for each of them.
    pub fn needs_decompression(&self) -> bool {
        self.batches.iter().any(|batch| batch.needs_decompression(&self.asked))
    }

    /// Decompresses such batches, so that they can be reduced. It must run on a thread that may block.
    pub fn decompress(&mut self) {
        let mut bytes_left = DECOMPRESSED_BYTES_MAX;
        for batch in self.batches.iter_mut().filter(|batch| batch.needs_decompression(&self.asked))
        {
            let Some(bytes) = uncompressed(&batch.header, &batch.bytes, bytes_left) else { return };
            let Ok(header) = BatchHeader::parse(&bytes) else { return };
            bytes_left = bytes_left.saturating_sub(bytes.len());
            // The batch may be cached, and a slice would keep the whole read in memory.
            *batch = ReadBatch {
                header,
                bytes,
                kept: None,
                compressed: Some(Bytes::copy_from_slice(&batch.bytes)),
            };
        }
    }

    /// Reads the keys and headers of all records.
    pub fn examine(&mut self, rules: &QueueRules) {
        for batch in &self.batches {
            let bytes =
                if self.is_narrowed { batch.reduced_to(&self.asked) } else { batch.bytes.clone() };
            let Some(header) = BatchHeader::parse(&bytes).ok().filter(|one| !one.is_control())
            else {
                continue;
            };
            let Ok(mut records) = records(&header, &bytes, UNPACKED_BYTES_MAX) else { continue };
            while let Some(Ok(record)) = records.next_ref() {
                let offsets = record.offset..record.offset + 1;
                if !self.is_narrowed || !overlapping(&self.asked, &offsets).is_empty() {
                    self.facts.push(RecordFacts::of(&record, rules));
                }
            }
        }
    }

    /// Like [`LogReading::examine`], but its cost depends on the number of wanted records, and not on the size of their batches.
    pub fn examine_wanted(&mut self, rules: &QueueRules) {
        if let Some(last) = self.asked.last_mut() {
            last.end = last.end.saturating_add(LOOK_AHEAD);
        }
        self.is_narrowed = true;
        self.examine(rules);
    }

    /// The offsets that may be delivered from this reading, with neighbours joined.
    pub(crate) fn covered(&self) -> Vec<Range<i64>> {
        let mut covered: Vec<Range<i64>> = Vec::new();
        for own in self.batches.iter().flat_map(ReadBatch::parts) {
            let whole = std::slice::from_ref(&own);
            for part in if self.is_narrowed { overlapping(&self.asked, &own) } else { whole } {
                let part = part.start.max(own.start)..part.end.min(own.end);
                match covered.last_mut().filter(|last| last.end == part.start) {
                    Some(last) => last.end = part.end,
                    None => covered.push(part),
                }
            }
        }
        covered
    }

    pub(crate) fn unreadable_expiries(&self, offsets: &Range<i64>) -> impl Iterator<Item = i64> {
        let first = self.facts.partition_point(|record| record.offset < offsets.start);
        let within = self.facts[first..].iter().take_while(|record| record.offset < offsets.end);
        within.filter(|record| record.is_expiry_unreadable).map(|record| record.offset)
    }

    /// The batches that contain the acquired offsets. Kafka sends them whole. With `reduces`, the other records may be removed from
    /// them, because a group that delivers out of order takes few records from many batches.
    pub fn records_of(&self, acquired: &[AcquiredRecords], reduces: bool) -> Bytes {
        let ranges: Vec<_> =
            acquired.iter().map(|one| one.first_offset..one.last_offset + 1).collect();
        let needed =
            self.batches.iter().filter(|one| !overlapping(&ranges, &one.offsets()).is_empty());
        let sent = needed.map(|one| {
            if reduces {
                std::cmp::min_by_key(one.reduced_to(&ranges), one.stored().clone(), Bytes::len)
            } else {
                one.stored().clone()
            }
        });
        match &sent.collect::<Vec<_>>()[..] {
            [only] => only.clone(),
            several => several.concat().into(),
        }
    }
}

/// The ranges that overlap `offsets`. `ranges` must be sorted.
fn overlapping<'a>(ranges: &'a [Range<i64>], offsets: &Range<i64>) -> &'a [Range<i64>] {
    let later = &ranges[ranges.partition_point(|one| one.end <= offsets.start)..];
    &later[..later.partition_point(|one| one.start < offsets.end)]
}

impl RecordFacts {
    fn of(record: &RecordRef<'_>, rules: &QueueRules) -> RecordFacts {
        let timestamp = Some(record.timestamp).filter(|timestamp| *timestamp >= 0);
        let (due_ms, is_due_unreadable) = time_of(record, &rules.delay, timestamp);
        let deleted_ms = timestamp.zip(rules.retention_ms).map(|(at, ms)| at.saturating_add(ms));
        let (due_ms, due_fault) = match due_ms.zip(deleted_ms) {
            _ if is_due_unreadable => (Some(i64::MAX), Some(DueTimeFault::Unreadable)),
            Some((due, deleted)) if due > deleted => (due_ms, Some(DueTimeFault::BeyondRetention)),
            _ => (due_ms, None),
        };
        let (expires_ms, is_expiry_unreadable) =
            time_of(record, &rules.time_to_live, due_ms.max(timestamp));
        let key = record.key.filter(|_| rules.orders_by_key).map(|key| {
            let mut hasher = DefaultHasher::new();
            hasher.write(key);
            hasher.finish()
        });
        RecordFacts {
            offset: record.offset,
            key,
            due_ms,
            expires_ms,
            due_fault,
            is_expiry_unreadable,
        }
    }
}

/// The time at which the record is due or expires according to `rule`, and whether the header that the rule names cannot be parsed.
/// If the header occurs several times, the last one is used.
fn time_of(record: &RecordRef<'_>, rule: &TimeRule, since_ms: Option<i64>) -> (Option<i64>, bool) {
    let header = rule.header.as_ref().and_then(|name| {
        record.headers().filter(|(key, _)| *key == name.as_bytes()).last().map(|(_, value)| value)
    });
    let header = header.flatten().filter(|text| !text.is_empty());
    let named = header.and_then(|text| time_ms(str::from_utf8(text).ok()?));
    let fixed = since_ms.zip(rule.after_ms).map(|(since, after)| since.saturating_add(after));
    (named.or(fixed), header.is_some() && named.is_none())
}
