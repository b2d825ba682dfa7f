//! Appends the active controller's records to the metadata log, and waits until they are committed.

use std::pin::pin;

use bytes::Bytes;
use ottla_env::Env;
use ottla_metadata::MetadataRecord;
use ottla_protocol::ErrorCode;
use ottla_protocol::records::{BatchBuilder, BatchOptions};

use super::core::RaftWork;
use super::{QuorumView, RaftDriver};

/// The reason why a batch was not appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unplaced {
    /// The offset is already taken, by a control record that the quorum appended itself.
    Taken,
    Refused(ErrorCode),
}

impl From<ErrorCode> for Unplaced {
    fn from(code: ErrorCode) -> Self {
        Self::Refused(code)
    }
}

impl Unplaced {
    /// The error code for callers that do not retry at the new offset.
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Taken => ErrorCode::NotController,
            Self::Refused(code) => code,
        }
    }
}

/// Appends the records as one batch at the given offset; see [`RaftDriver::append`].
pub(super) async fn append<E: Env>(
    driver: &RaftDriver<E>,
    epoch: i32,
    at: i64,
    records: &[MetadataRecord],
    metadata_version: i16,
) -> Result<i64, Unplaced> {
    if records.is_empty() {
        return Ok(driver.view.borrow().log_end - 1);
    }
    let batch = batch(epoch, driver.env.wall_ms(), records, metadata_version)?;
    let count = i64::try_from(records.len()).map_err(|_| ErrorCode::RecordListTooLarge)?;
    driver.until_idle().await;
    driver.propose(epoch, at, count, batch)
}

fn batch(
    epoch: i32,
    now_ms: i64,
    records: &[MetadataRecord],
    metadata_version: i16,
) -> Result<Bytes, ErrorCode> {
    let options = BatchOptions { leader_epoch: epoch, ..BatchOptions::default() };
    let mut builder = BatchBuilder::new(options);
    for record in records {
        let value = record.encode_at(metadata_version).map_err(|error| {
            let record = record.name();
            tracing::error!(
                %error, record,
                "cannot encode a record for the metadata log, so the change is rejected; please \
                 report this bug"
            );
            ErrorCode::UnknownServerError
        })?;
        builder.push(now_ms, None, Some(&value), &[]);
    }
    Ok(builder.build())
}

impl<E: Env> RaftDriver<E> {
    /// Waits until no work is queued, so that appends do not pile up while the log is full or the disk is slow.
    async fn until_idle(&self) {
        loop {
            let mut drained = pin!(self.drained.notified());
            drained.as_mut().enable();
            {
                let core = self.core.lock();
                if core.is_idle() || core.is_over {
                    return;
                }
            }
            drained.await;
        }
    }

    /// Reserves offsets for the batch and queues its append, if the log still ends at `at`.
    fn propose(&self, epoch: i32, at: i64, count: i64, batch: Bytes) -> Result<i64, Unplaced> {
        let mut core = self.core.lock();
        if core.is_over {
            return Err(self.over().into());
        }
        if core.raft.election().epoch != epoch {
            return Err(ErrorCode::NotController.into());
        }
        if core.raft.log().end != at {
            return Err(Unplaced::Taken);
        }
        let mut actions = Vec::new();
        let placed = core.raft.propose(self.now_ms(), count, &mut actions);
        let (base_offset, epoch) = placed.map_err(|_| ErrorCode::NotController)?;
        let work = RaftWork::Append { base_offset, epoch, batch };
        if !core.is_idle() {
            core.queue.push_back(work);
        } else if let Some(blocked) = self.do_now(&mut core, work) {
            core.queue.push_back(blocked);
        }
        self.take(&mut core, actions);
        if core.is_over { Err(self.over().into()) } else { Ok(base_offset + count - 1) }
    }
}

/// Waits until the record at `offset` is committed; see [`RaftDriver::committed`].
pub(super) async fn committed<E: Env>(
    driver: &RaftDriver<E>,
    epoch: i32,
    offset: i64,
) -> Result<(), ErrorCode> {
    let mut view = driver.view.subscribe();
    loop {
        {
            let QuorumView { epoch: now, is_me, high_watermark, .. } = *view.borrow_and_update();
            if now != epoch || !is_me {
                return Err(driver.over());
            }
            if high_watermark > offset {
                return Ok(());
            }
        }
        // In a quorum of one, a record is committed as soon as it is durable. So the waiting task tells the state machine itself,
        // which saves a task switch to the driver's loop.
        let lsn = driver.lsn_of(offset);
        tokio::select! {
            biased;
            durable = driver.data_dir.wait_stable(lsn.unwrap_or_default()), if lsn.is_some() => {
                if durable.is_err() {
                    return Err(ErrorCode::KafkaStorageError);
                }
                driver.note_durable();
            }
            changed = view.changed() => if changed.is_err() { return Err(driver.over()) },
        }
    }
}

impl<E: Env> RaftDriver<E> {
    /// The position in the write-ahead log that makes `offset` durable. `None` if it is durable, or not appended yet.
    fn lsn_of(&self, offset: i64) -> Option<u64> {
        let core = self.core.lock();
        core.undurable.iter().find(|(_, at)| at.offset > offset).map(|(lsn, _)| *lsn)
    }
}

#[cfg(test)]
mod tests {
    use ottla_env::sim::{LossPlan, Sim};
    use ottla_log::FlushMode;
    use ottla_protocol::messages::NoOpRecord;

    use super::super::tests::{quorum_of_one, quorum_of_one_with};
    use super::*;

    /// Goal: a record that depends on its offset is appended at that offset or not at all. The offset of a
    /// registration, for example, becomes the broker epoch.
    #[test]
    fn an_append_at_a_taken_offset_is_rejected() {
        let sim = Sim::new(1);
        let env = sim.node("n1");
        sim.block_on(async {
            let raft = quorum_of_one(&env).await;
            let epoch = raft.watch().borrow().epoch;
            let record = [NoOpRecord::default().into()];
            let place = raft.next_offset();
            assert_eq!(raft.append(epoch, place, &record, 20).await, Ok(place));
            assert_eq!(raft.append(epoch, place, &record, 20).await, Err(Unplaced::Taken));
            assert_eq!(raft.next_offset(), place + 1, "nothing was appended");
            let refused = Err(Unplaced::Refused(ErrorCode::NotController));
            assert_eq!(raft.append(epoch + 1, place + 1, &record, 20).await, refused);
            assert_eq!(raft.append(epoch, place + 1, &record, 20).await, Ok(place + 1));
        });
    }

    /// Goal: committed metadata survives a power cut, even if `ottla.flush=none` lets records get lost.
    #[test]
    fn committed_metadata_is_on_the_disk_without_a_flush_of_records() {
        let sim = Sim::new(1);
        let env = sim.node("n1");
        let last = sim.block_on(async {
            let raft = quorum_of_one_with(&env, FlushMode::None).await;
            let epoch = raft.watch().borrow().epoch;
            let records = vec![NoOpRecord::default().into(); 5];
            let last = raft.append(epoch, raft.next_offset(), &records, 20).await.unwrap();
            raft.committed(epoch, last).await.unwrap();
            last
        });
        sim.power_cut_with("n1", &LossPlan::lose_all());
        let env = sim.restart("n1");
        sim.block_on(async {
            let raft = quorum_of_one_with(&env, FlushMode::None).await;
            assert!(raft.next_offset() > last, "{} <= {last}", raft.next_offset());
        });
    }
}
