//! Spreads the replicas of each topic over the disks of a broker, so that all disks share its writes.

use crate::model::{ClusterModel, ReplicaSlot};
use crate::moves::MoveReason;

/// Gives a broker's disks the same number of each topic's replicas, to within one, as far as they have room.
pub(crate) fn spread_each_topic(model: &mut ClusterModel<'_>) {
    if model.nodes.iter().all(|node| node.disks.len() == 1) {
        return;
    }
    for topic in 0..model.topics.len() {
        let mut replicas: Vec<(usize, usize)> = Vec::new();
        for part in model.topics[topic].parts.clone() {
            replicas.extend(model.parts[part].slots.iter().map(|slot| (slot.node, part)));
        }
        replicas.sort_unstable();
        for of_broker in replicas.chunk_by(|one, next| one.0 == next.0) {
            let node = of_broker[0].0;
            if model.nodes[node].gets_share() && model.nodes[node].disks.len() > 1 {
                spread(model, node, of_broker.iter().map(|(_, part)| *part).collect());
            }
        }
    }
}

fn spread(model: &mut ClusterModel<'_>, node: usize, mut parts: Vec<usize>) {
    let mut counts = vec![0_usize; model.nodes[node].disks.len()];
    for slot in parts.iter().filter_map(|part| model.parts[*part].slot(node)) {
        counts[slot.disk] += 1;
    }
    // Prefer replicas that are copied to this broker anyway, because choosing another disk for them costs nothing.
    parts.sort_by_key(|part| model.parts[*part].former(node).is_some());
    for part in parts {
        let placed = &model.parts[part];
        if !placed.is_healthy {
            continue;
        }
        let Some(&slot) = placed.slot(node) else { continue };
        let disks = &model.nodes[node].disks;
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
        model.put(part, node, ReplicaSlot { disk, ..slot }, MoveReason::Directories);
    }
}
