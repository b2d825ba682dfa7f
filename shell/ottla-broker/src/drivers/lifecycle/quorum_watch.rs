//! Warns once if the metadata quorum has no leader that this node can find, and checks whether the configured
//! controllers belong to this node's cluster.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::ClientOptions;
use ottla_config::{BrokerConfig, HostPort};
use ottla_env::{Env, lookup};
use ottla_protocol::messages::DescribeClusterRequest;

use super::LifecycleDriver;
use crate::security::keyring::PeerRole;

/// Time for an election before the first warning.
const FIRST_PAUSE: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_secs(5);
/// Time limit for a controller to answer with its cluster id.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// DescribeCluster endpoint type for controllers.
const CONTROLLERS: i8 = 2;

/// Runs until the node stops.
pub(super) async fn run<E: Env>(driver: Arc<LifecycleDriver<E>>) {
    // This node needs the other controllers only after a failover, and the name servers may be slow by then.
    for address in addresses(&driver.config.get()).iter().filter_map(|one| HostPort::parse(one)) {
        lookup::prefetch(&driver.env, &address.host);
    }
    let mut view = driver.raft.watch();
    let mut pause = FIRST_PAUSE;
    let mut is_logged = false;
    loop {
        if view.wait_for(|now| now.leader.is_none()).await.is_err() {
            return;
        }
        let found = async {
            let _ = view.wait_for(|now| now.leader.is_some()).await;
        };
        if driver.env.timeout(pause, found).await.is_ok() {
            (pause, is_logged) = (FIRST_PAUSE, false);
            continue;
        }
        pause = PAUSE;
        let controllers = addresses(&driver.config.get());
        if let Some((address, cluster_id)) = find_other_cluster(&driver, &controllers).await {
            tracing::error!(
                address,
                its_cluster = cluster_id,
                own_cluster = %driver.node.cluster_id,
                "the controller at this address belongs to another cluster; correct \
                 controller.quorum.voters or controller.quorum.bootstrap.servers"
            );
            driver.other_cluster.send_replace(Some(cluster_id));
            continue;
        }
        if !std::mem::replace(&mut is_logged, true) {
            tracing::warn!(
                controllers = controllers.join(", "),
                "this node finds no leader of the metadata quorum and keeps trying; check that a \
                 majority of these controllers runs, that this node can reach their addresses, \
                 and that all have the same voters configured"
            );
        }
    }
}

/// The addresses of the configured controllers, without this node.
pub(super) fn addresses(config: &BrokerConfig) -> Vec<String> {
    let voters = config.quorum.voters.iter().filter(|voter| voter.id != config.node_id);
    let servers = config.quorum.bootstrap_servers.iter();
    voters
        .map(|voter| voter.address().to_string())
        .chain(servers.map(ToString::to_string))
        .collect()
}

/// Address and cluster id of the first controller that belongs to another cluster.
async fn find_other_cluster<E: Env>(
    driver: &LifecycleDriver<E>,
    controllers: &[String],
) -> Option<(String, String)> {
    for address in controllers {
        let options = ClientOptions {
            client_id: format!("ottla-{}", driver.node.node_id),
            connect_timeout: ANSWER_MAX,
            request_timeout: ANSWER_MAX,
            ..ClientOptions::default()
        };
        let opened =
            driver.config.keyring().connect(&driver.env, PeerRole::Controller, address, &options);
        let Ok(connection) = opened.await else {
            continue;
        };
        let request = DescribeClusterRequest { endpoint_type: CONTROLLERS, ..Default::default() };
        let Ok(answer) = connection.call(&request, Duration::ZERO).await else { continue };
        if answer.error_code == 0 && *answer.cluster_id != *driver.node.cluster_id {
            return Some((address.clone(), answer.cluster_id.to_string()));
        }
    }
    None
}
