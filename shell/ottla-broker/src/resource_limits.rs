//! Divides memory and open files among the parts of a node: requests, staging buffers, logs and connections. These
//! are limits only; nothing is allocated here.
//!
//! *Staging buffers* hold appended records until they are written to the write-ahead log and to segments. The *budget* is
//! `ottla.memory.budget`.

/// Largest default for `ottla.memory.budget`, in bytes.
const MEMORY_MAX: u64 = 1 << 30;
/// On smaller machines, the default is the memory divided by this.
const MEMORY_PARTS: u64 = 4;
/// The budget divided by this is the limit for requests that are being received.
const REQUESTS_PARTS: u64 = 4;
/// The budget divided by this is the most for staging buffers.
const BUFFERS_PARTS: u64 = 4;
/// Staging buffers get this much for each data directory, for each [`BUDGET_STEP`] of the budget, or for each [`MEMORY_STEP`] of the
/// machine's memory, whichever gives the most. More did not help one directory on two processors.
const BUFFERS_STEP: u64 = 48 << 20;
const BUDGET_STEP: u64 = 1 << 30;
const MEMORY_STEP: u64 = 16 << 30;
/// The budget divided by this is the most for the decompressed bytes of one batch. A conversion needs them about three times.
const UNPACK_PARTS: u64 = 4;
/// Any snappy block within the default `max.message.bytes` fits into this.
const UNPACK_MIN: u64 = 32 << 20;
/// The limit of open files divided by this is for logs. More than `LOG_FILES_MAX` would not help them.
const LOG_FILES_PARTS: u64 = 8;
const LOG_FILES_MAX: u64 = 4096;
/// File descriptors for everything else: this node's own connections, files that it reads, and listeners.
const OTHER_FILES: u64 = 48;
/// The number of connections divided by this is for the controller listeners.
const CONTROLLER_PARTS: u64 = 16;
/// The fewest connections for the controller listeners, unless that is more than a quarter of all. A busy broker keeps about 20
/// connections to a controller, and all brokers connect to a new controller at the same time. A broker that cannot connect is
/// fenced.
const CONTROLLER_MIN: u64 = 256;

/// The limits of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ResourceLimits {
    /// Memory for requests that are being received, in bytes. Waiting requests, unsent responses, fetch sessions and the log cleaner each get as
    /// much.
    pub(crate) requests: usize,
    /// Memory for the staging buffers of all data directories, in bytes.
    pub(crate) buffers: usize,
    /// Open files of all data directories.
    pub(crate) log_files: usize,
    /// Connections of clients and other brokers.
    pub(crate) connections: usize,
    /// Connections to the controller's listeners.
    pub(crate) controller_connections: usize,
}

impl ResourceLimits {
    /// `budget` is `ottla.memory.budget`, -1 for the default. `memory` and `files` are the limits of this process, if
    /// there are any. A node that is not a broker needs no connections of clients.
    pub(crate) fn new(
        budget: i64,
        memory: Option<u64>,
        files: Option<u64>,
        data_dir_count: usize,
        is_broker: bool,
    ) -> ResourceLimits {
        let budget = budget_bytes(budget, memory);
        let steps = (budget / BUDGET_STEP).max(memory.unwrap_or(0) / MEMORY_STEP);
        let buffers_max = BUFFERS_STEP * steps.max(data_dir_count as u64).max(1);
        let files = files.unwrap_or(u64::MAX);
        let log_files = (files / LOG_FILES_PARTS).min(LOG_FILES_MAX);
        // Readers may still use files that the log has closed: allow for half as many again.
        let places = files.saturating_sub(log_files + log_files / 2 + OTHER_FILES).max(2);
        let controller = match is_broker {
            true => (places / CONTROLLER_PARTS).max(CONTROLLER_MIN.min(places / 4)).max(1),
            false => places - 1,
        };
        let whole = |count: u64| usize::try_from(count).unwrap_or(usize::MAX);
        ResourceLimits {
            requests: whole((budget / REQUESTS_PARTS).max(1 << 20)),
            buffers: whole((budget / BUFFERS_PARTS).clamp(4 << 20, buffers_max)),
            log_files: whole(log_files),
            connections: whole(places - controller),
            controller_connections: whole(controller),
        }
    }
}

/// The budget in bytes. The arguments are those of [`ResourceLimits::new`].
pub(crate) fn budget_bytes(budget: i64, memory: Option<u64>) -> u64 {
    let own = memory.map_or(MEMORY_MAX, |memory| (memory / MEMORY_PARTS).min(MEMORY_MAX));
    u64::try_from(budget).unwrap_or(own)
}

/// Limit for the decompressed bytes that the check of a producer's batch has in memory together. `budget` is in bytes.
pub(crate) fn unpack_memory_bytes(budget: u64) -> usize {
    usize::try_from((budget / UNPACK_PARTS).max(UNPACK_MIN)).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::ResourceLimits;

    const MIB: usize = 1 << 20;

    #[test]
    fn staging_buffers_grow_with_the_budget_the_machine_and_the_directories() {
        // budget, memory in GiB, directories | buffers in MiB
        let table = [
            ((-1, 1, 1), 48),
            ((-1, 1, 4), 64),
            ((-1, 24, 1), 48),
            ((-1, 24, 4), 192),
            ((-1, 32, 1), 96),
            ((-1, 512, 1), 256),
            ((8 << 30, 24, 1), 384),
        ];
        for ((budget, memory_gib, directories), expected) in table {
            let found =
                ResourceLimits::new(budget, Some(memory_gib << 30), None, directories, true);
            assert_eq!(found.buffers / MIB, expected, "{budget} {memory_gib} {directories}");
        }
    }

    #[test]
    fn limits_for_typical_machines() {
        // budget, memory, open files | requests, buffers, log files, connections of clients and to controllers
        let table = [
            ((-1, Some(64 << 30), Some(1 << 20)), (256 * MIB, 192 * MIB, 4096, 977_235, 65_149)),
            ((-1, Some(128 << 20), Some(1024)), (8 * MIB, 8 * MIB, 128, 588, 196)),
            ((8 << 20, Some(64 << 30), Some(256)), (2 * MIB, 4 * MIB, 32, 120, 40)),
            ((-1, None, Some(60)), (256 * MIB, 48 * MIB, 7, 1, 1)),
        ];
        for ((budget, memory, files), expected) in table {
            let found = ResourceLimits::new(budget, memory, files, 1, true);
            let ResourceLimits {
                requests,
                buffers,
                log_files,
                connections,
                controller_connections,
            } = found;
            let all = (requests, buffers, log_files, connections, controller_connections);
            assert_eq!(all, expected, "{budget} {memory:?} {files:?}");
        }
        assert_eq!(ResourceLimits::new(-1, None, Some(1024), 1, false).controller_connections, 783);
        assert!(
            ResourceLimits::new(-1, None, None, 1, true).connections > 1 << 30,
            "unlimited files allow any number of connections"
        );
    }
}
