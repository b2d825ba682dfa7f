//! The rules by which the commands and the console judge partitions and disks.

/// A disk is nearly full if less than a tenth of it and less than 10 GiB are free.
const FREE_PARTS: u64 = 10;
const FREE_BYTES_MIN: u64 = 10 << 30;

/// A node's finding that begins with this text is a note: it needs no action, and the cluster is healthy with it.
pub const NOTE_PREFIX: &str = "note: ";

/// Whether a replica is out of sync. The new replicas of a reassignment were never in sync, so they do not count (KIP-352).
pub fn is_under_replicated(
    replicas: &[i32],
    adding: &[i32],
    is_in_sync: impl Fn(&i32) -> bool,
) -> bool {
    replicas.iter().any(|id| !is_in_sync(id) && !adding.contains(id))
}

/// Whether a partition rejects writes with acks=all. `min.insync.replicas` is capped at the partition's number of replicas.
pub fn refuses_acks_all(in_sync: usize, replicas: usize, min_insync: usize) -> bool {
    in_sync < min_insync.min(replicas)
}

/// Whether a disk is nearly full. Returns false if no space at all is free: brokers report that for a directory that rejects
/// writes, which is a separate problem.
pub fn is_nearly_full(free_bytes: u64, total_bytes: u64) -> bool {
    (1..FREE_BYTES_MIN.min(total_bytes / FREE_PARTS)).contains(&free_bytes)
}

/// Whether a partition would lose its leader, or reject acks=all, if one of its `in_sync` replicas stopped. Both `ottla cluster
/// may-stop` and the readiness check for a Kubernetes disruption budget use this rule.
pub fn needs_each_replica(in_sync: usize, replicas: usize, min_insync: usize) -> bool {
    refuses_acks_all(in_sync.saturating_sub(1), replicas, min_insync.max(1))
}

/// The advice for a partition whose brokers are up, but have lost the disks of all its replicas.
pub const LOST_DISKS_CURE: &str =
    "mount the old disks, or give up their records with `ottla cluster elect --unclean TOPIC`";
