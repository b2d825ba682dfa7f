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

/// If the broker reported no directories, all of them count as online: it would stop if it lost one.
#[inline]
pub fn is_online(directory: Uuid, online: &[Uuid]) -> bool {
    match directory {
        UNASSIGNED | MIGRATING => true,
        LOST => false,
        _ => online.is_empty() || online.contains(&directory),
    }
}

/// One directory per replica. Records from before 3.7-IV2 have none.
pub(super) fn one_each(directories: &[Uuid], replicas: usize) -> SmallVec<[Uuid; 1]> {
    match directories.len() == replicas {
        true => directories.into(),
        false => SmallVec::from_elem(MIGRATING, replicas),
    }
}
