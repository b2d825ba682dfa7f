//! Addresses of nodes for clients. A client gets the address that the node advertises for the client's listener. If
//! this node advertises none, the client gets the address with which it reached the node. A client
//! on the host of a container reached it at `localhost`.

use ottla_config::Advertised;
use ottla_env::Env;
use ottla_metadata::image::{BrokerRegistration, MetadataImage};
use ottla_protocol::Str;

use super::context::RequestContext;
use crate::node::Node;

/// A node with the address that a client can use.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct NodeAddress {
    pub(crate) id: i32,
    pub(crate) host: Str,
    pub(crate) port: i32,
    pub(crate) rack: Option<Str>,
    pub(crate) is_fenced: bool,
}

/// All unfenced nodes in the order of their ids. A node that shuts down is included until it is fenced, because it
/// still leads partitions.
pub(crate) fn live_nodes<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    image: &MetadataImage,
) -> Vec<NodeAddress> {
    let serving = image.brokers.iter().filter(|broker| !broker.fenced);
    serving.filter_map(|broker| address_of(node, context, broker)).collect()
}

/// The node that clients treat as the controller. Every node forwards requests to the active controller, so this node is named: the
/// client can reach it. If this node is not in the response, its first node is named.
pub(crate) fn controller(own: i32, listed: impl Iterator<Item = i32> + Clone) -> i32 {
    let mut all = listed.clone();
    if all.any(|id| id == own) { own } else { listed.into_iter().next().unwrap_or(-1) }
}

/// The address of a node, if the node has the client's listener.
pub(crate) fn address_of<E: Env>(
    node: &Node<E>,
    context: &RequestContext,
    broker: &BrokerRegistration,
) -> Option<NodeAddress> {
    let (host, port) = if broker.id == node.identity.node_id {
        own_address(node, context)
    } else {
        let endpoint = broker.endpoint(&context.listener)?;
        (endpoint.host.clone(), endpoint.port)
    };
    Some(NodeAddress {
        id: broker.id,
        host,
        port: port.into(),
        rack: broker.rack.clone(),
        is_fenced: broker.fenced,
    })
}

fn own_address<E: Env>(node: &Node<E>, context: &RequestContext) -> (Str, u16) {
    let config = node.config.get();
    let listener = config.listeners.iter().find(|listener| listener.name == *context.listener);
    let gateways = &config.ottla.gateway_addresses;
    let is_from_host = gateways.contains(&context.peer.ip().to_canonical());
    let reached = || match is_from_host {
        true => Str::copy_from("localhost"),
        false => Str::from(context.local.ip().to_canonical().to_string()),
    };
    match listener.map(|listener| &listener.advertised) {
        Some(Advertised::At { host, port }) => {
            let host = if host.is_empty() { reached() } else { Str::copy_from(host) };
            // Port 0 stands for the port that was chosen when the listener was bound.
            (host, if *port == 0 { context.local.port() } else { *port })
        }
        Some(Advertised::Auto) if is_from_host => {
            (reached(), config.ottla.published_port(context.local.port()))
        }
        Some(Advertised::Auto) | None => (reached(), context.local.port()),
    }
}

#[cfg(test)]
mod tests {
    use super::controller;

    #[test]
    fn the_controller_is_one_of_the_listed_nodes() {
        assert_eq!(controller(2, [1, 2, 3].into_iter()), 2);
        assert_eq!(controller(2, [1, 3].into_iter()), 1, "node 2 shuts down");
        assert_eq!(controller(2, [].into_iter()), -1);
    }
}
