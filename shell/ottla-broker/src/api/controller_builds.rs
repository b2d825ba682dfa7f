//! Asks the controller-only nodes for their version, their commit and their problems, for `ottla cluster status` and `health`.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::ClientOptions;
use ottla_config::HostPort;
use ottla_config::secured::PeerListener;
use ottla_env::Env;
use ottla_protocol::messages::DescribeClusterRequest;
use ottla_protocol::private_fields::{BuildName, ControllerBuild, NodeFinding};
use tokio::sync::mpsc;

use crate::node::Node;
use crate::security::keyring::PeerRole;

/// Time limit for the controllers to respond. It is short because `ottla cluster status` waits little more than a second in total.
const ASK_MAX: Duration = Duration::from_millis(700);
/// Endpoint type for controllers in DescribeCluster.
const CONTROLLERS: i8 = 2;

/// The controllers' versions, and their findings with the node's id before each place. It leaves out those that do not respond.
pub(super) async fn ask_all<E: Env>(
    node: &Arc<Node<E>>,
) -> (Vec<ControllerBuild>, Vec<NodeFinding>) {
    let image = node.metadata.image();
    let listener = PeerListener::of_controllers(&node.config.get().layers).name;
    let (tell, mut answers) = mpsc::channel(1);
    for controller in image.controllers.iter().filter(|one| image.brokers.get(one.id).is_none()) {
        let Some(at) = controller.endpoints.iter().find(|at| *at.name == *listener) else {
            continue;
        };
        let address = HostPort { host: at.host.to_string(), port: at.port }.to_string();
        let asker = Arc::clone(node);
        let tell = tell.clone();
        let node_id = controller.id;
        drop(node.env.spawn("controller's build", async move {
            if let Ok(Some((build, findings))) =
                asker.env.timeout(ASK_MAX, ask(&asker, &address)).await
            {
                // Sending fails if the client has gone.
                let _late = tell.send((ControllerBuild { node_id, build }, findings)).await;
            }
        }));
    }
    drop(tell);
    let mut builds = Vec::new();
    let mut findings = Vec::new();
    while let Some((build, found)) = answers.recv().await {
        findings.extend(found.into_iter().map(|NodeFinding { problem, place }| NodeFinding {
            problem,
            place: format!("{}:{place}", build.node_id),
        }));
        builds.push(build);
    }
    (builds, findings)
}

async fn ask<E: Env>(node: &Node<E>, address: &str) -> Option<(BuildName, Vec<NodeFinding>)> {
    let options = ClientOptions::new(address);
    let opened = node.config.keyring().connect(&node.env, PeerRole::Controller, address, &options);
    let connection = opened.await.ok()?;
    let request = DescribeClusterRequest {
        endpoint_type: CONTROLLERS,
        unknown_tagged_fields: vec![NodeFinding::question(), BuildName::question()],
        ..DescribeClusterRequest::default()
    };
    let fields = connection.call(&request, Duration::ZERO).await.ok()?.unknown_tagged_fields;
    Some((BuildName::among(&fields)?, NodeFinding::among(&fields).unwrap_or_default()))
}
