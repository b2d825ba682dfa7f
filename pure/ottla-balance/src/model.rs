//! `ClusterModel`: the cluster as it will be after the moves that are planned so far. The planner's passes change the model, and
//! its difference from the real cluster (`BalanceView`) is the plan. Moves that are under way count as finished. Brokers ("nodes")
//! and partitions ("parts") are identified by their indexes in the model.
//!
//! The weight of a replica is the recent peak size of its partition in bytes. A copy is a replica that the plan creates on another
//! broker, which must then fetch the whole partition.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_protocol::Str;
use ottla_protocol::placement::rack_numbers;
use ottla_trees::{CollectTree, IndirectSort};

use crate::disk_fill::DiskFill;
use crate::moves::{MoveReason, ProposedMove, RelievedDisks};
use crate::view::{BalanceView, BrokerFuture, BrokerView, PartitionView, ReplicaView};

/// Sizes below this are negligible: such a difference between brokers is ignored, and such a replica counts as empty.
pub(crate) const LIGHT_BYTES: i64 = 1 << 20;
/// For a topic with at most this many partitions, the replicas on each broker are counted when needed and not stored. This bounds
/// the memory.
const COUNTED_PARTITIONS_MAX: usize = 4;

pub(crate) struct ClusterModel<'a> {
    pub(crate) nodes: Vec<PlannedNode>,
    /// The brokers that get equal shares of the replicas: those that are up, and are neither decommissioned nor absent. A slow
    /// broker is not among them, and keeps the replicas that it has.
    pub(crate) takers: Vec<usize>,
    /// One broker of each rack.
    pub(crate) rack_nodes: Vec<usize>,
    /// True if some broker in `takers` has no rack.
    pub(crate) lacks_racks: bool,
    pub(crate) parts: Vec<PlacedPartition<'a>>,
    pub(crate) topics: Vec<PlacedTopic<'a>>,
    steps: usize,
}

pub(crate) struct PlannedNode {
    pub(crate) id: i32,
    pub(crate) rack: usize,
    pub(crate) is_up: bool,
    pub(crate) is_slow: bool,
    pub(crate) future: BrokerFuture,
    /// The total weight of the broker's replicas in bytes. The next field is the number of these replicas.
    pub(crate) weight: i64,
    pub(crate) count: usize,
    /// The broker's disks. There is at least one.
    pub(crate) disks: Vec<DiskFill>,
}

pub(crate) struct PlacedTopic<'a> {
    pub(crate) name: &'a Str,
    pub(crate) parts: Range<usize>,
    /// The number of the topic's replicas on each broker. Empty if the topic has at most `COUNTED_PARTITIONS_MAX` partitions.
    counts: Vec<u32>,
}

pub(crate) struct PlacedPartition<'a> {
    pub(crate) view: &'a PartitionView,
    pub(crate) topic: usize,
    pub(crate) bytes: i64,
    /// The partition's recent peak size in bytes. Each replica counts with this size when bytes are evened out.
    pub(crate) weight: i64,
    pub(crate) slots: Vec<ReplicaSlot>,
    was: Vec<ReplicaSlot>,
    /// All replicas are undamaged, up and in sync, and none is being moved.
    pub(crate) is_healthy: bool,
    pub(crate) reason: Option<MoveReason>,
    /// The number of the last planning step that changed the partition. Moves begin in this order, so that the two halves of a swap
    /// stay together.
    step: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplicaSlot {
    pub(crate) node: usize,
    pub(crate) disk: usize,
    /// The replica's current size, and (next field) the peak size that it needs room for.
    pub(crate) bytes: i64,
    pub(crate) peak_bytes: i64,
}

impl PlannedNode {
    fn new(id: i32, rack: usize, broker: &BrokerView, relieved: &RelievedDisks) -> PlannedNode {
        let disks = broker.disks.iter().map(|disk| {
            let known = relieved.get(&(id, disk.path.clone()));
            let other = known.map_or(disk.other_bytes, |known| disk.other_bytes.min(*known));
            DiskFill::new(disk, other, known.is_some())
        });
        let mut disks: Vec<DiskFill> = disks.collect();
        disks.resize_with(disks.len().max(1), DiskFill::default);
        let &BrokerView { is_up, is_slow, future, .. } = broker;
        PlannedNode { id, rack, is_up, is_slow, future, weight: 0, count: 0, disks }
    }

    pub(crate) fn takes(&self) -> bool {
        self.is_up && self.future == BrokerFuture::Stays
    }

    pub(crate) fn gets_share(&self) -> bool {
        self.takes() && !self.is_slow
    }

    /// Orders brokers by their bytes, and by their replicas if the bytes are nearly the same.
    pub(crate) fn load(&self) -> (i64, usize) {
        (self.weight / LIGHT_BYTES, self.count)
    }

    /// The index of the broker's disk that would be least full after adding `bytes` to it. Disks with room come first.
    pub(crate) fn emptiest(&self, bytes: i64) -> usize {
        match self.disks.len() {
            1 => 0,
            count => {
                let fill = |at: &usize| {
                    let disk = &self.disks[*at];
                    (!disk.has_room(bytes), disk.peak_share(bytes), disk.used)
                };
                (0..count).min_by_key(fill).unwrap_or(0)
            }
        }
    }
}

impl PlacedPartition<'_> {
    pub(crate) fn slot(&self, node: usize) -> Option<&ReplicaSlot> {
        self.slots.iter().find(|slot| slot.node == node)
    }

    pub(crate) fn former(&self, node: usize) -> Option<&ReplicaSlot> {
        self.was.iter().find(|slot| slot.node == node)
    }

    /// Whether the partition may be moved for a goal that is less urgent than relieving a full disk.
    pub(crate) fn is_free(&self) -> bool {
        self.is_healthy && !self.view.stalls_in_moves
    }

    /// The number of replica copies that moving a replica from `from` to `to` adds to the plan. It is negative if that undoes a
    /// planned move.
    pub(crate) fn cost(&self, from: usize, to: usize) -> i64 {
        i64::from(self.former(to).is_none()) - i64::from(self.former(from).is_none())
    }
}

impl<'a> ClusterModel<'a> {
    pub(crate) fn new(view: &'a BalanceView, relieved: &RelievedDisks) -> ClusterModel<'a> {
        let unknown = BrokerView::default();
        let mut brokers: BTreeMap<i32, &BrokerView> =
            view.brokers.iter().map(|(id, broker)| (*id, broker)).collect_map();
        for replica in view.topics.values().flatten().flat_map(|partition| &partition.replicas) {
            brokers.entry(replica.broker).or_insert(&unknown);
        }
        let names = Vec::from_iter(brokers.values().map(|broker| broker.rack.as_deref()));
        let nodes = brokers.iter().zip(rack_numbers(&names));
        let nodes = nodes.map(|((id, broker), rack)| PlannedNode::new(*id, rack, broker, relieved));
        let nodes: Vec<PlannedNode> = nodes.collect();
        let takers: Vec<usize> =
            (0..nodes.len()).filter(|node| nodes[*node].gets_share()).collect();
        let first_in = |rack| nodes.iter().position(|node| node.rack == rack);
        let rack_nodes = (0..).map_while(first_in).collect();
        let lacks_racks = takers.iter().any(|node| names[*node].is_none());
        let mut model = ClusterModel {
            nodes,
            takers,
            rack_nodes,
            lacks_racks,
            parts: Vec::new(),
            topics: Vec::new(),
            steps: 0,
        };
        for (name, partitions) in &view.topics {
            let parts = model.parts.len()..model.parts.len() + partitions.len();
            let rows = if parts.len() > COUNTED_PARTITIONS_MAX { model.nodes.len() } else { 0 };
            model.topics.push(PlacedTopic { name, parts, counts: vec![0; rows] });
            partitions.iter().for_each(|partition| model.add(partition));
        }
        model
    }

    fn add(&mut self, view: &'a PartitionView) {
        let topic = self.topics.len() - 1;
        let bytes = view.bytes();
        let weight = view.room_bytes();
        let mut slots = Vec::with_capacity(view.replicas.len());
        let mut is_healthy = !view.is_moving();
        for replica in &view.replicas {
            let at = self.node_of(replica);
            let node = &mut self.nodes[at];
            is_healthy &= node.is_up && replica.is_in_sync && !replica.is_damaged;
            let present = replica.disk.filter(|disk| *disk < node.disks.len());
            let next = replica.next_disk.filter(|disk| *disk < node.disks.len());
            if let Some(disk) = present
                && (replica.is_removing || next.is_some())
            {
                node.disks[disk].departing += replica.bytes;
            }
            if replica.is_removing {
                continue;
            }
            // A replica that its running broker does not report is on a failed disk, and takes no room on the others.
            let is_offline = present.is_none() && !replica.is_in_sync && !replica.is_adding;
            let bytes = match present {
                Some(_) if replica.is_in_sync => replica.bytes,
                None if is_offline => 0,
                _ => bytes,
            };
            let peak_bytes = if is_offline { 0 } else { weight };
            let disk = next.or(present).unwrap_or_else(|| node.emptiest(peak_bytes));
            node.disks[disk].add(bytes, peak_bytes);
            node.weight += weight;
            node.count += 1;
            if let Some(count) = self.topics[topic].counts.get_mut(at) {
                *count += 1;
            }
            slots.push(ReplicaSlot { node: at, disk, bytes, peak_bytes });
        }
        let was = slots.clone();
        let reason = None;
        self.parts.push(PlacedPartition {
            view,
            topic,
            bytes,
            weight,
            slots,
            was,
            is_healthy,
            reason,
            step: 0,
        });
    }

    pub(crate) fn node_of(&self, replica: &ReplicaView) -> usize {
        self.nodes.partition_point(|node| node.id < replica.broker)
    }

    /// The number of a topic's replicas on a broker.
    pub(crate) fn count(&self, topic: usize, node: usize) -> usize {
        let topic = &self.topics[topic];
        match topic.counts.get(node) {
            Some(count) => *count as usize,
            None => self.parts[topic.parts.clone()].iter().filter_map(|one| one.slot(node)).count(),
        }
    }

    /// The number of the partition's replicas in the rack of `node`, not counting the replica on `from`.
    pub(crate) fn rack_mates(&self, part: usize, from: usize, node: usize) -> usize {
        let rack = self.nodes[node].rack;
        let is_mate = |slot: &&ReplicaSlot| slot.node != from && self.nodes[slot.node].rack == rack;
        self.parts[part].slots.iter().filter(is_mate).count()
    }

    /// Whether the move leaves the partition at least as well spread over racks as it is.
    pub(crate) fn keeps_racks(&self, part: usize, from: usize, to: usize) -> bool {
        self.nodes[from].rack == self.nodes[to].rack
            || self.rack_mates(part, from, to) <= self.rack_mates(part, from, from)
    }

    /// The disk and size that a replica would have on a broker. A replica that moves back to its original broker keeps its disk.
    fn slot_on(&self, part: usize, node: usize) -> ReplicaSlot {
        let part = &self.parts[part];
        let new = || ReplicaSlot {
            node,
            disk: self.nodes[node].emptiest(part.weight),
            bytes: part.bytes,
            peak_bytes: part.weight,
        };
        part.former(node).copied().unwrap_or_else(new)
    }

    /// Whether the broker `to` has no replica of the partition yet, and can take one without its disk usage exceeding `share_max`.
    fn fits(&self, part: usize, to: usize, share_max: impl Fn(&DiskFill) -> i64) -> bool {
        if self.parts[part].slot(to).is_some() {
            return false;
        }
        let slot = self.slot_on(part, to);
        let disk = &self.nodes[to].disks[slot.disk];
        disk.takes(slot.peak_bytes, share_max(disk))
    }

    /// Whether a move for rack awareness or for equal shares is allowed, because it does not harm a more urgent goal.
    pub(crate) fn allows(&self, part: usize, from: usize, to: usize) -> bool {
        let Some(slot) = self.parts[part].slot(from) else { return false };
        let giver = &self.nodes[from].disks[slot.disk];
        let share_max = |disk: &DiskFill| disk.spread_limit(giver);
        self.fits(part, to, share_max) && self.keeps_racks(part, from, to)
    }

    /// Whether the move leaves the topic's replicas at least as evenly spread over the brokers as they are.
    pub(crate) fn keeps_topic_even(&self, part: usize, from: usize, to: usize) -> bool {
        let topic = self.parts[part].topic;
        self.count(topic, from) > self.count(topic, to)
    }

    /// The best new broker for a replica that must leave the broker `from`. Only brokers whose disk usage would stay within
    /// `share_max` (in thousandths) are considered.
    pub(crate) fn best_taker(&self, part: usize, from: usize, share_max: i64) -> Option<usize> {
        let topic = self.parts[part].topic;
        let may_take = |to: &usize| self.nodes[*to].takes() && self.fits(part, *to, |_| share_max);
        (0..self.nodes.len()).filter(may_take).min_by_key(|to| {
            let node = &self.nodes[*to];
            (self.rack_mates(part, from, *to), node.is_slow, self.count(topic, *to), node.load())
        })
    }

    /// Moves a replica to another broker.
    pub(crate) fn shift(&mut self, part: usize, from: usize, to: usize, reason: MoveReason) {
        self.put(part, from, self.slot_on(part, to), reason);
    }

    /// Replaces the replica on `from`. A partition keeps the reason of its first move, because that is the most urgent one.
    pub(crate) fn put(&mut self, part: usize, from: usize, new: ReplicaSlot, reason: MoveReason) {
        let placed = &mut self.parts[part];
        let Some(slot) = placed.slots.iter_mut().find(|slot| slot.node == from) else { return };
        let old = std::mem::replace(slot, new);
        self.steps += 1;
        placed.step = self.steps;
        for (slot, sign) in [(old, -1_i32), (new, 1)] {
            let node = &mut self.nodes[slot.node];
            let disk = &mut node.disks[slot.disk];
            let bytes = i64::from(sign) * slot.bytes;
            disk.add(bytes, i64::from(sign) * slot.peak_bytes);
            if placed.was.contains(&slot) {
                disk.departing -= bytes;
            }
            node.weight += i64::from(sign) * placed.weight;
            node.count = node.count.saturating_add_signed(sign as isize);
            if let Some(count) = self.topics[placed.topic].counts.get_mut(slot.node) {
                *count = count.saturating_add_signed(sign);
            }
        }
        // Replicas that stay keep their positions in the list, so that a move does not change the preferred leader needlessly.
        for (at, was) in placed.was.iter().enumerate() {
            if let Some(now) = placed.slots.iter().position(|slot| slot.node == was.node) {
                placed.slots.swap(at, now);
            }
        }
        placed.reason = (placed.slots != placed.was).then(|| placed.reason.unwrap_or(reason));
    }

    /// The partitions that differ from the view, the most urgent first.
    pub(crate) fn moves(&self) -> Vec<ProposedMove> {
        let ids = |slots: &[ReplicaSlot]| slots.iter().map(|one| self.nodes[one.node].id).collect();
        let mut changed: Vec<_> = self.parts.iter().filter(|part| part.slots != part.was).collect();
        changed.indirect_sort_by_key(|part| part.step);
        let moves = changed.into_iter().filter_map(|part| {
            let new = part.slots.iter().filter(|slot| !part.was.contains(slot));
            let directories = new.filter_map(|slot| {
                let node = &self.nodes[slot.node];
                (node.disks.len() > 1).then(|| (node.id, node.disks[slot.disk].path.clone()))
            });
            Some(ProposedMove {
                topic: self.topics[part.topic].name.clone(),
                partition: part.view.index,
                from: ids(&part.was),
                to: ids(&part.slots),
                directories: directories.collect(),
                bytes: part.bytes,
                reason: part.reason?,
            })
        });
        let mut moves: Vec<ProposedMove> = moves.collect();
        moves.indirect_sort_by_key(|proposed| (proposed.reason, proposed.from != proposed.to));
        moves
    }
}
