//! FindCoordinator (key 10): v0-6. Returns the broker that coordinates a group, a transactional id or the state of a
//! share group in one partition.
//!
//! - The first request creates the coordinator's topic. The response waits until the coordinator is ready, on any node, so that
//!   clients of the cluster's first group get no errors.
//! - v4+ (KIP-699): a request can have many keys.
//! - v6 (KIP-932): the key of a share coordinator is `group:topicId:partition`.

use std::sync::Arc;

use ottla_coordinator::ShareStateKey;
use ottla_env::Env;
use ottla_protocol::messages::find_coordinator_response::Coordinator;
use ottla_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::api::nodes::{self, NodeAddress};
use crate::node::Node;

/// First version whose requests can have many keys.
pub(in crate::api) const BATCHED_VERSION: i16 = 4;
pub(in crate::api) const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
pub(in crate::api) const SHARE: i8 = 2;
const SHARE_VERSION: i16 = 6;

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    if context.version >= BATCHED_VERSION {
        let keys = request.coordinator_keys;
        let found = find(node, context, request.key_type, &keys).await;
        let coordinators = keys.into_iter().zip(found);
        let coordinators = coordinators.map(|(key, found)| coordinator(key, found)).collect();
        return FindCoordinatorResponse { coordinators, ..Default::default() };
    }
    let keys = [request.key];
    let found = find(node, context, request.key_type, &keys).await.pop();
    let [key] = keys;
    let Coordinator { node_id, host, port, error_code, error_message, .. } =
        coordinator(key, found.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable)));
    FindCoordinatorResponse { error_code, error_message, node_id, host, port, ..Default::default() }
}

/// Finds the coordinator of each key.
async fn find<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    key_type: i8,
    keys: &[Str],
) -> Vec<Result<NodeAddress, ErrorCode>> {
    let own_id = node.identity.node_id;
    let is_valid = |key: &&Str| match key_type {
        GROUP => true,
        TRANSACTION => !key.is_empty(),
        SHARE => context.version >= SHARE_VERSION && ShareStateKey::parse(key).is_some(),
        _ => false,
    };
    let valid: Vec<Str> = keys.iter().filter(is_valid).cloned().collect();
    let leaders = match key_type {
        GROUP => node.coordinators.groups.locate(own_id, &valid).await,
        // Older releases cannot write the markers that end a transaction.
        TRANSACTION if !node.metadata.image().all_know("transaction.version") => {
            vec![Err(ErrorCode::CoordinatorNotAvailable); valid.len()]
        }
        TRANSACTION => node.coordinators.transactions.locate(own_id, &valid).await,
        SHARE if !valid.is_empty() => match node.coordinators.shares.prepare(own_id).await {
            Ok(()) => node.coordinators.shares.locate(own_id, &valid).await,
            Err(refusal) => vec![Err(refusal.code); valid.len()],
        },
        _ => Vec::new(),
    };
    let mut leaders = leaders.into_iter();
    let found = keys.iter().map(|key| {
        let leader = if is_valid(&key) { leaders.next() } else { None };
        address(node, context, leader.unwrap_or(Err(ErrorCode::InvalidRequest))?)
    });
    found.collect()
}

fn address<E: Env>(
    node: &Arc<Node<E>>,
    context: &RequestContext,
    leader: i32,
) -> Result<NodeAddress, ErrorCode> {
    let image = node.metadata.image();
    let broker = image.brokers.get(leader).filter(|broker| broker.is_active());
    let node = broker.and_then(|broker| nodes::address_of(node, context, broker));
    node.ok_or(ErrorCode::CoordinatorNotAvailable)
}

fn coordinator(key: Str, found: Result<NodeAddress, ErrorCode>) -> Coordinator {
    match found {
        Ok(node) => Coordinator {
            key,
            node_id: node.id,
            host: node.host,
            port: node.port,
            error_code: ErrorCode::None.code(),
            error_message: None,
            ..Default::default()
        },
        Err(error) => Coordinator {
            key,
            node_id: -1,
            host: Str::default(),
            port: -1,
            error_code: error.code(),
            error_message: Some(Str::from(message(error))),
            ..Default::default()
        },
    }
}

fn message(error: ErrorCode) -> &'static str {
    match error {
        ErrorCode::InvalidRequest => "There is no coordinator for this type and key.",
        _ => "The coordinator is not available.",
    }
}
