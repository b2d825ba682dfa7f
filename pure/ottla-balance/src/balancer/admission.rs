//! Limits how many replicas are copied to a broker at once, so that its producers hardly notice the moves.

use std::collections::BTreeMap;

use crate::moves::{MoveReason, ProposedMove};
use crate::view::BalanceView;

/// A broker may receive this many replicas of any size at once.
const LARGE_COPIES_MAX: usize = 2;
/// A broker may receive up to this many replicas at once, if together they have at most `SMALL_BYTES_MAX` bytes.
const SMALL_COPIES_MAX: usize = 20;
const SMALL_BYTES_MAX: i64 = 16 << 20;
/// The maximum number of moves in one round.
const MOVES_MAX: usize = 1_000;

/// Selects the moves that begin now from those that are due. Reassignments that someone else has begun count towards the limits
/// too.
pub(super) fn admit(view: &BalanceView, due: Vec<&ProposedMove>) -> Vec<ProposedMove> {
    let mut copies: BTreeMap<i32, (usize, i64)> = BTreeMap::new();
    let add = |copies: &mut BTreeMap<i32, (usize, i64)>, broker: i32, bytes: i64| {
        let sums = copies.entry(broker).or_default();
        *sums = (sums.0 + 1, sums.1 + bytes);
    };
    for partition in view.topics.values().flatten() {
        // A new replica copies nothing while its partition has no live in-sync replica, so it must not hold up other moves.
        let is_up = |id: i32| view.brokers.get(&id).is_some_and(|broker| broker.is_up);
        let has_source =
            || partition.replicas.iter().any(|one| one.is_in_sync && is_up(one.broker));
        for one in &partition.replicas {
            let is_copied = one.is_adding && !one.is_in_sync || one.next_disk.is_some();
            if is_copied && is_up(one.broker) && has_source() {
                add(&mut copies, one.broker, partition.bytes());
            }
        }
    }
    // Leader changes wait for all copies, because the plan spreads leaders over the replicas as they will be afterwards.
    let has_copies = !copies.is_empty() || due.iter().any(|one| one.copies() > 0);
    let mut admitted = Vec::new();
    for proposed in due {
        let has_room = |broker: i32| {
            let (count, bytes) = copies.get(&broker).copied().unwrap_or_default();
            count < LARGE_COPIES_MAX
                || count < SMALL_COPIES_MAX && bytes + proposed.bytes <= SMALL_BYTES_MAX
        };
        let waits = has_copies && proposed.reason >= MoveReason::Leaders;
        if !waits && admitted.len() < MOVES_MAX && proposed.receivers().all(has_room) {
            proposed.receivers().for_each(|broker| add(&mut copies, broker, proposed.bytes));
            admitted.push(proposed.clone());
        }
    }
    admitted
}
