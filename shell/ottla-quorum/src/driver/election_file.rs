//! Keeps the election state on stable storage.

use ottla_env::{Disk, Env};
use ottla_raft::{ElectionState, NodeId, RaftAction, quorum_state};

use super::RaftDriver;
use super::core::{RaftCore, RaftWork};

impl<E: Env> RaftDriver<E> {
    /// Writes the election state in `work` to `quorum-state`. If newer states follow in the queue, with no action in between that
    /// depends on the older ones, only the newest is written.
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

    /// The voters to list in `quorum-state`. `None` from `kraft.version` 1 on, where the log holds them.
    fn voters_for_file(&self, core: &RaftCore) -> Option<Vec<NodeId>> {
        (core.raft.kraft_version() == 0).then(|| core.raft.voters().ids().into_iter().collect())
    }
}

/// Removes the election states at the front of the queue and returns the newest of them, or `first` if there is none.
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
