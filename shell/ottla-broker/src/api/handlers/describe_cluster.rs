//! DescribeCluster (key 60): v0-2. Returns the cluster's id and nodes (KIP-700). v1 can ask for controllers instead of
//! brokers (KIP-919). v2 can include fenced brokers (KIP-1073).

use std::sync::Arc;

use ottla_client::NodeBuild;
use ottla_env::Env;
use ottla_metadata::image::ListenerEndpoint;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use ottla_protocol::private_fields::{BuildName, NodeFinding};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::api::{backup_call, nodes, operations, principals};
use crate::node::Node;

/// Endpoint type for brokers.
const BROKERS: i8 = 1;
/// Endpoint type for controllers. Tools send it to a controller (KIP-919).
const CONTROLLERS: i8 = 2;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    if let Err((code, message)) = check(context, request.endpoint_type) {
        return DescribeClusterResponse {
            error_code: code.code(),
            error_message: Some(Str::from(message)),
            ..Default::default()
        };
    }
    let backup = match backup_call::answer(node, context, &request.unknown_tagged_fields).await {
        Ok(field) => field,
        Err(code) => {
            return DescribeClusterResponse { error_code: code.code(), ..Default::default() };
        }
    };
    let (controller_id, brokers) = match request.endpoint_type {
        CONTROLLERS => controllers(node, context),
        _ => {
            let brokers = brokers(node, context, request.include_fenced_brokers);
            let serving = brokers.iter().filter(|broker| !broker.is_fenced);
            let serving = serving.map(|broker| broker.broker_id);
            (nodes::controller(node.identity.node_id, serving), brokers)
        }
    };
    let is_asked = context.is_controller && BuildName::is_asked(&request.unknown_tagged_fields);
    let wants_findings =
        context.is_controller && NodeFinding::is_asked(&request.unknown_tagged_fields);
    let findings = wants_findings
        .then(|| NodeFinding::field(&node.config.keyring().renewal.findings(node.env.wall_ms())));
    DescribeClusterResponse {
        unknown_tagged_fields: findings
            .into_iter()
            .chain(is_asked.then(|| NodeBuild::own().name().field()))
            .chain(backup)
            .chain(principals::answer(node, context, &request.unknown_tagged_fields))
            .collect(),
        error_message: None,
        endpoint_type: request.endpoint_type,
        cluster_id: Str::copy_from(&node.identity.cluster_id),
        controller_id,
        brokers,
        cluster_authorized_operations: match request.include_cluster_authorized_operations {
            true => operations::CLUSTER,
            false => operations::NOT_ASKED,
        },
        ..Default::default()
    }
}

/// Listeners for brokers describe only brokers, listeners for controllers only controllers.
fn check(context: &RequestContext, endpoint_type: i8) -> Result<(), (ErrorCode, String)> {
    let mismatch = |sent: &str, wanted: &str| {
        let message = format!(
            "The request was sent to an endpoint of type {sent}, but we wanted an endpoint of type \
             {wanted}"
        );
        Err((ErrorCode::MismatchedEndpointType, message))
    };
    match (endpoint_type, context.is_controller) {
        (BROKERS, false) | (CONTROLLERS, true) => Ok(()),
        (BROKERS, true) => mismatch("CONTROLLER", "BROKER"),
        (CONTROLLERS, false) => mismatch("BROKER", "CONTROLLER"),
        (other, _) => {
            Err((ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {other}")))
        }
    }
}

fn brokers<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    include_fenced: bool,
) -> Vec<DescribeClusterBroker> {
    let image = node.metadata.image();
    let listed = image.brokers.iter().filter(|broker| !broker.fenced || include_fenced);
    let nodes = listed.filter_map(|broker| nodes::address_of(node, context, broker));
    let brokers = nodes.map(|node| DescribeClusterBroker {
        broker_id: node.id,
        host: node.host,
        port: node.port,
        rack: node.rack,
        is_fenced: node.is_fenced,
        ..Default::default()
    });
    brokers.collect()
}

/// The active controller's id or -1, and all controllers that have registered an endpoint for this listener.
fn controllers<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
) -> (i32, Vec<DescribeClusterBroker>) {
    let image = node.metadata.image();
    let controllers = image.controllers.iter().filter_map(|controller| {
        let named = |endpoint: &&ListenerEndpoint| *endpoint.name == *context.listener;
        let endpoint = controller.endpoints.iter().find(named)?;
        Some(DescribeClusterBroker {
            broker_id: controller.id,
            host: endpoint.host.clone(),
            port: endpoint.port.into(),
            ..Default::default()
        })
    });
    (node.raft.watch().borrow().leader.unwrap_or(-1), controllers.collect())
}
