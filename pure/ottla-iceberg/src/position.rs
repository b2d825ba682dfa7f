//! How far a table has copied its topic. It is a property of the table, so rows and offsets are committed together.

use std::ops::Range;

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicPosition {
    pub topic_id: String,
    /// By the number of the partition.
    pub partitions: Vec<PartitionPosition>,
    /// All records that were committed before this time are read. At first it is the time at which the copy began.
    pub caught_up_ms: i64,
    /// The number of offsets that the topic had removed before they were read.
    pub lost_offsets: i64,
    /// The latest ranges with such offsets.
    pub losses: Vec<LostRange>,
    /// The number of offsets that compaction had removed after so long a pause that they may have been tombstones.
    #[serde(default)]
    pub possibly_lost_offsets: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionPosition {
    /// The next offset to read.
    pub offset: i64,
    /// The leader epoch of the last batch, or -1.
    pub epoch: i32,
    /// The offset and the fingerprint of the last record that was read (ADR 63). It may be a marker, or aborted.
    pub last_record: Option<(i64, u32)>,
    /// The end offset at the time at which the copy began. Gaps below it may be older than the table.
    pub first_end: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostRange {
    pub partition: i32,
    pub offsets: Range<i64>,
}

impl PartitionPosition {
    pub fn at_start_of(log: Range<i64>) -> PartitionPosition {
        PartitionPosition { offset: log.start, epoch: -1, last_record: None, first_end: log.end }
    }
}

impl TopicPosition {
    pub fn add_loss(&mut self, partition: i32, offsets: Range<i64>) {
        self.lost_offsets += offsets.end - offsets.start;
        match self.losses.last_mut() {
            Some(last) if last.partition == partition && last.offsets.end == offsets.start => {
                last.offsets.end = offsets.end
            }
            _ => self.losses.push(LostRange { partition, offsets }),
        }
        if self.losses.len() > LOSSES_MAX {
            self.losses.remove(0);
        }
    }

    pub fn offset_sum(&self) -> i64 {
        self.partitions.iter().map(|partition| partition.offset).sum()
    }
}

const LOSSES_MAX: usize = 100;
