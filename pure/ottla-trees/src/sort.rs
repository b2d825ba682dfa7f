//! Sorts the positions of a slice instead of its items, so that all callers share one copy of the sort.
//!
//! The standard library's sort is compiled again for each closure. This one needs an allocation, and calls each comparison through a
//! pointer. So code that sorts for each record or in an inner loop keeps the standard one.

use std::cmp::Ordering;

/// The results equal those of `sort_by` and `sort_by_key`: equal items keep their order.
pub trait IndirectSort<T> {
    fn indirect_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    fn indirect_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.indirect_sort_by(|one, other| key(one).cmp(&key(other)));
    }
}

impl<T> IndirectSort<T> for [T] {
    fn indirect_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let sources =
            sorted_positions(self.len(), &mut |one, other| compare(&self[one], &self[other]));
        permute(sources, &mut |one, other| self.swap(one, other));
    }
}

/// For each position, the one from which it gets its item. Empty if the items are in order.
fn sorted_positions(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..len).all(|position| compare(position - 1, position).is_le()) {
        return Vec::new();
    }
    let mut positions = Vec::from_iter(0..len);
    positions.sort_by(|one, other| compare(*one, *other));
    positions
}

/// Follows each cycle of the permutation once. A position that has its item becomes its own source.
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut position = start;
        loop {
            let source = std::mem::replace(&mut sources[position], position);
            if source == start {
                break;
            }
            swap(position, source);
            position = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::IndirectSort;

    #[test]
    fn every_short_list_is_sorted_as_by_the_stable_sort() {
        for len in 0..=6 {
            // The digits of each number in this base are the keys of one list.
            for number in 0..u32::pow(len, len) {
                let mut items = Vec::from_iter((0..len).map(|at| (number / len.pow(at) % len, at)));
                let mut expected = items.clone();
                expected.sort_by_key(|(key, _)| *key);
                items.indirect_sort_by_key(|(key, _)| *key);
                assert_eq!(items, expected);
            }
        }
    }
}
