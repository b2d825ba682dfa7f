//! Checks that a fetched snapshot continues the history that this node has. The leader has deleted the records that
//! `history` would compare. So the header of a snapshot names the first batch of each of its latest epochs (ADR 28).

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::records::control::ControlRecord;
use ottla_protocol::records::{batches, records, verify_crc};
use ottla_protocol::{ErrorCode, RawTaggedField};
use ottla_raft::OffsetAndEpoch;

use super::RaftDriver;
use super::history::{BatchPrint, UnreadHistory};
use super::metadata_log::BATCH_BYTES_MAX;

/// A tagged field of SnapshotHeaderRecord that Kafka ignores.
const TAG: u32 = 10_005;
/// A node that has missed more elections than this takes a snapshot unchecked.
const EPOCHS_MAX: usize = 1_000;
/// More than the first batch of a snapshot has: the header and the voters.
const HEAD_BYTES: i32 = 256 << 10;

/// The first batch of each epoch that has records, oldest first and without a gap. It may lack the earliest epochs:
/// Kafka, earlier releases and `recover-quorum` write snapshots without it.
pub(super) type Lineage = Vec<BatchPrint>;

/// The tagged fields for the header of a snapshot.
pub(super) fn fields(lineage: &[BatchPrint]) -> Vec<RawTaggedField> {
    let data: Vec<u8> = lineage.iter().flat_map(|first| first.encode()).collect();
    Vec::from_iter((!data.is_empty()).then(|| RawTaggedField { tag: TAG, data: data.into() }))
}

/// Reads the tagged fields of a snapshot's header.
pub(super) fn of_fields(fields: &[RawTaggedField]) -> Lineage {
    let fields = fields.iter().filter(|field| field.tag == TAG);
    let entries = fields.flat_map(|field| field.data.chunks_exact(BatchPrint::BYTES));
    entries.filter_map(BatchPrint::decode).collect()
}

/// Reads the first bytes of a snapshot. `None` if they are damaged.
fn of_head(head: &Bytes) -> Option<Lineage> {
    let (header, batch) = batches(head).next()?.ok()?;
    verify_crc(&batch).ok()?;
    let record = records(&header, &batch, BATCH_BYTES_MAX).ok()?.next()?.ok()?;
    match ControlRecord::parse(&record).ok()? {
        ControlRecord::SnapshotHeader(header) => Some(of_fields(&header.unknown_tagged_fields)),
        _ => None,
    }
}

/// Whether the history `theirs` lacks committed records. These end at `committed`, in the epoch that `own` began.
fn lacks(theirs: &[BatchPrint], own: BatchPrint, committed: i64) -> bool {
    if theirs.first().is_none_or(|first| first.epoch > own.epoch) {
        return false;
    }
    let mut from_own = theirs.iter().skip_while(|first| first.epoch < own.epoch);
    from_own.next() != Some(&own) || from_own.next().is_some_and(|next| next.offset < committed)
}

impl<E: Env> RaftDriver<E> {
    /// The lineage of the committed records below `end`. `None` if a part of it is gone or damaged.
    pub(super) async fn lineage_below(&self, end: i64) -> Result<Option<Lineage>, UnreadHistory> {
        let log = self.core.lock().raft.log().clone();
        let earlier = match log.latest_snapshot {
            Some(at) => match self.read_snapshot(at, 0, HEAD_BYTES).await {
                Ok((_, head)) => of_head(&head),
                Err(ErrorCode::KafkaStorageError) => return Err(UnreadHistory),
                Err(_) => None,
            },
            None => Some(Lineage::new()),
        };
        let Some(mut lineage) = earlier else { return Ok(None) };
        let known = log.latest_snapshot.map_or(0, |at| at.epoch);
        for (epoch, start) in log.epochs {
            if epoch > known && start < end {
                // A log from Kafka may name an epoch that has no record.
                let Some(first) = self.print_below(start + 1).await? else { return Ok(None) };
                lineage.extend((first.epoch == epoch).then_some(first));
            }
        }
        lineage.drain(..lineage.len().saturating_sub(EPOCHS_MAX));
        Ok(Some(lineage))
    }

    /// Whether this process has fetched snapshots, and each has provably continued the node's own metadata. A topic that the node
    /// had and that they lack was deleted then.
    pub(crate) fn has_unbroken_history(&self) -> bool {
        *self.is_history_unbroken.lock() == Some(true)
    }

    fn note_fetched_snapshot(&self, continues_own: bool) {
        *self.is_history_unbroken.lock().get_or_insert(true) &= continues_own;
    }

    /// Whether the leader's snapshot may replace this node's log. If it has another history, this ends the driver.
    pub(super) async fn admits_snapshot(&self, at: OffsetAndEpoch, theirs: &[BatchPrint]) -> bool {
        if theirs.is_empty() {
            self.note_fetched_snapshot(false);
            return true;
        }
        let committed = self.core.lock().raft.ever_committed();
        let Ok(Some(own)) = self.lineage_below(committed).await else {
            if self.read_warning.is_over(&self.env) {
                tracing::warn!(
                    "cannot read this node's metadata to compare it with the leader's snapshot, which is fetched \
                     again; check the disk"
                );
            }
            return false;
        };
        let Some(own) = own.last().filter(|own| lacks(theirs, **own, committed)) else {
            self.note_fetched_snapshot(own.last().is_some_and(|own| theirs.contains(own)));
            return true;
        };
        let proof = format!(
            "its snapshot at offset {} does not continue the records of epoch {} below offset {committed}",
            at.offset, own.epoch
        );
        let address = self.view.borrow().leader_address.clone();
        self.refuse_history(&address.unwrap_or_default(), &proof);
        false
    }
}

#[cfg(test)]
mod tests {
    use ottla_env::sim::{DiskFault, Errno, Sim};
    use ottla_protocol::messages::NoOpRecord;

    use super::super::tests::quorum_of_one;
    use super::*;

    fn first(epoch: i32, offset: i64, crc: u32) -> BatchPrint {
        BatchPrint { offset, epoch, crc }
    }

    #[test]
    fn a_history_must_have_the_whole_committed_part_of_the_last_epoch() {
        let (earlier, own) = (first(1, 0, 1), first(3, 10, 3));
        for (theirs, is_lacking, why) in [
            (vec![], false, "it names no epoch"),
            (vec![first(4, 15, 4)], false, "it does not reach back that far"),
            (vec![earlier, own], false, "the epoch goes on"),
            (vec![own, first(4, 20, 4)], false, "the epoch ends with the committed records"),
            (vec![own, first(4, 19, 4)], true, "the epoch ends before them"),
            (vec![earlier, first(3, 10, 9)], true, "another leader had the epoch"),
            (vec![earlier, first(4, 30, 4)], true, "it skips the epoch"),
            (vec![earlier], true, "it stays in an earlier epoch"),
        ] {
            assert_eq!(lacks(&theirs, own, 20), is_lacking, "{why}");
            assert_eq!(of_fields(&fields(&theirs)), theirs);
        }
    }

    /// Goal: the lineage outlives restarts, a failed read, and the records from which it was read.
    #[test]
    fn each_snapshot_hands_the_lineage_to_the_next() {
        let sim = Sim::new(1);
        let (mut env, mut expected) = (sim.node("n1"), Lineage::new());
        for epoch in 1..5 {
            sim.block_on(async {
                let raft = quorum_of_one(&env).await;
                let _tasks = raft.start();
                expected.extend(raft.print_below(raft.next_offset()).await.unwrap());
                for round in 0..3 {
                    let record = [NoOpRecord::default().into()];
                    let last = raft.append(epoch, raft.next_offset(), &record, 20).await.unwrap();
                    raft.committed(epoch, last).await.unwrap();
                    if round == 1 {
                        sim.disk("n1").plan(
                            DiskFault::new(Errno::InputOutput).at(&format!("{epoch}.checkpoint")),
                        );
                    }
                    raft.take_snapshot(OffsetAndEpoch::new(last + 1, epoch), Vec::new(), false)
                        .await;
                }
                assert!(raft.log().offsets().log_start > expected.last().unwrap().offset);
                assert_eq!(
                    raft.lineage_below(raft.next_offset()).await,
                    Ok(Some(expected.clone()))
                );
            });
            sim.kill("n1");
            env = sim.restart("n1");
        }
    }
}
