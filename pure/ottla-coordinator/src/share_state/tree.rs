//! The merged ranges of one share partition. The cost of a write depends on its own ranges, not on how many are stored.

use std::collections::BTreeMap;

use super::progress::{StateRange, flatten};

/// First offset, state and count, by last offset. The ranges are disjoint, and equal neighbours are joined.
#[derive(Debug, Clone, Default)]
pub(super) struct RangeTree(BTreeMap<i64, (i64, i8, i16)>);

impl RangeTree {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn to_vec(&self) -> Vec<StateRange> {
        self.ending_from(i64::MIN).collect()
    }

    /// The first offset from `start` on that is not finished.
    pub(super) fn first_unfinished(&self, start: i64) -> i64 {
        let mut offset = start;
        for range in self.ending_from(start) {
            if range.first_offset > offset || !range.is_finished() {
                break;
            }
            offset = range.last_offset.saturating_add(1);
        }
        offset
    }

    /// Forgets the offsets below `start`, and adds ranges that may overlap and have any order.
    pub(super) fn merge(&mut self, start: i64, ranges: &[StateRange]) {
        while let Some(mut first) = self.0.first_entry() {
            if *first.key() >= start {
                first.get_mut().0 = first.get().0.max(start);
                break;
            }
            first.remove();
        }
        for range in ranges {
            let range = StateRange { first_offset: range.first_offset.max(start), ..*range };
            if range.first_offset <= range.last_offset {
                self.add(range);
            }
        }
    }

    fn add(&mut self, range: StateRange) {
        let StateRange { first_offset, last_offset, state, count } = range;
        // Fast path: the parts of a large snapshot repeat ranges that are already stored.
        if self.0.get(&last_offset) == Some(&(first_offset, state, count)) {
            return;
        }
        let near = self.ending_from(first_offset.saturating_sub(1));
        let touched: Vec<_> =
            near.take_while(|one| one.first_offset <= last_offset.saturating_add(1)).collect();
        let stays_apart = |one: &StateRange| {
            (one.last_offset < first_offset || last_offset < one.first_offset)
                && (one.state, one.count) != (state, count)
        };
        if touched.iter().all(stays_apart) {
            return self.insert(range);
        }
        for one in &touched {
            self.0.remove(&one.last_offset);
        }
        for one in flatten(touched.iter().chain([&range]), i64::MIN) {
            self.insert(one);
        }
    }

    fn insert(&mut self, StateRange { first_offset, last_offset, state, count }: StateRange) {
        self.0.insert(last_offset, (first_offset, state, count));
    }

    fn ending_from(&self, offset: i64) -> impl Iterator<Item = StateRange> {
        self.0.range(offset..).map(|(&last_offset, &(first_offset, state, count))| StateRange {
            first_offset,
            last_offset,
            state,
            count,
        })
    }
}
