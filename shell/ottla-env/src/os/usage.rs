//! Reads the resources of this process from /proc and from the runtime. macOS has no /proc, so most figures are missing there.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use super::plane::Plane;
use crate::usage::ProcessUsage;

pub(super) fn read(data_plane: &Plane) -> ProcessUsage {
    let text = |path| std::fs::read_to_string(path).unwrap_or_default();
    let status = text("/proc/self/status");
    let io = text("/proc/self/io");
    let bytes = |name| number(&status, name).map(|kib| kib * 1024);
    let files = if cfg!(target_os = "linux") { "/proc/self/fd" } else { "/dev/fd" };
    let metrics = data_plane.runtime.metrics();
    let workers = metrics.num_workers();
    let busy: Duration = (0..workers).map(|at| metrics.worker_total_busy_duration(at)).sum();
    let busy = busy + data_plane.turns.time_of_long_turns();
    ProcessUsage {
        processor_time: clock_gettime(ClockId::ProcessCPUTime).try_into().ok(),
        resident_bytes: bytes("VmRSS:"),
        heap_bytes: bytes("RssAnon:"),
        virtual_bytes: bytes("VmSize:"),
        threads: number(&status, "Threads:"),
        open_files: std::fs::read_dir(files).ok().map(|files| files.count() as u64),
        disk_read_bytes: number(&io, "read_bytes:"),
        disk_written_bytes: number(&io, "write_bytes:"),
        worker_busy_time: u32::try_from(workers).ok().and_then(|count| busy.checked_div(count)),
    }
}

fn number(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}
