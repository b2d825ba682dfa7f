//! The files of all replicas have the same bytes for the same offsets. Each file consists of complete batches, with no
//! gap between them and nothing after the last.
//!
//! Sources: KIP-101, KIP-279, KAFKA-6361 (logs that diverge after fast failovers), KAFKA-18723 (a follower that
//! appended a corrupt batch), KAFKA-7866 (an offset twice). A fetch from the leader shows none of this: it reads one
//! replica, below the high watermark.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{NodeNumber, violation};
use crate::verdict::Violation;

/// A batch in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored {
    pub base_offset: i64,
    pub last_offset: i64,
    /// Hash of all its bytes.
    pub hash: u64,
}

/// Files of one replica, oldest batch first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Files {
    pub batches: Vec<Stored>,
    /// Number of bytes after the last complete batch of a file.
    pub trailing: usize,
}

impl Files {
    fn start(&self) -> i64 {
        self.batches.first().map_or(i64::MAX, |batch| batch.base_offset)
    }

    fn end(&self) -> i64 {
        self.batches.last().map_or(0, |batch| batch.last_offset + 1)
    }

    /// Describes a fault in the files of this replica.
    fn fault(&self) -> Option<String> {
        if self.trailing > 0 {
            return Some(format!("{} bytes belong to no batch", self.trailing));
        }
        let gap =
            self.batches.windows(2).find(|pair| pair[1].base_offset != pair[0].last_offset + 1);
        gap.map(|pair| {
            format!("offset {} is followed by {}", pair[0].last_offset, pair[1].base_offset)
        })
    }
}

/// Compares the files of replicas.
#[derive(Debug, Default)]
pub struct SameFiles;

impl SameFiles {
    /// Compares the replicas of one partition, in those offsets of `promised` that all of them have. Below the log start offset
    /// replicas may differ, because a replica may still have divergent records there that it never had to truncate. Replicas
    /// without batches are ignored.
    pub fn all(
        what: &str,
        by_node: &BTreeMap<NodeNumber, Files>,
        promised: Range<i64>,
    ) -> Option<Violation> {
        for (node, files) in by_node {
            if let Some(text) = files.fault() {
                return violation("same_files", format!("{what} on node {node}: {text}"));
            }
        }
        let filled = || by_node.iter().filter(|(_, files)| !files.batches.is_empty());
        let from = filled().map(|(_, files)| files.start()).max()?.max(promised.start);
        let to = filled().map(|(_, files)| files.end()).min()?.min(promised.end);
        // Batches that lie only partly in the common range are ignored.
        let within = |batch: &&Stored| batch.base_offset >= from && batch.last_offset < to;
        let mut ranges = filled().map(|(node, files)| (node, files.batches.iter().filter(within)));
        let (first, has) = ranges.next()?;
        let has: Vec<&Stored> = has.collect();
        for (other, batches) in ranges {
            let differs: Vec<&Stored> = batches.collect();
            if let Some(text) = difference(*first, &has, *other, &differs) {
                return violation("same_files", format!("{what}, offsets {from} to {to}: {text}"));
            }
        }
        None
    }
}

/// The first batch that differs between two replicas.
fn difference(
    one: NodeNumber,
    has: &[&Stored],
    other: NodeNumber,
    differs: &[&Stored],
) -> Option<String> {
    let longest = has.len().max(differs.len());
    let at = (0..longest).find(|at| has.get(*at) != differs.get(*at))?;
    Some(format!("node {one} has {:?}, node {other} has {:?}", has.get(at), differs.get(at)))
}
