//! Asks the controller-only nodes for their version and commit, for `ottla cluster status`.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::ClientOptions;
use ottla_config::HostPort;
use ottla_config::secured::PeerListener;
use ottla_env::Env;
use ottla_protocol::RawTaggedField;
use ottla_protocol::messages::DescribeClusterRequest;
use ottla_protocol::private_fields::{BuildName, ControllerBuild};
use tokio::sync::mpsc;

use crate::node::Node;
use crate::security::keyring::PeerRole;

/// Time limit for the controllers to respond. It is short because `ottla cluster status` waits little more than a second in total.
const ASK_MAX: Duration = Duration::from_millis(700);
/// Endpoint type for controllers in DescribeCluster.
const CONTROLLERS: i8 = 2;

/// Builds the tagged field of DescribeLogDirs with the controllers' versions. It leaves out the controllers that do not respond.
pub(super) async fn field<E: Env>(node: &Arc<Node<E>>) -> RawTaggedField {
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
            if let Ok(Some(build)) = asker.env.timeout(ASK_MAX, ask(&asker, &address)).await {
                // Sending fails if the client has gone.
                let _late = tell.send(ControllerBuild { node_id, build }).await;
            }
        }));
    }
    drop(tell);
    let mut builds = Vec::new();
    while let Some(build) = answers.recv().await {
        builds.push(build);
    }
    ControllerBuild::field(&builds)
}

async fn ask<E: Env>(node: &Node<E>, address: &str) -> Option<BuildName> {
    let options = ClientOptions::new(address);
    let opened = node.config.keyring().connect(&node.env, PeerRole::Controller, address, &options);
    let connection = opened.await.ok()?;
    let request = DescribeClusterRequest {
        endpoint_type: CONTROLLERS,
        unknown_tagged_fields: vec![BuildName::question()],
        ..DescribeClusterRequest::default()
    };
    BuildName::among(&connection.call(&request, Duration::ZERO).await.ok()?.unknown_tagged_fields)
}
