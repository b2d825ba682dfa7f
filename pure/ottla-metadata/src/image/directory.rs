//! Reserved ids of log directories (KIP-858), and whether a directory is online.

use ottla_protocol::Uuid;
use smallvec::SmallVec;

/// The broker has not reported the directory of its replica yet.
pub const UNASSIGNED: Uuid = Uuid::from_u128(0);
/// The directory is lost.
pub const LOST: Uuid = Uuid::from_u128(1);
/// The directory is unknown, because the partition is older than KIP-858.
pub const MIGRATING: Uuid = Uuid::from_u128(2);
/// All ids below this one are reserved.
const RESERVED_END: u128 = 100;

pub fn is_reserved(directory: Uuid) -> bool {
    directory.as_u128() < RESERVED_END
}

/// Whether a directory is among the broker's `online` ones. If the broker reported no directories, all count as online, because
/// such a broker stops when a directory fails.
#[inline]
pub fn is_online(directory: Uuid, online: &[Uuid]) -> bool {
    match directory {
        UNASSIGNED | MIGRATING => true,
        LOST => false,
        _ => online.is_empty() || online.contains(&directory),
    }
}

/// Returns one directory for each replica. Records from before 3.7-IV2 have no directories, so placeholders are filled in.
pub(super) fn one_each(directories: &[Uuid], replicas: usize) -> SmallVec<Uuid, 1> {
    match directories.len() == replicas {
        true => directories.into(),
        false => smallvec::from_elem(MIGRATING, replicas),
    }
}
