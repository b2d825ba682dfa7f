//! `PlanBoard`: the cluster as it will be after the moves so far. The passes change it, and its difference to the view is
//! the plan. Moves that are under way count as finished. Brokers and partitions are known by their positions.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_protocol::Str;

use crate::moves::{MoveReason, ProposedMove, RelievedDisks};
use crate::view::{BalanceView, BrokerFuture, BrokerView, PartitionView, ReplicaView};

/// Shares of a disk, in thousandths. A disk above `FULL` is relieved down to `RELIEVED`. No copy goes beyond `BRIM`.
pub(crate) const FULL: i64 = 800;
pub(crate) const RELIEVED: i64 = 700;
pub(crate) const BRIM: i64 = 980;
/// Fewer bytes than these are no difference between brokers, and no weight of a replica.
pub(crate) const LIGHT_BYTES: i64 = 1 << 20;
/// Replicas of topics with at most this many partitions are counted on demand, which bounds the memory.
const COUNTED_PARTITIONS_MAX: usize = 4;

pub(crate) struct PlanBoard<'a> {
    pub(crate) seats: Vec<BrokerSeat>,
    /// The brokers that may get replicas.
    pub(crate) takers: Vec<usize>,
    /// One broker of each rack.
    pub(crate) rack_seats: Vec<usize>,
    pub(crate) parts: Vec<PlacedPartition<'a>>,
    pub(crate) topics: Vec<PlacedTopic<'a>>,
    steps: usize,
}

pub(crate) struct BrokerSeat {
    pub(crate) id: i32,
    pub(crate) rack: usize,
    pub(crate) is_up: bool,
    pub(crate) future: BrokerFuture,
    /// Sum of the weights of its replicas, and their number.
    pub(crate) weight: i64,
    pub(crate) count: usize,
    /// At least one.
    pub(crate) disks: Vec<DiskFill>,
}

#[derive(Default)]
pub(crate) struct DiskFill {
    pub(crate) path: Str,
    pub(crate) total: i64,
    pub(crate) other: i64,
    /// Bytes after all moves.
    pub(crate) used: i64,
    /// Bytes of replicas that move away. Their space is not free yet.
    departing: i64,
    pub(crate) is_relieved: bool,
}

pub(crate) struct PlacedTopic<'a> {
    pub(crate) name: &'a Str,
    pub(crate) parts: Range<usize>,
    /// Replicas on each broker. Empty for a small topic.
    counts: Vec<u32>,
}

pub(crate) struct PlacedPartition<'a> {
    pub(crate) view: &'a PartitionView,
    pub(crate) topic: usize,
    pub(crate) bytes: i64,
    /// The size by which bytes are spread.
    pub(crate) weight: i64,
    pub(crate) slots: Vec<ReplicaSlot>,
    was: Vec<ReplicaSlot>,
    /// All replicas are whole, up and in sync, and none moves.
    pub(crate) is_calm: bool,
    pub(crate) reason: Option<MoveReason>,
    /// The number of its last step. Moves begin in this order, so that the two of an exchange stay together.
    step: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplicaSlot {
    pub(crate) seat: usize,
    pub(crate) disk: usize,
    pub(crate) bytes: i64,
}

impl DiskFill {
    /// The used thousandths with `more` bytes, rounded up. 0 for a disk of unknown size.
    pub(crate) fn share(&self, more: i64) -> i64 {
        if self.total == 0 {
            return 0;
        }
        ((self.used + more) as f64 * 1e3 / self.total as f64).ceil() as i64
    }

    pub(crate) fn has_room(&self, bytes: i64, limit: i64) -> bool {
        self.share(bytes) <= limit && self.share(bytes + self.departing) <= BRIM
    }
}

impl BrokerSeat {
    fn new(id: i32, rack: usize, broker: &BrokerView, relieved: &RelievedDisks) -> BrokerSeat {
        let disks = broker.disks.iter().map(|disk| {
            let known = relieved.get(&(id, disk.path.clone()));
            let other = known.map_or(disk.other_bytes, |known| disk.other_bytes.min(*known));
            let (path, total, is_relieved) = (disk.path.clone(), disk.total_bytes, known.is_some());
            DiskFill { path, total, other, used: other, departing: 0, is_relieved }
        });
        let mut disks: Vec<DiskFill> = disks.collect();
        disks.resize_with(disks.len().max(1), DiskFill::default);
        let (is_up, future) = (broker.is_up, broker.future);
        BrokerSeat { id, rack, is_up, future, weight: 0, count: 0, disks }
    }

    pub(crate) fn takes(&self) -> bool {
        self.is_up && self.future == BrokerFuture::Stays
    }

    /// Orders brokers by their bytes, and by their replicas if the bytes are nearly the same.
    pub(crate) fn load(&self) -> (i64, usize) {
        (self.weight / LIGHT_BYTES, self.count)
    }

    /// The disk that is least full with `bytes` more.
    pub(crate) fn emptiest(&self, bytes: i64) -> usize {
        match self.disks.len() {
            1 => 0,
            count => {
                let fill = |at: &usize| (self.disks[*at].share(bytes), self.disks[*at].used);
                (0..count).min_by_key(fill).unwrap_or(0)
            }
        }
    }
}

impl PlacedPartition<'_> {
    pub(crate) fn slot(&self, seat: usize) -> Option<&ReplicaSlot> {
        self.slots.iter().find(|slot| slot.seat == seat)
    }

    fn former(&self, seat: usize) -> Option<&ReplicaSlot> {
        self.was.iter().find(|slot| slot.seat == seat)
    }

    /// Whether a goal below full disks may copy the partition.
    pub(crate) fn is_free(&self) -> bool {
        self.is_calm && !self.view.stalls_in_moves
    }

    /// The copies that a shift adds to the plan. It is negative if the shift takes a planned one back.
    pub(crate) fn cost(&self, from: usize, to: usize) -> i64 {
        i64::from(self.former(to).is_none()) - i64::from(self.former(from).is_none())
    }
}

impl<'a> PlanBoard<'a> {
    pub(crate) fn new(view: &'a BalanceView, relieved: &RelievedDisks) -> PlanBoard<'a> {
        let unknown = BrokerView::default();
        let mut brokers: BTreeMap<i32, &BrokerView> =
            view.brokers.iter().map(|(id, broker)| (*id, broker)).collect();
        for replica in view.topics.values().flatten().flat_map(|partition| &partition.replicas) {
            brokers.entry(replica.broker).or_insert(&unknown);
        }
        let mut racks = BTreeMap::new();
        let seats = brokers.iter().map(|(id, broker)| {
            let next = racks.len();
            BrokerSeat::new(*id, *racks.entry(&broker.rack).or_insert(next), broker, relieved)
        });
        let seats: Vec<BrokerSeat> = seats.collect();
        let takers: Vec<usize> = (0..seats.len()).filter(|seat| seats[*seat].takes()).collect();
        let first_in = |rack| seats.iter().position(|seat| seat.rack == rack);
        let rack_seats = (0..racks.len()).filter_map(first_in).collect();
        let mut board = PlanBoard {
            seats,
            takers,
            rack_seats,
            parts: Vec::new(),
            topics: Vec::new(),
            steps: 0,
        };
        for (name, partitions) in &view.topics {
            let parts = board.parts.len()..board.parts.len() + partitions.len();
            let rows = if parts.len() > COUNTED_PARTITIONS_MAX { board.seats.len() } else { 0 };
            board.topics.push(PlacedTopic { name, parts, counts: vec![0; rows] });
            partitions.iter().for_each(|partition| board.add(partition));
        }
        board
    }

    fn add(&mut self, view: &'a PartitionView) {
        let (topic, bytes) = (self.topics.len() - 1, view.bytes());
        let weight = bytes.max(view.peak_bytes);
        let mut slots = Vec::with_capacity(view.replicas.len());
        let mut is_calm = !view.is_moving();
        for replica in &view.replicas {
            let at = self.seat_of(replica);
            let seat = &mut self.seats[at];
            is_calm &= seat.is_up && replica.is_in_sync && !replica.is_damaged;
            let present = replica.disk.filter(|disk| *disk < seat.disks.len());
            let next = replica.next_disk.filter(|disk| *disk < seat.disks.len());
            if let Some(disk) = present.filter(|_| replica.is_removing || next.is_some()) {
                seat.disks[disk].departing += replica.bytes;
            }
            if replica.is_removing {
                continue;
            }
            let bytes = if replica.is_in_sync && present.is_some() { replica.bytes } else { bytes };
            let disk = next.or(present).unwrap_or_else(|| seat.emptiest(bytes));
            seat.disks[disk].used += bytes;
            seat.weight += weight;
            seat.count += 1;
            if let Some(count) = self.topics[topic].counts.get_mut(at) {
                *count += 1;
            }
            slots.push(ReplicaSlot { seat: at, disk, bytes });
        }
        let (was, reason) = (slots.clone(), None);
        self.parts.push(PlacedPartition {
            view,
            topic,
            bytes,
            weight,
            slots,
            was,
            is_calm,
            reason,
            step: 0,
        });
    }

    pub(crate) fn seat_of(&self, replica: &ReplicaView) -> usize {
        self.seats.partition_point(|seat| seat.id < replica.broker)
    }

    /// The replicas of a topic on a broker.
    pub(crate) fn count(&self, topic: usize, seat: usize) -> usize {
        let topic = &self.topics[topic];
        match topic.counts.get(seat) {
            Some(count) => *count as usize,
            None => self.parts[topic.parts.clone()].iter().filter_map(|one| one.slot(seat)).count(),
        }
    }

    /// The replicas of a partition in the rack of `seat`, without that on `from`.
    pub(crate) fn rack_mates(&self, part: usize, from: usize, seat: usize) -> usize {
        let rack = self.seats[seat].rack;
        let is_mate = |slot: &&ReplicaSlot| slot.seat != from && self.seats[slot.seat].rack == rack;
        self.parts[part].slots.iter().filter(is_mate).count()
    }

    /// Whether a shift leaves the partition at least as well spread over racks as it is.
    pub(crate) fn keeps_racks(&self, part: usize, from: usize, to: usize) -> bool {
        self.seats[from].rack == self.seats[to].rack
            || self.rack_mates(part, from, to) <= self.rack_mates(part, from, from)
    }

    /// The place that a replica would get on a broker. One that returns keeps its disk.
    fn slot_on(&self, part: usize, seat: usize) -> ReplicaSlot {
        let part = &self.parts[part];
        let new =
            || ReplicaSlot { seat, disk: self.seats[seat].emptiest(part.bytes), bytes: part.bytes };
        part.former(seat).copied().unwrap_or_else(new)
    }

    /// Whether the broker has no replica of the partition, and its disk stays within `limit` with one.
    fn fits(&self, part: usize, to: usize, limit: i64) -> bool {
        if self.parts[part].slot(to).is_some() {
            return false;
        }
        let slot = self.slot_on(part, to);
        self.seats[to].disks[slot.disk].has_room(slot.bytes, limit)
    }

    /// Whether a shift for racks or for equal shares leaves the higher goals as they are. A disk may become as full as the
    /// one that gives, or brokers on well-filled disks, or on one shared disk, could not be balanced at all.
    pub(crate) fn allows(&self, part: usize, from: usize, to: usize) -> bool {
        let placed = &self.parts[part];
        if placed.slot(to).is_some() || !self.keeps_racks(part, from, to) {
            return false;
        }
        let share = placed.slot(from).map_or(0, |slot| self.seats[from].disks[slot.disk].share(0));
        let limit = (share + 10).clamp(RELIEVED, if share <= FULL { FULL } else { BRIM });
        let slot = self.slot_on(part, to);
        let disk = &self.seats[to].disks[slot.disk];
        disk.has_room(slot.bytes, if disk.is_relieved { RELIEVED } else { limit })
    }

    /// Whether a shift leaves the topic at least as even as it is.
    pub(crate) fn keeps_topic_even(&self, part: usize, from: usize, to: usize) -> bool {
        let topic = self.parts[part].topic;
        self.count(topic, from) > self.count(topic, to)
    }

    /// The best broker for a replica that must go, with disks filled up to `limit`.
    pub(crate) fn best_taker(&self, part: usize, from: usize, limit: i64) -> Option<usize> {
        let topic = self.parts[part].topic;
        let takers = self.takers.iter().copied().filter(|to| self.fits(part, *to, limit));
        takers.min_by_key(|to| {
            (self.rack_mates(part, from, *to), self.count(topic, *to), self.seats[*to].load())
        })
    }

    /// Moves a replica to another broker.
    pub(crate) fn shift(&mut self, part: usize, from: usize, to: usize, reason: MoveReason) {
        self.put(part, from, self.slot_on(part, to), reason);
    }

    /// Replaces the replica on `from`. The first reason of a partition is the most urgent, so it stays.
    pub(crate) fn put(&mut self, part: usize, from: usize, new: ReplicaSlot, reason: MoveReason) {
        let placed = &mut self.parts[part];
        let Some(slot) = placed.slots.iter_mut().find(|slot| slot.seat == from) else { return };
        let old = std::mem::replace(slot, new);
        self.steps += 1;
        placed.step = self.steps;
        for (slot, sign) in [(old, -1_i32), (new, 1)] {
            let seat = &mut self.seats[slot.seat];
            let (disk, bytes) = (&mut seat.disks[slot.disk], i64::from(sign) * slot.bytes);
            disk.used += bytes;
            if placed.was.contains(&slot) {
                disk.departing -= bytes;
            }
            seat.weight += i64::from(sign) * placed.weight;
            seat.count = seat.count.saturating_add_signed(sign as isize);
            if let Some(count) = self.topics[placed.topic].counts.get_mut(slot.seat) {
                *count = count.saturating_add_signed(sign);
            }
        }
        // Replicas that stay keep their positions, so that a copy changes no leader without need.
        for (at, was) in placed.was.iter().enumerate() {
            if let Some(now) = placed.slots.iter().position(|slot| slot.seat == was.seat) {
                placed.slots.swap(at, now);
            }
        }
        placed.reason = (placed.slots != placed.was).then(|| placed.reason.unwrap_or(reason));
    }

    /// The partitions that differ from the view, the most urgent first.
    pub(crate) fn moves(&self) -> Vec<ProposedMove> {
        let ids = |slots: &[ReplicaSlot]| slots.iter().map(|one| self.seats[one.seat].id).collect();
        let mut changed: Vec<_> = self.parts.iter().filter(|part| part.slots != part.was).collect();
        changed.sort_by_key(|part| part.step);
        let moves = changed.into_iter().filter_map(|part| {
            let new = part.slots.iter().filter(|slot| !part.was.contains(slot));
            let directories = new.filter_map(|slot| {
                let seat = &self.seats[slot.seat];
                (seat.disks.len() > 1).then(|| (seat.id, seat.disks[slot.disk].path.clone()))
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
        moves.sort_by_key(|proposed| (proposed.reason, proposed.from != proposed.to));
        moves
    }
}
