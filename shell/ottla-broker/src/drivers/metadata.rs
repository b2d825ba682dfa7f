//! Follows the metadata log: replays every committed record into the image, carries it out on this node, and then
//! publishes the image. It never publishes uncommitted records, and never skips a record.
//!
//! When an image is published, this node has already applied its settings and, if the image has the registration of this
//! process, opened its partitions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use bytes::Bytes;
use ottla_env::{Env, Task};
use ottla_metadata::MetadataRecord;
use ottla_metadata::controller::Controller;
use ottla_metadata::image::MetadataImage;
use ottla_plant::{Plant, planted};
use ottla_protocol::records::{BatchError, batches};
use ottla_quorum::RaftDriver;
use ottla_replica_manager::ReplicaDriver;
use tokio::sync::{Mutex, watch};

use super::NodeHandles;
use crate::config::ConfigCell;
use crate::meters::NodeMeters;
use crate::security::open_logins::OpenLogins;

mod error;
mod log_reader;
mod measure;
mod snapshots;

pub(crate) use error::MetadataError;

/// The cluster's metadata on this node.
pub(crate) struct MetadataDriver<E: Env> {
    env: E,
    pub(super) cluster_id: Arc<str>,
    raft: Arc<RaftDriver<E>>,
    replica: Arc<ReplicaDriver<E>>,
    config: ConfigCell,
    meters: Arc<NodeMeters>,
    image: watch::Sender<Arc<MetadataImage>>,
    /// Whether the image has client quotas. Every request checks this, so it is readable without a lock.
    has_quotas: AtomicBool,
    changed_offset: AtomicI64,
    progress: watch::Sender<MetadataProgress>,
    loader: Mutex<Loader>,
    pub(crate) logins: Arc<OpenLogins>,
}

/// Progress of this node, for callers that wait for an offset.
#[derive(Debug, Clone, Default)]
struct MetadataProgress {
    /// All records below this offset are carried out and published.
    applied: i64,
    is_loaded: bool,
    /// The error that stopped this node from applying more records. Only a restart helps.
    failed: Option<MetadataError>,
}

/// The state that this node has built by replaying the metadata log.
#[derive(Default)]
struct Loader {
    /// The committed state. It is kept in a `Controller`, because that can replay metadata transactions.
    machine: Controller,
    /// Records of an open metadata transaction. They take effect when it ends.
    uncommitted_transaction: Vec<MetadataRecord>,
    is_loaded: bool,
    schedule: snapshots::SnapshotSchedule,
}

impl<E: Env> MetadataDriver<E> {
    /// Creates a driver that has read nothing; see [`MetadataDriver::start`].
    pub(crate) fn new(
        handles: &NodeHandles<E>,
        raft: Arc<RaftDriver<E>>,
        replica: Arc<ReplicaDriver<E>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            env: handles.env.clone(),
            cluster_id: Arc::clone(&handles.identity.cluster_id),
            raft,
            replica,
            config: handles.config.clone(),
            meters: Arc::clone(&handles.meters),
            image: watch::Sender::new(Arc::default()),
            has_quotas: AtomicBool::new(false),
            changed_offset: AtomicI64::new(0),
            progress: watch::Sender::default(),
            loader: Mutex::default(),
            logins: Arc::default(),
        })
    }

    /// Starts the task that reads committed records.
    pub(crate) fn start(self: &Arc<Self>) -> Vec<Task> {
        vec![self.env.spawn_lasting_dedicated("metadata", Arc::clone(self).follow())]
    }

    /// The latest published image.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.image.borrow())
    }

    pub(crate) fn has_quotas(&self) -> bool {
        self.has_quotas.load(Ordering::Relaxed)
    }

    /// The next offset of the last image that has changed anything, which the controller's no-op records do not. It rises just
    /// before that image is published.
    pub(crate) fn changed_offset(&self) -> i64 {
        self.changed_offset.load(Ordering::SeqCst)
    }

    /// Watches the published images.
    pub(crate) fn watch_image(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.image.subscribe()
    }

    /// All records below this offset are applied on this node. Never lower than in the published image.
    pub(crate) fn applied(&self) -> i64 {
        let shown = self.image.borrow().next_offset;
        self.progress.borrow().applied.max(shown)
    }

    /// The error that stopped this node from following the metadata, if there is one.
    pub(crate) fn failed(&self) -> Option<MetadataError> {
        self.progress.borrow().failed.clone()
    }

    /// Waits until this node cannot follow the metadata, and returns the error.
    pub(crate) async fn until_failed(&self) -> MetadataError {
        let mut progress = self.progress.subscribe();
        match progress.wait_for(|progress| progress.failed.is_some()).await {
            Ok(now) => now.failed.clone().unwrap_or(MetadataError::Stopped),
            Err(_) => MetadataError::Stopped,
        }
    }

    /// Waits until the first image is published.
    pub(crate) async fn loaded(&self) -> Result<(), MetadataError> {
        self.wait_for(|progress| progress.is_loaded).await
    }

    /// Waits until all records below `offset` are applied on this node.
    pub(crate) async fn applied_to(&self, offset: i64) -> Result<(), MetadataError> {
        self.wait_for(|progress| progress.applied >= offset).await
    }

    /// A copy of the committed state, for a new active controller.
    pub(crate) async fn machine(&self) -> Controller {
        self.loader.lock().await.machine.clone()
    }

    async fn wait_for(
        &self,
        reached: impl Fn(&MetadataProgress) -> bool,
    ) -> Result<(), MetadataError> {
        let mut progress = self.progress.subscribe();
        let ended = |progress: &MetadataProgress| progress.failed.is_some() || reached(progress);
        let now = progress.wait_for(ended).await.map_err(|_| MetadataError::Stopped)?;
        if reached(&now) {
            Ok(())
        } else {
            Err(now.failed.clone().unwrap_or(MetadataError::Stopped))
        }
    }

    async fn follow(self: Arc<Self>) {
        let mut view = self.raft.watch();
        loop {
            let high_watermark = view.borrow_and_update().high_watermark;
            if let Err(error) = self.catch_up(high_watermark).await {
                let why = error.to_string();
                self.progress.send_modify(|progress| progress.failed = Some(error));
                tracing::error!(
                    error = why,
                    "this node cannot apply the cluster's metadata and stops serving; fix the \
                     cause of the error and restart it"
                );
                return std::future::pending().await;
            }
            if view.changed().await.is_err() {
                return;
            }
        }
    }

    /// Applies all records below `high_watermark`.
    async fn catch_up(&self, high_watermark: i64) -> Result<(), MetadataError> {
        let loader = &mut *self.loader.lock().await;
        let log = self.raft.log();
        loop {
            let from = loader.machine.next_offset();
            let log_start = log.offsets().local_log_start_offset.get();
            if log_start > from {
                self.load_snapshot(loader, log_start).await?;
                continue;
            }
            if from >= high_watermark {
                break;
            }
            let chunk = match log_reader::read(&self.env, log, from, high_watermark).await {
                Ok(chunk) => chunk,
                // The log was replaced by a snapshot during the read.
                Err(_) if log.offsets().local_log_start_offset.get() > from => continue,
                Err(error) => return Err(error),
            };
            self.apply_chunk(loader, &chunk).await?;
            if loader.machine.next_offset() <= from {
                let error = BatchError::Truncated { needed: 1, remaining: 0 };
                return Err(MetadataError::Batch { offset: from, error });
            }
        }
        // Until a leader has reported a high watermark, it equals the log start offset. Publish no image before that, because the
        // snapshot alone may be far older than the log that follows it.
        let offsets = log.offsets();
        let is_current = high_watermark > offsets.local_log_start_offset.get()
            || high_watermark >= offsets.log_end;
        if high_watermark > 0 && is_current && !loader.is_loaded {
            let image = Arc::new(loader.machine.image().clone());
            self.replica.apply_broker_config(&image).await;
            loader.is_loaded = true;
            self.publish(loader, image, None);
        }
        Ok(())
    }

    async fn apply_chunk(&self, loader: &mut Loader, chunk: &Bytes) -> Result<(), MetadataError> {
        for batch in batches(chunk) {
            let at = loader.machine.next_offset();
            let (header, batch) =
                batch.map_err(|error| MetadataError::Batch { offset: at, error })?;
            if header.next_offset() <= at {
                continue;
            }
            if planted(Plant::ObserverLeftBehind)
                && header.last_offset_delta > 0
                && !self.raft.voters().contains(&self.config.get().node_id)
            {
                return Ok(());
            }
            let carried_out = loader.replay(log_reader::records_of(&header, &batch)?)?;
            loader.machine.skip_to(header.next_offset());
            self.replica.witness(loader.machine.image(), &carried_out);
            if loader.is_loaded {
                let image = Arc::new(loader.machine.image().clone());
                self.replica.apply(&image, &carried_out).await?;
                self.measure(&image, &carried_out, header.max_timestamp);
                self.publish(loader, image, Some(&carried_out));
            }
            let length = batch.len();
            self.snapshot_if_due(loader, length, header.partition_leader_epoch);
        }
        Ok(())
    }

    /// `records` are those since the previous image. They are `None` for the first image and for a snapshot.
    fn publish(
        &self,
        loader: &Loader,
        image: Arc<MetadataImage>,
        records: Option<&[MetadataRecord]>,
    ) {
        let may_have = |is_wanted: fn(&MetadataRecord) -> bool| {
            records.is_none_or(|records| records.iter().any(is_wanted))
        };
        // The first image has only settings to apply, because this process registers after it.
        let is_first = !self.progress.borrow().is_loaded;
        assert!(
            is_first || self.replica.has_applied(&image),
            "an image is published only after this node has applied it"
        );
        let applied = loader.machine.next_offset();
        self.has_quotas.store(!image.quotas.is_empty(), Ordering::Relaxed);
        self.replica.note_quorum(image.is_quorum_shut_down(&self.raft.voters()));
        if may_have(|record| !matches!(record, MetadataRecord::NoOp(_))) {
            self.changed_offset.store(image.next_offset, Ordering::SeqCst);
        }
        self.image.send_replace(Arc::clone(&image));
        // This comes before the progress, so the connections are closed on all live brokers when the deletion is acknowledged.
        if may_have(OpenLogins::is_affected_by) {
            self.logins.close_ended(&self.config.get(), self.config.keyring(), &image);
        }
        self.progress.send_modify(|progress| {
            progress.applied = applied;
            progress.is_loaded = true;
        });
        self.raft.applied(applied);
    }
}

impl Loader {
    /// Replays the records of a batch, and returns those that take effect with it. Records of a transaction take
    /// effect together when it ends.
    fn replay(
        &mut self,
        records: Vec<(i64, MetadataRecord)>,
    ) -> Result<Vec<MetadataRecord>, MetadataError> {
        let mut in_effect = Vec::new();
        for (offset, record) in records {
            self.machine.replay(&record).map_err(|error| {
                let record = record.name();
                MetadataError::Replay { offset, record, error }
            })?;
            match &record {
                MetadataRecord::BeginTransaction(_) => {}
                MetadataRecord::AbortTransaction(_) => self.uncommitted_transaction.clear(),
                MetadataRecord::EndTransaction(_) => {
                    in_effect.append(&mut self.uncommitted_transaction)
                }
                _ if self.machine.has_open_transaction() => {
                    self.uncommitted_transaction.push(record)
                }
                _ => in_effect.push(record),
            }
        }
        Ok(in_effect)
    }
}

#[cfg(test)]
mod tests;
