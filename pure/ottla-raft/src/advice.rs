//! The message that tells the operator why the quorum has no leader when some voters have no data, and what to do.

use std::fmt;

use crate::founding::VoterLogs;
use crate::replica::NodeId;

/// Says why the quorum has no leader, and how to get one.
pub struct QuorumAdvice<'a>(pub &'a VoterLogs);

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
