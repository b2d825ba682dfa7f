//! Keeps the election state on stable storage.

use ottla_env::{Disk, Env};
use ottla_raft::{ElectionState, NodeId, RaftAction, quorum_state};

use super::RaftDriver;
use super::core::{RaftCore, RaftWork};

impl<E: Env> RaftDriver<E> {
    /// Writes the election state in `work`. If the queue has newer states that nothing else depends on, it writes the
    /// newest of them instead.
    pub(super) async fn persist(&self, work: RaftWork) -> Result<(), String> {
        let RaftWork::Act(RaftAction::Persist(first)) = work else { return Ok(()) };
        let (state, voters) = {
            let mut core = self.core.lock();
            let newest = newest(&mut core, first);
            (newest, self.voters_for_file(&core))
        };
        let text = quorum_state::format(&state, voters.as_deref());
        let path = self.folder.join(quorum_state::FILE);
        // Actions that depend on the state, such as granting a vote, wait until it is written.
        self.retry("write", &path, move |disk, path| disk.replace_file(path, text.as_bytes())).await
    }

    /// Version 0 of the file lists the voters. In version 1 the log has them.
    fn voters_for_file(&self, core: &RaftCore) -> Option<Vec<NodeId>> {
        (core.raft.kraft_version() == 0).then(|| core.raft.voters().ids().into_iter().collect())
    }
}

/// Removes later states from the front of the queue, and returns the last of them.
fn newest(core: &mut RaftCore, first: ElectionState) -> ElectionState {
    let mut newest = first;
    let mut at = 0;
    while let Some(RaftWork::Act(action)) = core.queue.get(at) {
        match action {
            RaftAction::Persist(state) => {
                newest = state.clone();
                core.queue.remove(at);
            }
            RaftAction::LeaderChanged { .. } => at += 1,
            _ => break,
        }
    }
    newest
}
