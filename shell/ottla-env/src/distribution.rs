//! A histogram that any thread adds to without a lock.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The number of buckets: four for each power of two up to 2^32. The last bucket also takes all larger values.
const BUCKETS: usize = 124;

/// A histogram of values. The upper bound of a bucket is at most 25 % above any value in it.
#[derive(Debug)]
pub struct Distribution {
    counts: [AtomicU64; BUCKETS],
    sum: AtomicU64,
}

impl Default for Distribution {
    fn default() -> Self {
        Self { counts: [const { AtomicU64::new(0) }; BUCKETS], sum: AtomicU64::new(0) }
    }
}

impl Distribution {
    #[inline]
    pub fn add(&self, value: u64) {
        self.counts[bucket_of(value)].fetch_add(1, Relaxed);
        self.sum.fetch_add(value, Relaxed);
    }

    pub fn read(&self) -> BucketCounts {
        let counts = self.counts.iter().map(|count| count.load(Relaxed)).collect();
        BucketCounts { counts, sum: self.sum.load(Relaxed) }
    }
}

/// A snapshot of the counts of a [`Distribution`].
#[derive(Debug, Clone, Default)]
pub struct BucketCounts {
    counts: Vec<u64>,
    pub sum: u64,
}

impl BucketCounts {
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The number of values up to and including `bound`. Exact for powers of two.
    pub fn count_to(&self, bound: u64) -> u64 {
        self.counts.iter().take(bucket_of(bound) + 1).sum()
    }

    /// The values that were added after `earlier` was read.
    pub fn since(mut self, earlier: &BucketCounts) -> BucketCounts {
        for (count, before) in self.counts.iter_mut().zip(&earlier.counts) {
            *count = count.saturating_sub(*before);
        }
        self.sum = self.sum.saturating_sub(earlier.sum);
        self
    }

    /// The upper bound of the bucket that contains the quantile `per_mille`, in thousandths. It is 0 if there are no values.
    pub fn quantile(&self, per_mille: u64) -> u64 {
        let rank = (self.count() * per_mille).div_ceil(1000).max(1);
        let mut seen = 0;
        let bucket = self.counts.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        bucket.map_or(0, bound_of)
    }
}

fn bucket_of(value: u64) -> usize {
    // Bounds are inclusive, as in Prometheus.
    let below = value.saturating_sub(1);
    let shift = (below | 4).ilog2() - 2;
    (4 * shift as usize + (below >> shift) as usize).min(BUCKETS - 1)
}

fn bound_of(bucket: usize) -> u64 {
    let shift = (bucket / 4).saturating_sub(1);
    ((bucket - 4 * shift) as u64 + 1) << shift
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bound_is_at_most_a_quarter_above_its_values() {
        for value in (1..5000).chain((12..32).flat_map(|power| [1 << power, (1 << power) + 1])) {
            let bound = bound_of(bucket_of(value));
            assert!((value..=value + value / 4).contains(&bound), "{value}: {bound}");
        }
        assert_eq!((bucket_of(0), bound_of(bucket_of(u64::MAX))), (0, 1 << 32));
    }

    #[test]
    fn quantiles_leave_out_earlier_values() {
        let distribution = Distribution::default();
        distribution.add(1 << 20);
        let earlier = distribution.read();
        (1..=1024).for_each(|value| distribution.add(value));
        let recent = distribution.read().since(&earlier);
        assert_eq!((recent.quantile(500), recent.quantile(1000)), (512, 1024));
        assert_eq!((recent.count_to(64), recent.count(), recent.sum), (64, 1024, 524_800));
    }
}
