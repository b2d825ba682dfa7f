//! Judges whether this voter is a copy of one that runs (ADR 28).
//!
//! Rule: one process votes under a node id. Reason: a majority that counts one voter twice is none. Without the rule,
//! two leaders could commit different records. The original is the process at the address that the quorum knows for the
//! id. So a voter asks there at its start, and sends nothing else before.

use ottla_protocol::private_fields::NodeProcess;

use crate::replica::{Endpoint, Endpoints, NodeId};
use crate::voters::VoterSet;

/// The address at which the node with the controller listeners `own` must ask, if at all.
pub fn original<'a>(
    voters: &'a VoterSet,
    id: NodeId,
    listener: &str,
    own: &Endpoints,
) -> Option<&'a Endpoint> {
    // A copy of the only voter is a cluster of its own: no other voter counts on it.
    voters.endpoint(id, listener).filter(|_| voters.len() > 1 && !own.is_empty())
}

/// Why this process must end, if `answered` at `address` is its twin. No answer proves nothing: a node may be unable to
/// reach its own address.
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
    fn only_another_process_with_the_same_id_is_a_twin() {
        let own = NodeProcess { node_id: 1, process: 7 };
        let is_twin = |answered| refusal(own, answered, "n1:9093").is_some();
        assert!(is_twin(Some(NodeProcess { process: 8, ..own })));
        assert!(!is_twin(Some(own)) && !is_twin(None));
        assert!(!is_twin(Some(NodeProcess { node_id: 2, process: 8 })));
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
