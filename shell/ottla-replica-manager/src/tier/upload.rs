//! Uploads records of one segment as one object. The records count as tiered once the upload is complete; there is no other commit.
//!
//! The records are read through the log, which checks each batch. So data that the disk has corrupted never reaches the bucket.
//!
//! An object in the tier has an index and several *chunks*: runs of batches that are downloaded and cached as a unit. A *part* is a
//! piece of a multipart upload.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use ottla_env::Env;
use ottla_env::store::{StoreUpload, UPLOAD_PART_BYTES_MIN};
use ottla_log::producers::Producers;
use ottla_log::{PartitionLog, ReadOptions, ReadView, WorkPiece};
use ottla_protocol::records::batches;
use ottla_tier::{TierObject, TierObjectBuilder, TierUpload, TieredLog};

use super::{NodeTier, PartitionTier, TierFault};

/// The memory that one upload may use: the parts that are being sent, the next part, and one chunk.
pub(super) const UPLOAD_BYTES: usize = (PARTS_AT_ONCE + 1) * PART_BYTES + CHUNK_BYTES_MAX;

/// The bytes of an object, part by part.
struct ObjectSource<'a, E: Env> {
    env: &'a E,
    log: &'a Arc<PartitionLog<E>>,
    facts: &'a TieredLog,
    view: ReadView,
    object: &'a TierObject,
    /// `None` once the object's index has been built.
    builder: Option<TierObjectBuilder>,
    /// Bytes that were read but are not yet in a part.
    rest: Bytes,
}

impl<E: Env> NodeTier<E> {
    /// `view` must have been taken before `facts`. Uploads nothing if the bucket turns out to have none of the log's tiered
    /// records, or if this node may no longer change the bucket.
    pub(crate) async fn upload(
        &self,
        log: &Arc<PartitionLog<E>>,
        view: ReadView,
        facts: &TieredLog,
        due: TierUpload,
    ) -> Result<(), TierFault> {
        let partition = self.of(log.id());
        let epoch = facts.epoch_at(due.offsets.end - 1);
        let (bytes, newest_ms) = match due.bytes {
            Some(bytes) => (bytes, due.newest_ms),
            None => self.measure(log, facts, &due).await?,
        };
        let known = partition.known.lock().catalogue.trust.generation();
        let Some(generation) = self.renew_claim().await?.filter(|claimed| *claimed == known) else {
            return Ok(());
        };
        let object = TierObject { offsets: due.offsets, epoch, newest_ms, bytes, generation };
        let memory = bytes.saturating_mul(2).clamp(SMALL_UPLOAD_BYTES, UPLOAD_BYTES as u64);
        let _memory = self.upload_room.acquire_many(memory as u32).await.map_err(TierFault::of)?;
        let mut producers = self.producers_before(&partition, facts, &object).await?;
        let last = object.offsets.start - 1;
        let follows =
            partition.known.lock().catalogue.ending_with(last, facts.epoch_at(last)).is_some();
        if !follows && facts.log_start_offset < facts.whole_start {
            // The previous object is missing. All others may be gone too, for example if the bucket is a folder that is no longer
            // mounted.
            self.list(&partition, 0).await?;
            if partition.known.lock().catalogue.is_elsewhere(facts) {
                return Ok(());
            }
            producers = self.producers_before(&partition, facts, &object).await?;
        }
        let builder = Some(TierObjectBuilder::new(object.clone(), producers));
        let env = &self.env;
        let rest = Bytes::new();
        let mut source = ObjectSource { env, log, facts, view, object: &object, builder, rest };
        self.send(&partition.path(&object), &mut source).await?;
        self.bucket.uploaded_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.list(&partition, object.offsets.start).await?;
        let mut known = partition.known.lock();
        known.damaged.retain(|(one, _)| *one != object);
        match known.catalogue.ending_with(object.offsets.end - 1, epoch) {
            Some(_) => Ok(()),
            None => Err(TierFault::of("the store does not list an object that it has accepted")),
        }
    }

    /// The size and the largest timestamp of the part of a segment that is due for upload.
    async fn measure(
        &self,
        log: &Arc<PartitionLog<E>>,
        facts: &TieredLog,
        due: &TierUpload,
    ) -> Result<(u64, i64), TierFault> {
        let mut rest = due.offsets.clone();
        let mut bytes = 0;
        let mut newest_ms = -1;
        while let Some((chunk, next)) = read_chunk(&self.env, log, facts, rest.clone()).await? {
            let times = batches(&chunk).map_while(Result::ok).map(|(one, _)| one.max_timestamp);
            newest_ms = times.fold(newest_ms, i64::max);
            (rest.start, bytes) = (next, bytes + chunk.len() as u64);
        }
        Ok((bytes, if newest_ms >= 0 { newest_ms } else { due.newest_ms }))
    }

    /// The producer state before `object`, from the previous object. If there is none, the state starts empty, as it does on a
    /// follower that starts at its leader's log start offset.
    async fn producers_before(
        &self,
        partition: &PartitionTier,
        facts: &TieredLog,
        object: &TierObject,
    ) -> Result<Producers, TierFault> {
        let last = object.offsets.start - 1;
        let before =
            partition.known.lock().catalogue.ending_with(last, facts.epoch_at(last)).cloned();
        let before = if last >= facts.log_start_offset { before } else { None };
        let Some(before) = before else {
            return Ok(Producers::new());
        };
        let read = self.read_front(partition, &before).await;
        partition.note(&before, &read);
        let mut producers = match read {
            Ok(front) => front.producers,
            Err(TierFault::Missing(_) | TierFault::Damaged(_)) => Producers::new(),
            Err(fault) => return Err(fault),
        };
        if object.offsets.start < facts.local_log_start {
            // Close the open transactions, because their markers may have been in the missing files.
            producers.close_where(|_, _| true);
        }
        Ok(producers)
    }

    async fn send(&self, name: &str, source: &mut ObjectSource<'_, E>) -> Result<(), TierFault> {
        let bucket = &self.bucket;
        let first = source.next_part().await?;
        if first.len() < PART_BYTES {
            bucket.pace_upload(first.len()).await;
            return bucket.put(name, first).await;
        }
        let mut stopping = self.stopping.subscribe();
        let stopped = || TierFault::of("the node stops");
        if *stopping.borrow() {
            return Err(stopped());
        }
        let mut upload = bucket.call(0, bucket.store.begin_upload(name)).await?;
        let sent = tokio::select! {
            biased;
            _ = stopping.wait_for(|is_stopping| *is_stopping) => Err(stopped()),
            sent = self.send_parts(&mut *upload, first, source) => sent,
        };
        match sent {
            Ok(()) => bucket.call(PART_BYTES, upload.complete()).await,
            Err(fault) => {
                let _a_lifecycle_rule_must = bucket.call(0, upload.abort()).await;
                Err(fault)
            }
        }
    }

    async fn send_parts(
        &self,
        upload: &mut dyn StoreUpload,
        mut part: Bytes,
        source: &mut ObjectSource<'_, E>,
    ) -> Result<(), TierFault> {
        let mut under_way = FuturesUnordered::new();
        while !part.is_empty() {
            while under_way.len() >= PARTS_AT_ONCE {
                under_way.next().await.transpose()?;
            }
            let bytes = part.len();
            under_way.push(self.bucket.call(bytes, upload.put_part(part)));
            let mut next = std::pin::pin!(async {
                self.bucket.pace_upload(bytes).await;
                source.next_part().await
            });
            part = loop {
                tokio::select! {
                    biased;
                    Some(sent) = under_way.next() => sent?,
                    next = &mut next => break next?,
                }
            };
        }
        while under_way.next().await.transpose()?.is_some() {}
        Ok(())
    }
}

impl<E: Env> ObjectSource<'_, E> {
    /// The next part of the upload; empty after the last part. All parts but the last have the same size, as some object stores
    /// require.
    async fn next_part(&mut self) -> Result<Bytes, TierFault> {
        let expected = usize::try_from(self.object.bytes).unwrap_or(usize::MAX);
        let mut part = BytesMut::with_capacity(PART_BYTES.min(expected.saturating_add(4096)));
        while part.len() < PART_BYTES && (!self.rest.is_empty() || self.builder.is_some()) {
            if self.rest.is_empty() {
                self.rest = self.next_piece().await?;
            }
            let taken = self.rest.len().min(PART_BYTES - part.len());
            part.extend_from_slice(&self.rest.split_to(taken));
        }
        Ok(part.freeze())
    }

    /// The next chunk, or after the last chunk the object's index.
    async fn next_piece(&mut self) -> Result<Bytes, TierFault> {
        let Some(mut builder) = self.builder.take() else { return Ok(Bytes::new()) };
        let facts = self.facts;
        let Range { start, end } = self.object.offsets.clone();
        if let Some((chunk, _)) = read_chunk(self.env, self.log, facts, builder.rest()).await? {
            builder.add(&chunk).map_err(TierFault::Failed)?;
            self.builder = Some(builder);
            return Ok(chunk);
        }
        let confirmed = self.log.confirm(&self.view, start.max(facts.local_log_start)..end, true);
        let changed = || TierFault::of("the log has changed during the upload");
        let aborted = confirmed.map_err(TierFault::of)?.ok_or_else(changed)?;
        let idle_before_ms = facts.now_ms.saturating_sub(facts.config.producer_id_expiration_ms);
        let index = builder.finish(&aborted, facts.epochs.clone(), idle_before_ms);
        index.map(Bytes::from).map_err(TierFault::Failed)
    }
}

/// The first batches of `offsets`, and the offset after them.
async fn read_chunk<E: Env>(
    env: &E,
    log: &Arc<PartitionLog<E>>,
    facts: &TieredLog,
    offsets: Range<i64>,
) -> Result<Option<(Bytes, i64)>, TierFault> {
    if offsets.is_empty() || offsets.end <= facts.local_log_start {
        return Ok(None);
    }
    let max_bytes = CHUNK_BYTES_MAX.min(facts.config.segment_bytes as usize / 2);
    let options = ReadOptions { max_bytes, min_one_batch: true, upper: offsets.end };
    let own = Arc::clone(log);
    let began = env.now();
    let read = env.run_blocking(move || {
        own.read_blocking(offsets.start, &options).map(|read| (read.next_offset, read.into_bytes()))
    });
    let (next, chunk) = read.await.map_err(TierFault::of)?.map_err(TierFault::of)?;
    log.give_way(WorkPiece { began, bytes: chunk.len() as u64 }).await;
    Ok((!chunk.is_empty()).then_some((chunk, next)))
}

/// The largest size of a chunk. It equals the default of `max.partition.fetch.bytes`, so that one fetch response can take a whole
/// chunk. Objects that release 0.4.0 wrote have chunks of 4 MiB.
pub(super) const CHUNK_BYTES_MAX: usize = 1 << 20;
const PART_BYTES: usize = UPLOAD_PART_BYTES_MIN;
const PARTS_AT_ONCE: usize = 3;
const SMALL_UPLOAD_BYTES: u64 = 256 << 10;
