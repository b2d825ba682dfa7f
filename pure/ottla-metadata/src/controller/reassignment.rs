//! Computes the replica lists of a reassignment (KIP-455): its start, its completion and its cancellation.

use ottla_plant::{Plant, planted};

/// Replica lists at the start of a reassignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReplicaChange {
    /// The new replicas, followed by those that are removed once the new ones are in sync.
    pub(super) replicas: Vec<i32>,
    pub(super) removing: Vec<i32>,
    pub(super) adding: Vec<i32>,
}

impl ReplicaChange {
    pub(super) fn new(current: &[i32], target: &[i32]) -> Self {
        let mut removing: Vec<i32> =
            current.iter().filter(|id| !target.contains(id)).copied().collect();
        let mut adding: Vec<i32> =
            target.iter().filter(|id| !current.contains(id)).copied().collect();
        removing.sort_unstable();
        adding.sort_unstable();
        let replicas = target.iter().chain(&removing).copied().collect();
        Self { replicas, removing, adding }
    }
}

/// The final replicas and ISR if the reassignment is complete, that is, if all remaining replicas are in
/// sync.
pub(super) fn completed(
    replicas: &[i32],
    removing: &[i32],
    adding: &[i32],
    isr: &[i32],
) -> Option<(Vec<i32>, Vec<i32>)> {
    if removing.is_empty() && adding.is_empty() {
        return None;
    }
    let stays = |id: &&i32| !removing.contains(id);
    let isr: Vec<i32> = isr.iter().filter(stays).copied().collect();
    let replicas: Vec<i32> = replicas.iter().filter(stays).copied().collect();
    let is_in_sync = |id: &i32| isr.contains(id);
    let is_complete = match planted(Plant::ReassignedTooEarly) {
        true => replicas.iter().any(is_in_sync),
        false => !replicas.is_empty() && replicas.iter().all(is_in_sync),
    };
    is_complete.then_some((replicas, isr))
}

/// The replicas and the ISR after a reassignment was cancelled. The ISR is empty if only added replicas are in sync.
pub(super) fn reverted(replicas: &[i32], adding: &[i32], isr: &[i32]) -> (Vec<i32>, Vec<i32>) {
    let original = |ids: &[i32]| ids.iter().filter(|id| !adding.contains(id)).copied().collect();
    (original(replicas), original(isr))
}
