//! Spreads the replicas of each partition over racks, and those of each topic over brokers.

use crate::board::PlanBoard;
use crate::level::{LevelShares, Levelled};
use crate::moves::MoveReason;

/// Moves replicas that share a rack to racks with fewer replicas of their partition. It waits until each broker has its rack,
/// because a move would otherwise be based on a guess.
pub(crate) fn over_racks(board: &mut PlanBoard<'_>) {
    if board.rack_seats.len() < 2 || board.lacks_racks {
        return;
    }
    for part in 0..board.parts.len() {
        while let Some((from, to)) = less_crowded(board, part) {
            board.shift(part, from, to, MoveReason::Racks);
        }
    }
}

fn less_crowded(board: &PlanBoard<'_>, part: usize) -> Option<(usize, usize)> {
    let placed = &board.parts[part];
    let mates = |from, seat| board.rack_mates(part, from, seat);
    let load = |seat: usize| (board.count(placed.topic, seat), board.seats[seat].load());
    let givers = placed.slots.iter().map(|slot| slot.seat);
    let from = givers
        .filter(|from| placed.is_free() && mates(*from, *from) > 0)
        .max_by_key(|from| (mates(*from, *from), load(*from)))?;
    let crowd = mates(from, from);
    let takers = board.takers.iter().copied();
    let takers = takers.filter(|to| mates(from, *to) < crowd && board.allows(part, from, *to));
    Some((from, takers.min_by_key(|to| (mates(from, *to), load(*to)))?))
}

/// Gives all brokers the same number of replicas of each topic, to within one, as far as racks and disks allow.
pub(crate) fn each_topic(board: &mut PlanBoard<'_>) {
    let takers = board.takers.clone();
    for topic in 0..board.topics.len() {
        let parts = board.topics[topic].parts.clone();
        let slots = board.parts[parts.clone()].iter().flat_map(|placed| &placed.slots);
        let most = slots.map(|slot| board.count(topic, slot.seat)).max().unwrap_or(0);
        if most < 2 || takers.iter().all(|seat| board.count(topic, *seat) + 1 >= most) {
            continue;
        }
        let (mut shares, mut weight) = (LevelShares::new(board.seats.len()), 0);
        for part in parts.clone() {
            let placed = &board.parts[part];
            weight += placed.weight;
            placed.slots.iter().for_each(|slot| shares.add(slot.seat, part, placed.is_free()));
        }
        shares.level(&mut TopicLevel { board, usual: weight / parts.len() as i64 }, &takers);
    }
}

struct TopicLevel<'a, 'b> {
    board: &'a mut PlanBoard<'b>,
    /// The mean weight of the topic's partitions.
    usual: i64,
}

impl Levelled for TopicLevel<'_, '_> {
    const HAS_CHAINS: bool = true;

    fn allows(&self, part: usize, from: usize, to: usize) -> bool {
        self.board.allows(part, from, to)
    }

    fn group(&self, seat: usize) -> usize {
        self.board.seats[seat].rack
    }

    fn groups(&self, part: usize, from: usize) -> impl Iterator<Item = usize> {
        let racks = self.board.rack_seats.iter().enumerate();
        racks.filter_map(move |(rack, seat)| {
            self.board.keeps_racks(part, from, *seat).then_some(rack)
        })
    }

    /// Prefers a partition of about the mean size, so that evening out the counts also evens out the bytes.
    fn misfit(&self, part: usize, from: usize, to: usize) -> (i64, i64) {
        let (seats, placed) = (&self.board.seats, &self.board.parts[part]);
        let wanted = ((seats[from].weight - seats[to].weight) / 2).clamp(0, self.usual);
        (placed.cost(from, to), (placed.weight - wanted).abs())
    }

    fn load(&self, seat: usize) -> (i64, usize) {
        self.board.seats[seat].load()
    }

    fn shift(&mut self, part: usize, from: usize, to: usize) {
        self.board.shift(part, from, to, MoveReason::Topic);
    }
}
