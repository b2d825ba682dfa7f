//! The addresses that this node registers for others. `localhost` or a wildcard would send other machines to
//! themselves, so they are registered only if all nodes run on one machine.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use ottla_config::{Advertised, BrokerConfig, HostPort, NodeListener, is_loopback};
use ottla_env::lookup::{self, AddressFallback};
use ottla_env::probe::machine_name;
use ottla_env::{Env, Stream as _};
use ottla_metadata::image::ListenerEndpoint;
use ottla_protocol::Str;

use super::{LifecycleDriver, quorum_watch};

/// Time limit to resolve another node's address and connect to it.
const CONNECT_MAX: Duration = Duration::from_secs(2);

impl<E: Env> LifecycleDriver<E> {
    /// The addresses of this node's client and broker listeners, or of its controller listeners.
    pub(super) async fn endpoints(&self, of_controller: bool) -> Vec<ListenerEndpoint> {
        let config = self.config.get();
        let mut machine_host = None;
        let mut endpoints = Vec::new();
        let listeners = config.listeners.iter();
        for listener in listeners.filter(|listener| listener.is_controller == of_controller) {
            let host = match config.host_for_peers(listener) {
                Some(host) => host.to_owned(),
                None => {
                    if machine_host.is_none() {
                        machine_host = Some(self.machine_host(&config).await);
                    }
                    let host = machine_host.clone().unwrap_or_default();
                    warn_if_closed(listener, &host);
                    host
                }
            };
            endpoints.push(ListenerEndpoint {
                name: Str::copy_from(&listener.name),
                host: Str::copy_from(&host),
                port: port(listener, &self.bound),
                security_protocol: listener.protocol.id(),
            });
        }
        endpoints
    }

    /// This machine's name, if it resolves to more than the loopback address. Otherwise the local address of a
    /// connection to another node.
    async fn machine_host(&self, config: &BrokerConfig) -> String {
        if let Some(name) = machine_name(&self.env).await {
            return name;
        }
        let leader = self.raft.watch().borrow().leader_address.clone();
        for address in quorum_watch::addresses(config).into_iter().chain(leader) {
            if let Some(ip) = self.local_address_towards(&address).await {
                return ip.to_string();
            }
        }
        if !config.has_only_local_peers() {
            tracing::warn!(
                "cannot find an address at which other nodes reach this machine, so this node \
                 registers localhost; set advertised.listeners"
            );
        }
        "localhost".to_owned()
    }

    /// The local address of a connection to `address`. `None` if that is on this machine.
    async fn local_address_towards(&self, address: &str) -> Option<IpAddr> {
        let HostPort { host, port } = HostPort::parse(address)?;
        let found = lookup::addresses(&self.env, &host, port, AddressFallback::WhileLateOrFailing);
        let found = found.await.ok()?;
        let stream = self.env.timeout(CONNECT_MAX, found.connect(&self.env)).await.ok()?.ok()?;
        let ip = stream.local_addr().ok()?.ip().to_canonical();
        (!ip.is_loopback()).then_some(ip)
    }
}

/// The advertised port, or the bound one.
fn port(listener: &NodeListener, bound: &[(String, SocketAddr)]) -> u16 {
    match listener.advertised {
        Advertised::At { port, .. } if port != 0 => port,
        _ => {
            let address = bound.iter().find(|(name, _)| *name == listener.name);
            address.map_or(listener.port, |(_, address)| address.port())
        }
    }
}

/// Warns if a listener accepts only local connections while this machine's real address is registered for it.
fn warn_if_closed(listener: &NodeListener, host: &str) {
    if is_loopback(&listener.host) && !is_loopback(host) {
        tracing::warn!(
            listener = listener.name,
            listens_on = listener.host,
            "other nodes cannot reach this listener: it accepts connections from this machine \
             only. In `listeners`, give it a host that they can reach, or none"
        );
    }
}
