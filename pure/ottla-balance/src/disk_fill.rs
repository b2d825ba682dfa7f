//! `DiskFill`: how full one disk is in a plan, and the check for free space that every goal and every new replica uses.

use ottla_protocol::Str;

use crate::view::DiskView;

/// Disk usage in thousandths of the disk's size. Once a disk is above `FULL`, replicas are moved off it until its usage is down to
/// `RELIEVED`.
pub(crate) const FULL: i64 = 800;
pub(crate) const RELIEVED: i64 = 700;
/// Moves that even out the brokers normally fill a disk only up to this usage. The margin below `FULL` keeps them from making a
/// disk full.
const SPREAD_MAX: i64 = 760;
/// A disk that is mostly filled by other files still accepts replicas, as long as its free space is at least this much and at least
/// twice the size of its replicas.
const SHARED_FREE_BYTES_MIN: i64 = 1 << 30;

#[derive(Default)]
pub(crate) struct DiskFill {
    pub(crate) path: Str,
    /// The size of the disk; 0 if it is unknown.
    total: i64,
    /// Bytes that belong to no replica.
    pub(crate) other: i64,
    reserved: i64,
    /// The bytes in use after all planned moves, counting each replica with its current size.
    pub(crate) used: i64,
    /// The bytes of the replicas on this disk after all planned moves, counting each with its recent peak size.
    replicas_peak: i64,
    /// Bytes of replicas that move away. Their space is not free yet.
    pub(crate) departing: i64,
    pub(crate) is_relieved: bool,
    is_exhausted: bool,
}

impl DiskFill {
    pub(crate) fn new(disk: &DiskView, other: i64, is_relieved: bool) -> DiskFill {
        DiskFill {
            path: disk.path.clone(),
            total: disk.total_bytes,
            other,
            reserved: disk.reserved_bytes,
            used: other,
            replicas_peak: 0,
            departing: 0,
            is_relieved,
            is_exhausted: disk.is_exhausted,
        }
    }

    /// Adds a replica, or removes it with negative sizes.
    pub(crate) fn add(&mut self, bytes: i64, peak_bytes: i64) {
        self.used += bytes;
        self.replicas_peak += peak_bytes;
    }

    /// The disk's usage in thousandths with `more` bytes added, rounded up. 0 for a disk of unknown size.
    pub(crate) fn share(&self, more: i64) -> i64 {
        self.share_of(self.used + more)
    }

    /// Like `share`, but with all replicas and the write-ahead log at their peak sizes.
    pub(crate) fn peak_share(&self, more: i64) -> i64 {
        self.share_of(self.other + self.reserved + self.replicas_peak + more)
    }

    /// Whether the disk has room for a new replica whose peak size is `peak_bytes`.
    ///
    /// A missing replica leaves a partition writable, but a full disk stops all of its partitions. So no goal, however urgent, uses
    /// the last fifth of a disk. Each replica counts with its peak size, because retention makes sizes fall and rise again.
    /// Replicas that move away count until they are gone.
    pub(crate) fn has_room(&self, peak_bytes: i64) -> bool {
        let more = peak_bytes + self.departing;
        !self.is_exhausted && (self.peak_share(more) <= FULL || self.leaves_ample_space(more))
    }

    /// The bytes that replicas can still use. 0 for a disk of unknown size.
    pub(crate) fn free_bytes(&self) -> i64 {
        if self.is_exhausted { 0 } else { (self.total - self.used - self.reserved).max(0) }
    }

    /// The usage up to which moves that even out the brokers may fill this disk. It may become as full as the source disk `giver`.
    /// Otherwise brokers on well-filled disks, or on one shared disk, could not be balanced at all.
    pub(crate) fn spread_limit(&self, giver: &DiskFill) -> i64 {
        let as_full = (giver.peak_share(0) + 10).max(RELIEVED);
        match self.is_relieved {
            true => RELIEVED,
            false if self.leaves_ample_space(0) => as_full,
            false => as_full.min(SPREAD_MAX),
        }
    }

    /// Whether the disk has room for a replica, and its usage stays within `share_max` with it.
    pub(crate) fn takes(&self, peak_bytes: i64, share_max: i64) -> bool {
        self.has_room(peak_bytes) && self.peak_share(peak_bytes) <= share_max
    }

    /// Whether the replicas are small compared with the free space, as on a developer's machine. The disk's usage in percent then
    /// says nothing about the room for replicas.
    fn leaves_ample_space(&self, more: i64) -> bool {
        let replicas = self.replicas_peak + more;
        self.total - self.other - self.reserved - replicas
            >= SHARED_FREE_BYTES_MIN.max(2 * replicas)
    }

    fn share_of(&self, bytes: i64) -> i64 {
        if self.total == 0 {
            return 0;
        }
        (bytes as f64 * 1e3 / self.total as f64).ceil() as i64
    }
}
