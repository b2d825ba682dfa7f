//! Describes a data directory for the choice of a new replica's disk. It makes no call to the disk, because partitions are created
//! on threads that must not block.

use std::time::Duration;

use ottla_balance::{DiskCandidate, DiskSpace};
use ottla_env::Env;
use ottla_protocol::Uuid;

use super::DataDir;

/// The sum of the logs' sizes is reused for this long. Otherwise the time to create many partitions would grow with the square of
/// their number.
const SUM_AGE_MAX: Duration = Duration::from_secs(1);

impl<E: Env> DataDir<E> {
    /// This directory as a place for a new replica of the topic.
    pub(crate) fn candidate(&self, topic_id: Uuid) -> DiskCandidate {
        let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        let (free, total) = self.inner.volume.measured_space.lock().unwrap_or_default();
        let space = if self.takes_no_records() {
            // The size must count as known, even if the disk does not report it.
            DiskSpace { total_bytes: signed(total).max(1), ..DiskSpace::default() }
        } else {
            DiskSpace {
                total_bytes: signed(total),
                usable_bytes: signed(free),
                replica_bytes: signed(self.size_of_logs()),
                wal_growth_bytes: self.wal_growth_bytes(),
            }
        };
        let topic_replicas = self.inner.registry.count_of_topic(topic_id);
        DiskCandidate { space, replicas: self.partitions_count(), topic_replicas }
    }

    fn size_of_logs(&self) -> u64 {
        let volume = &self.inner.volume;
        let now = volume.env.now();
        let known = *volume.summed_size.lock();
        if let Some((_, bytes)) = known.filter(|(at, _)| now.since(*at) < SUM_AGE_MAX) {
            return bytes;
        }
        let bytes = self.inner.registry.all().iter().map(|log| log.size_in_bytes()).sum();
        *volume.summed_size.lock() = Some((now, bytes));
        bytes
    }
}
