//! Checks that a snapshot from the leader continues this node's own metadata log. This module reads the log's *lineage*, which is
//! the fingerprint of the first batch of each epoch; [`ottla_raft::lineage`] decides.

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::private_fields::BatchPrint;
use ottla_raft::OffsetAndEpoch;
use ottla_raft::history::HistoryVerdict;
use ottla_raft::lineage::{self, Lineage};

use super::RaftDriver;
use super::history::UnreadHistory;

/// The number of bytes to read from a snapshot to get its first batch, which has only the header and the voters.
const HEAD_BYTES: i32 = 256 << 10;

impl<E: Env> RaftDriver<E> {
    /// The lineage of the committed records below `end`, for a backup. It is empty if it cannot be read.
    pub async fn lineage(&self, end: i64) -> Lineage {
        self.lineage_below(end).await.ok().flatten().unwrap_or_default()
    }

    /// The lineage of the committed records below `end`. `None` if a part of it is gone or damaged.
    pub(super) async fn lineage_below(&self, end: i64) -> Result<Option<Lineage>, UnreadHistory> {
        let log = self.core.lock().raft.log().clone();
        let earlier = match log.latest_snapshot {
            Some(at) => match self.read_snapshot(at, 0, HEAD_BYTES).await {
                Ok((_, head)) => lineage::of_head(&head),
                Err(ErrorCode::KafkaStorageError) => return Err(UnreadHistory),
                Err(_) => None,
            },
            None => Some(Lineage::new()),
        };
        let Some(earlier) = earlier else { return Ok(None) };
        let mut firsts = Vec::new();
        for start in lineage::unnamed_starts(&log, end) {
            let Some(first) = self.fingerprint_below(start + 1).await? else { return Ok(None) };
            firsts.push(first);
        }
        Ok(Some(lineage::continued(earlier, &log, end, &firsts)))
    }

    /// Whether this process has fetched snapshots, and each provably continued the node's own metadata. If so, a topic that the
    /// node had and that the snapshots lack was really deleted.
    pub fn has_unbroken_history(&self) -> bool {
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
        let verdict = lineage::compare(&own, theirs, at.offset, committed);
        let HistoryVerdict::Other(proof) = verdict else {
            self.note_fetched_snapshot(verdict == HistoryVerdict::Same);
            return true;
        };
        let address = self.view.borrow().leader_address.clone();
        self.refuse_history(&address.unwrap_or_default(), proof);
        false
    }
}

#[cfg(test)]
mod tests {
    use ottla_env::sim::{DiskFault, Errno, Sim};
    use ottla_protocol::messages::NoOpRecord;

    use super::super::tests::quorum_of_one;
    use super::*;

    /// Goal: the lineage survives restarts, a failed read, and the deletion of the records that it was read from.
    #[test]
    fn each_snapshot_hands_the_lineage_to_the_next() {
        let sim = Sim::new(1);
        let mut env = sim.node("n1");
        let mut expected = Lineage::new();
        for epoch in 1..5 {
            sim.block_on(async {
                let raft = quorum_of_one(&env).await;
                let _tasks = raft.start();
                expected.extend(raft.fingerprint_below(raft.next_offset()).await.unwrap());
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
                assert!(
                    raft.log().offsets().local_log_start_offset.get()
                        > expected.last().unwrap().offset
                );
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
