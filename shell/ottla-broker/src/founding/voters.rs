//! Chooses the cluster id for an empty voter of `controller.quorum.voters`.
//!
//! The settings of a cluster outlive its disks. If the id were derived from the settings, a new, empty cluster would be mistaken
//! for the lost one, and would take over its backup and its tier. So one voter chooses a random id, and the others learn it. That
//! voter must first hear from all others that they are empty: a voter that is down may belong to a cluster, which would reject this
//! node forever.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_config::BrokerConfig;
use ottla_env::Env;

use super::{ASK_PAUSE, QuorumFindings, ask, ask_all, controllers};
use crate::security::keyring::Keyring;

/// Waits for the id of the other voters' cluster. Returns `None` if this voter shall choose a random one.
pub(super) async fn cluster_id<E: Env>(
    env: &E,
    config: &BrokerConfig,
    keyring: &Arc<Keyring>,
) -> Option<String> {
    let others = Vec::from_iter(config.quorum.voters.iter().filter(|one| one.id != config.node_id));
    let addresses = Vec::from_iter(others.iter().map(|voter| voter.address().to_string()));
    let mut could_choose = false;
    let mut next_line = env.now() + FIRST_LINE;
    loop {
        // This call returns with the first cluster id that it gets, so a voter that hangs does not delay a joining node. It also
        // asks the bootstrap servers.
        if let QuorumFindings::Cluster(id) = ask_all(env, keyring, &controllers(config)).await {
            return Some(id);
        }
        let asking = addresses.iter().map(|to| ask(env, keyring, to));
        let answers = join_all(Vec::from_iter(asking)).await;
        let mut missing = Vec::new();
        let mut is_lowest = true;
        for (voter, answer) in others.iter().zip(answers) {
            match answer {
                Some(id) if !id.is_empty() => return Some(id),
                Some(_) => is_lowest &= config.node_id < voter.id,
                None if config.ottla.begin_without.contains(&voter.id.to_string()) => {}
                None => missing.push(voter.id.to_string()),
            }
        }
        // Choose an id only if two consecutive rounds of requests allow it. Then there was a moment between the rounds at which all
        // voters were empty.
        let may_choose = is_lowest && missing.is_empty();
        if may_choose && could_choose {
            return None;
        }
        could_choose = may_choose;
        if !missing.is_empty() && env.now() >= next_line {
            next_line = env.now() + LINES_APART;
            let names = missing.join(",");
            tracing::warn!(
                "this voter is empty, and waits for the voters {names} to learn its cluster or to create a new one: \
                 start them, and check controller.quorum.voters. If they are new and cannot be started yet, start the \
                 other voters once with --begin-without {names}"
            );
        }
        if !may_choose {
            env.sleep(ASK_PAUSE).await;
        }
    }
}

/// Time before the first warning. Voters that are started one after the other cause none.
const FIRST_LINE: Duration = Duration::from_secs(3);
/// Time between two warnings.
const LINES_APART: Duration = Duration::from_secs(60);
