//! Logs why the metadata quorum has no leader if some voters have no data: once for each change, and every ten
//! minutes. Also warns if this node has lost its vote with its disk.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_raft::advice::QuorumAdvice;
use ottla_raft::{NodeId, VoterLogs};

use super::RaftDriver;

/// The delay before the first check, so that there is no warning if all voters start at about the same time.
const FIRST_CHECK: Duration = Duration::from_secs(3);
const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// Pause before the same warning is repeated.
const REPEAT_AFTER: Duration = Duration::from_secs(600);

/// Runs until the node stops.
pub(super) async fn run<E: Env>(driver: Arc<RaftDriver<E>>) {
    let mut logged: Option<(VoterLogs, ottla_env::MonoTime)> = None;
    let mut had_no_vote = false;
    driver.env.sleep(FIRST_CHECK).await;
    if driver.core.lock().raft.election().has_given_up() {
        tracing::warn!(
            "this node has given up its metadata, and votes only after it has caught up with a leader. If no majority \
             of the voters has its data, use `ottla storage save-metadata` and `ottla storage recover-quorum`"
        );
    }
    loop {
        let has_no_vote = driver.has_other_directory();
        if !std::mem::replace(&mut had_no_vote, has_no_vote) && has_no_vote {
            tracing::warn!(
                "this node cannot vote: the metadata quorum knows its node.id with another disk. If that disk is \
                 not mounted, mount it and restart. If it was replaced, start this node once with \
                 controller.quorum.auto.join.enable=true"
            );
        }
        let logs = driver.voter_logs();
        let now = driver.env.now();
        let is_repeated =
            |(known, at): &(VoterLogs, _)| Some(known) == logs.as_ref() && now - *at < REPEAT_AFTER;
        if !logged.as_ref().is_some_and(is_repeated) {
            if let Some(logs) = &logs {
                tracing::warn!("{}", QuorumAdvice(logs));
            }
            logged = logs.map(|logs| (logs, now));
        }
        driver.env.sleep(CHECK_PAUSE).await;
    }
}

/// Logs that this voter, which began with an empty directory, may vote now.
pub(super) fn log_admitted(is_founder: bool) {
    if is_founder {
        tracing::info!("founded a new metadata quorum, because all voters were empty");
    } else {
        tracing::info!(
            "this node began with an empty data directory; it has copied the cluster's metadata \
             from the other controllers and may vote now"
        );
    }
}

impl<E: Env> RaftDriver<E> {
    /// Whether a voter has this node's id and another directory id (KIP-853).
    fn has_other_directory(&self) -> bool {
        let raft = &self.core.lock().raft;
        raft.voters().get(NodeId(self.node_id)).is_some() && !raft.is_voter()
    }

    /// The voters grouped into those that do not respond, those without data and those with data. `None` unless voters without data
    /// are the reason why the quorum has no leader.
    pub(super) fn voter_logs(&self) -> Option<VoterLogs> {
        self.core.lock().raft.voter_logs(self.now_ms())
    }
}
