//! Carries out the actions of the state machines, on their disks and on the network.

use bytes::Bytes;
use ottla_judge::watch::LogEntry;
use ottla_raft::message::{FetchAnswer, QuorumResponse, SnapshotAnswer};
use ottla_raft::{FetchReply, NodeId, OffsetAndEpoch, RaftAction, RaftToken, ReadFrom};

use super::super::disk::VoterDisk;
use super::{QuorumMessage, QuorumWorld};

/// Maximum number of records in one response: few, so that logs can diverge anywhere.
const ANSWER_MAX: u64 = 8;
/// Maximum number of bytes of a snapshot in one response.
const PIECE_BYTES: usize = 160;

impl QuorumWorld {
    pub(super) fn perform(&mut self, id: NodeId, actions: Vec<RaftAction>) {
        for action in actions {
            self.perform_one(id, action);
        }
    }

    fn perform_one(&mut self, id: NodeId, action: RaftAction) {
        match action {
            RaftAction::Persist(election) => {
                self.watchers.writes(id, &election);
                self.node(id).disk.election = election;
            }
            RaftAction::AppendLeaderChange { base_offset, epoch, .. } => {
                // The `LeaderChange` record gets a value that no client writes.
                let change = LogEntry { epoch, value: u64::MAX - u64::from(id.0.unsigned_abs()) };
                self.node(id).disk.append(base_offset, &[change]);
                self.sync_later(id);
            }
            RaftAction::Append(batches) => {
                let disk = &mut self.node(id).disk;
                batches.iter().for_each(|batch| disk.take(batch));
                self.sync_later(id);
            }
            RaftAction::Truncate(to) => {
                let node = self.node(id);
                node.log_generation += 1;
                node.disk.truncate(to);
                // A truncation invalidates the syncs in progress, so schedule a new one.
                self.sync_later(id);
                self.check_stable();
            }
            RaftAction::WriteSnapshot { snapshot, position, bytes, last } => {
                let node = self.node(id);
                node.disk.write_copy(position, &bytes);
                if last {
                    let log_generation = node.log_generation;
                    let delay_ms = self.conditions.sync_ms;
                    self.post(
                        QuorumMessage::Installed { node: id, log_generation, snapshot },
                        delay_ms,
                    );
                }
            }
            RaftAction::RestartAt(at) => {
                let node = self.node(id);
                node.log_generation += 1;
                node.disk.install(at);
                self.check_stable();
            }
            RaftAction::Send { to, endpoint, correlation, request } => {
                // The id of a bootstrap server is unknown, but its port is its id here.
                let to = if to.0 < 0 { NodeId(i32::from(endpoint.port)) } else { to };
                self.send(QuorumMessage::Request { from: id, to, correlation, request });
            }
            RaftAction::Committed { high_watermark } => self.commit(id, high_watermark),
            RaftAction::LeaderChanged { epoch, is_me, .. } => {
                if is_me {
                    self.watchers.leads(id, epoch);
                    let now_ms = self.now_ms;
                    let node = self.node(id);
                    node.leads_since_ms = now_ms;
                    node.fetched_ms.clear();
                }
            }
            RaftAction::Admitted { .. } => {}
            // Faults that are not fatal are expected: for example, duplicated messages can cause a contradictory response.
            RaftAction::Fault { fatal: false, .. } => {}
            RaftAction::Fault { what, .. } => self.watchers.fault(format!("{id}: {what}")),
            reply => self.perform_reply(id, reply),
        }
    }

    fn perform_reply(&mut self, id: NodeId, action: RaftAction) {
        match action {
            RaftAction::ReplyVote { token, reply } => {
                self.reply(id, token, QuorumResponse::Vote(reply))
            }
            RaftAction::Reply { token, reply } => {
                self.reply(id, token, QuorumResponse::BeginQuorumEpoch(reply));
            }
            RaftAction::ReplyFetch { token, reply } => {
                let open = self.nodes[&id].open.get(&token);
                let of_snapshot = open.is_some_and(|(_, _, of_snapshot)| *of_snapshot);
                let response = self.read(id, reply, of_snapshot);
                self.reply(id, token, response);
            }
            _ => {}
        }
    }

    fn commit(&mut self, id: NodeId, mark: i64) {
        let node = &self.nodes[&id];
        let (boot, disk): (u64, &VoterDisk) = (node.boot, &node.disk);
        self.watchers.commits(id, boot, mark, disk);
        self.check_stable();
    }

    fn read(&mut self, id: NodeId, reply: FetchReply, of_snapshot: bool) -> QuorumResponse {
        let limit = self.random.between(1, ANSWER_MAX) as usize;
        let FetchReply { answer, high_watermark, diverging, snapshot, read, .. } = reply;
        let disk = &self.nodes[&id].disk;
        if of_snapshot {
            let (snapshot, position, (size, bytes)) = match read {
                Some(ReadFrom::Snapshot { snapshot, position, .. }) => {
                    (snapshot, position, disk.snapshot_piece(position, PIECE_BYTES))
                }
                _ => (OffsetAndEpoch::default(), 0, (0, Bytes::new())),
            };
            return QuorumResponse::FetchSnapshot(SnapshotAnswer {
                answer,
                snapshot,
                size,
                position,
                bytes,
            });
        }
        let batches = match read {
            Some(ReadFrom::Log { offset, .. }) if offset <= disk.end() => disk.read(offset, limit),
            _ => Vec::new(),
        };
        QuorumResponse::Fetch(FetchAnswer { answer, high_watermark, diverging, snapshot, batches })
    }

    fn reply(&mut self, from: NodeId, token: RaftToken, response: QuorumResponse) {
        let Some((to, correlation, _)) = self.node(from).open.remove(&token) else { return };
        if let QuorumResponse::Vote(vote) = &response
            && vote.granted
            && let Some(voted) = self.nodes[&from].raft.as_ref().map(|raft| raft.election().clone())
            && voted.voted.is_some_and(|voted| voted.id == to)
        {
            self.watchers.grants(from, voted.epoch, to);
        }
        self.send(QuorumMessage::Response { from, to, correlation, response });
    }
}
