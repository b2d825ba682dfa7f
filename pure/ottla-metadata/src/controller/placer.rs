//! `Placer`: chooses brokers for the replicas of new partitions, by the rules of Kafka's striped placer. It
//! takes racks in turn, and brokers within a rack in turn. Inactive brokers are used only if there are not
//! enough active ones, and never as the first replica.

use std::collections::BTreeMap;

use ottla_protocol::placement::rack_numbers;

use super::entropy::Entropy;
use crate::image::BrokerRegistration;

/// Brokers of one rack in the order in which they are chosen.
#[derive(Debug, Default)]
struct Ring {
    brokers: Vec<i32>,
    /// Number of brokers chosen for the current partition.
    taken: usize,
    start: usize,
    partition: usize,
}

impl Ring {
    fn begin(&mut self, entropy: &mut Entropy) {
        self.brokers.sort_unstable();
        if !self.brokers.is_empty() {
            self.start = entropy.below(self.brokers.len());
        }
    }

    /// The next broker for this partition, or `None` if all were chosen. The next partition starts one
    /// broker later.
    fn next(&mut self, partition: usize) -> Option<i32> {
        let count = self.brokers.len();
        if count == 0 {
            return None;
        }
        if self.partition != partition {
            (self.partition, self.taken) = (partition, 0);
            self.start = (self.start + 1) % count;
        }
        if self.taken == count {
            return None;
        }
        self.taken += 1;
        Some(self.brokers[(self.start + self.taken - 1) % count])
    }
}

#[derive(Debug, Default)]
struct Rack {
    active: Ring,
    away: Ring,
}

/// Chooses brokers for the replicas of new partitions.
#[derive(Debug)]
pub(super) struct Placer {
    racks: Vec<Rack>,
    /// The rack that the next partition starts with.
    first_rack: usize,
    /// Partitions placed since the racks were shuffled.
    partition: usize,
    pub(super) brokers: usize,
    pub(super) active_brokers: usize,
}

impl Placer {
    /// Creates a placer for `brokers`, which are those that accept new replicas. A broker in controlled shutdown is used only if
    /// the replication factor `factor` cannot be reached without it, so that topics can be created during a restart. Kafka rejects
    /// such a topic until the broker has stopped, and uses the broker from then on.
    pub(super) fn new<'a>(
        brokers: impl Iterator<Item = &'a BrokerRegistration>,
        factor: usize,
        entropy: &mut Entropy,
    ) -> Self {
        let open: Vec<&BrokerRegistration> = brokers.collect();
        let is_stopping =
            |broker: &BrokerRegistration| broker.in_controlled_shutdown && !broker.fenced;
        let staying = open.iter().filter(|broker| !is_stopping(broker)).count();
        let names = Vec::from_iter(open.iter().map(|broker| broker.rack.as_deref()));
        let mut racks: BTreeMap<usize, Rack> = BTreeMap::new();
        let mut count = 0;
        let mut active = 0;
        for (broker, rack) in open.into_iter().zip(rack_numbers(&names)) {
            if is_stopping(broker) && factor <= staying {
                continue;
            }
            count += 1;
            let rack = racks.entry(rack).or_default();
            if broker.is_active() {
                rack.active.brokers.push(broker.id);
                active += 1;
            } else {
                rack.away.brokers.push(broker.id);
            }
        }
        let mut racks: Vec<Rack> = racks.into_values().collect();
        for rack in &mut racks {
            rack.away.begin(entropy);
            rack.active.begin(entropy);
        }
        let first_rack = if racks.is_empty() { 0 } else { entropy.below(racks.len()) };
        Self { racks, first_rack, partition: 0, brokers: count, active_brokers: active }
    }

    /// The replicas of the next partition. There must be at least `factor` brokers, and at least one active
    /// one.
    pub(super) fn place(&mut self, factor: usize, entropy: &mut Entropy) -> Vec<i32> {
        assert!(
            factor <= self.brokers && self.active_brokers > 0,
            "the caller has checked the number of brokers"
        );
        if self.partition == self.active_brokers && self.active_brokers > 1 {
            // Every broker has been the first replica once. Shuffle, so that the next partitions get other combinations of brokers.
            self.shuffle(entropy);
            self.partition = 0;
        }
        let count = self.racks.len();
        let partition = self.partition;
        let begin = self.first_rack % count;
        let mut replicas = Vec::with_capacity(factor);
        let mut leader_rack = None;
        for step in 0..count {
            let rack = (begin + step) % count;
            if let Some(leader) = self.racks[rack].active.next(partition) {
                replicas.push(leader);
                leader_rack = Some(rack);
                break;
            }
        }
        let mut rack = begin;
        while replicas.len() < factor {
            // The leader's rack is skipped in the first round.
            if leader_rack == Some(rack) {
                leader_rack = None;
            } else {
                let Rack { active, away } = &mut self.racks[rack];
                let next = active.next(partition).or_else(|| away.next(partition));
                replicas.extend(next);
            }
            rack = (rack + 1) % count;
        }
        self.partition += 1;
        self.first_rack = begin + 1;
        replicas
    }

    fn shuffle(&mut self, entropy: &mut Entropy) {
        shuffle(&mut self.racks, entropy);
        for rack in &mut self.racks {
            shuffle(&mut rack.away.brokers, entropy);
            shuffle(&mut rack.active.brokers, entropy);
        }
    }
}

fn shuffle<T>(items: &mut [T], entropy: &mut Entropy) {
    for last in (1..items.len()).rev() {
        items.swap(last, entropy.below(last + 1));
    }
}
