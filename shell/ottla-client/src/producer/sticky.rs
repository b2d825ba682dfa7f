//! Chooses the partition of records without a key (KIP-794). They stay with one partition to fill its batch, and then
//! move on.

use std::collections::BTreeMap;

use ottla_protocol::Str;

use crate::cluster::Topic;

/// Bytes that a partition gets before the next is chosen: the default `batch.size` of Kafka's Java producer.
const TURN_BYTES: usize = 16 << 10;

/// The current partition of each topic, and the bytes that it has got in this turn.
pub(super) struct StickyPartitions {
    turns: BTreeMap<Str, (i32, usize)>,
    turn_bytes: usize,
}

impl StickyPartitions {
    pub(super) fn new(batch_bytes: usize) -> StickyPartitions {
        StickyPartitions { turns: BTreeMap::new(), turn_bytes: TURN_BYTES.min(batch_bytes) }
    }

    /// Chooses the partition for a record of `size` bytes. The partition does not change while the record still fits into its open
    /// batch (`joins_batch`), so that a fast producer sends full batches. `next` picks the next partition, given the previous one.
    pub(super) fn choose(
        &mut self,
        (topic, partitions): (&Str, usize),
        size: usize,
        joins_batch: impl FnOnce(i32) -> bool,
        next: impl FnOnce(Option<i32>) -> i32,
    ) -> i32 {
        let Some((partition, bytes)) = self.turns.get_mut(topic) else {
            return self.turns.entry(topic.clone()).or_insert((next(None), size)).0;
        };
        // The topic may have been created again with fewer partitions.
        let exists = usize::try_from(*partition).is_ok_and(|index| index < partitions);
        if !exists || *bytes >= self.turn_bytes && !joins_batch(*partition) {
            (*partition, *bytes) = (next(Some(*partition)), 0);
        }
        *bytes = bytes.saturating_add(size);
        *partition
    }
}

/// A random partition. If possible it has a leader, and is not `last`.
pub(super) fn another_partition(topic: &Topic, last: Option<i32>, random: u64) -> i32 {
    let count = topic.partitions.len();
    let first = usize::try_from(random % count.max(1) as u64).unwrap_or(0);
    let (before, after) = topic.partitions.split_at(first);
    let led = || after.iter().chain(before).filter(|one| one.leader >= 0);
    let found = led().find(|one| Some(one.index) != last).or_else(|| led().next());
    found.or(after.first()).map_or(0, |one| one.index)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::Uuid;

    use super::*;
    use crate::cluster::Partition;

    fn partitions_of(count: usize, size: usize, joins_batch: bool) -> Vec<i32> {
        let mut sticky = StickyPartitions::new(128 << 10);
        let topic = Str::from("t");
        let next = |last: Option<i32>| last.map_or(0, |last| last + 1);
        (0..count).map(|_| sticky.choose((&topic, 9), size, |_| joins_batch, next)).collect()
    }

    #[test]
    fn a_turn_ends_after_its_bytes_but_not_within_a_batch() {
        assert_eq!(partitions_of(7, 6000, false), [0, 0, 0, 1, 1, 1, 2]);
        assert_eq!(partitions_of(7, 6000, true), [0; 7]);
    }

    #[test]
    fn a_partition_that_is_gone_is_left() {
        let mut sticky = StickyPartitions::new(1000);
        let topic = Str::from("t");
        assert_eq!(sticky.choose((&topic, 9), 1, |_| true, |_| 8), 8);
        assert_eq!(sticky.choose((&topic, 2), 1, |_| true, |_| 1), 1);
    }

    #[test]
    fn the_next_partition_has_a_leader_if_any_has() {
        let chosen = |leaders: [i32; 3], last| {
            let partition = |(index, leader)| Partition {
                index,
                leader,
                leader_epoch: 0,
                replicas: Vec::new(),
                isr: Vec::new(),
                offline: Vec::new(),
                error_code: 0,
            };
            let topic = Topic {
                name: "t".into(),
                id: Uuid::ZERO,
                is_internal: false,
                error_code: 0,
                partitions: (0..).zip(leaders).map(partition).collect(),
            };
            [0, 1, 2].map(|random| another_partition(&topic, last, random))
        };
        assert_eq!(chosen([1, 1, 1], None), [0, 1, 2]);
        assert_eq!(chosen([1, -1, 1], Some(0)), [2, 2, 2]);
        assert_eq!(chosen([1, -1, -1], Some(0)), [0, 0, 0]);
        assert_eq!(chosen([-1, -1, -1], Some(0)), [0, 1, 2]);
    }
}
