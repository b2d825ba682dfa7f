//! The state of every offset from the start to the end of a share partition, kept as disjoint offset ranges (spans). The ranges are
//! independent of the batches in the log. An offset is finished once its record is accepted or archived.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The ranges cover `start..end` without a gap, and adjacent ranges with equal state are merged. The indexes and sums are updated
/// with each change.
#[derive(Debug)]
pub(crate) struct SpanMap {
    start: i64,
    end: i64,
    /// All ranges, by their first offset.
    spans: BTreeMap<i64, StoredSpan>,
    /// First offsets of the available ranges.
    available: BTreeSet<i64>,
    /// One set for each kind of timer, with the deadline and the first offset of each range that waits for such a timer.
    timers: [BTreeSet<(i64, i64)>; 3],
    sums: SpanSums,
}

/// The owner of acquisition locks: a share session, or a lease, which is a request that locks records without a share session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LockHolder(pub u32);

impl LockHolder {
    /// This bit is set for the locks of a lease, and never for those of a session.
    pub const LEASED: u32 = 1 << 31;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SpanState {
    Available,
    Held {
        holder: LockHolder,
        until_ms: i64,
    },
    /// The next state is being written to the share coordinator.
    Persisting,
    /// The delivery has failed, and the record waits for its back-off to end.
    BackingOff {
        until_ms: i64,
    },
    /// The record is delayed until this wall-clock time.
    Delayed {
        due_ms: i64,
    },
    /// The record waits until an older record with the same key is finished.
    Blocked,
    /// The group has given up on the record, which waits until it has been written to the dead-letter topic.
    Archiving,
    Finished,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SpanTimer {
    Lock,
    Backoff,
    Delay,
}

/// Offsets with the same state and the same number of deliveries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OffsetSpan {
    pub(crate) offsets: Range<i64>,
    pub(crate) count: i16,
    pub(crate) state: SpanState,
}

/// The number of offsets in each state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct SpanSums {
    pub(crate) held: i64,
    pub(crate) persisting: i64,
    pub(crate) backing_off: i64,
    pub(crate) delayed: i64,
    pub(crate) blocked: i64,
    pub(crate) archiving: i64,
    pub(crate) finished: i64,
    pub(crate) retried: i64,
    /// An upper bound for the number of ranges that the share coordinator has to store. Each acquired offset counts as one, because
    /// it may be acknowledged on its own.
    pub(crate) stored_ranges: i64,
}

#[derive(Debug, Clone, Copy)]
struct StoredSpan {
    end: i64,
    count: i16,
    state: SpanState,
}

impl SpanMap {
    pub(crate) fn new(start: i64) -> SpanMap {
        SpanMap {
            start,
            end: start,
            spans: BTreeMap::new(),
            available: BTreeSet::new(),
            timers: Default::default(),
            sums: SpanSums::default(),
        }
    }

    pub(crate) fn start(&self) -> i64 {
        self.start
    }

    /// The end of the tracked offsets. All offsets from here on are available, and were never delivered.
    pub(crate) fn end(&self) -> i64 {
        self.end
    }

    pub(crate) fn len(&self) -> usize {
        self.spans.len()
    }

    pub(crate) fn sums(&self) -> &SpanSums {
        &self.sums
    }

    /// The whole range that contains `offset`.
    pub(crate) fn at(&self, offset: i64) -> Option<OffsetSpan> {
        let (first, span) = self.spans.range(..=offset).next_back()?;
        (offset < span.end).then(|| span.beginning_at(*first))
    }

    /// The parts of ranges that lie within `offsets`, in order.
    pub(crate) fn within(&self, offsets: Range<i64>) -> Vec<OffsetSpan> {
        let Range { start, end } = offsets;
        if start >= end {
            return Vec::new();
        }
        let first = self.at(start).map_or(start, |span| span.offsets.start);
        let clipped = self.spans.range(first..end).map(|(first, span)| OffsetSpan {
            offsets: start.max(*first)..end.min(span.end),
            ..span.beginning_at(*first)
        });
        clipped.collect()
    }

    /// The available ranges, in order.
    pub(crate) fn available(&self) -> impl Iterator<Item = OffsetSpan> {
        self.available.iter().filter_map(|first| self.at(*first))
    }

    /// The ranges that wait for a timer, with their times, the earliest first.
    pub(crate) fn timed(&self, timer: SpanTimer) -> impl Iterator<Item = (i64, OffsetSpan)> {
        self.timers[timer as usize].iter().filter_map(|(at, first)| Some((*at, self.at(*first)?)))
    }

    pub(crate) fn next_time(&self, timer: SpanTimer) -> Option<i64> {
        self.timers[timer as usize].first().map(|(at, _)| *at)
    }

    /// Moves the end up to `end`.
    pub(crate) fn extend_to(&mut self, end: i64) {
        if end > self.end {
            let first = std::mem::replace(&mut self.end, end);
            self.join(first, StoredSpan { end, count: 0, state: SpanState::Available });
        }
    }

    /// Gives the offsets a state. Ignores those below the start.
    pub(crate) fn set(&mut self, offsets: Range<i64>, count: i16, state: SpanState) {
        let first = offsets.start.max(self.start);
        let end = offsets.end;
        if first >= end {
            return;
        }
        // The delivery count of finished offsets is dropped, so that adjacent ones merge into one range.
        let count = if state == SpanState::Finished { 0 } else { count };
        let span = StoredSpan { end, count, state };
        if !self.replace_whole(first, span) {
            self.extend_to(first);
            self.clear(first..end);
            self.end = self.end.max(end);
            self.join(first, span);
        }
        self.assert_sums();
    }

    /// Fast path: changes a range with a single search if its boundaries stay the same. A record with a delay of its own takes this
    /// path at each change of state.
    fn replace_whole(&mut self, first: i64, span: StoredSpan) -> bool {
        let mut near = self.spans.range_mut(..=span.end).rev().peekable();
        let next = near.next_if(|(at, _)| **at == span.end);
        let own = near.next().filter(|(at, own)| (**at, own.end) == (first, span.end));
        let Some((_, own)) = own else { return false };
        let mut neighbours = next.into_iter().chain(near.next());
        if neighbours.any(|(_, other)| (other.count, other.state) == (span.count, span.state)) {
            return false;
        }
        let old = std::mem::replace(own, span);
        self.unindex(first, old);
        self.index(first, span);
        true
    }

    /// Moves the start offset up to `start`, and drops the ranges below it. The start offset never decreases.
    pub(crate) fn cut_below(&mut self, start: i64) {
        if start > self.start {
            self.clear(self.start..start);
            (self.start, self.end) = (start, self.end.max(start));
            let first = self.spans.first_key_value().map_or(self.end, |(first, _)| *first);
            assert_eq!(first, start, "each offset from the start offset on has a state");
            self.assert_sums();
        }
    }

    fn assert_sums(&self) {
        let SpanSums {
            held, persisting, backing_off, delayed, blocked, archiving, finished, ..
        } = self.sums;
        let sums = [held, persisting, backing_off, delayed, blocked, archiving, finished];
        let is_possible =
            sums.iter().all(|sum| *sum >= 0) && self.start + sums.iter().sum::<i64>() <= self.end;
        assert!(
            is_possible,
            "each offset has one state: {:?} in {}..{}",
            self.sums, self.start, self.end
        );
    }

    fn clear(&mut self, offsets: Range<i64>) {
        while let Some((&first, &span)) = self.spans.range(..offsets.end).next_back()
            && span.end > offsets.start
        {
            self.remove(first, span);
            if span.end > offsets.end {
                self.insert(offsets.end, span);
            }
            if first < offsets.start {
                self.insert(first, StoredSpan { end: offsets.start, ..span });
            }
        }
    }

    /// Inserts a range where the map has none, and merges it with equal neighbours.
    fn join(&mut self, mut first: i64, mut span: StoredSpan) {
        let key = (span.count, span.state);
        let is_alike = |other: &StoredSpan| (other.count, other.state) == key;
        if let Some(next) = self.spans.get(&span.end).copied().filter(is_alike) {
            self.remove(span.end, next);
            span.end = next.end;
        }
        if let Some((&before, &previous)) = self.spans.range(..first).next_back()
            && is_alike(&previous)
        {
            self.remove(before, previous);
            first = before;
        }
        self.insert(first, span);
    }

    fn insert(&mut self, first: i64, span: StoredSpan) {
        self.spans.insert(first, span);
        self.index(first, span);
    }

    fn index(&mut self, first: i64, span: StoredSpan) {
        if let Some((timer, at)) = span.timer() {
            self.timers[timer as usize].insert((at, first));
        } else if span.state == SpanState::Available {
            self.available.insert(first);
        }
        self.sums.add(first, span, 1);
    }

    fn remove(&mut self, first: i64, span: StoredSpan) {
        self.spans.remove(&first);
        self.unindex(first, span);
    }

    fn unindex(&mut self, first: i64, span: StoredSpan) {
        if let Some((timer, at)) = span.timer() {
            self.timers[timer as usize].remove(&(at, first));
        } else if span.state == SpanState::Available {
            self.available.remove(&first);
        }
        self.sums.add(first, span, -1);
    }
}

impl StoredSpan {
    fn beginning_at(&self, first: i64) -> OffsetSpan {
        OffsetSpan { offsets: first..self.end, count: self.count, state: self.state }
    }

    fn timer(&self) -> Option<(SpanTimer, i64)> {
        match self.state {
            SpanState::Held { until_ms, .. } => Some((SpanTimer::Lock, until_ms)),
            SpanState::BackingOff { until_ms } => Some((SpanTimer::Backoff, until_ms)),
            SpanState::Delayed { due_ms } => Some((SpanTimer::Delay, due_ms)),
            _ => None,
        }
    }
}

impl SpanSums {
    fn add(&mut self, first: i64, span: StoredSpan, sign: i64) {
        use SpanState::*;
        let offsets = sign * (span.end - first);
        match span.state {
            Available => {}
            Held { .. } => self.held += offsets,
            Persisting => self.persisting += offsets,
            BackingOff { .. } => self.backing_off += offsets,
            Delayed { .. } => self.delayed += offsets,
            Blocked => self.blocked += offsets,
            Archiving => self.archiving += offsets,
            Finished => self.finished += offsets,
        }
        let (failures, stored_ranges) = match span.state {
            Held { .. } | Persisting => (span.count - 1, offsets),
            Archiving | Finished => (0, sign),
            _ => (span.count, sign * i64::from(span.count > 0)),
        };
        self.retried += offsets * i64::from(failures > 0);
        self.stored_ranges += stored_ranges;
    }
}
