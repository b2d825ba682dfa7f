//! Acquires records for a share consumer, the lowest offsets first. The queue chooses the offsets, the caller reads them from the
//! log, and the queue locks only those that were read.
//!
//! Ottla's share groups can delay records and deliver each key in order. Such a group must first scan records, which means to read
//! their keys and headers. A record is finished once it is accepted or archived.

use std::ops::Range;

use ottla_plant::{Plant, planted};
use ottla_protocol::messages::share_fetch_response::AcquiredRecords;

use super::{SharedQueue, length};
use crate::notices::NoticeKind;
use crate::reading::LogReading;
use crate::spans::{LockHolder, OffsetSpan, SpanState};

/// When the share coordinator has no room for more offset ranges, a fetch looks for available records that directly follow finished
/// ones, because finishing those adds no range. The search gives up after it has skipped this many other ranges.
const PASSED_OVER_MAX: usize = 1000;

/// The part of a ShareFetch that concerns one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AcquireParams {
    pub max_records: i64,
    /// Records that are delivered for the first time are listed in ranges of about this many offsets.
    pub batch_size: i64,
    /// If true, the fetch acquires at most `max_records`, even if that ends in the middle of a batch (KIP-1206).
    pub is_exact: bool,
    /// The group may see only the offsets below this one.
    pub upper: i64,
}

/// The read that a fetch needs next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QueueStep {
    /// Read some of these offsets, call [`LogReading::examine`], and then [`SharedQueue::scan`].
    Scan(Range<i64>),
    /// Read these offsets, call [`LogReading::examine_wanted`] if the group has a time to live, and call [`SharedQueue::acquire`].
    Acquire { wanted: Vec<Range<i64>>, examines: bool },
}

/// The offsets that a fetch would get if all of them were read.
#[derive(Default)]
struct OffsetChoice {
    /// Offsets that the queue already tracks.
    known: Vec<OffsetSpan>,
    /// Offsets after the tracked ones, which were never delivered. They are not yet rounded up to the end of a batch.
    fresh: Range<i64>,
}

impl OffsetChoice {
    fn wanted(&self) -> Vec<Range<i64>> {
        let known = self.known.iter().map(|span| span.offsets.clone());
        known.chain([self.fresh.clone()]).filter(|offsets| !offsets.is_empty()).collect()
    }
}

impl SharedQueue {
    /// Whether a fetch has something to read below `upper`.
    pub fn has_work(&self, upper: i64) -> bool {
        let terms = AcquireParams { max_records: 1, batch_size: 1, is_exact: true, upper };
        self.next_step(&terms, false).is_some()
    }

    /// The read that a fetch needs next, or `None` if the fetch has to wait. If `fills` is set, more records are scanned until
    /// there are enough for a full response. Otherwise they are scanned only until one record can be delivered.
    pub fn next_step(&self, terms: &AcquireParams, fills: bool) -> Option<QueueStep> {
        let wanted = self.choose(terms).wanted();
        let (most, _) = self.allowance(terms);
        let enough = if fills { most } else { most.min(1) };
        if (wanted.iter().map(length).sum::<u64>() as i64) < enough
            && let Some(offsets) = self.unscanned(terms.upper)
        {
            return Some(QueueStep::Scan(offsets));
        }
        let examines = self.rules.time_to_live.is_on();
        (!wanted.is_empty()).then_some(QueueStep::Acquire { wanted, examines })
    }

    /// Locks records of `reading` for a share consumer. The result may be empty if the records were aborted or have expired.
    pub fn acquire(
        &mut self,
        holder: LockHolder,
        terms: &AcquireParams,
        reading: &LogReading,
    ) -> Vec<AcquiredRecords> {
        for empty in &reading.empty_ranges {
            self.skip(empty.clone());
        }
        if !reading.facts.is_empty() {
            self.give_up_expired(reading, self.allowance(terms).1);
        }
        let choice = self.choose(terms);
        let mut acquired: Vec<AcquiredRecords> = Vec::new();
        let covered = reading.covered();
        for span in choice.known {
            let count = span.count.saturating_add(1);
            let first = covered.partition_point(|read| read.end <= span.offsets.start);
            for read in covered[first..].iter().take_while(|read| read.start < span.offsets.end) {
                let offsets = span.offsets.start.max(read.start)..span.offsets.end.min(read.end);
                let begins_batch = self.in_flight_batches.contains_key(&offsets.start);
                let follows = |last: &&mut AcquiredRecords| {
                    (last.last_offset + 1, last.delivery_count) == (offsets.start, count)
                        && !begins_batch
                };
                match acquired.last_mut().filter(follows) {
                    Some(last) => last.last_offset = offsets.end - 1,
                    None => acquired.push(listed(&offsets, count)),
                }
            }
        }
        if let Some(read) = covered.iter().find(|read| read.contains(&choice.fresh.start)) {
            let fresh = choice.fresh.start..choice.fresh.end.min(read.end);
            acquired.extend(self.cut_fresh(fresh, terms, reading).iter().map(|one| listed(one, 1)));
        }
        for range in &acquired {
            let offsets = range.first_offset..range.last_offset + 1;
            self.totals.delivered += length(&offsets);
            if range.delivery_count == 1 {
                for offset in reading.unreadable_expiries(&offsets) {
                    self.totals.unreadable += 1;
                    self.notices.post(NoticeKind::Unreadable, offset, 1);
                }
            }
            self.lock(offsets, range.delivery_count, holder);
        }
        acquired
    }

    pub(super) fn lock(&mut self, offsets: Range<i64>, count: i16, holder: LockHolder) {
        let lock_ms = match () {
            () if planted(Plant::ShareLockEndsEarly) => self.rules.lock_ms / 8,
            () if planted(Plant::ShareLockNeverEnds) => i64::from(i32::MAX),
            () => self.rules.lock_ms,
        };
        let until_ms = self.now.monotonic_ms + lock_ms;
        self.spans.set(offsets, count, SpanState::Held { holder, until_ms });
    }

    /// The maximum number of records that this fetch may acquire, and the offset below which they must lie.
    fn allowance(&self, terms: &AcquireParams) -> (i64, i64) {
        let sums = self.spans.sums();
        let locks_max = self.rules.locks_max;
        let start = self.spans.start();
        let end = self.spans.end();
        let mut upper = terms.upper.min(self.servable_end());
        if self.rules.scans() {
            upper = upper.min(self.scanned);
        }
        let used = match self.rules.reorders() {
            true => sums.held + sums.persisting + sums.archiving,
            false => end - start,
        };
        match locks_max - used {
            room @ 1.. => (terms.max_records.min(room), upper),
            _ if self.rules.reorders() => (0, upper),
            // The window of in-flight records is full, so no new offsets are acquired. Records within it can still be redelivered.
            _ => (terms.max_records, upper.min(end)),
        }
    }

    /// The available ranges below `upper` whose state the share coordinator has room to store.
    fn servable(&self, upper: i64) -> impl Iterator<Item = OffsetSpan> {
        let storable_end = self.storable_end();
        let mut passed_over = 0;
        let below = self.spans.available().take_while(move |span| span.offsets.start < upper);
        let judged = below.map_while(move |mut span| {
            span.offsets.end = span.offsets.end.min(upper);
            let joins = |before: OffsetSpan| before.state == SpanState::Finished;
            if span.offsets.end > storable_end
                && span.count == 0
                && !self.spans.at(span.offsets.start - 1).is_some_and(joins)
            {
                span.offsets.end = storable_end;
                passed_over += 1;
            }
            (passed_over <= PASSED_OVER_MAX).then_some(span)
        });
        judged.filter(|span| !span.offsets.is_empty())
    }

    fn choose(&self, terms: &AcquireParams) -> OffsetChoice {
        let (mut left, upper) = self.allowance(terms);
        let mut choice = OffsetChoice::default();
        // Without `is_exact`, an in-flight batch is acquired up to its end, even beyond `max_records`.
        let mut open_until = i64::MIN;
        for mut span in self.servable(upper) {
            while !span.offsets.is_empty() {
                let first = span.offsets.start;
                if left <= 0 && first >= open_until {
                    return choice;
                }
                let in_flight = self.in_flight_batch_of(first);
                let piece = self.piece_size(span.count, in_flight.as_ref(), terms);
                if piece.is_some() && !choice.known.is_empty() {
                    return choice;
                }
                let mut end = span
                    .offsets
                    .end
                    .min(in_flight.as_ref().map_or(i64::MAX, |in_flight| in_flight.end));
                match in_flight {
                    Some(in_flight) if !terms.is_exact => open_until = in_flight.end,
                    _ => end = end.min(first.saturating_add(left)),
                }
                end = end.min(first.saturating_add(piece.unwrap_or(i64::MAX)));
                choice.known.push(OffsetSpan { offsets: first..end, ..span });
                if piece.is_some() {
                    return choice;
                }
                (span.offsets.start, left) = (end, left - (end - first));
            }
        }
        let first = self.spans.end();
        let upper = upper.min(self.storable_end());
        let left = if self.memory_limit().is_some() { 0 } else { left };
        choice.fresh = first..upper.min(first.saturating_add(left)).max(first);
        choice
    }

    fn in_flight_batch_of(&self, offset: i64) -> Option<Range<i64>> {
        let (first, end) = self.in_flight_batches.range(..=offset).next_back()?;
        (offset < *end).then_some(*first..*end)
    }

    /// Limits how many records are redelivered together. Records that have failed repeatedly are delivered in ever smaller groups,
    /// and finally alone, so that one bad record does not push its neighbours to the delivery limit. `None` means no limit.
    fn piece_size(
        &self,
        count: i16,
        in_flight: Option<&Range<i64>>,
        terms: &AcquireParams,
    ) -> Option<i64> {
        let limit = self.rules.delivery_limit;
        let halvings = u32::try_from(count - (limit - limit / 2).max(2)).ok()? + 1;
        let whole =
            in_flight.map_or(terms.max_records, |in_flight| in_flight.end - in_flight.start);
        Some(if count + 1 >= limit { 1 } else { whole.checked_shr(halvings).unwrap_or(0).max(1) })
    }

    /// Extends a range of offsets that were never delivered to the end of its last batch, and splits it at batch boundaries, as
    /// Kafka does.
    fn cut_fresh(
        &mut self,
        fresh: Range<i64>,
        terms: &AcquireParams,
        reading: &LogReading,
    ) -> Vec<Range<i64>> {
        if fresh.is_empty() || self.rules.reorders() {
            return [fresh].into_iter().filter(|fresh| !fresh.is_empty()).collect();
        }
        let mut in_flight_batches = Vec::new();
        let mut in_flight = fresh.clone();
        for batch in reading.batches.iter().map(|batch| batch.offsets()) {
            if batch.start >= fresh.end {
                break;
            }
            if !terms.is_exact && batch.start - in_flight.start >= terms.batch_size.max(1) {
                in_flight_batches.push(in_flight.start..batch.start);
                in_flight.start = batch.start;
            }
            in_flight.end = batch.end;
        }
        self.spans.extend_to(in_flight.end);
        in_flight_batches.push(in_flight);
        self.in_flight_batches
            .extend(in_flight_batches.iter().map(|in_flight| (in_flight.start, in_flight.end)));
        if terms.is_exact { vec![fresh] } else { in_flight_batches }
    }
}

fn listed(offsets: &Range<i64>, delivery_count: i16) -> AcquiredRecords {
    let first_offset = offsets.start;
    let last_offset = offsets.end - 1;
    AcquiredRecords { first_offset, last_offset, delivery_count, ..Default::default() }
}
