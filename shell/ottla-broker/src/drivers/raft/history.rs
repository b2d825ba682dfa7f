//! Checks that the leader continues the history that this node has. The protocol compares logs by offsets and epochs. A
//! quorum that starts from a backup, or on empty disks, uses both a second time. So a node compares the content of one
//! batch whenever it connects to a controller, in a tagged field of Fetch that Kafka ignores (ADR 28).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Buf, BufMut};
use ottla_env::{Env, MonoTime};
use ottla_protocol::RawTaggedField;
use ottla_protocol::records::batches;
use ottla_raft::OffsetAndEpoch;

use super::RaftDriver;
use crate::log::ReadError;

/// Empty in a request. An active leader answers with a [`BatchPrint`], or with no bytes if it has none to offer.
const TAG: u32 = 10_003;
/// A leader that the majority has replaced resigns after one and a half fetch timeouts. One that leads an old epoch for
/// twice as long, and at least for this time, has a majority that has forgotten the later ones.
const BEHIND_MAX: Duration = Duration::from_secs(30);
/// A longer pause between two answers starts that time anew: the leader's process may have been stopped.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The disk has failed a read. This proves nothing, so the step that needs the comparison is repeated.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnreadHistory;

/// The results of the checks, by the address of the controller.
#[derive(Debug, Default)]
pub(super) struct HistoryChecks {
    /// The process there had this node's last batch.
    agreed: BTreeSet<String>,
    /// The first and the latest answer of a leader whose epoch is before that of this node's last batch.
    behind: BTreeMap<String, (MonoTime, MonoTime)>,
}

impl HistoryChecks {
    /// A new connection may lead to another process.
    pub(super) fn forget(&mut self, address: &str) {
        self.agreed.remove(address);
    }

    /// Notes an answer of a leader that is behind. Returns for how long it has been.
    fn note_behind(&mut self, address: &str, now: MonoTime) -> Duration {
        let (first, latest) = self.behind.entry(address.to_owned()).or_insert((now, now));
        if now - *latest > SILENCE_MAX {
            *first = now;
        }
        *latest = now;
        now - *first
    }
}

fn behind_max(fetch_timeout_ms: i64) -> Duration {
    BEHIND_MAX.max(Duration::from_millis(fetch_timeout_ms.unsigned_abs()) * 3)
}

/// Identifies the batch that holds the record at `offset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BatchPrint {
    pub(super) offset: i64,
    pub(super) epoch: i32,
    /// Covers the records and their times.
    pub(super) crc: u32,
}

impl BatchPrint {
    /// The length of its encoding.
    pub(super) const BYTES: usize = 16;

    pub(super) fn encode(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_i64(self.offset);
        bytes.put_i32(self.epoch);
        bytes.put_u32(self.crc);
        bytes
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let (offset, epoch) = (bytes.try_get_i64().ok()?, bytes.try_get_i32().ok()?);
        Some(Self { offset, epoch, crc: bytes.try_get_u32().ok()? })
    }
}

impl<E: Env> RaftDriver<E> {
    /// The question for a fetch from `at`, unless the process at `address` has answered it.
    pub(super) fn history_question(
        &self,
        address: &str,
        at: OffsetAndEpoch,
    ) -> Option<RawTaggedField> {
        let is_open = at.offset > 0 && !self.links.history.lock().agreed.contains(address);
        is_open.then(|| RawTaggedField { tag: TAG, data: Default::default() })
    }

    /// The leader's answer to a replica whose log ends at `at`: its batch with the same offset and epoch, or else the
    /// latest committed one below that end.
    pub(super) async fn history_answer(
        &self,
        asked: &[RawTaggedField],
        at: OffsetAndEpoch,
    ) -> Result<Option<RawTaggedField>, UnreadHistory> {
        let view = self.view.borrow().clone();
        if !view.is_me || !asked.iter().any(|field| field.tag == TAG) {
            return Ok(None);
        }
        let print = match self.print_below(at.offset).await? {
            Some(print) if print.epoch == at.epoch => Some(print),
            _ => self.print_below(at.offset.min(view.high_watermark)).await?,
        };
        let data = print.map(BatchPrint::encode).unwrap_or_default().into();
        Ok(Some(RawTaggedField { tag: TAG, data }))
    }

    /// Judges the answer of the leader of `epoch` to a fetch from `at`. If it has another history, this ends the
    /// driver, so that the machine takes nothing from it.
    pub(super) async fn check_history(
        &self,
        address: &str,
        at: OffsetAndEpoch,
        epoch: i32,
        answered: &[RawTaggedField],
    ) -> Result<(), UnreadHistory> {
        let Some(field) = answered.iter().find(|field| field.tag == TAG) else { return Ok(()) };
        if epoch < at.epoch {
            let behind = self.links.history.lock().note_behind(address, self.env.now());
            let fetch_timeout_ms = self.core.lock().raft.settings().fetch_timeout_ms;
            if behind >= behind_max(fetch_timeout_ms) {
                let proof = format!(
                    "it leads epoch {epoch}, and this node has records of epoch {}",
                    at.epoch
                );
                self.refuse_history(address, &proof);
                return Ok(());
            }
        }
        let Some(theirs) = BatchPrint::decode(&field.data) else { return Ok(()) };
        // Before the read: a record that is committed later may replace the one that was read.
        let committed = self.view.borrow().high_watermark.max(self.log.committed);
        let Some(own) = self.print_below(theirs.offset.saturating_add(1)).await? else {
            return Ok(());
        };
        // The batch at which the fetch began may be uncommitted. A later leader may have replaced it here before this
        // answer arrived.
        let is_committed_there = (theirs.offset, theirs.epoch) != (at.offset - 1, at.epoch);
        let must_agree =
            own.epoch == theirs.epoch || (is_committed_there && own.offset < committed);
        if own != theirs && must_agree {
            self.refuse_history(
                address,
                &format!("its record at offset {} is another one", own.offset),
            );
        } else if own == theirs && own.offset + 1 == at.offset {
            self.links.history.lock().agreed.insert(address.to_owned());
        }
        Ok(())
    }

    pub(super) fn refuse_history(&self, address: &str, proof: &str) {
        let why = format!(
            "the active controller at {address} lacks metadata that this node has: {proof}. The controllers were \
             started from a backup, or without their disks. Do not delete this node's metadata: it may be the \
             newest copy. Start the controllers with their own disks. If those are lost, stop all nodes and make \
             a new quorum with `ottla storage save-metadata` and `ottla storage recover-quorum`"
        );
        let mut core = self.core.lock();
        if !core.is_over {
            self.end_for(&mut core, &why);
        }
    }

    /// The batch with the last record below `end`. `None` if the log does not have it.
    pub(super) async fn print_below(&self, end: i64) -> Result<Option<BatchPrint>, UnreadHistory> {
        let (offset, offsets) = (end.saturating_sub(1), self.log.partition.offsets());
        if !(offsets.log_start..offsets.log_end).contains(&offset) {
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
        let print = BatchPrint { offset, epoch: header.partition_leader_epoch, crc: header.crc };
        Ok((header.base_offset..header.next_offset()).contains(&offset).then_some(print))
    }
}

#[cfg(test)]
mod tests {
    use ottla_env::sim::{DiskFault, Errno, Sim};
    use ottla_protocol::messages::NoOpRecord;

    use super::super::tests::quorum_of_one;
    use super::*;

    /// Whether a node ends that has committed a record of epoch 1, when a leader names another one of `their_epoch` at
    /// that offset. The node's log ended there in `fetched_epoch` when it asked.
    fn ends(fetched_epoch: i32, their_epoch: i32) -> bool {
        let sim = Sim::new(1);
        let env = sim.node("n1");
        sim.block_on(async {
            let raft = quorum_of_one(&env).await;
            let record = [NoOpRecord::default().into()];
            let offset = raft.append(1, raft.next_offset(), &record, 20).await.unwrap();
            raft.committed(1, offset).await.unwrap();
            let theirs = BatchPrint { offset, epoch: their_epoch, crc: 0 };
            let answered = [RawTaggedField { tag: TAG, data: theirs.encode().into() }];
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
            let data = BatchPrint { offset: 0, epoch: 1, crc: 0 }.encode().into();
            let (fields, at) = ([RawTaggedField { tag: TAG, data }], OffsetAndEpoch::new(1, 1));
            sim.disk("n1").plan(DiskFault::new(Errno::InputOutput).at(".log").times(u64::MAX));
            assert_eq!(raft.check_history("n2:9093", at, 1, &fields).await, Err(UnreadHistory));
            assert_eq!(raft.history_answer(&fields, at).await, Err(UnreadHistory));
        });
    }

    #[test]
    fn a_replaced_leader_has_time_to_resign() {
        assert_eq!(behind_max(2_000), BEHIND_MAX);
        assert_eq!(behind_max(60_000), Duration::from_secs(180));
    }
}
