//! Logs why the metadata quorum has no leader if some voters have no data: once for each change, and every ten
//! minutes. Also warns if this node has lost its vote with its disk.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;
use ottla_raft::{NodeId, VoterLogs};

use super::RaftDriver;

/// No warning before this time: voters that start at about the same time need none.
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
        raft.voters().get(NodeId(self.node.node_id)).is_some() && !raft.is_voter()
    }

    /// The voters without an answer, without data and with data, while the quorum has no leader for that reason.
    pub(super) fn voter_logs(&self) -> Option<VoterLogs> {
        self.core.lock().raft.voter_logs(self.now_ms())
    }
}

/// Says why the quorum has no leader, and how to get one.
pub(super) struct QuorumAdvice<'a>(pub(super) &'a VoterLogs);

impl fmt::Display for QuorumAdvice<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let VoterLogs { silent, empty, kept } = self.0;
        if kept.is_empty() {
            return write!(
                f,
                "this controller has no data, and waits for {} before it begins a new cluster: start {}. \
                 To begin without a new voter that is not ready yet, start each of the others once with \
                 --begin-without {}",
                named(silent),
                if silent.len() == 1 { "it" } else { "them" },
                listed(silent),
            );
        }
        let missing: Vec<NodeId> = silent.iter().chain(empty).copied().collect();
        write!(
            f,
            "the metadata quorum has no leader: {} the cluster's metadata, {} none",
            with_verb(kept, "has", "have"),
            with_verb(empty, "has", "have"),
        )?;
        if !silent.is_empty() {
            write!(f, ", {} not answer", with_verb(silent, "does", "do"))?;
        }
        write!(
            f,
            ". Check that the disks of the voters without metadata are mounted, and restart them. If their \
             data is lost for good, start them once with --begin-without {}; records that only they had are \
             lost then",
            listed(&missing),
        )
    }
}

fn with_verb(voters: &[NodeId], one: &str, many: &str) -> String {
    let verb = if voters.len() == 1 { one } else { many };
    format!("{} {verb}", named(voters))
}

fn named(voters: &[NodeId]) -> String {
    let word = if voters.len() == 1 { "voter" } else { "voters" };
    format!("{word} {}", listed(voters))
}

fn listed(voters: &[NodeId]) -> String {
    let ids: Vec<String> = voters.iter().map(ToString::to_string).collect();
    ids.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advice(silent: &[i32], empty: &[i32], kept: &[i32]) -> String {
        let ids = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
        let logs = VoterLogs { silent: ids(silent), empty: ids(empty), kept: ids(kept) };
        QuorumAdvice(&logs).to_string()
    }

    #[test]
    fn the_advice_names_missing_voters_and_the_command() {
        let new = advice(&[3], &[1, 2], &[]);
        assert!(new.contains("waits for voter 3") && new.contains("--begin-without 3"), "{new}");
        let lost = advice(&[], &[1, 2], &[3]);
        assert!(
            lost.contains("voter 3 has the cluster's metadata, voters 1,2 have none"),
            "{lost}"
        );
        assert!(lost.contains("--begin-without 1,2;"), "{lost}");
        let both = advice(&[2], &[1], &[3]);
        assert!(
            both.contains("voter 2 does not answer") && both.contains("--begin-without 2,1"),
            "{both}"
        );
    }
}
