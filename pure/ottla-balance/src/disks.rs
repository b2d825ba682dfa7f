//! Relieves full disks: first by moving replicas to the broker's other disks, then to other brokers.

use crate::board::{PlanBoard, ReplicaSlot};
use crate::disk_fill::{FULL, RELIEVED};
use crate::moves::{BalancePlan, Hindrance, MoveReason};

pub(crate) fn relieve_all(board: &mut PlanBoard<'_>, plan: &mut BalancePlan) {
    let mut full = Vec::new();
    for seat in (0..board.seats.len()).filter(|seat| board.seats[*seat].takes()) {
        for (at, disk) in board.seats[seat].disks.iter().enumerate() {
            if disk.share(0) > if disk.is_relieved { RELIEVED } else { FULL } {
                full.push((disk.share(0), seat, at));
            }
        }
    }
    if full.is_empty() {
        return;
    }
    full.sort_unstable_by(|one, other| other.cmp(one));
    let mut held = vec![Vec::new(); board.seats.len()];
    for (part, placed) in board.parts.iter().enumerate().filter(|(_, placed)| placed.is_calm) {
        placed.slots.iter().for_each(|slot| held[slot.seat].push((*slot, part)));
    }
    for (share, seat, at) in full {
        let (broker, percent) = (board.seats[seat].id, (share / 10).min(100));
        let here = held[seat].iter().filter(|(slot, _)| slot.disk == at && slot.bytes > 0);
        let mut replicas: Vec<(i64, usize)> =
            here.map(|(slot, part)| (slot.bytes, *part)).collect();
        replicas.sort_unstable();
        let (before, reason) = (replicas.len(), MoveReason::FullDisk { broker, percent });
        for step in [to_other_disk, to_other_broker] {
            relieve(board, (seat, at), &mut replicas, |board, part| {
                step(board, part, seat, reason)
            });
        }
        let disk = &mut board.seats[seat].disks[at];
        if replicas.len() < before {
            disk.is_relieved = true;
            plan.relieved.insert((broker, disk.path.clone()), disk.other);
        }
        if disk.share(0) > FULL {
            let text = format!(
                "the disk of {} is {percent} % full, and moves cannot bring it below 80 %. Add a node or a disk, or \
                 delete data",
                disk.path
            );
            plan.hindrances.push(Hindrance { broker, partition: None, text });
        }
    }
}

/// Moves the smallest replica that frees enough space, or else the largest. Replicas that cannot move stay in `replicas`.
fn relieve(
    board: &mut PlanBoard<'_>,
    (seat, at): (usize, usize),
    replicas: &mut Vec<(i64, usize)>,
    step: impl Fn(&mut PlanBoard<'_>, usize) -> bool,
) {
    let mut stuck = Vec::new();
    while !replicas.is_empty() && board.seats[seat].disks[at].share(0) > RELIEVED {
        let disk = &board.seats[seat].disks[at];
        let enough = replicas.partition_point(|(bytes, _)| disk.share(-bytes) > RELIEVED);
        let replica = replicas.remove(enough.min(replicas.len() - 1));
        if !step(board, replica.1) {
            stuck.push(replica);
        }
    }
    replicas.extend(stuck);
    replicas.sort_unstable();
}

fn to_other_disk(board: &mut PlanBoard<'_>, part: usize, seat: usize, reason: MoveReason) -> bool {
    let Some(&slot) = board.parts[part].slot(seat) else { return false };
    let disk = board.seats[seat].emptiest(slot.peak_bytes);
    let fits = disk != slot.disk && board.seats[seat].disks[disk].takes(slot.peak_bytes, RELIEVED);
    if fits {
        board.put(part, seat, ReplicaSlot { disk, ..slot }, reason);
    }
    fits
}

fn to_other_broker(
    board: &mut PlanBoard<'_>,
    part: usize,
    seat: usize,
    reason: MoveReason,
) -> bool {
    let taker = board.best_taker(part, seat, RELIEVED);
    taker.inspect(|to| board.shift(part, seat, *to, reason)).is_some()
}
