//! Delivers messages to nodes.

use ottla_raft::message::{QuorumRequest, QuorumResponse};
use ottla_raft::{NodeId, RaftEvent, RaftToken};

use super::{QuorumMessage, QuorumWorld};

impl QuorumWorld {
    pub(super) fn deliver(&mut self, message: QuorumMessage) {
        let to = match &message {
            QuorumMessage::Request { to, .. } | QuorumMessage::Response { to, .. } => *to,
            QuorumMessage::Synced { node, .. } | QuorumMessage::Installed { node, .. } => *node,
        };
        if self.nodes[&to].paused {
            self.node(to).held.push(message);
            return;
        }
        match message {
            QuorumMessage::Request { from, to, correlation, request } => {
                if !self.cut.contains(&(from, to)) {
                    self.ask(from, to, correlation, request);
                }
            }
            QuorumMessage::Response { from, to, correlation, response } => {
                if !self.cut.contains(&(from, to)) {
                    self.answer(from, to, correlation, &response);
                }
            }
            QuorumMessage::Synced { node: id, log_generation, at } => {
                let node = self.node(id);
                if node.log_generation == log_generation {
                    node.disk.synced = node.disk.synced.max(at.offset);
                    self.event(id, RaftEvent::Durable { at });
                }
            }
            QuorumMessage::Installed { node: id, log_generation, snapshot } => {
                if self.nodes[&id].log_generation == log_generation {
                    self.event(id, RaftEvent::SnapshotInstalled { snapshot, voters: None });
                }
            }
        }
    }

    fn ask(&mut self, from: NodeId, to: NodeId, correlation: u64, request: QuorumRequest) {
        self.tokens += 1;
        let token = RaftToken(self.tokens);
        let is_voter = self.voters.ids().contains(&from);
        let now_ms = self.now_ms;
        let node = self.node(to);
        if node.raft.is_none() {
            let response = QuorumResponse::Failed;
            return self.send(QuorumMessage::Response {
                from: to,
                to: from,
                correlation,
                response,
            });
        }
        let of_snapshot = matches!(request, QuorumRequest::FetchSnapshot(_));
        if is_voter && (of_snapshot || matches!(request, QuorumRequest::Fetch(_))) {
            node.fetched_ms.insert(from, now_ms);
        }
        node.open.insert(token, (from, correlation, of_snapshot));
        self.event(to, RaftEvent::Request { token, request });
    }

    /// Passes a response to the Raft state machine. It may know the sender only as a bootstrap server with a negative id, so the
    /// response is passed under that id too.
    fn answer(&mut self, from: NodeId, to: NodeId, correlation: u64, response: &QuorumResponse) {
        let mut others = self.voters.ids().into_iter().filter(|id| *id != to);
        let alias = others.position(|id| id == from).map(|at| NodeId(-(at as i32) - 2));
        for from in [Some(from), alias].into_iter().flatten() {
            let response = response.clone();
            self.event(to, RaftEvent::Response { from, correlation, response });
        }
    }
}
