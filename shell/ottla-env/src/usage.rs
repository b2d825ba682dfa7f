//! The resources that this process uses.

use std::time::Duration;

/// The resources that this process uses. A field is `None` if the system does not report it.
#[derive(Debug, Clone, Default)]
pub struct ProcessUsage {
    pub processor_time: Option<Duration>,
    pub resident_bytes: Option<u64>,
    /// The resident memory without mapped files.
    pub heap_bytes: Option<u64>,
    pub virtual_bytes: Option<u64>,
    pub threads: Option<u64>,
    pub open_files: Option<u64>,
    pub disk_read_bytes: Option<u64>,
    pub disk_written_bytes: Option<u64>,
    /// The time that a network thread has worked, on average.
    pub worker_busy_time: Option<Duration>,
}
