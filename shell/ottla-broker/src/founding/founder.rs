//! The founder is the first controller in `controller.quorum.bootstrap.servers`. While its data directory is empty, it
//! creates a new cluster only if all other controllers in the list report that they are empty too. Otherwise a founder
//! whose disk is not mounted would create a second cluster.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::ClientOptions;
use ottla_config::BrokerConfig;
use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::{DescribeClusterRequest, VoteRequest, vote_request};
use ottla_raft::founding::{BootstrapDecision, VoterLogState, outlook};

use super::{ASK_MAX, ASK_PAUSE, Beginning, CONTROLLERS, WAITING, controllers};
use crate::security::keyring::{Keyring, PeerRole};

/// Time before the first warning. Controllers that are started one after the other cause none.
const FIRST_LINE: Duration = Duration::from_secs(3);
/// Time between two warnings.
const LINES_APART: Duration = Duration::from_secs(600);

/// Response of another controller.
struct ControllerReport {
    /// Whether it has data of a cluster.
    memory: VoterLogState,
    cluster_id: Option<String>,
}

/// Waits until another controller has data of a cluster, or until all are empty.
pub(super) async fn decide<E: Env>(
    env: &E,
    config: &BrokerConfig,
    keyring: &Arc<Keyring>,
) -> Beginning {
    let configured = config.ottla.cluster_id.clone();
    let others = controllers(config);
    let is_excluded = |address: &String| config.ottla.begin_without.contains(address);
    let mut could_found = false;
    let mut next_line = env.now() + FIRST_LINE;
    loop {
        let reports = ask_all(env, keyring, config.node_id, &others).await;
        if let Some(one) = reports.iter().find(|report| report.memory == VoterLogState::Kept) {
            tracing::warn!(
                "this controller is empty, and another controller has data of a cluster: this one joins that \
                 cluster. If its disk is not mounted, stop it, mount the disk, and start it again"
            );
            let cluster_id = configured.or_else(|| one.cluster_id.clone());
            return Beginning { cluster_id, founds_quorum: false };
        }
        let memories =
            reports.iter().zip(&others).map(|(report, at)| (report.memory, is_excluded(at)));
        let may_found = outlook(memories, false) == BootstrapDecision::Found;
        // Found the cluster only if two consecutive rounds of requests allow it. Then there was a moment between the rounds at
        // which all controllers were empty.
        if may_found && could_found {
            return Beginning { cluster_id: configured, founds_quorum: true };
        }
        could_found = may_found;
        let silent = reports
            .iter()
            .zip(&others)
            .filter(|(report, _)| report.memory == VoterLogState::Silent);
        let silent: Vec<String> = silent.map(|(_, address)| address.clone()).collect();
        if !silent.is_empty() && env.now() >= next_line {
            next_line = env.now() + LINES_APART;
            let names = silent.join(",");
            tracing::warn!(
                "this controller is empty, and creates a new cluster when all other \
                 controller.quorum.bootstrap.servers are up: start {names}. If they are new and cannot be \
                 started yet, start this node once with --begin-without {names}"
            );
        }
        env.sleep(ASK_PAUSE).await;
    }
}

/// The id of the cluster, if another controller reports that it has data of one.
pub(super) async fn kept_cluster<E: Env>(
    env: &E,
    config: &BrokerConfig,
    keyring: &Arc<Keyring>,
) -> Option<String> {
    let reports = ask_all(env, keyring, config.node_id, &controllers(config)).await;
    reports.into_iter().find(|report| report.memory == VoterLogState::Kept)?.cluster_id
}

/// Asks all controllers at once. Returns their reports in the order of the addresses.
async fn ask_all<E: Env>(
    env: &E,
    keyring: &Arc<Keyring>,
    node_id: i32,
    addresses: &[String],
) -> Vec<ControllerReport> {
    let mut asked = Vec::new();
    for address in addresses {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let keyring = Arc::clone(keyring);
        let env_of_task = env.clone();
        let address = address.clone();
        drop(env.spawn("founder", async move {
            // Sending fails if the caller has stopped waiting for this controller.
            let _ = sender.send(ask(&env_of_task, &keyring, node_id, &address).await);
        }));
        asked.push(receiver);
    }
    let mut reports = Vec::new();
    for receiver in asked {
        let report = receiver.await.ok().flatten();
        reports.push(
            report.unwrap_or(ControllerReport { memory: VoterLogState::Silent, cluster_id: None }),
        );
    }
    reports
}

async fn ask<E: Env>(
    env: &E,
    keyring: &Keyring,
    node_id: i32,
    address: &str,
) -> Option<ControllerReport> {
    let options = ClientOptions {
        connect_timeout: ASK_MAX,
        request_timeout: ASK_MAX,
        ..ClientOptions::new(address)
    };
    let connection = keyring.connect(env, PeerRole::Controller, address, &options).await.ok()?;
    let request = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
    let cluster = connection.call(&request, Duration::ZERO).await.ok()?;
    if cluster.error_code == WAITING.code() {
        return Some(ControllerReport { memory: VoterLogState::Empty, cluster_id: None });
    }
    if cluster.error_code != 0 {
        return None;
    }
    let cluster_id = Some(cluster.cluster_id.to_string());
    // A controller without pre-votes (before KIP-996) cannot answer. It belongs to a cluster, so it may have data.
    let is_empty = match connection.call(&memory_request(node_id), Duration::ZERO).await {
        Ok(answer) => {
            let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.next().is_some_and(|partition| partition.vote_granted)
        }
        Err(_) => false,
    };
    let memory = if is_empty { VoterLogState::Empty } else { VoterLogState::Kept };
    Some(ControllerReport { memory, cluster_id })
}

/// A pre-vote for a candidate with an empty log. Only a controller with an empty log grants it.
fn memory_request(node_id: i32) -> VoteRequest {
    let partition =
        vote_request::PartitionData { replica_id: node_id, pre_vote: true, ..Default::default() };
    let topic = vote_request::TopicData {
        topic_name: Str::from_static("__cluster_metadata"),
        partitions: vec![partition],
        ..Default::default()
    };
    VoteRequest { cluster_id: None, voter_id: -1, topics: vec![topic], ..Default::default() }
}
