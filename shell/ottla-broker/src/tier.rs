//! This node's view of the tier (ADR 58): the catalogue of each partition, and reads of its objects. `drivers/tier` moves the
//! records there.
//!
//! No request of a client awaits the store itself. It starts a load, which outlives the request, and may wait for its end.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_env::Env;
use ottla_env::store::Store;
use ottla_protocol::Uuid;
use ottla_tier::{TierCatalogue, TierObject};
use parking_lot::Mutex;

use crate::identity::{ConfigCell, NodeIdentity};
use crate::log::{TierFront, TopicIdPartition};

mod bucket;
mod cache;
mod comparison;
mod loads;
mod ownership;
mod read;
mod search;
mod upload;

pub(crate) use bucket::{PAGE_NAMES, TierBucket, TierFault};
use cache::TierCache;
pub(crate) use cache::{SLOW_AFTER, TierDelay, TierWait};
pub(crate) use ownership::TierOwnership;
pub(crate) use read::{CONSUMER_BYTES_MIN, TierRead};

pub(crate) struct NodeTier<E: Env> {
    pub(crate) env: E,
    pub(crate) bucket: TierBucket<E>,
    pub(crate) cache: TierCache<E>,
    /// The folder of this cluster in the bucket.
    pub(crate) root: Arc<str>,
    pub(crate) ownership: TierOwnership<E>,
    /// True once the node stops.
    stopping: tokio::sync::watch::Sender<bool>,
    partitions: Mutex<BTreeMap<(Uuid, i32), Arc<PartitionTier>>>,
    /// The bytes that uploads may have in memory.
    upload_room: tokio::sync::Semaphore,
}

/// The objects of one partition.
pub(crate) struct PartitionTier {
    folder: String,
    /// Held during a listing, so that an older one never replaces a newer one.
    listing: tokio::sync::Mutex<()>,
    pub(crate) known: Mutex<KnownObjects>,
}

#[derive(Default)]
pub(crate) struct KnownObjects {
    /// Empty until the first listing.
    pub(crate) catalogue: TierCatalogue,
    pub(crate) is_listed: bool,
    /// Objects whose last read has found damage, each with the cause.
    pub(crate) damaged: Vec<(TierObject, String)>,
    /// The last offset in the leader's tier, while this follower must begin behind it and finds no such object.
    pub(crate) unseen: Option<i64>,
    /// The offset at which a follower in this leader epoch may begin, and the state before it.
    beginning: Option<(i32, i64, TierFront)>,
}

impl<E: Env> NodeTier<E> {
    /// Readers get `memory_bytes`, and uploads half as much.
    pub(crate) fn new(
        env: E,
        store: Arc<dyn Store>,
        (identity, config): (&NodeIdentity, ConfigCell),
        ownership: TierOwnership<E>,
        memory_bytes: usize,
    ) -> Arc<NodeTier<E>> {
        Arc::new(NodeTier {
            bucket: TierBucket::new(env.clone(), store, config),
            cache: TierCache::new(env.clone(), memory_bytes.max(CACHE_BYTES_MIN)),
            env,
            root: Arc::clone(&identity.cluster_id),
            ownership,
            stopping: tokio::sync::watch::Sender::new(false),
            partitions: Mutex::default(),
            upload_room: tokio::sync::Semaphore::new((memory_bytes / 2).max(upload::UPLOAD_BYTES)),
        })
    }

    pub(crate) fn of(&self, id: &TopicIdPartition) -> Arc<PartitionTier> {
        let new = || {
            let folder = format!("{}/{}/{}", self.root, id.topic_id, id.partition);
            Arc::new(PartitionTier { folder, listing: Default::default(), known: Mutex::default() })
        };
        let partition = Arc::clone(
            self.partitions.lock().entry((id.topic_id, id.partition)).or_insert_with(new),
        );
        self.apply_trust(&partition);
        partition
    }

    fn apply_trust(&self, partition: &PartitionTier) {
        let trust = self.ownership.trust();
        partition.known.lock().catalogue.trust = trust;
    }

    /// Waits until the uploads in parts are aborted. Stores bill the parts of an unfinished one.
    pub(crate) async fn abort_uploads(&self) {
        self.stopping.send_replace(true);
        self.stopping.closed().await;
    }

    /// Forgets the partitions that have left this node.
    pub(crate) fn retain(&self, is_here: impl Fn(&(Uuid, i32)) -> bool) {
        self.partitions.lock().retain(|key, _| is_here(key));
    }

    /// Brings the catalogue up to date for the objects that end behind `from`. The first listing takes all.
    pub(crate) async fn list(&self, partition: &PartitionTier, from: i64) -> Result<(), TierFault> {
        self.judge_once().await?;
        let _alone = partition.listing.lock().await;
        let from = if partition.known.lock().is_listed { from } else { 0 };
        let after = partition.path(&TierObject::before(from));
        let found = self.bucket.list_all(&partition.folder, Some(after)).await?;
        self.apply_trust(partition);
        let names = found.iter().filter_map(|one| {
            Some((one.name.strip_prefix(&partition.folder)?.strip_prefix('/')?, one.bytes))
        });
        let mut known = partition.known.lock();
        known.catalogue.replace_from(from, names);
        known.is_listed = true;
        Ok(())
    }
}

impl PartitionTier {
    pub(crate) fn path(&self, name: &impl std::fmt::Display) -> String {
        format!("{}/{name}", self.folder)
    }

    /// Notes the outcome of a read of an object.
    fn note<T>(&self, object: &TierObject, outcome: &Result<T, TierFault>) {
        let mut known = self.known.lock();
        match outcome {
            Err(TierFault::Missing(_)) => known.catalogue.forget(object),
            Err(TierFault::Damaged(why)) if !known.damaged.iter().any(|(one, _)| one == object) => {
                tracing::error!("{why}; readers get a storage error");
                known.damaged.push((object.clone(), why.clone()));
            }
            _ => {}
        }
    }
}

/// Enough for a reader and the chunks ahead of it.
const CACHE_BYTES_MIN: usize = 16 << 20;
