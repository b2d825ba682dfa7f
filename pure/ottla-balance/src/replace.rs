//! Replaces the replicas of decommissioned and absent brokers, as long as each partition keeps an undamaged replica.

use crate::disk_fill::RELIEVED;
use crate::model::ClusterModel;
use crate::moves::{BalanceProblem, MoveReason};
use crate::view::{BrokerFuture, ReplicaView};

const NO_SOURCE: &str =
    "no replica in sync is up, so nothing can be copied. Start one of its brokers";
const LAST_WHOLE: &str = "it may have the last whole copy, because another replica is damaged. See `ottla cluster health`";
const DAMAGED: &str =
    "it is damaged, and no other replica is whole and in sync. See `ottla cluster health`";
const NO_BROKER: &str =
    "there are too few other nodes. Add a node, or give the topic fewer replicas";
const NO_ROOM: &str = "no other broker has room for it below 80 % of a disk. Add a node or a disk";

pub(crate) fn replace_all(model: &mut ClusterModel<'_>, hindrances: &mut Vec<BalanceProblem>) {
    if model.nodes.iter().all(|node| node.future == BrokerFuture::Stays) {
        return;
    }
    // Move the large replicas first, so that the small ones can then even out the differences between the brokers.
    let goes = |node: usize| model.nodes[node].future != BrokerFuture::Stays;
    let mut going: Vec<(usize, usize)> = Vec::new();
    for (part, placed) in model.parts.iter().enumerate() {
        going.extend(
            placed.slots.iter().filter(|slot| goes(slot.node)).map(|slot| (part, slot.node)),
        );
    }
    going.sort_by_key(|(part, _)| std::cmp::Reverse(model.parts[*part].weight));
    for (part, from) in going {
        let broker = model.nodes[from].id;
        match check_source(model, part, broker).and_then(|()| taker(model, part, from)) {
            Ok(to) if model.nodes[from].future == BrokerFuture::Leaves => {
                model.shift(part, from, to, MoveReason::Leaving { broker });
            }
            Ok(to) => model.shift(part, from, to, MoveReason::Absent { broker }),
            Err(text) => {
                let placed = &model.parts[part];
                let partition = (model.topics[placed.topic].name.to_string(), placed.view.index);
                hindrances.push(BalanceProblem {
                    broker,
                    partition: Some(partition),
                    text: text.into(),
                });
            }
        }
    }
}

/// Checks that moving the replica leaves an undamaged copy. A new replica verifies each batch that it fetches, so it is undamaged
/// if its source is. If any replica is damaged, the leader may be too, so an undamaged replica must stay.
fn check_source(model: &ClusterModel<'_>, part: usize, broker: i32) -> Result<(), &'static str> {
    let replicas = &model.parts[part].view.replicas;
    let node = |replica: &ReplicaView| &model.nodes[model.node_of(replica)];
    let mut sources = replicas.iter().filter(|one| one.is_in_sync && node(one).is_up).peekable();
    if sources.peek().is_none() {
        return Err(NO_SOURCE);
    }
    let stays_whole = |one: &ReplicaView| !one.is_damaged && !one.is_removing && node(one).takes();
    if replicas.iter().all(|one| !one.is_damaged) || sources.any(stays_whole) {
        return Ok(());
    }
    let is_damaged = replicas.iter().any(|one| one.broker == broker && one.is_damaged);
    Err(if is_damaged { DAMAGED } else { LAST_WHOLE })
}

/// Chooses the broker that gets the replica. Prefers one whose disk stays well below the usage at which it counts as full.
fn taker(model: &ClusterModel<'_>, part: usize, from: usize) -> Result<usize, &'static str> {
    let roomy = model.best_taker(part, from, RELIEVED);
    roomy.or_else(|| model.best_taker(part, from, i64::MAX)).ok_or_else(|| {
        let is_free = |to: usize| model.nodes[to].takes() && model.parts[part].slot(to).is_none();
        if (0..model.nodes.len()).any(is_free) { NO_ROOM } else { NO_BROKER }
    })
}
