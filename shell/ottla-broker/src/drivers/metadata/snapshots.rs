//! Snapshots of the metadata: loaded if the log starts after the records that this node needs, and written when the
//! log has grown enough (KIP-630).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_env::{Env, MonoTime};
use ottla_metadata::MetadataRecord;
use ottla_metadata::controller::Controller;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::snapshot;
use ottla_protocol::Str;
use ottla_protocol::messages::{ConfigRecord, RemoveTopicRecord};
use ottla_raft::OffsetAndEpoch;

use super::{Loader, MetadataDriver, MetadataError};

/// Decides when to write the next snapshot.
#[derive(Default)]
pub(super) struct SnapshotSchedule {
    /// Bytes appended to the log since the last snapshot.
    bytes: u64,
    /// Time of the last snapshot, or of the first batch if there is none.
    since: Option<MonoTime>,
    is_writing: Arc<AtomicBool>,
}

impl SnapshotSchedule {
    /// Counts a batch. Returns whether a snapshot is due after it.
    fn count(&mut self, bytes: usize, now: MonoTime, bytes_max: u64, interval: Duration) -> bool {
        self.bytes = self.bytes.saturating_add(bytes as u64);
        let since = *self.since.get_or_insert(now);
        let is_due = self.bytes >= bytes_max || now - since >= interval;
        is_due && !self.is_writing.load(Ordering::SeqCst)
    }

    fn begin(&mut self, now: MonoTime) -> Arc<AtomicBool> {
        self.bytes = 0;
        self.since = Some(now);
        self.is_writing.store(true, Ordering::SeqCst);
        Arc::clone(&self.is_writing)
    }
}

impl<E: Env> MetadataDriver<E> {
    /// Loads the latest snapshot. It replaces all records below `log_start`.
    pub(super) async fn load_snapshot(
        &self,
        loader: &mut Loader,
        log_start: i64,
    ) -> Result<(), MetadataError> {
        let latest = self.raft.read_latest_snapshot().await.map_err(MetadataError::Read)?;
        let (at, records) = latest
            .filter(|(at, _)| *at >= log_start)
            .ok_or(MetadataError::Snapshot { log_start })?;
        let before = loader.machine.image().clone();
        let machine = Controller::from_snapshot(&records, at);
        loader.machine = machine.map_err(|(record, error)| MetadataError::Replay {
            offset: at,
            record,
            error,
        })?;
        loader.uncommitted_transaction.clear();
        tracing::info!(
            offset = at,
            records = records.len(),
            "loaded a snapshot of the cluster's metadata"
        );
        let image = Arc::new(loader.machine.image().clone());
        self.replica.note_snapshot(&image, self.raft.has_unbroken_history()).await?;
        if loader.is_loaded {
            let mut changes = deletions(&before, &image);
            changes.extend(records);
            self.replica.apply(&image, &changes).await?;
            self.publish(loader, image, None);
        }
        Ok(())
    }

    /// Starts a task that writes a snapshot, if one is due after this batch.
    pub(super) fn snapshot_if_due(&self, loader: &mut Loader, bytes: usize, epoch: i32) {
        let config = self.config.get();
        let limit = |number: i64| u64::try_from(number).unwrap_or(u64::MAX);
        let bytes_max = limit(config.quorum.metadata_log_max_record_bytes_between_snapshots);
        let interval = match config.quorum.metadata_log_max_snapshot_interval_ms {
            // An interval of 0 turns time-based snapshots off.
            0 => Duration::MAX,
            ms => Duration::from_millis(limit(ms)),
        };
        let now = self.env.now();
        if loader.schedule.count(bytes, now, bytes_max, interval) {
            self.begin_snapshot(loader, epoch, false);
        }
    }

    /// Replaces a damaged metadata log or snapshot by a snapshot of the image, which this node has in memory.
    pub(crate) async fn renew_snapshot(&self) {
        let loader = &mut *self.loader.lock().await;
        let epoch = self.raft.epoch_before(loader.machine.next_offset());
        if let Some(epoch) = epoch
            && loader.is_loaded
            && !loader.schedule.is_writing.load(Ordering::SeqCst)
        {
            self.begin_snapshot(loader, epoch, true);
        }
    }

    /// Reads the latest snapshot, and replaces it if it is damaged.
    pub(crate) async fn scrub_snapshot(&self) {
        if let Some(error) = self.raft.snapshot_damage().await {
            tracing::error!(
                error,
                "a snapshot of the metadata is damaged, and the node writes a new one. Check the disk"
            );
            self.renew_snapshot().await;
        }
    }

    fn begin_snapshot(&self, loader: &mut Loader, epoch: i32, replaces_all: bool) {
        if loader.machine.has_open_transaction() {
            return;
        }
        let is_writing = loader.schedule.begin(self.env.now());
        let image = loader.machine.image().clone();
        let at = OffsetAndEpoch::new(loader.machine.next_offset(), epoch);
        let env = self.env.clone();
        let raft = Arc::clone(&self.raft);
        drop(self.env.spawn("metadata snapshot", async move {
            if let Ok(records) = env.run_blocking(move || snapshot::records(&image)).await {
                raft.take_snapshot(at, records, replaces_all).await;
            }
            is_writing.store(false, Ordering::SeqCst);
        }));
    }
}

/// Builds the records that delete everything that `before` has and `now` lacks.
fn deletions(before: &MetadataImage, now: &MetadataImage) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for topic in before.topics.iter().filter(|topic| now.topics.by_id(topic.id).is_none()) {
        records.push(RemoveTopicRecord { topic_id: topic.id, ..Default::default() }.into());
    }
    for (resource, overrides) in before.configs.iter() {
        let left = now.configs.get(resource);
        for name in overrides.keys().filter(|name| !left.contains_key(*name)) {
            let record = ConfigRecord {
                resource_type: resource.resource_type.code(),
                resource_name: Str::from(&resource.name),
                name: Str::from(name),
                value: None,
                ..Default::default()
            };
            records.push(record.into());
        }
    }
    records
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_snapshot_is_due_by_bytes_or_by_time() {
        let start = MonoTime::default();
        let mut schedule = SnapshotSchedule::default();
        assert!(!schedule.count(60, start, 100, SECOND));
        assert!(schedule.count(60, start, 100, SECOND));
        let is_writing = schedule.begin(start);
        assert!(!schedule.count(200, start, 100, SECOND), "one at a time");
        is_writing.store(false, Ordering::SeqCst);
        assert!(schedule.count(0, start, 100, SECOND));
        let is_writing = schedule.begin(start);
        is_writing.store(false, Ordering::SeqCst);
        assert!(!schedule.count(1, start + SECOND / 2, 100, SECOND));
        assert!(schedule.count(1, start + SECOND, 100, SECOND));
    }

    /// Goal: a node that loads a snapshot deletes everything that the snapshot does not have.
    #[test]
    fn entries_missing_in_a_snapshot_are_deleted() {
        let topic = |number: u128| -> MetadataRecord {
            ottla_protocol::messages::TopicRecord {
                name: Str::from(format!("topic-{number}")),
                topic_id: ottla_protocol::Uuid::from_u128(number),
                ..Default::default()
            }
            .into()
        };
        let config = |name: &'static str| -> MetadataRecord {
            ConfigRecord {
                resource_type: 4,
                resource_name: Str::from("1"),
                name: Str::from(name),
                value: Some(Str::from("v")),
                ..Default::default()
            }
            .into()
        };
        let image = |records: &[MetadataRecord]| {
            Controller::from_snapshot(records, 9).unwrap().image().clone()
        };
        let before = image(&[topic(1), topic(2), config("a"), config("b")]);
        let now = image(&[topic(2), config("b")]);
        let mut again = before.clone();
        for record in deletions(&before, &now) {
            again.apply(&record).unwrap();
        }
        assert_eq!(again, now);
        assert_eq!(deletions(&now, &now), []);
    }
}
