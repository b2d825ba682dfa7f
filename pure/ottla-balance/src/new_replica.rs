//! Chooses the disk on which a broker creates a replica, unless a move has named one. It serves new topics, added partitions, and
//! replicas that are reassigned or rebuilt.

use crate::disk_fill::DiskFill;
use crate::view::{DiskSpace, DiskView};

/// A log directory that is online.
#[derive(Debug, Clone, Copy, Default)]
pub struct DiskCandidate {
    pub space: DiskSpace,
    /// The number of replicas in the directory, and (next field) of those that belong to the new replica's topic.
    pub replicas: usize,
    pub topic_replicas: usize,
}

/// The position of the best candidate. `None` only if there is no candidate.
///
/// Only disks with room are considered. If no disk has room, those with at least half of the largest free space are. Among them,
/// Kafka would take the one with the fewest replicas, which puts a whole topic on a disk that was just added. So a disk with fewer
/// replicas of the topic is preferred, but only if it leaves each of them at least as much free space as Kafka's choice would.
/// Without that condition, half of a topic could land on a small or well-filled disk and fill it, while the other stays empty.
pub fn choose_disk(candidates: &[DiskCandidate]) -> Option<usize> {
    let disks: Vec<DiskFill> = candidates.iter().map(|one| fill(one.space)).collect();
    let free = |at: usize| disks[at].free_bytes();
    let mut open: Vec<usize> = (0..disks.len()).filter(|at| disks[*at].has_room(0)).collect();
    if open.is_empty() {
        let most = (0..disks.len()).map(free).max()?;
        open.extend((0..disks.len()).filter(|at| 2 * free(*at) >= most));
    }
    let kafkas = open.iter().copied().min_by_key(|at| candidates[*at].replicas)?;
    let share = |at: usize| free(at) / (candidates[at].topic_replicas as i64 + 1);
    open.retain(|at| share(*at) >= share(kafkas));
    open.into_iter().min_by_key(|at| (candidates[*at].topic_replicas, candidates[*at].replicas))
}

fn fill(space: DiskSpace) -> DiskFill {
    let view = DiskView::new(Default::default(), space);
    let mut disk = DiskFill::new(&view, view.other_bytes, false);
    disk.add(space.replica_bytes, space.replica_bytes);
    disk
}
