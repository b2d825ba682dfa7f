//! This node's access to tiered storage (ADR 58): the catalogue (the list of objects) of each partition, and reads of those
//! objects. `drivers/tier` uploads the records.
//!
//! A client's request never calls the object store itself. It starts a load, a background download that outlives the request, and
//! may wait for that load to end.
//!
//! An object in the tier has an index and several *chunks*: runs of batches that are downloaded and cached as a unit. A *listing*
//! asks the object store for the names of a partition's objects.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_env::Env;
use ottla_env::store::Store;
use ottla_log::{TieredPrefix, TopicIdPartition};
use ottla_protocol::Uuid;
use ottla_tier::{TierCatalogue, TierObject};
use parking_lot::Mutex;

use crate::identity::{NodeIdentity, SharedConfig};

mod bucket;
mod cache;
mod comparison;
mod loads;
mod ownership;
mod read;
mod search;
mod upload;

pub(crate) use bucket::{PAGE_NAMES, TierBucket, TierFault};
pub use cache::SLOW_AFTER;
use cache::TierCache;
pub use cache::TierDelay;
pub use cache::TierWait;
pub use ownership::{TierHost, TierOwnership};
pub use read::{CONSUMER_BYTES_MIN, CacheLookup, TierRead};

pub struct NodeTier<E: Env> {
    pub(crate) env: E,
    pub(crate) bucket: TierBucket<E>,
    pub(crate) cache: TierCache<E>,
    /// The folder of this cluster in the bucket.
    pub(crate) root: Arc<str>,
    pub(crate) ownership: TierOwnership<E>,
    /// True once the node stops.
    stopping: tokio::sync::watch::Sender<bool>,
    partitions: Mutex<BTreeMap<(Uuid, i32), Arc<PartitionTier>>>,
    /// Limits the memory of all uploads, in bytes.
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
    /// The partition's objects in the bucket. The list is empty until the first listing.
    pub(crate) catalogue: TierCatalogue,
    pub(crate) is_listed: bool,
    /// Objects whose last read has found damage, each with the cause.
    pub(crate) damaged: Vec<(TierObject, String)>,
    /// The last offset that the leader has in the tier. It is set while this follower must restart its log after that offset, but
    /// cannot find the object with it.
    pub(crate) unseen: Option<i64>,
    /// A leader epoch, the offset at which a follower in that epoch can restart its log, and the log's state before that offset.
    beginning: Option<(i32, i64, TieredPrefix)>,
}

impl<E: Env> NodeTier<E> {
    /// Creates the node's access to the tier. The readers' cache may use `memory_bytes`, and uploads may use half as much.
    pub fn new(
        env: E,
        store: Arc<dyn Store>,
        identity: &NodeIdentity,
        config: SharedConfig,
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

    /// The bytes uploaded, the bytes downloaded, the calls to the object store, and the calls that have failed.
    pub fn counts(&self) -> [u64; 4] {
        let bucket = &self.bucket;
        [&bucket.uploaded_bytes, &bucket.downloaded_bytes, &bucket.requests, &bucket.failures]
            .map(|count| count.load(std::sync::atomic::Ordering::Relaxed))
    }

    /// The memory that readers of the tier use.
    pub fn cache_bytes(&self) -> usize {
        self.cache.used_bytes()
    }

    /// Aborts the multipart uploads and waits for that, because object stores charge for the parts of an unfinished upload.
    pub async fn abort_uploads(&self) {
        self.stopping.send_replace(true);
        self.stopping.closed().await;
    }

    /// Forgets the partitions that have left this node.
    pub(crate) fn retain(&self, is_here: impl Fn(&(Uuid, i32)) -> bool) {
        self.partitions.lock().retain(|key, _| is_here(key));
    }

    /// Updates the catalogue with the objects that end after offset `from`. The first listing covers all objects.
    pub(crate) async fn list(&self, partition: &PartitionTier, from: i64) -> Result<(), TierFault> {
        self.check_claims_once().await?;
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

    /// Notes the outcome of a read of an object. A missing object is removed from the catalogue, and a damaged one is logged and
    /// remembered.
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

/// The smallest size of the cache. It is enough for one reader and its read-ahead.
const CACHE_BYTES_MIN: usize = 16 << 20;
