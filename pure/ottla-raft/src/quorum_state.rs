//! `quorum-state`: Kafka's file for the election state, which a replica must not lose. It has one JSON object.
//! Version 0 belongs to `kraft.version` 0. Version 1 adds directory ids (KIP-853).

use ottla_protocol::Uuid;
use serde_json::{Value, json};

use crate::election::ElectionState;
use crate::replica::{NodeId, ReplicaKey};

/// Name of the file, in the folder of the metadata log.
pub const FILE: &str = "quorum-state";
/// Size limit, far above that of any real file.
pub const BYTES_MAX: u64 = 1 << 20;

/// The value that the file has in place of a node id if there is no leader or no vote.
const NONE: i32 = -1;
/// A field of Ottla's own: the first epoch in which a voter that began with an empty directory may vote. Kafka
/// ignores it.
const VOTES_FROM: &str = "ottlaVotesFrom";

/// Parses the file, in version 0 or 1.
pub fn parse(text: &[u8]) -> Result<ElectionState, String> {
    let value: Value = serde_json::from_slice(text).map_err(|error| error.to_string())?;
    let version = value.get("data_version").and_then(Value::as_i64).unwrap_or(0);
    if !(0..=1).contains(&version) {
        return Err(format!("the file has version {version}; this release reads versions 0 and 1"));
    }
    let number = |name: &str| match value.get(name) {
        None => Ok(NONE),
        Some(number) => number
            .as_i64()
            .and_then(|number| i32::try_from(number).ok())
            .ok_or_else(|| format!("{name} is not a 32-bit number")),
    };
    let node = |id: i32| (id >= 0).then_some(NodeId(id));
    let directory = match value.get("votedDirectoryId").and_then(Value::as_str) {
        None => Uuid::ZERO,
        Some(text) => text.parse().map_err(|_| "votedDirectoryId is not a valid id".to_owned())?,
    };
    let epoch = number("leaderEpoch")?;
    if epoch < 0 {
        return Err("leaderEpoch is missing".to_owned());
    }
    Ok(ElectionState {
        epoch,
        leader: node(number("leaderId")?),
        voted: node(number("votedId")?).map(|id| ReplicaKey::new(id, directory)),
        votes_from: number(VOTES_FROM)?.max(0),
    })
}

/// Returns the text of the file: in version 0 if `voters` is given, and otherwise in version 1, where the log holds the voters.
pub fn format(state: &ElectionState, voters: Option<&[NodeId]>) -> String {
    let id = |node: Option<NodeId>| node.map_or(NONE, |node| node.0);
    let voted = state.voted;
    let mut value = match voters {
        Some(voters) => json!({
            "clusterId": "",
            "leaderId": id(state.leader),
            "leaderEpoch": state.epoch,
            "votedId": id(voted.map(|voted| voted.id)),
            "appliedOffset": 0,
            "currentVoters": voters.iter().map(|id| json!({ "voterId": id.0 })).collect::<Vec<_>>(),
            "data_version": 0,
        }),
        None => {
            let directory = voted.and_then(|voted| voted.directory_id).unwrap_or(Uuid::ZERO);
            json!({
                "leaderId": id(state.leader),
                "leaderEpoch": state.epoch,
                "votedId": id(voted.map(|voted| voted.id)),
                "votedDirectoryId": directory.to_string(),
                "data_version": 1,
            })
        }
    };
    if state.votes_from > state.epoch {
        value[VOTES_FROM] = json!(state.votes_from);
    }
    value.to_string()
}

/// Whether the file lists `id` as a voter. Only version 0 lists the voters.
pub(crate) fn names_voter(text: &[u8], id: NodeId) -> bool {
    any_voter(text, |voter| voter == i64::from(id.0))
}

/// Whether the quorum had a voter besides `id`, according to the file and to the last election in the log. The file alone is not
/// enough: a node that has only bootstrap servers lists no voter there, and may know no leader.
pub(crate) fn had_other_voter(
    file: Option<&[u8]>,
    elected_by: Option<&[NodeId]>,
    has_records: bool,
    id: NodeId,
) -> bool {
    let text = file.unwrap_or_default();
    let leader = parse(text).ok().and_then(|state| state.leader);
    if leader.is_some_and(|leader| leader != id)
        || any_voter(text, |voter| voter != i64::from(id.0))
    {
        return true;
    }
    match elected_by {
        _ if names_voter(text, id) => false,
        Some(voters) => voters.iter().any(|voter| *voter != id),
        // The last election is no longer in the log. A node that was the only voter would have listed itself, so it had peers.
        None => has_records && listed(text).is_some(),
    }
}

fn any_voter(text: &[u8], fits: impl Fn(i64) -> bool) -> bool {
    listed(text).is_some_and(|voters| voters.into_iter().any(fits))
}

/// The ids of the voters that the file lists. `None` in version 1, which has no such list.
fn listed(text: &[u8]) -> Option<Vec<i64>> {
    let value: Value = serde_json::from_slice(text).ok()?;
    let voters = value.get("currentVoters")?.as_array()?;
    Some(voters.iter().filter_map(|voter| voter.get("voterId")?.as_i64()).collect())
}

#[cfg(test)]
mod tests;
