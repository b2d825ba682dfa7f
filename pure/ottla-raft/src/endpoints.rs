//! Addresses of the quorum's replicas: this node's own controller listeners, and those in the configuration.

use std::net::SocketAddr;

use ottla_config::{Advertised, BrokerConfig, HostPort, NodeListener, is_wildcard};
use ottla_trees::CollectTree;

use crate::replica::{Endpoint, Endpoints};

/// host:port, with an IPv6 address in brackets.
pub fn host_and_port(endpoint: &Endpoint) -> String {
    let Endpoint { host, port } = endpoint.clone();
    HostPort { host, port }.to_string()
}

/// This node's controller listeners by name. An address in `controller.quorum.voters` takes precedence.
pub fn own(config: &BrokerConfig, bound: &[(String, SocketAddr)]) -> Endpoints {
    let named = config.quorum.voters.iter().find(|voter| voter.id == config.node_id);
    let controllers = config.listeners.iter().filter(|listener| listener.is_controller);
    let mut own: Endpoints = controllers
        .filter_map(|listener| {
            let (_, address) = bound.iter().find(|(name, _)| *name == listener.name)?;
            Some((listener.name.clone(), advertised(listener, address.port())))
        })
        .collect_map();
    if let (Some(named), Some(first)) = (named, own.get_mut(&listener_name(config))) {
        *first = Endpoint { host: named.host.clone(), port: named.port };
    }
    own
}

/// The controller listeners that bind all interfaces and have no configured host. They should advertise this machine's host name,
/// because with `localhost` other nodes would connect to themselves.
pub fn nameless(config: &BrokerConfig) -> Vec<&str> {
    let is_nameless = |listener: &&NodeListener| {
        config.host_for_peers(listener).is_none() && is_wildcard(&listener.host)
    };
    config
        .controller_listeners()
        .filter(is_nameless)
        .map(|listener| listener.name.as_str())
        .collect()
}

/// The listener that replicas connect to.
pub fn listener_name(config: &BrokerConfig) -> String {
    let names = &config.listener.controller_listener_names;
    names.first().cloned().unwrap_or_else(|| "CONTROLLER".to_owned())
}

/// Whether other machines can connect to this node's controller listener. They cannot if it has a wildcard address and no
/// advertised host.
pub(crate) fn is_reachable(config: &BrokerConfig) -> bool {
    let name = listener_name(config);
    let listener = config.listeners.iter().find(|listener| listener.name == name);
    listener.is_some_and(|listener| {
        let has_host =
            |advertised_host: &Advertised| matches!(advertised_host, Advertised::At { host, .. } if !host.is_empty());
        !is_wildcard(&listener.host) || has_host(&listener.advertised)
    })
}

fn advertised(listener: &NodeListener, bound_port: u16) -> Endpoint {
    let (advertised_host, port) = match &listener.advertised {
        Advertised::At { host, port } => (host.as_str(), *port),
        Advertised::Auto => ("", 0),
    };
    let host = match advertised_host {
        "" if is_wildcard(&listener.host) => "localhost",
        "" => &listener.host,
        advertised_host => advertised_host,
    };
    Endpoint { host: host.to_owned(), port: if port == 0 { bound_port } else { port } }
}

#[cfg(test)]
pub(crate) mod tests;
