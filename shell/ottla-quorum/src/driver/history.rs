//! Checks that the leader's metadata log continues this node's own (ADR 28). This module exchanges batch fingerprints (offset,
//! epoch and CRC) in tagged fields of Fetch; [`ottla_raft::history`] decides.

use ottla_env::{Env, MonoTime};
use ottla_log::ReadError;
use ottla_protocol::RawTaggedField;
use ottla_protocol::private_fields::{BatchPrint, HistoryAnswer};
use ottla_protocol::records::batches;
use ottla_raft::OffsetAndEpoch;
use ottla_raft::history::{self, HistoryOffer, HistoryVerdict, OtherHistory};

use super::RaftDriver;

/// The comparison could not be made, because a disk read failed. The step that needs the comparison is retried.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnreadHistory;

impl<E: Env> RaftDriver<E> {
    /// The tagged field that asks the leader for a fingerprint. `None` if the process at `address` has already passed the check.
    pub(super) fn fingerprint_request(
        &self,
        address: &str,
        at: OffsetAndEpoch,
    ) -> Option<RawTaggedField> {
        self.links.history.lock().must_ask(address, at).then(HistoryAnswer::question)
    }

    /// The tagged field with the leader's fingerprint for a replica whose log ends at `at`, if the replica asked for one.
    pub(super) async fn fingerprint_response(
        &self,
        asked: &[RawTaggedField],
        at: OffsetAndEpoch,
    ) -> Result<Option<RawTaggedField>, UnreadHistory> {
        let view = self.view.borrow().clone();
        if !view.is_me || !HistoryAnswer::is_asked(asked) {
            return Ok(None);
        }
        let last = self.fingerprint_below(at.offset).await?;
        let fingerprint = match history::offer(last, at, view.high_watermark) {
            HistoryOffer::This(fingerprint) => Some(fingerprint),
            HistoryOffer::Below(end) => self.fingerprint_below(end).await?,
        };
        Ok(Some(fingerprint.map_or_else(HistoryAnswer::empty, HistoryAnswer::field)))
    }

    /// Checks the fingerprint that the leader of `epoch` sent for a fetch from `at`. If the leader's log has another history, this
    /// ends the driver, so that nothing from that leader is appended.
    pub(super) async fn check_history(
        &self,
        address: &str,
        at: OffsetAndEpoch,
        epoch: i32,
        answered: &[RawTaggedField],
    ) -> Result<(), UnreadHistory> {
        if !HistoryAnswer::is_among(answered) {
            return Ok(());
        }
        if let Some(proof) = history::behind(epoch, at) {
            let now = self.env.now() - MonoTime::default();
            let fetch_timeout_ms = self.core.lock().raft.settings().fetch_timeout_ms;
            let is_proven = self.links.history.lock().stays_behind(address, now, fetch_timeout_ms);
            if is_proven {
                self.refuse_history(address, proof);
                return Ok(());
            }
        }
        let Some(theirs) = HistoryAnswer::among(answered) else { return Ok(()) };
        // Take the high watermark before the read, because the record that is read may be replaced before a later commit.
        let committed = self.view.borrow().high_watermark.max(self.log.committed);
        let Some(own) = self.fingerprint_below(theirs.offset.saturating_add(1)).await? else {
            return Ok(());
        };
        match history::compare(own, theirs, at, committed) {
            HistoryVerdict::Same => self.links.history.lock().note_same(address),
            HistoryVerdict::Unproven => {}
            HistoryVerdict::Other(proof) => self.refuse_history(address, proof),
        }
        Ok(())
    }

    pub(super) fn refuse_history(&self, address: &str, proof: OtherHistory) {
        let mut core = self.core.lock();
        if !core.is_over {
            self.end_for(&mut core, &proof.refusal(address));
        }
    }

    /// The fingerprint of the batch with the last record below `end`. `None` if the log does not have it.
    pub(super) async fn fingerprint_below(
        &self,
        end: i64,
    ) -> Result<Option<BatchPrint>, UnreadHistory> {
        let offset = end.saturating_sub(1);
        let offsets = self.log.partition.offsets();
        if !(offsets.local_log_start_offset.get()..offsets.log_end).contains(&offset) {
            return Ok(None);
        }
        let read = match self.log.read(&self.env, offset, 1, i64::MAX).await {
            Ok(read) => read,
            Err(error @ ReadError::Io { .. }) => {
                if self.read_warning.is_over(&self.env) {
                    tracing::warn!(%error, "cannot read the metadata log to compare it with another node's; retrying");
                }
                return Err(UnreadHistory);
            }
            Err(_) => return Ok(None),
        };
        let Some(Ok((header, _))) = batches(&read).next() else { return Ok(None) };
        let fingerprint =
            BatchPrint { offset, epoch: header.partition_leader_epoch, crc: header.crc };
        Ok((header.base_offset..header.next_offset()).contains(&offset).then_some(fingerprint))
    }
}

#[cfg(test)]
mod tests {
    use ottla_env::sim::{DiskFault, Errno, Sim};
    use ottla_protocol::messages::NoOpRecord;

    use super::super::tests::quorum_of_one;
    use super::*;

    /// Whether a node that has committed a record of epoch 1 stops when a leader reports a different record of `their_epoch` at
    /// that offset. `fetched_epoch` is the last epoch that the node sent in its fetch.
    fn ends(fetched_epoch: i32, their_epoch: i32) -> bool {
        let sim = Sim::new(1);
        let env = sim.node("n1");
        sim.block_on(async {
            let raft = quorum_of_one(&env).await;
            let record = [NoOpRecord::default().into()];
            let offset = raft.append(1, raft.next_offset(), &record, 20).await.unwrap();
            raft.committed(1, offset).await.unwrap();
            let theirs = BatchPrint { offset, epoch: their_epoch, crc: 0 };
            let answered = [HistoryAnswer::field(theirs)];
            let at = OffsetAndEpoch::new(offset + 1, fetched_epoch);
            raft.check_history("n2:9093", at, their_epoch, &answered).await.unwrap();
            raft.core.lock().is_over
        })
    }

    #[test]
    fn a_late_answer_about_a_replaced_record_ends_no_node() {
        assert!(!ends(0, 0));
    }

    #[test]
    fn another_committed_record_ends_the_node() {
        assert!(ends(1, 1), "the same epoch with other content");
        assert!(ends(1, 2), "another epoch");
    }

    #[test]
    fn a_failed_read_is_no_agreement() {
        let sim = Sim::new(1);
        let env = sim.node("n1");
        sim.block_on(async { quorum_of_one(&env).await.data_dir.close().await });
        sim.kill("n1");
        let env = sim.restart("n1");
        sim.block_on(async {
            let raft = quorum_of_one(&env).await;
            let fields = [HistoryAnswer::field(BatchPrint { offset: 0, epoch: 1, crc: 0 })];
            let at = OffsetAndEpoch::new(1, 1);
            sim.disk("n1").plan(DiskFault::new(Errno::InputOutput).at(".log").times(u64::MAX));
            assert_eq!(raft.check_history("n2:9093", at, 1, &fields).await, Err(UnreadHistory));
            assert_eq!(raft.fingerprint_response(&fields, at).await, Err(UnreadHistory));
        });
    }
}
