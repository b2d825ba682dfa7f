//! Plans moves that free space on full disks. Replicas move first to other disks of the same broker, and then to other brokers.

use crate::disk_fill::{FULL, RELIEVED};
use crate::model::{ClusterModel, ReplicaSlot};
use crate::moves::{BalancePlan, BalanceProblem, MoveReason};

pub(crate) fn relieve_all(model: &mut ClusterModel<'_>, plan: &mut BalancePlan) {
    let mut full = Vec::new();
    for node in (0..model.nodes.len()).filter(|node| model.nodes[*node].takes()) {
        for (at, disk) in model.nodes[node].disks.iter().enumerate() {
            if disk.share(0) > if disk.is_relieved { RELIEVED } else { FULL } {
                full.push((disk.share(0), node, at));
            }
        }
    }
    if full.is_empty() {
        return;
    }
    full.sort_unstable_by(|one, other| other.cmp(one));
    let mut held = vec![Vec::new(); model.nodes.len()];
    for (part, placed) in model.parts.iter().enumerate().filter(|(_, placed)| placed.is_healthy) {
        placed.slots.iter().for_each(|slot| held[slot.node].push((*slot, part)));
    }
    for (share, node, at) in full {
        let broker = model.nodes[node].id;
        let percent = (share / 10).min(100);
        let here = held[node].iter().filter(|(slot, _)| slot.disk == at && slot.bytes > 0);
        let mut replicas: Vec<(i64, usize)> =
            here.map(|(slot, part)| (slot.bytes, *part)).collect();
        replicas.sort_unstable();
        let before = replicas.len();
        let reason = MoveReason::FullDisk { broker, percent };
        for step in [to_other_disk, to_other_broker] {
            relieve(model, node, at, &mut replicas, |model, part| step(model, part, node, reason));
        }
        let disk = &mut model.nodes[node].disks[at];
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
            plan.hindrances.push(BalanceProblem { broker, partition: None, text });
        }
    }
}

/// Moves the smallest replica that frees enough space, or else the largest. Replicas that cannot move stay in `replicas`.
fn relieve(
    model: &mut ClusterModel<'_>,
    node: usize,
    at: usize,
    replicas: &mut Vec<(i64, usize)>,
    step: impl Fn(&mut ClusterModel<'_>, usize) -> bool,
) {
    let mut stuck = Vec::new();
    while !replicas.is_empty() && model.nodes[node].disks[at].share(0) > RELIEVED {
        let disk = &model.nodes[node].disks[at];
        let enough = replicas.partition_point(|(bytes, _)| disk.share(-bytes) > RELIEVED);
        let replica = replicas.remove(enough.min(replicas.len() - 1));
        if !step(model, replica.1) {
            stuck.push(replica);
        }
    }
    replicas.extend(stuck);
    replicas.sort_unstable();
}

fn to_other_disk(
    model: &mut ClusterModel<'_>,
    part: usize,
    node: usize,
    reason: MoveReason,
) -> bool {
    let Some(&slot) = model.parts[part].slot(node) else { return false };
    let disk = model.nodes[node].emptiest(slot.peak_bytes);
    let fits = disk != slot.disk && model.nodes[node].disks[disk].takes(slot.peak_bytes, RELIEVED);
    if fits {
        model.put(part, node, ReplicaSlot { disk, ..slot }, reason);
    }
    fits
}

fn to_other_broker(
    model: &mut ClusterModel<'_>,
    part: usize,
    node: usize,
    reason: MoveReason,
) -> bool {
    let taker = model.best_taker(part, node, RELIEVED);
    taker.inspect(|to| model.shift(part, node, *to, reason)).is_some()
}
