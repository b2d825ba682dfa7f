//! Counts changes of partitions for the metrics. One node counts each change, so that sums over a cluster are right.

use ottla_env::Env;
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::MetadataImage;

use super::MetadataDriver;

impl<E: Env> MetadataDriver<E> {
    /// Counts the changes in `records`, which lead to the image `next` and were written at `written_ms`. Call it before `next` is
    /// published.
    pub(super) fn measure(
        &self,
        next: &MetadataImage,
        records: &[MetadataRecord],
        written_ms: i64,
    ) {
        // A node is not monitored while it starts, so the old changes that it replays are not counted.
        if !self.meters.is_monitored() {
            return;
        }
        self.meters.metadata_lag_ms.set(self.env.wall_ms().saturating_sub(written_ms).max(0));
        let image = self.image();
        let node_id = self.config.get().node_id;
        let is_controller = self.raft.watch().borrow().is_me;
        for record in records {
            let MetadataRecord::PartitionChange(change) = record else { continue };
            let states = [&*image, next]
                .map(|image| image.topics.partition(change.topic_id, change.partition_id));
            let [Some(old), Some(new)] = states else { continue };
            if new.leader == node_id {
                self.meters.isr_shrinks.add(old.isr.iter().any(|id| !new.isr.contains(id)).into());
                self.meters.isr_expands.add(new.isr.iter().any(|id| !old.isr.contains(id)).into());
            }
            // Only an unclean election leaves the new leader recovering (KIP-704).
            let is_unclean =
                new.has_leader() && new.leader != old.leader && new.leader_recovery_state != 0;
            self.meters.unclean_elections.add((is_controller && is_unclean).into());
        }
    }
}
