//! Spreads the replicas of each topic over the disks of a broker, so that all disks share its writes.

use crate::board::{PlanBoard, ReplicaSlot};
use crate::moves::MoveReason;

/// Gives a broker's disks the same number of each topic's replicas, to within one, as far as they have room.
pub(crate) fn spread_each_topic(board: &mut PlanBoard<'_>) {
    if board.seats.iter().all(|seat| seat.disks.len() == 1) {
        return;
    }
    for topic in 0..board.topics.len() {
        let mut replicas: Vec<(usize, usize)> = Vec::new();
        for part in board.topics[topic].parts.clone() {
            replicas.extend(board.parts[part].slots.iter().map(|slot| (slot.seat, part)));
        }
        replicas.sort_unstable();
        for of_broker in replicas.chunk_by(|one, next| one.0 == next.0) {
            let seat = of_broker[0].0;
            if board.seats[seat].gets_share() && board.seats[seat].disks.len() > 1 {
                spread(board, seat, of_broker.iter().map(|(_, part)| *part).collect());
            }
        }
    }
}

fn spread(board: &mut PlanBoard<'_>, seat: usize, mut parts: Vec<usize>) {
    let mut counts = vec![0_usize; board.seats[seat].disks.len()];
    for slot in parts.iter().filter_map(|part| board.parts[*part].slot(seat)) {
        counts[slot.disk] += 1;
    }
    // Prefer replicas that are copied to this broker anyway, because choosing another disk for them costs nothing.
    parts.sort_by_key(|part| board.parts[*part].former(seat).is_some());
    for part in parts {
        let placed = &board.parts[part];
        let Some(&slot) = placed.slot(seat).filter(|_| placed.is_calm) else { continue };
        let disks = &board.seats[seat].disks;
        let takers = (0..disks.len()).filter(|disk| {
            counts[*disk] + 2 <= counts[slot.disk]
                && disks[*disk].takes(slot.peak_bytes, disks[*disk].spread_limit(&disks[slot.disk]))
        });
        let Some(disk) = takers.min_by_key(|disk| (counts[*disk], disks[*disk].peak_share(0)))
        else {
            continue;
        };
        counts[slot.disk] -= 1;
        counts[disk] += 1;
        board.put(part, seat, ReplicaSlot { disk, ..slot }, MoveReason::Directories);
    }
}
