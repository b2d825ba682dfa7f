//! Detects a cloned voter: a second process with the node id of a running voter, usually on a copy of its disk (ADR 28).
//!
//! Only one process may vote under a node id. Otherwise two majorities could each count that voter, and two leaders could commit
//! different records. The original is the process at the address that the quorum has for the id. So at startup a voter first asks
//! which process answers at that address, and sends nothing else until it knows.

use ottla_protocol::private_fields::NodeProcess;

use crate::replica::{Endpoint, Endpoints, NodeId};
use crate::voters::VoterSet;

/// The address at which to look for a running original of this voter. `None` if no check is needed. `own` are this node's
/// controller listeners.
pub fn original<'a>(
    voters: &'a VoterSet,
    id: NodeId,
    listener: &str,
    own: &Endpoints,
) -> Option<&'a Endpoint> {
    // A clone of the only voter forms a separate cluster, and no other voter can count its vote.
    if voters.len() <= 1 || own.is_empty() {
        return None;
    }
    voters.endpoint(id, listener)
}

/// Returns the error message with which this process must stop, if the process that `answered` at `address` is another one with the
/// same node id. A missing response is not an error, because a node may be unable to reach its own address.
pub fn refusal(own: NodeProcess, answered: Option<NodeProcess>, address: &str) -> Option<String> {
    let node_id = answered.filter(|other| other.node_id == own.node_id && *other != own)?.node_id;
    Some(format!(
        "another live controller has node.id {node_id}, at {address}. If this node's data is a copy of that \
         one's, do not start it in the same cluster. A new node needs another node.id and an empty data directory"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::ReplicaKey;
    use crate::voters::Voter;

    #[test]
    fn only_another_process_with_the_same_id_is_a_clone() {
        let own = NodeProcess { node_id: 1, process: 7 };
        let is_clone = |answered| refusal(own, answered, "n1:9093").is_some();
        assert!(is_clone(Some(NodeProcess { process: 8, ..own })));
        assert!(!is_clone(Some(own)) && !is_clone(None));
        assert!(!is_clone(Some(NodeProcess { node_id: 2, process: 8 })));
    }

    #[test]
    fn only_one_of_several_voters_asks() {
        let at = |id| {
            Endpoints::from([("C".to_owned(), Endpoint { host: format!("n{id}"), port: 9093 })])
        };
        let voter = |id| Voter {
            key: ReplicaKey { id: NodeId(id), directory_id: None },
            endpoints: at(id),
            kraft_versions: (0, 1),
        };
        let asks = |count, id, own: &Endpoints| {
            let voters = VoterSet::new((1..=count).map(voter));
            original(&voters, NodeId(id), "C", own).map(|at| at.host.clone())
        };
        assert_eq!(asks(3, 2, &at(9)).as_deref(), Some("n2"));
        assert_eq!(asks(1, 1, &at(1)), None, "the only voter");
        assert_eq!(asks(3, 4, &at(4)), None, "an observer");
        assert_eq!(asks(3, 2, &Endpoints::new()), None, "no controller");
    }
}
