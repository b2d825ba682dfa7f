//! Decides which partitions get a *direct append*, which writes their records straight to a segment instead of the write-ahead log
//! (WAL). The decision is made for each *step*, one iteration of the WAL writer. A partition is *large* in a step if it has enough
//! bytes to be worth a sync of its own segment.
//!
//! Even with a steady producer, the steps differ in size: the first request after a response often has a step of its own. The
//! records of such a small step would be written twice. So a partition that has just been large has a lower threshold for a while.
//! While the disk's bandwidth is scarce, the normal threshold is lower too.

use smallvec::SmallVec;

use super::bandwidth::BandwidthWatch;
use super::run::{LargePartitions, RunPartition, StagedRun};

/// After a large step, a partition's threshold is divided by this. That lasts until the write-ahead log has grown by this many
/// times the normal threshold.
const STREAM_FACTOR: usize = 4;
/// While bandwidth is scarce, it lasts for this many times the normal threshold, which is several steps of many partitions.
const SCARCE_STREAM_FACTOR: usize = 64;

/// Remembers the partitions that recently had enough bytes for a direct append.
#[derive(Debug)]
pub(super) struct LargeSteps {
    bytes_min: usize,
    /// The log numbers of those partitions, sorted, each with the WAL position up to which its threshold is lowered.
    streams: Vec<(u64, u64)>,
    pub(super) bandwidth: BandwidthWatch,
}

impl LargeSteps {
    pub(super) fn new(bytes_min: usize, scarcity_period_bytes: Option<u64>) -> LargeSteps {
        LargeSteps {
            bytes_min,
            streams: Vec::new(),
            bandwidth: BandwidthWatch::new(scarcity_period_bytes),
        }
    }

    /// Whether a partition with `bytes` in a step that ends at `lsn` gets a direct append.
    pub(super) fn judge(&mut self, number: u64, bytes: usize, lsn: u64) -> bool {
        if bytes < self.least() {
            return false;
        }
        self.streams.retain(|(_, until)| *until >= lsn);
        let found = self.streams.binary_search_by_key(&number, |(number, _)| *number);
        let (bytes_min, factor) = match self.bandwidth.is_scarce() {
            // Three of a Java producer's full batches are just below 48 KiB.
            true => (self.bytes_min / 3, SCARCE_STREAM_FACTOR),
            false => (self.bytes_min, STREAM_FACTOR),
        };
        if bytes < bytes_min {
            return found.is_ok();
        }
        let until = lsn + (factor * self.bytes_min) as u64;
        match found {
            Ok(at) => self.streams[at].1 = until,
            Err(at) => self.streams.insert(at, (number, until)),
        }
        true
    }

    /// Whether any partition has a lowered threshold in a step that begins at `lsn`.
    pub(super) fn has_streams(&self, lsn: u64) -> bool {
        self.streams.iter().any(|(_, until)| *until >= lsn)
    }

    /// The lowered threshold. No partition with fewer bytes gets a direct append.
    pub(super) fn least(&self) -> usize {
        least_bytes(self.bytes_min) / if self.bandwidth.is_scarce() { 2 } else { 1 }
    }

    /// The size of a step from `lsn` on in which the large partitions stay large. 0 unless bandwidth is scarce.
    pub(super) fn worthwhile_step_bytes(&self, lsn: u64) -> u64 {
        if !self.bandwidth.is_scarce() {
            return 0;
        }
        let streams = self.streams.iter().filter(|(_, until)| *until >= lsn).count();
        // On ext4, each sync of a segment writes about 14 KB besides its records.
        (streams * (self.bytes_min / 4 * 3)) as u64
    }
}

/// The lowered threshold for a direct append, given the normal threshold `bytes_min`.
pub(super) fn least_bytes(bytes_min: usize) -> usize {
    bytes_min / STREAM_FACTOR
}

/// The partitions in these runs for which `is_large` returns true, sorted by log number. `is_large` gets the log number and the
/// partition's bytes in all runs.
pub(super) fn large<'a>(
    runs: impl Iterator<Item = &'a StagedRun>,
    mut is_large: impl FnMut(u64, usize) -> bool,
) -> LargePartitions {
    let mut joined: SmallVec<&RunPartition, 8> = runs.flat_map(|run| &run.partitions).collect();
    joined.sort_unstable_by_key(|joined| joined.number);
    let mut found = LargePartitions::new();
    for same in joined.chunk_by(|one, other| one.number == other.number) {
        if is_large(same[0].number, same.iter().map(|joined| joined.bytes).sum()) {
            found.push((same[0].number, same[0].partition.clone()));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::LargeSteps;

    #[test]
    fn a_stream_keeps_its_smaller_steps_for_a_while() {
        let mut steps = LargeSteps::new(128, None);
        let mut lsn = 0;
        // Each row: (partition, bytes), then whether it gets a direct append.
        let table = [
            ((1, 64), false),
            ((1, 128), true),
            ((1, 64), true),
            ((2, 64), false),
            ((1, 31), false),
            ((2, 300), true),
            ((1, 32), true),
            ((1, 64), false),
            ((2, 64), true),
        ];
        for ((number, bytes), is_large) in table {
            lsn += bytes as u64;
            assert_eq!(steps.judge(number, bytes, lsn), is_large, "up to position {lsn}");
        }
    }
}
