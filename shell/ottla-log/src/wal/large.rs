//! Finds the partitions of a step whose records are worth a sync of their segment.
//!
//! The steps of one stream of records differ in size: the first request after an answer often has a step of its own. Such
//! a step would be written twice. So a partition that has just had a large step needs fewer bytes in the next ones.

use smallvec::SmallVec;

use super::run::{LargePartitions, RunPartition, StagedRun};

/// After a large step, a partition needs only this part of the bytes, until the log has grown by this many times the bytes.
const STREAM_FACTOR: usize = 4;

/// The partitions with large steps.
#[derive(Debug)]
pub(super) struct LargeSteps {
    bytes_min: usize,
    /// Numbers of partitions with a large step, in order, and the position of the log up to which they need fewer bytes.
    streams: Vec<(u64, u64)>,
}

impl LargeSteps {
    pub(super) fn new(bytes_min: usize) -> LargeSteps {
        LargeSteps { bytes_min, streams: Vec::new() }
    }

    /// Whether a partition with so many bytes in a step that ends at `lsn` is large.
    pub(super) fn judge(&mut self, number: u64, bytes: usize, lsn: u64) -> bool {
        if bytes < self.least() {
            return false;
        }
        self.streams.retain(|(_, until)| *until >= lsn);
        let found = self.streams.binary_search_by_key(&number, |(number, _)| *number);
        if bytes < self.bytes_min {
            return found.is_ok();
        }
        let until = lsn + (STREAM_FACTOR * self.bytes_min) as u64;
        match found {
            Ok(at) => self.streams[at].1 = until,
            Err(at) => self.streams.insert(at, (number, until)),
        }
        true
    }

    /// Whether some partition needs fewer bytes in a step that begins at `lsn`.
    pub(super) fn has_streams(&self, lsn: u64) -> bool {
        self.streams.iter().any(|(_, until)| *until >= lsn)
    }

    /// No partition with fewer bytes is large.
    pub(super) fn least(&self) -> usize {
        least_bytes(self.bytes_min)
    }
}

/// The fewest bytes with which a partition is large in a step, if `bytes_min` are always enough.
pub(super) fn least_bytes(bytes_min: usize) -> usize {
    bytes_min / STREAM_FACTOR
}

/// The partitions of these runs for which `is_large` holds, by number. It gets the number and the bytes in all runs.
pub(super) fn large<'a>(
    runs: impl Iterator<Item = &'a StagedRun>,
    mut is_large: impl FnMut(u64, usize) -> bool,
) -> LargePartitions {
    let mut joined: SmallVec<[&RunPartition; 8]> = runs.flat_map(|run| &run.partitions).collect();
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
        let (mut steps, mut lsn) = (LargeSteps::new(128), 0);
        // partition, bytes | large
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
