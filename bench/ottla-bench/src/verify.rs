//! Checks that the broker has kept all acknowledged records: counts them, and reads a sample of batches back.

use ottla_protocol::records::{BatchHeader, verify_crc};
use serde::Serialize;

use crate::fault::{BenchError, BenchResult};
use crate::topic;
use crate::wire::BenchConnection;

/// The maximum number of batches per connection that are kept as a sample.
const SAMPLES_MAX: usize = 32;

/// An acknowledged batch: its position, and the CRC that was sent.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) crc: u32,
}

/// Number of acknowledged records, and a sample of batches from the whole run.
#[derive(Debug, Default)]
pub(crate) struct AcknowledgedSample {
    pub(crate) records: u64,
    samples: Vec<Sample>,
    batches: u64,
    every: u64,
}

impl AcknowledgedSample {
    /// Counts a batch. Returns whether it belongs to the sample.
    pub(crate) fn wants_sample(&mut self) -> bool {
        self.batches += 1;
        self.batches.is_multiple_of(self.every.max(1))
    }

    pub(crate) fn sample(&mut self, sample: Sample) {
        self.samples.push(sample);
        if self.samples.len() >= SAMPLES_MAX {
            // Drop every second sample, and sample half as often from now on, so that the samples cover the whole run.
            let mut keep = false;
            self.samples.retain(|_| {
                keep = !keep;
                keep
            });
            self.every = self.every.max(1) * 2;
        }
    }

    pub(crate) fn add(&mut self, other: AcknowledgedSample) {
        self.records += other.records;
        self.samples.extend(other.samples);
    }
}

/// Result of the check. If records are missing, there is an error instead.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(crate) struct Verified {
    /// Acknowledged records, including warm-up and end. The partitions have grown by the same number.
    pub(crate) acknowledged: u64,
    /// Batches that were read back with the CRC that was sent.
    pub(crate) batches_read_back: u64,
}

/// Compares the growth of the partitions since `before` with the acknowledged records, and reads the sample.
pub(crate) fn verify(
    wire: &mut BenchConnection,
    name: &str,
    before: &[i64],
    acknowledged: &AcknowledgedSample,
) -> BenchResult<Verified> {
    let after = topic::offsets(wire, name, before.len() as i32, -1)?;
    let grown: i64 = after.iter().zip(before).map(|(after, before)| after - before).sum();
    if grown != acknowledged.records as i64 {
        return Err(BenchError::new(format!(
            "{} records were acknowledged, but the partitions grew by {grown}",
            acknowledged.records
        )));
    }
    for sample in &acknowledged.samples {
        read_sample(wire, name, *sample)?;
    }
    Ok(Verified {
        acknowledged: acknowledged.records,
        batches_read_back: acknowledged.samples.len() as u64,
    })
}

fn read_sample(wire: &mut BenchConnection, name: &str, sample: Sample) -> BenchResult<()> {
    let Sample { partition, offset, crc } = sample;
    let wrong = |what: &str| BenchError::new(format!("{name}-{partition} at {offset}: {what}"));
    let records = topic::read_back(wire, name, partition, offset)?;
    let header = BatchHeader::parse(&records).map_err(|error| wrong(&error.to_string()))?;
    if header.base_offset != offset {
        return Err(wrong(&format!("the batch there begins at {}", header.base_offset)));
    }
    if header.crc != crc {
        return Err(wrong("its CRC differs from the one that was sent"));
    }
    let batch =
        records.get(..header.size_in_bytes()).ok_or_else(|| wrong("the batch is incomplete"))?;
    verify_crc(batch).map_err(|error| wrong(&error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_spread_over_the_whole_run() {
        let mut acknowledged = AcknowledgedSample::default();
        for offset in 0..100_000 {
            if acknowledged.wants_sample() {
                acknowledged.sample(Sample { partition: 0, offset, crc: 0 });
            }
        }
        let offsets: Vec<i64> = acknowledged.samples.iter().map(|sample| sample.offset).collect();
        assert!(offsets.len() >= SAMPLES_MAX / 2 && offsets.len() < SAMPLES_MAX);
        assert!(offsets[0] < 10_000 && *offsets.last().expect("some") > 80_000, "{offsets:?}");
    }
}
