//! Compares the segments on the disk with their log, right after a start. Apache Kafka and its tools read the files alone.

use std::path::Path;

use bytes::Bytes;
use ottla_env::{Disk, Env};
use ottla_judge::Violation;
use ottla_log::PartitionLog;
use ottla_protocol::records::batches;

use super::model::violation;

/// Largest segment of the scenario.
const SEGMENT_BYTES_MAX: u64 = 1 << 20;

/// Reports a segment that has anything but whole batches, or has records after the log end offset. A segment whose base offset
/// is above the log end offset is not checked, because it may stay until the next flush.
pub(super) fn judge<E: Env>(env: &E, root: &Path, log: &PartitionLog<E>) -> Option<Violation> {
    let folder = root.join(log.id().to_string());
    let log_end = log.offsets().log_end;
    let entries = env.disk().read_dir(&folder).unwrap_or_default();
    let base_offset = |name: &str| name.strip_suffix(".log")?.parse::<i64>().ok();
    let is_judged = |name: &str| base_offset(name).is_some_and(|base| base <= log_end);
    entries.iter().filter(|entry| is_judged(&entry.name)).find_map(|entry| {
        let path = folder.join(&entry.name);
        let what = match env.disk().read_file(&path, SEGMENT_BYTES_MAX) {
            Ok(bytes) => surplus(&bytes.into(), log_end)?,
            Err(error) => error.to_string(),
        };
        Some(violation("files", format!("{}: {what}", path.display())))
    })
}

fn surplus(segment: &Bytes, log_end: i64) -> Option<String> {
    let mut whole = 0;
    for (header, _) in batches(segment).map_while(Result::ok) {
        if header.last_offset() >= log_end {
            return Some(format!(
                "it has offset {}, but the log ends at {log_end}",
                header.last_offset()
            ));
        }
        whole += header.size_in_bytes();
    }
    (whole < segment.len())
        .then(|| format!("{} bytes follow its last batch", segment.len() - whole))
}
