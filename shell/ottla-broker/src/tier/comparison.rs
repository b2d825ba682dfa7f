//! Compares an object with the local records before these leave the disk.
//!
//! The claims cannot reveal every restored node: its copy may be from a release without them, or from a moment after its own last
//! claim while a peer went on. The name of an object then fits records that it does not have. Its last batch shows that.

use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::records::{BatchHeader, batches};
use ottla_tier::{TierObject, TieredLog};

use super::loads::damaged;
use super::{NodeTier, TierFault};
use crate::log::{PartitionLog, ReadOptions};

impl<E: Env> NodeTier<E> {
    /// Reads the end of an object. Returns false, and refuses this node, if the log has other records there.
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
        // The bucket has the records that the disk has lost.
        if offset < facts.log_start || facts.flaws.iter().any(|flaw| flaw.contains(&offset)) {
            return Ok(true);
        }
        let view = log.begin_read();
        // Only a contradiction needs the batch after it.
        for max_bytes in [1, SECOND_READ_BYTES] {
            let options = ReadOptions { max_bytes, min_one_batch: true, upper: facts.log_end };
            let own = Arc::clone(log);
            let read = self.env.run_blocking(move || own.read_blocking(offset, &options)).await;
            let read = read.map_err(TierFault::of)?.map_err(TierFault::of)?;
            if !contradicts(&read.into_bytes(), &tiered) {
                return Ok(true);
            }
        }
        // After a truncation the epochs decide, and the caller's next look has the new ones.
        let is_current = matches!(log.confirm(&view, offset..offset + 1, false), Ok(Some(_)));
        if is_current {
            tracing::error!(partition = %log.id(), offset, "the object {path} has other records than this node");
            self.ownership.note_divergence();
            return Ok(false);
        }
        Ok(true)
    }
}

/// Whether the first batch of `local` contradicts the last one of an object.
///
/// Replicas may differ where the cleaner has removed records before the topic was tiered, and where a loss was accepted. Damage on
/// the disk is no contradiction either. No checksum covers a batch's offset, so a damaged one may have that of the next batch.
fn contradicts(local: &Bytes, tiered: &BatchHeader) -> bool {
    let mut all = batches(local).map_while(Result::ok);
    let Some((local, bytes)) = all.next() else { return false };
    let is_complete =
        |batch: &BatchHeader| batch.records_count > batch.last_offset_delta && !batch.is_control();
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
