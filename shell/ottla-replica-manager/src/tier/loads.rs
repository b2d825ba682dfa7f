//! Downloads and verifies the parts of an object in the tier. For each kind of part, one function awaits the object store, and
//! another only starts a download in the background.
//!
//! An object in the tier has an index and several *chunks*: runs of batches that are downloaded and cached as a unit. The
//! *catalogue* is the list of a partition's objects that this node has got from the object store.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::Env;
use ottla_log::TieredPrefix;
use ottla_tier::{TierChunk, TierIndex, TierObject};
use tokio::sync::OwnedSemaphorePermit;

use super::cache::{CachedPart, CachedValue, KEPT_BRIEFLY, LoadEnd, Reserved, SlotKey};
use super::{NodeTier, PartitionTier, TierDelay, TierFault};

impl<E: Env> NodeTier<E> {
    pub(crate) async fn read_index(
        &self,
        partition: &PartitionTier,
        object: &TierObject,
    ) -> Result<TierIndex, TierFault> {
        let path = partition.path(object);
        let at = object.bytes;
        let mut bytes = self.bucket.get(&path, at..at + INDEX_GUESS_BYTES).await?;
        let size = TierIndex::size(&bytes).map_err(|damage| damaged(&path, &damage.what))?;
        if size > bytes.len() && size <= INDEX_BYTES_MAX {
            bytes = self.bucket.get(&path, at..at + size as u64).await?;
        }
        TierIndex::decode(object, &bytes).map_err(|damage| damaged(&path, &damage.what))
    }

    /// Downloads the state that the log had at the end of an object: its leader epochs and its producer state.
    pub(super) async fn read_front(
        &self,
        partition: &PartitionTier,
        object: &TierObject,
    ) -> Result<TieredPrefix, TierFault> {
        let index = self.read_index(partition, object).await?;
        let path = partition.path(object);
        let bytes = self.bucket.get(&path, index.producers.clone()).await?;
        let producers = index.decode_producers(bytes).map_err(|why| damaged(&path, &why.what))?;
        Ok(TieredPrefix { start: 0, epochs: index.epochs, producers })
    }

    /// Starts a listing of a partition whose catalogue lacks an object that a reader needs. If the object is still missing
    /// afterwards, readers get errors until the next listing is allowed.
    pub(super) fn await_listing(self: &Arc<Self>, partition: &Arc<PartitionTier>) -> TierDelay {
        let tier = Arc::clone(self);
        let own = Arc::clone(partition);
        let load = async move { tier.list(&own, 0).await.map(|()| LoadEnd::Pause(LISTING_PAUSE)) };
        let key = (partition.folder.clone(), CachedPart::Listing);
        self.cached(key, load).err().unwrap_or(TierDelay::Failed)
    }

    pub(super) fn index(
        self: &Arc<Self>,
        partition: &Arc<PartitionTier>,
        object: &TierObject,
    ) -> Result<Arc<Reserved<TierIndex>>, TierDelay> {
        let key = (partition.path(object), CachedPart::Index);
        let tier = Arc::clone(self);
        let partition = Arc::clone(partition);
        let object = object.clone();
        let slot = key.clone();
        let load = async move {
            let guess = tier.cache.queued(&slot, tier.cache.reserve(INDEX_GUESS_BYTES)).await;
            let read = tier.read_index(&partition, &object).await;
            partition.note(&object, &read);
            drop(guess);
            let value = read?;
            let bytes = 2 * (value.producers.start - object.bytes);
            let _memory = tier.cache.queued(&slot, tier.cache.reserve(bytes)).await;
            let index = CachedValue::Index(Arc::new(Reserved { value, _memory }));
            Ok(LoadEnd::Value(index, KEPT_BRIEFLY))
        };
        match self.cached(key, load)? {
            CachedValue::Index(index) => Ok(index),
            CachedValue::Chunk(_) => unreachable!("the key names an index"),
        }
    }

    /// Returns a chunk from the cache, or starts its download. `memory` is a reservation that the caller has already made for it.
    pub(super) fn chunk(
        self: &Arc<Self>,
        partition: &Arc<PartitionTier>,
        object: &TierObject,
        chunk: &TierChunk,
        memory: Option<OwnedSemaphorePermit>,
        kept_for: Duration,
    ) -> Result<Bytes, TierDelay> {
        let path = partition.path(object);
        let chunk = chunk.clone();
        let key = (path.clone(), CachedPart::of(&chunk));
        let tier = Arc::clone(self);
        let partition = Arc::clone(partition);
        let object = object.clone();
        let slot = key.clone();
        let load = async move {
            let bytes = chunk.bytes.end - chunk.bytes.start;
            let turn = async {
                let memory = match memory {
                    Some(memory) => memory,
                    None => tier.cache.reserve(bytes).await,
                };
                tier.bucket.pace_download(usize::try_from(bytes).unwrap_or(usize::MAX)).await;
                memory
            };
            let _memory = tier.cache.queued(&slot, turn).await;
            let read = tier.bucket.get(&path, chunk.bytes.clone()).await.and_then(|bytes| {
                chunk.check(&bytes).map(|()| bytes).map_err(|damage| damaged(&path, &damage))
            });
            partition.note(&object, &read);
            // On failure, drop the cached index: the object may have been uploaded again with other chunk boundaries.
            let value = read.inspect_err(|_| tier.cache.forget(&(path, CachedPart::Index)))?;
            let chunk = CachedValue::Chunk(Bytes::from_owner(Reserved { value, _memory }));
            Ok(LoadEnd::Value(chunk, kept_for))
        };
        match self.cached(key, load)? {
            CachedValue::Chunk(bytes) => Ok(bytes),
            CachedValue::Index(_) => unreachable!("the key names a chunk"),
        }
    }

    /// Starts to download the log's state at the end of the object with this last offset and epoch, for a follower in
    /// `leader_epoch`.
    pub(crate) fn load_beginning(
        self: &Arc<Self>,
        partition: &Arc<PartitionTier>,
        leader_epoch: i32,
        last_offset: i64,
        epoch: i32,
    ) {
        let key = (partition.folder.clone(), CachedPart::Beginning);
        let tier = Arc::clone(self);
        let partition = Arc::clone(partition);
        let load = async move {
            tier.list(&partition, 0).await?;
            let found = partition.known.lock().catalogue.ending_with(last_offset, epoch).cloned();
            partition.known.lock().unseen = found.is_none().then_some(last_offset);
            let object = found.ok_or_else(|| TierFault::of("this node finds no such object"))?;
            let read = tier.read_front(&partition, &object).await;
            partition.note(&object, &read);
            partition.known.lock().beginning = Some((leader_epoch, object.offsets.end, read?));
            Ok(LoadEnd::Pause(FAILURE_PAUSE))
        };
        let _the_next_fetch_looks = self.cached(key, load);
    }

    /// Returns the cached value for `key`, and starts `load` in a task if there is none. Nobody has to abort that task, because
    /// each call to the object store has a time limit.
    fn cached(
        self: &Arc<Self>,
        key: SlotKey,
        load: impl Future<Output = Result<LoadEnd, TierFault>> + Send + 'static,
    ) -> Result<CachedValue, TierDelay> {
        self.cache.get(key, |key, waiters| {
            let tier = Arc::clone(self);
            let _detached = self.env.spawn("tier-load", async move {
                let end = load.await.unwrap_or_else(|fault| {
                    tracing::debug!(name = key.0, %fault, "cannot read from the tier");
                    LoadEnd::Pause(FAILURE_PAUSE)
                });
                tier.cache.end(key, end);
                drop(waiters);
            });
        })
    }

    /// Reads a damaged object again in full, because the operator may have restored it.
    pub(crate) async fn check_again(&self, partition: &PartitionTier, object: &TierObject) {
        let path = partition.path(object);
        let check = async {
            self.read_front(partition, object).await?;
            for chunk in self.read_index(partition, object).await?.chunks {
                let _memory = self.cache.reserve(chunk.bytes.end - chunk.bytes.start).await;
                let bytes = self.bucket.get(&path, chunk.bytes.clone()).await?;
                chunk.check(&bytes).map_err(|damage| damaged(&path, &damage))?;
            }
            Ok(())
        };
        let outcome: Result<(), TierFault> = check.await;
        partition.note(object, &outcome);
        if matches!(outcome, Ok(()) | Err(TierFault::Missing(_))) {
            partition.known.lock().damaged.retain(|(one, _)| one != object);
        }
    }
}

impl PartitionTier {
    /// Takes the result of [`NodeTier::load_beginning`]: the offset at which the follower restarts, and the log's state before it.
    pub(crate) fn take_beginning(&self, leader_epoch: i32) -> Option<(i64, TieredPrefix)> {
        let (epoch, offset, front) = self.known.lock().beginning.take()?;
        (epoch == leader_epoch).then_some((offset, front))
    }
}

pub(super) fn damaged(path: &str, what: &impl std::fmt::Display) -> TierFault {
    TierFault::Damaged(format!("the object {path} is damaged: {what}"))
}

/// The number of bytes that are downloaded first for an index, whose size is not known yet. It is enough for a segment of 2 GiB
/// with a thousand aborted transactions.
const INDEX_GUESS_BYTES: u64 = 64 << 10;
const INDEX_BYTES_MAX: usize = 1 << 30;
const FAILURE_PAUSE: Duration = Duration::from_millis(500);
const LISTING_PAUSE: Duration = Duration::from_secs(3);
