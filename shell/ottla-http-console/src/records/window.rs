//! The scan of one partition, without any I/O. A log can only be read forwards. So a backward scan reads it in "windows", which are
//! offset ranges that each lie before the previous one, and keeps the last records of each window.
//!
//! A record is "ready" once it has passed the search and waits in the buffer to be returned.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_client::cursor::AbortFilter;
use ottla_console::pages::records::TransactionMark;
use ottla_http::error::HttpError;
use ottla_http::memory::{HttpMemory, USUAL_BYTES_MAX};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::records::{
    BATCH_HEADER_SIZE, BatchError, BatchHeader, Compression, RecordRef, RecordRefs, TimestampType,
    batches, decompress,
};
use ottla_table::filter::{FilterFailures, FilterVerdict};

use super::search::RecordSearch;
use super::stored::{self, KnownSchemas, SchemaName, StoredRecord};

/// The maximum number of records that are buffered for one partition.
pub(super) const KEPT_MAX: usize = 100;
/// The number of bytes that a window should have. The next constants limit the size of one fetch.
const WINDOW_BYTES: f64 = 2e6;
const READ_BYTES_MIN: usize = 16 << 10;
const READ_BYTES_MAX: usize = USUAL_BYTES_MAX / 2;
const UNPACKED_BYTES_MAX: usize = 256 << 20;

/// The filtering rules and limits that apply to all partitions of a scan.
#[derive(Clone, Copy)]
pub(super) struct ScanRules<'a> {
    pub(super) is_backward: bool,
    pub(super) search: Option<&'a RecordSearch>,
    pub(super) schemas: &'a KnownSchemas,
    /// A larger record is not buffered, but read again when it is needed.
    pub(super) record_bytes_max: usize,
    pub(super) shows_aborted: bool,
    pub(super) memory: &'a Arc<HttpMemory>,
}

#[derive(Debug)]
pub(super) enum ScanError {
    /// A batch cannot be read. The scan continues without this partition.
    Batch(String),
    /// The whole scan must end, because memory is lacking or the filter costs too much.
    Limit(HttpError),
}

impl From<BatchError> for ScanError {
    fn from(error: BatchError) -> ScanError {
        ScanError::Batch(error.to_string())
    }
}

#[derive(Debug, Clone)]
pub(super) struct FoundRecord {
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) whole: Option<StoredRecord>,
    /// Counts the records before this one on which the filter could not be evaluated: at first within its window, and once the
    /// record is ready, within the whole scan of its partition.
    misses: FilterFailures,
}

#[derive(Debug, Clone)]
pub(super) struct PartitionScan {
    /// The offsets that have not been read.
    pub(super) unread: Range<i64>,
    /// The timestamp of the last record that was read, next to the unread offsets. `None` before the first record.
    pub(super) reached_ms: Option<i64>,
    /// The records that were found and not yet returned, in the order of the scan.
    pub(super) ready: VecDeque<FoundRecord>,
    /// Counts the records read so far on which the filter could not be evaluated.
    misses: FilterFailures,
    /// The window that has been read in part.
    window: Option<ScanWindow>,
    /// The size of the next window, in offsets.
    span: i64,
    bytes_per_offset: f64,
}

#[derive(Debug, Clone, Default)]
struct ScanWindow {
    begin: i64,
    next: i64,
    bytes: usize,
    first_ms: Option<i64>,
    last_ms: Option<i64>,
    misses: FilterFailures,
    found: VecDeque<FoundRecord>,
}

impl PartitionScan {
    pub(super) fn new(unread: Range<i64>) -> PartitionScan {
        PartitionScan {
            unread,
            reached_ms: None,
            ready: VecDeque::new(),
            misses: FilterFailures::default(),
            window: None,
            span: 1,
            bytes_per_offset: 0.0,
        }
    }

    /// The offsets that remain to be scanned, including those of the records that still wait in `ready`.
    pub(super) fn rest(&self, is_backward: bool) -> Range<i64> {
        match self.ready.front() {
            Some(first) if is_backward => self.unread.start..first.offset + 1,
            Some(first) => first.offset..self.unread.end,
            None => self.unread.clone(),
        }
    }

    /// The filter's failures outside [`Self::rest`], so that a scan which resumes there counts none twice.
    pub(super) fn passed_failures(&self) -> FilterFailures {
        self.ready.front().map_or(self.misses, |first| first.misses)
    }

    /// The fetch offset and the maximum number of bytes for the next read.
    pub(super) fn next_read(&self, is_backward: bool) -> (i64, usize) {
        let offset = match &self.window {
            Some(window) => window.next,
            None if is_backward => self.unread.start.max(self.unread.end - self.span),
            None => self.unread.start,
        };
        let offsets = if is_backward { self.unread.end - offset } else { self.span };
        let bytes = (offsets as f64 * self.bytes_per_offset * 1.25) as usize;
        (offset, bytes.saturating_add(READ_BYTES_MIN).min(READ_BYTES_MAX))
    }

    /// Processes the fetch response for [`Self::next_read`], which may take a long time. `is_unlimited` says that the leader would
    /// have sent a batch of any size.
    pub(super) fn advance(
        &mut self,
        answer: &PartitionData,
        is_unlimited: bool,
        rules: ScanRules<'_>,
        lacking: &mut BTreeSet<SchemaName>,
    ) -> Result<(), ScanError> {
        let read = self.apply_filters(answer, rules, lacking)?;
        if read.bytes > 0 {
            self.take(read, rules);
        } else if is_unlimited {
            // The leader would have sent any batch and has sent none, so compaction has removed all records up to the end.
            self.take(ScanWindow { next: self.unread.end, bytes: 1, ..read }, rules);
        } else {
            // The next batch may be larger than the fetch's byte limit, so ask for more bytes next time.
            self.bytes_per_offset = self.bytes_per_offset.max(READ_BYTES_MIN as f64) * 8.0;
        }
        Ok(())
    }

    fn apply_filters(
        &self,
        answer: &PartitionData,
        rules: ScanRules<'_>,
        lacking: &mut BTreeSet<SchemaName>,
    ) -> Result<ScanWindow, ScanError> {
        let (asked, _) = self.next_read(rules.is_backward);
        let mut read = ScanWindow { begin: asked, next: asked, ..ScanWindow::default() };
        let mut aborted =
            AbortFilter::new(answer.aborted_transactions.as_deref().unwrap_or_default());
        for batch in batches(answer.records.as_ref().unwrap_or(&Bytes::new())) {
            let (header, bytes) = match batch {
                // A broker cuts a fetch response at its byte limit, so the last batch may be incomplete.
                Err(BatchError::Truncated { .. }) => break,
                batch => batch?,
            };
            if header.next_offset() <= read.next {
                continue;
            }
            if rules.is_backward && self.window.is_none() && read.bytes == 0 {
                // The first batch may begin before the requested offset. It has been fetched anyway, so extend the window to its
                // start.
                read.begin = header.base_offset.clamp(self.unread.start, asked);
            }
            (read.next, read.bytes) = (header.next_offset(), read.bytes + bytes.len());
            let is_pending =
                header.is_transactional() && header.base_offset >= answer.last_stable_offset;
            let mark = match aborted.is_aborted(&header, &bytes) {
                Ok(true) => Some(TransactionMark::Aborted),
                _ => is_pending.then_some(TransactionMark::Pending),
            };
            let is_shown = mark != Some(TransactionMark::Aborted) || rules.shows_aborted;
            if is_shown && !header.is_control() && header.base_offset < self.unread.end {
                read.filter_batch(
                    (answer.partition_index, self.unread.end),
                    (&header, &bytes, mark),
                    rules,
                    lacking,
                )?;
            }
            if read.next >= self.unread.end || !rules.is_backward && read.found.len() >= KEPT_MAX {
                break;
            }
        }
        Ok(read)
    }

    fn take(&mut self, mut read: ScanWindow, rules: ScanRules<'_>) {
        if let Some(mut earlier) = self.window.take() {
            read.found.iter_mut().for_each(|one| one.misses = one.misses + earlier.misses);
            earlier.misses = earlier.misses + read.misses;
            earlier.found.append(&mut read.found);
            earlier.found.drain(..earlier.found.len().saturating_sub(KEPT_MAX));
            let first_ms = earlier.first_ms.or(read.first_ms);
            let bytes = earlier.bytes + read.bytes;
            read = ScanWindow { next: read.next, first_ms, bytes, ..earlier };
        }
        self.bytes_per_offset = read.bytes as f64 / (read.next - read.begin) as f64;
        if rules.is_backward && read.next < self.unread.end {
            self.window = Some(read);
            return;
        }
        // A full window may have left out records, so the scan continues next to the last one that it has kept.
        let is_full = read.found.len() >= KEPT_MAX;
        for one in &mut read.found {
            one.misses =
                self.misses + if rules.is_backward { read.misses - one.misses } else { one.misses };
        }
        let last = if rules.is_backward { read.found.front() } else { read.found.back() };
        let last = last.filter(|_| is_full);
        self.misses = last.map_or(self.misses + read.misses, |one| one.misses);
        if rules.is_backward {
            self.unread.end = last.map_or(read.begin, |one| one.offset);
            self.reached_ms = last.map(|one| one.timestamp).or(read.first_ms).or(self.reached_ms);
        } else {
            self.unread.start = last.map_or(read.next, |one| one.offset + 1).min(self.unread.end);
            self.reached_ms = last.map(|one| one.timestamp).or(read.last_ms).or(self.reached_ms);
        }
        // The next window is larger, and much larger during a search or if this one had no records. Its size in bytes stays
        // limited.
        let growth = if rules.search.is_none() && !read.found.is_empty() { 2 } else { 16 };
        let grown =
            if is_full { self.span } else { self.span.saturating_mul(growth).saturating_add(8) };
        self.span = grown.min((WINDOW_BYTES / self.bytes_per_offset) as i64).max(1);
        if rules.is_backward {
            self.ready.extend(read.found.into_iter().rev())
        } else {
            self.ready.extend(read.found)
        }
    }

    /// Retention has removed the records before `start`.
    pub(super) fn begin_at(&mut self, start: i64) {
        (self.unread.start, self.window) = (start.clamp(self.unread.start, self.unread.end), None);
    }
}

impl ScanWindow {
    fn filter_batch(
        &mut self,
        (partition, end): (i32, i64),
        (header, batch, mark): (&BatchHeader, &Bytes, Option<TransactionMark>),
        rules: ScanRules<'_>,
        lacking: &mut BTreeSet<SchemaName>,
    ) -> Result<(), ScanError> {
        header.verify_crc(batch)?;
        let body = match (header.compression()?, batch.slice(BATCH_HEADER_SIZE..)) {
            (codec, body) if codec == Compression::None || body.is_empty() => body,
            (codec, body) => unpack(codec, &body, rules.memory)?,
        };
        let may_be_in = rules.search.is_none_or(|search| search.may_be_in(&body));
        let mut hits = VecDeque::<(RecordRef<'_>, FilterFailures)>::new();
        for record in RecordRefs::new(header, &body) {
            let record = record?;
            if record.offset >= end
                || !rules.is_backward && self.found.len() + hits.len() >= KEPT_MAX
            {
                break;
            }
            if record.offset < self.begin {
                continue;
            }
            (self.first_ms, self.last_ms) =
                (self.first_ms.or(Some(record.timestamp)), Some(record.timestamp));
            let judge = |search: &RecordSearch| {
                search.judge((partition, &record), may_be_in, rules.schemas, lacking)
            };
            let verdict =
                rules.search.map_or(Ok(FilterVerdict::Match), judge).map_err(ScanError::Limit)?;
            self.misses.count(&verdict);
            if verdict == FilterVerdict::Match {
                if hits.len() == KEPT_MAX {
                    hits.pop_front();
                }
                hits.push_back((record, self.misses));
            }
        }
        let is_append_time = header.timestamp_type() == TimestampType::LogAppendTime;
        for (hit, misses) in &hits {
            let overhead = hit.headers_count * size_of::<(Vec<u8>, Vec<u8>)>();
            let is_small = overhead + stored::size_of_parts(hit.key, hit.value, hit.headers())
                <= rules.record_bytes_max;
            let copy = || StoredRecord::of(partition, hit, (is_append_time, mark), rules.memory);
            let whole = is_small.then(copy).transpose().map_err(ScanError::Limit)?;
            self.found.push_back(FoundRecord {
                offset: hit.offset,
                timestamp: hit.timestamp,
                whole,
                misses: *misses,
            });
        }
        self.found.drain(..self.found.len().saturating_sub(KEPT_MAX));
        Ok(())
    }
}

/// A batch does not state its decompressed size, so each attempt reserves twice the memory of the last.
fn unpack(codec: Compression, packed: &[u8], memory: &Arc<HttpMemory>) -> Result<Bytes, ScanError> {
    let mut limit = USUAL_BYTES_MAX;
    loop {
        let room = memory.hold_if_large(limit).map_err(ScanError::Limit)?;
        match decompress(codec, packed, limit) {
            Err(BatchError::TooLarge { .. }) if limit < UNPACKED_BYTES_MAX => limit *= 2,
            body => {
                let body = body?;
                drop(room);
                return Ok(memory.hold_if_large(body.len()).map_err(ScanError::Limit)?.with(body));
            }
        }
    }
}

#[cfg(test)]
mod tests;
