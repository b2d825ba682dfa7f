//! Compares an object in the tier with the local records, before those are deleted from the disk.
//!
//! A node that was restored from a copy of its disk may have written other records at the offsets of an object. The object's name
//! then matches the local log, but its last batch does not. Such a node is usually detected because it lacks its newest claim, an
//! object that each node writes to the bucket (`ownership`). That fails if the disk was copied under a release without claims, or
//! after the node's last claim while another broker kept uploading.

use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_log::{PartitionLog, ReadOptions};
use ottla_protocol::records::{BatchHeader, batches};
use ottla_tier::{TierObject, TieredLog};

use super::loads::damaged;
use super::{NodeTier, TierFault};

impl<E: Env> NodeTier<E> {
    /// Compares the last batch of an object with the log. If they differ, this partition fails until the object is gone or
    /// the cluster has begun a new generation. Returns false if that is already under way.
    pub(crate) async fn agrees_with(
        &self,
        log: &Arc<PartitionLog<E>>,
        facts: &TieredLog,
        object: &TierObject,
    ) -> Result<bool, TierFault> {
        let partition = self.of(log.id());
        let path = partition.path(object);
        let index = self.read_index(&partition, object).await?;
        let Some(chunk) = index.chunks.last() else { return Ok(true) };
        let bytes = self.bucket.get(&path, chunk.bytes.clone()).await?;
        chunk.check(&bytes).map_err(|damage| damaged(&path, &damage))?;
        let Some((tiered, _)) = batches(&bytes).map_while(Result::ok).last() else {
            return Ok(true);
        };
        let offset = tiered.last_offset();
        // The disk no longer has these records, so there is nothing to compare.
        if offset < facts.local_log_start || facts.flaws.iter().any(|flaw| flaw.contains(&offset)) {
            return Ok(true);
        }
        let view = log.begin_read();
        // Read one batch first. The following batch is needed only if the first seems to differ.
        for max_bytes in [1, SECOND_READ_BYTES] {
            let options = ReadOptions { max_bytes, min_one_batch: true, upper: facts.log_end };
            let own = Arc::clone(log);
            let read = self.env.run_blocking(move || own.read_blocking(offset, &options)).await;
            let read = read.map_err(TierFault::of)?.map_err(TierFault::of)?;
            if !contradicts(&read.into_bytes(), &tiered) {
                return Ok(true);
            }
        }
        // The log may have been truncated during the read. Then the difference proves nothing, and the caller's next check compares
        // the new leader epochs.
        let is_current = matches!(log.confirm(&view, offset..offset + 1, false), Ok(Some(_)));
        if !is_current {
            return Ok(true);
        }
        if self.renew_claim().await?.is_none() {
            return Ok(false);
        }
        Err(TierFault::of(format!(
            "the object {path} has other records than {} at offset {offset}, as after a restore from files. To upload the local \
             records under other names, run `ottla config set ottla.tier.generations={}`",
            log.id(),
            self.ownership.next_generations()?
        )))
    }
}

/// Whether the first batch of `local` contradicts `tiered`, the last batch of an object.
///
/// Replicas may legitimately differ where the cleaner removed records or set a delete horizon before the topic was tiered, and where a
/// loss was accepted.
/// Damage on the disk is no contradiction either. The CRC does not cover a batch's base offset, so a damaged batch may show the
/// offset of the next one.
fn contradicts(local: &Bytes, tiered: &BatchHeader) -> bool {
    let mut all = batches(local).map_while(Result::ok);
    let Some((local, bytes)) = all.next() else { return false };
    let is_complete = |batch: &BatchHeader| {
        batch.records_count > batch.last_offset_delta
            && !batch.is_control()
            && batch.delete_horizon_ms().is_none()
    };
    local.base_offset <= tiered.last_offset()
        && local.partition_leader_epoch == tiered.partition_leader_epoch
        && is_complete(&local)
        && is_complete(tiered)
        && local.verify_crc(&bytes).is_ok()
        && local.crc != tiered.crc
        && all.next().is_none_or(|(next, _)| next.base_offset >= local.next_offset())
}

const SECOND_READ_BYTES: usize = 16 << 20;

#[cfg(test)]
mod tests {
    use ottla_protocol::records::{BatchBuilder, BatchOptions};

    use super::*;

    fn batch(offset: i64, value: &[u8]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.push(5, None, Some(value), &[]);
        [&offset.to_be_bytes()[..], &builder.build()[8..]].concat()
    }

    #[test]
    fn the_delete_horizons_of_replicas_may_differ() {
        let tombstone = |delete_horizon_ms| {
            let mut builder =
                BatchBuilder::new(BatchOptions { delete_horizon_ms, ..Default::default() });
            builder.push(5, Some(b"key"), None, &[]);
            builder.build()
        };
        for (local, tiered) in [(Some(7), Some(8)), (None, Some(8)), (Some(7), None)] {
            assert!(!contradicts(
                &tombstone(local),
                &BatchHeader::parse(&tombstone(tiered)).unwrap()
            ));
        }
    }

    #[test]
    fn only_a_whole_batch_with_other_records_contradicts_an_object() {
        let tiered = BatchHeader::parse(&batch(17, b"b")).unwrap();
        let displaced = [batch(17, b"a"), batch(17, b"b")].concat();
        let mut damaged = batch(17, b"c");
        damaged[17] ^= 1;
        assert!(contradicts(&batch(17, b"c").into(), &tiered));
        for local in [batch(17, b"b"), displaced, damaged] {
            assert!(!contradicts(&local.into(), &tiered));
        }
    }
}
