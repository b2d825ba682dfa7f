//! The requests and responses of all clients, and the final state of the cluster. Contains no checks.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// Index of a partition. There is only one topic.
pub type PartitionIndex = i32;

/// Identifies a record. Every record of a run is different.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Written {
    /// Number of the producer.
    pub producer: u32,
    /// Number of the record, counted from 0 for each producer.
    pub number: u64,
}

impl std::fmt::Display for Written {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.producer, self.number)
    }
}

impl Written {
    /// Parses the output of `Display`. Padding may follow after a space.
    pub fn parse(value: &[u8]) -> Option<Written> {
        let text = std::str::from_utf8(value).ok()?;
        let (producer, number) = text.split(' ').next()?.split_once(':')?;
        Some(Written { producer: producer.parse().ok()?, number: number.parse().ok()? })
    }
}

/// A batch that the broker acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledged {
    /// Offset of the first record, if the response has it.
    pub base_offset: Option<i64>,
    /// The records, in order.
    pub records: Vec<Written>,
}

/// Events of one partition.
#[derive(Debug, Clone, Default)]
pub struct PartitionHistory {
    /// Acknowledged batches, in the order of the responses.
    pub acknowledged: Vec<Acknowledged>,
    /// Records that consumers read during the run, by offset.
    pub observed: BTreeMap<i64, Written>,
    /// Offsets at which consumers read two different records.
    pub changed: Vec<String>,
    /// The highest offset whose commit was acknowledged.
    pub committed: Option<i64>,
    /// The highest offset that a member tried to commit.
    pub commit_tried: Option<i64>,
}

/// Events of all clients.
#[derive(Debug, Clone, Default)]
pub struct ClientHistory {
    /// Events by partition.
    pub partitions: BTreeMap<PartitionIndex, PartitionHistory>,
    /// Responses that a correct broker never sends.
    pub unexpected: Vec<String>,
    /// Power cuts so far.
    pub cuts: u32,
    /// Killed processes so far.
    pub kills: u32,
}

/// Content of one partition at the end of the run.
#[derive(Debug, Clone, Default)]
pub struct PartitionEnd {
    /// All records, in the order in which they were read.
    pub records: Vec<(i64, Written)>,
    /// The log start offset.
    pub log_start: i64,
    /// The first offset that consumers cannot read.
    pub high_watermark: i64,
    /// The group's committed offset.
    pub committed: Option<i64>,
}

/// State of all partitions at the end of the run.
#[derive(Debug, Clone, Default)]
pub struct FinalState {
    /// State by partition.
    pub partitions: BTreeMap<PartitionIndex, PartitionEnd>,
}

/// The history that clients share during a run. The lock is held only briefly.
pub type SharedHistory = Arc<Mutex<ClientHistory>>;

impl ClientHistory {
    /// The history of a partition. Creates an empty one if necessary.
    pub fn partition(&mut self, index: PartitionIndex) -> &mut PartitionHistory {
        self.partitions.entry(index).or_default()
    }

    /// Number of acknowledged records.
    pub fn acknowledged_count(&self) -> usize {
        let batches = self.partitions.values().flat_map(|partition| &partition.acknowledged);
        batches.map(|batch| batch.records.len()).sum()
    }

    /// Number of records that consumers read.
    pub fn observed_count(&self) -> usize {
        self.partitions.values().map(|partition| partition.observed.len()).sum()
    }
}

impl PartitionHistory {
    /// Adds a record that a consumer read.
    pub fn observe(&mut self, offset: i64, record: Written) {
        match self.observed.insert(offset, record) {
            Some(before) if before != record => {
                self.changed.push(format!("offset {offset} was {before}, then {record}"));
            }
            _ => {}
        }
    }
}
