//! Carries out the actions of the Raft state machine. [`RaftDriver::do_now`] does those that need no disk. The loop calls
//! [`RaftDriver::do_next`], which may wait for the disk.

use std::sync::Arc;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::messages::leader_change_message::Voter;
use ottla_protocol::messages::{KRaftVersionRecord, LeaderChangeMessage};
use ottla_protocol::records::BatchOptions;
use ottla_protocol::records::control::{self, ControlRecord};
use ottla_raft::endpoints::host_and_port;
use ottla_raft::message::MetadataBatch;
use ottla_raft::{NodeId, OffsetAndEpoch, RaftAction, RaftToken, VoterSet, voter_sources};

use super::core::{RaftCore, RaftReply, RaftWork};
use super::retry::{may_append_later, may_succeed_later};
use super::{RaftDriver, retry, voter_logs};
use crate::host::QuorumMeasure;

impl<E: Env> RaftDriver<E> {
    /// Carries out `work` if it needs no disk and the log has room. Otherwise returns it.
    pub(super) fn do_now(&self, core: &mut RaftCore, work: RaftWork) -> Option<RaftWork> {
        assert!(!core.is_busy, "no action overtakes one that waits for the disk");
        match work {
            RaftWork::Append { base_offset, epoch, batch } => {
                return self.append_own(core, base_offset, epoch, batch);
            }
            RaftWork::Act(RaftAction::AppendLeaderChange {
                base_offset,
                epoch,
                voters,
                granting,
                first_voters,
            }) => {
                let batch = self.leader_change(epoch, &voters, &granting, first_voters.as_ref());
                if self.append_own(core, base_offset, epoch, batch).is_some() {
                    return Some(RaftWork::Act(RaftAction::AppendLeaderChange {
                        base_offset,
                        epoch,
                        voters,
                        granting,
                        first_voters,
                    }));
                }
                self.lead_from(epoch, base_offset);
            }
            RaftWork::Act(RaftAction::AppendVoters { base_offset, epoch, voters, is_first }) => {
                let batch = self.voter_change(epoch, &voters, is_first);
                return self.append_own(core, base_offset, epoch, batch);
            }
            RaftWork::Act(RaftAction::Append(batches)) => {
                return self.append_fetched(core, batches);
            }
            RaftWork::Act(RaftAction::Send { to, endpoint, correlation, request }) => {
                self.send(to, endpoint, correlation, request);
            }
            RaftWork::Act(RaftAction::ReplyVote { token, reply }) => {
                answer(core, token, RaftReply::Vote(reply));
            }
            RaftWork::Act(RaftAction::Reply { token, reply }) => {
                answer(core, token, RaftReply::Plain(reply))
            }
            RaftWork::Act(RaftAction::ReplyFetch { token, reply }) => {
                answer(core, token, RaftReply::Fetch(reply));
            }
            RaftWork::Act(RaftAction::Committed { high_watermark }) => {
                self.log.partition.advance_high_watermark(high_watermark);
                self.view.send_modify(|view| view.high_watermark = high_watermark);
                self.host.measure(QuorumMeasure::Committed { high_watermark });
            }
            // The view shows this node as leader once the first record of its epoch is appended.
            RaftWork::Act(RaftAction::LeaderChanged { is_me: true, .. }) => {}
            RaftWork::Act(RaftAction::LeaderChanged { epoch, leader, .. }) => {
                self.follow(core, epoch, leader);
            }
            RaftWork::Act(RaftAction::Admitted { is_founder }) => {
                voter_logs::log_admitted(is_founder)
            }
            RaftWork::Act(RaftAction::Fault { fatal, what: reason }) => {
                self.fault(core, fatal, &reason)
            }
            RaftWork::Act(
                action @ (RaftAction::Persist(_)
                | RaftAction::Truncate(_)
                | RaftAction::WriteSnapshot { .. }
                | RaftAction::RestartAt(_)),
            ) => return Some(RaftWork::Act(action)),
        }
        None
    }

    /// Carries out the first work in the queue. False if the queue is empty or the driver has ended.
    pub(super) async fn do_next(&self) -> bool {
        let work = {
            let mut core = self.core.lock();
            if core.is_over {
                return false;
            }
            let Some(work) = core.queue.pop_front() else { return false };
            let Some(work) = self.do_now(&mut core, work) else { return true };
            core.is_busy = true;
            work
        };
        let done = match work {
            RaftWork::Act(RaftAction::Persist(_)) => self.persist(work).await,
            RaftWork::Act(RaftAction::Truncate(to)) => self.truncate(to).await,
            RaftWork::Act(
                action @ (RaftAction::WriteSnapshot { .. } | RaftAction::RestartAt(_)),
            ) => self.carry_out_snapshot(action).await,
            // This is an append that must wait until the log has room.
            work => {
                retry::wait_for_space(&self.env, &self.data_dir).await;
                self.core.lock().queue.push_front(work);
                Ok(())
            }
        };
        self.core.lock().is_busy = false;
        if let Err(reason) = done {
            self.fail(&reason);
        }
        true
    }

    /// Appends a batch that this leader wrote. Returns it if the log has no room.
    fn append_own(
        &self,
        core: &mut RaftCore,
        base_offset: i64,
        epoch: i32,
        batch: Bytes,
    ) -> Option<RaftWork> {
        if core.raft.voters().len() > 1 {
            self.log.store_committed();
        }
        match self.log.append_own(batch.clone(), epoch, self.env.wall_ms()) {
            Ok(appended) => {
                assert_eq!(
                    appended.base_offset, base_offset,
                    "the machine and the log assign the same offset"
                );
                self.note_appended(core, appended.lsn, appended.last_offset + 1, epoch);
                None
            }
            Err(error) if may_append_later(&error) => {
                Some(RaftWork::Append { base_offset, epoch, batch })
            }
            Err(error) => {
                self.end_for(core, &format!("cannot append to the metadata log: {error}"));
                None
            }
        }
    }

    /// Appends the leader's batches unchanged. Returns the rest if the log has no room.
    fn append_fetched(
        &self,
        core: &mut RaftCore,
        mut batches: Vec<MetadataBatch>,
    ) -> Option<RaftWork> {
        self.log.store_committed();
        while let Some(batch) = batches.first() {
            match self.log.append_fetched(batch.bytes.clone(), batch.epoch, self.env.wall_ms()) {
                Ok(appended) => {
                    assert_eq!(
                        appended.base_offset, batch.base_offset,
                        "the batch continues the log"
                    );
                    self.note_appended(core, appended.lsn, batch.last_offset + 1, batch.epoch);
                    batches.remove(0);
                }
                Err(error) if may_append_later(&error) => {
                    return Some(RaftWork::Act(RaftAction::Append(batches)));
                }
                Err(error) => {
                    let why =
                        format!("cannot append the leader's records to the metadata log: {error}");
                    self.end_for(core, &why);
                    return None;
                }
            }
        }
        None
    }

    fn note_appended(&self, core: &mut RaftCore, lsn: u64, end: i64, epoch: i32) {
        core.undurable.push_back((lsn, OffsetAndEpoch::new(end, epoch)));
        let offsets = self.view.borrow().log_end..end;
        let leads = core.raft.epoch_start().is_some();
        self.host.measure(QuorumMeasure::Appended { offsets, leads });
        self.view.send_modify(|view| view.log_end = end);
        self.work.notify_one();
    }

    async fn truncate(&self, to: i64) -> Result<(), String> {
        let lsn = loop {
            let log = Arc::clone(&self.log.partition);
            let cut = self.env.run_blocking(move || log.truncate_to(to)).await;
            match cut.map_err(|error| error.to_string())? {
                Err(error) if may_succeed_later(&error) => {
                    retry::wait_for_space(&self.env, &self.data_dir).await;
                }
                cut => break cut.map_err(|error| error.to_string())?,
            }
        };
        self.data_dir.wait_stable(lsn).await.map_err(|error| error.to_string())?;
        self.view.send_modify(|view| view.log_end = to);
        // The truncation at `lsn` is durable, and so are all appends before it.
        let last_epoch = self.log.partition.leader_epoch().unwrap_or(0);
        let undurable = &mut self.core.lock().undurable;
        undurable.clear();
        undurable.push_back((lsn, OffsetAndEpoch::new(to, last_epoch)));
        self.work.notify_one();
        tracing::info!(
            "truncated the metadata log at offset {to}: from there on it differed from the leader's"
        );
        Ok(())
    }

    fn leader_change(
        &self,
        epoch: i32,
        voters: &[NodeId],
        granting: &[NodeId],
        first_voters: Option<&VoterSet>,
    ) -> Bytes {
        let named = |ids: &[NodeId]| -> Vec<Voter> {
            ids.iter().map(|id| Voter { voter_id: id.0, ..Default::default() }).collect()
        };
        let change = LeaderChangeMessage {
            leader_id: self.node_id,
            voters: named(voters),
            granting_voters: named(granting),
            ..Default::default()
        };
        let mut records = vec![ControlRecord::LeaderChange(change)];
        if let Some(set) = first_voters {
            records.extend([version_record(), voters_record(set)]);
        }
        self.control_batch(epoch, &records)
    }

    fn voter_change(&self, epoch: i32, voters: &VoterSet, is_first: bool) -> Bytes {
        let version = is_first.then(version_record);
        let records: Vec<_> = version.into_iter().chain([voters_record(voters)]).collect();
        self.control_batch(epoch, &records)
    }

    fn control_batch(&self, epoch: i32, records: &[ControlRecord]) -> Bytes {
        let options = BatchOptions { leader_epoch: epoch, ..BatchOptions::default() };
        control::batch(options, self.env.wall_ms(), records)
            .expect("control records can be encoded in version 0")
    }

    fn lead_from(&self, epoch: i32, epoch_start: i64) {
        self.host.measure(QuorumMeasure::LeaderChanged { has_leader: true });
        let me = self.node_id;
        self.view.send_modify(|view| {
            (view.epoch, view.leader, view.is_me) = (epoch, Some(me), true);
            view.epoch_start = epoch_start;
            view.leader_address = self.own_endpoints.get(&self.listener).map(host_and_port);
        });
        tracing::info!(epoch, epoch_start, "this node became the leader of the metadata quorum");
    }

    fn follow(&self, core: &RaftCore, epoch: i32, leader: Option<NodeId>) {
        let endpoint = core.raft.leader_endpoints().get(&self.listener);
        let address = if core.raft.election().epoch == epoch { endpoint } else { None };
        let address = address.map(host_and_port);
        let leader = leader.map(|leader| leader.0);
        self.host.measure(QuorumMeasure::LeaderChanged { has_leader: leader.is_some() });
        let is_change = {
            let view = self.view.borrow();
            (view.epoch, view.leader) != (epoch, leader)
        };
        self.view.send_modify(|view| {
            (view.epoch, view.is_me) = (epoch, false);
            (view.leader, view.leader_address) = (leader, address.clone());
        });
        match leader {
            Some(leader) if is_change => {
                tracing::info!(epoch, leader, address, "the metadata quorum has a new leader");
            }
            None if is_change => {
                tracing::info!(epoch, "the metadata quorum has no leader; waiting for an election")
            }
            _ => {}
        }
    }

    fn fault(&self, core: &mut RaftCore, fatal: bool, reason: &str) {
        if fatal {
            self.end_for(core, reason);
        } else {
            tracing::warn!(
                reason,
                "this node and another controller disagree about the metadata quorum"
            );
        }
    }
}

/// The control record that sets `kraft.version` to 1, from which on the log holds the voter set.
fn version_record() -> ControlRecord {
    let k_raft_version = 1;
    ControlRecord::KRaftVersion(KRaftVersionRecord {
        k_raft_version,
        ..KRaftVersionRecord::default()
    })
}

fn voters_record(set: &VoterSet) -> ControlRecord {
    ControlRecord::KRaftVoters(voter_sources::record_of(set))
}

/// Sends the reply to the task that waits for it.
fn answer(core: &mut RaftCore, token: RaftToken, reply: RaftReply) {
    if let Some(reply_sender) = core.reply_senders.remove(&token) {
        // The task may have been dropped.
        let _ = reply_sender.send(reply);
    }
}
