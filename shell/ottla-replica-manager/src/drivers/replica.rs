//! Applies the metadata image to this node: creates, opens and deletes logs, and puts settings into force. It gets
//! every batch of committed records before the new image is published.
//!
//! Until the image contains the registration of this process, the image may be older than the logs on this node. Until then the
//! node leads nothing, follows nobody and removes no record.
//!
//! To *set aside* a log is to move it to a `-stray` folder instead of deleting it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use ottla_env::Env;
use ottla_log::{DataDirs, LogError};
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::MetadataImage;
use parking_lot::Mutex;

use super::fetchers::{Fetchers, UnreachableLeaders};
use crate::host::{HostSecurity, ReplicaHandles};
use crate::identity::{NodeIdentity, SharedConfig};
use crate::partition::registry::{Assigned, HostedPartition, PartitionRegistry};
use crate::partition::replica_context::PartitionKey;

mod effects;
mod log_config;
mod settings;
mod validation;
mod proofs;
mod strays;

use effects::RecordEffects;
use proofs::{LogHome, RemovalProofs};

/// The replicas of this node, and its dynamic settings.
pub struct ReplicaDriver<E: Env> {
    env: E,
    data_dirs: DataDirs<E>,
    registry: Arc<PartitionRegistry<E>>,
    config: SharedConfig,
    node: NodeIdentity,
    security: Arc<dyn HostSecurity<E>>,
    fetchers: Arc<Fetchers<E>>,
    /// Whether an image has had the registration of this process.
    has_roles: AtomicBool,
    /// The end offset of the last image that was applied.
    applied_end: AtomicI64,
    proofs: Mutex<RemovalProofs>,
    /// Dynamic keys of brokers whose values are invalid on this node.
    invalid_keys: Mutex<Vec<String>>,
    unpack_memory_bytes: usize,
}

impl<E: Env> ReplicaDriver<E> {
    pub fn new(handles: &ReplicaHandles<E>, registry: Arc<PartitionRegistry<E>>) -> Arc<Self> {
        let ReplicaHandles { env, identity: node, config, data_dirs, security, .. } =
            handles.clone();
        let fetchers = Fetchers::new(handles, Arc::clone(&registry));
        Arc::new(Self {
            has_roles: AtomicBool::new(false),
            applied_end: AtomicI64::new(-1),
            proofs: Mutex::new(RemovalProofs::new(node.node_id)),
            invalid_keys: Mutex::default(),
            unpack_memory_bytes: handles.unpack_memory_bytes,
            env,
            data_dirs,
            registry,
            config,
            node,
            security,
            fetchers,
        })
    }

    pub fn unreachable_leaders(&self) -> &UnreachableLeaders {
        &self.fetchers.unreachable_leaders
    }

    /// Notes whether a majority of the voters has been shut down.
    pub fn note_quorum(&self, is_shut_down: bool) {
        let node_wide = self.registry.node_wide();
        let was_shut_down = node_wide.is_quorum_shut_down.swap(is_shut_down, Ordering::SeqCst);
        if !is_shut_down || was_shut_down || !self.has_roles.load(Ordering::SeqCst) {
            return;
        }
        node_wide.quorum_ends.notify_one();
        if !node_wide.is_shutting_down.load(Ordering::SeqCst) {
            tracing::warn!(
                "a majority of the controllers has been shut down. Until one of them is back, this \
                 broker treats acks=1 like acks=all, because the next start could drop records that \
                 are not committed"
            );
        }
    }

    /// Stops all fetchers.
    pub async fn stop(&self) {
        self.fetchers.stop().await;
    }

    /// Notes which replicas and topics a batch of committed records removes. This is also called before the first image is applied.
    pub fn witness(&self, image: &MetadataImage, records: &[MetadataRecord]) {
        if self.config.get().is_broker() {
            self.proofs.lock().note(image, records, &|key| self.home(key));
            for record in records {
                if let MetadataRecord::RemoveTopic(removed) = record
                    && self.config.get().ottla.tier_url.is_some()
                {
                    self.registry.node_wide().deleted_topics.lock().insert(removed.topic_id);
                }
            }
        }
    }

    fn home(&self, (topic_id, index): PartitionKey) -> Option<LogHome> {
        // The copy comes first, because it may replace the log at any time.
        let copy = self.data_dirs.iter().find_map(|dir| dir.copy(topic_id, index));
        let current = self.data_dirs.partition(topic_id, index)?.directory_id();
        Some(LogHome { current, future: copy.map(|copy| copy.directory_id()) })
    }

    /// Notes a metadata snapshot, and sets aside the logs that it does not assign to this node. They cannot simply be deleted: a
    /// snapshot hides the records that removed them, and it may come from a backup, unless it continues this node's own metadata
    /// (`continues_own`). Call this before [`ReplicaDriver::apply`], also before the first image.
    pub async fn note_snapshot(
        &self,
        image: &Arc<MetadataImage>,
        continues_own: bool,
    ) -> Result<(), LogError> {
        // A topic that the snapshot lacks counts as deleted only if this node has already taken its roles, or has lost nothing
        // since its last run. Otherwise a disk may have been restored to another point in time than the metadata.
        let knew_all_logs =
            self.has_roles.load(Ordering::SeqCst) || self.data_dirs.intact_run().is_some();
        for log in self.data_dirs.partitions() {
            if continues_own && knew_all_logs && image.topics.by_id(log.id().topic_id).is_none() {
                self.proofs.lock().note_deleted(log.id().topic_id);
            }
            let key = (log.id().topic_id, log.id().partition);
            if let Some(home) = self.home(key) {
                self.proofs.lock().note_snapshot(image, key, home);
            }
        }
        if !self.has_roles.load(Ordering::SeqCst) {
            return Ok(());
        }
        // Close the partitions that the snapshot lacks now, because no later record will.
        self.fetchers.follow(image, self.registry.release_unassigned(image));
        self.clear_strays(image).await
    }

    /// Applies a batch of records. `image` includes them.
    pub async fn apply(
        &self,
        image: &Arc<MetadataImage>,
        records: &[MetadataRecord],
    ) -> Result<(), LogError> {
        self.apply_records(image, records).await?;
        self.applied_end.store(image.next_offset, Ordering::SeqCst);
        Ok(())
    }

    /// Whether `image` is the last one that [`ReplicaDriver::apply`] has completed.
    pub fn has_applied(&self, image: &MetadataImage) -> bool {
        self.applied_end.load(Ordering::SeqCst) == image.next_offset
    }

    fn assert_registered(&self) {
        assert!(
            self.has_roles.load(Ordering::SeqCst),
            "a broker takes no role and removes no log before the image has its registration"
        );
    }

    async fn apply_records(
        &self,
        image: &Arc<MetadataImage>,
        records: &[MetadataRecord],
    ) -> Result<(), LogError> {
        let effects = RecordEffects::of(records, self.node.node_id);
        if effects.broker_settings {
            self.apply_broker_config(image).await;
        }
        let me = image.brokers.get(self.node.node_id);
        let is_registered = me.is_some_and(|me| me.incarnation_id == self.node.incarnation_id);
        if is_registered {
            // This comes first, because the logs that are set aside below are meant to outlast their topic's deletion.
            for topic_id in self.proofs.lock().deleted_topics() {
                self.data_dirs.iter().for_each(|dir| dir.note_deleted_topic(topic_id));
            }
        }
        let assigned = match self.has_roles.fetch_or(is_registered, Ordering::SeqCst) {
            true => self.carry_out(image, effects).await?,
            false if is_registered => self.take_roles(image).await?,
            false => return Ok(()),
        };
        if me.is_none_or(|me| me.fenced) {
            self.registry.node_wide().note_current_roles(image.next_offset);
        }
        self.proofs.lock().forget_removals();
        self.data_dirs.clear_pending_imports(&|id| {
            let state = image.topics.partition(id.topic_id, id.partition);
            state.is_some_and(|state| state.replicas.contains(&self.node.node_id))
        });
        self.fetchers.follow(image, assigned);
        Ok(())
    }

    /// Opens every partition that has a replica here. A partition without a log gets an empty one, unless its log may be
    /// on a missing disk: it was assigned while this node was down.
    async fn take_roles(&self, image: &MetadataImage) -> Result<Vec<Assigned<E>>, LogError> {
        self.note_brokers(image);
        self.clear_strays(image).await?;
        let mut assigned = Vec::new();
        for topic in image.topics.iter() {
            assigned.extend(self.assign(image, topic, topic.partitions.keys().copied()).await?);
        }
        self.registry.opened();
        let absent = self.registry.absent(image);
        if let Some((example, directory)) = absent.first() {
            tracing::error!(
                replicas = absent.len(), example, %directory,
                "replicas of this node are in a directory that it lacks, and stay offline until another replica leads. \
                 Mount that disk and restart the node. If its data is lost for good, start once with \
                 ottla.log.dirs.lost={directory}"
            );
        }
        Ok(assigned)
    }

    /// Repeats a change of logs until the write-ahead log has room for it.
    async fn with_space<T>(&self, change: impl Fn() -> Result<T, LogError>) -> Result<T, LogError> {
        loop {
            match change() {
                Err(LogError::Busy) => self.data_dirs.wait_for_space().await,
                outcome => return outcome,
            }
        }
    }

    /// Fetches into the replica's new log, after a move to another data directory.
    pub(crate) fn refetch(&self, partition: &Arc<HostedPartition<E>>) {
        self.fetchers.refetch(partition);
    }
}
