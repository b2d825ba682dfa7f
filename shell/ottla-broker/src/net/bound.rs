//! Binds the sockets of a listener. `localhost`, `0.0.0.0` and host names can stand for several addresses. The node
//! must listen on all of them, because clients choose any: Node.js prefers IPv6, librdkafka takes a random one.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use ottla_config::NodeListener;
use ottla_env::{Env, Listener as _};
use ottla_trees::IndirectSort;

/// Largest number of addresses for one host name.
const ADDRESSES_MAX: usize = 16;
/// Number of attempts to bind all addresses. With port 0, another port may be free on all of them. With a fixed port,
/// another process may be about to release it.
const TRIES: usize = 10;
/// Pause between attempts with a fixed port.
const PAUSE: Duration = Duration::from_millis(50);

/// A listener with its sockets, before it accepts connections.
pub(crate) struct BoundListener<E: Env> {
    pub(crate) name: String,
    /// The first of its addresses. Log lines and tests use it for all of them.
    pub(crate) address: SocketAddr,
    pub(crate) is_controller: bool,
    /// Clients have to log in.
    pub(crate) wants_login: bool,
    /// One socket for each address, all with the same port.
    pub(crate) sockets: Vec<E::Listener>,
}

/// Binds all addresses of a listener. `all` are the node's listeners: two may share a port if one of them has an IPv6
/// address. Then one gets only IPv4 addresses and the other only IPv6 addresses.
///
/// # Errors
/// If the host has no address, or if the first address cannot be bound.
pub(crate) async fn bind<E: Env>(
    env: &E,
    listener: &NodeListener,
    all: &[NodeListener],
) -> io::Result<BoundListener<E>> {
    let mut addresses = addresses(env, listener).await?;
    let shares = |other: &NodeListener| other.port == listener.port && other.name != listener.name;
    if listener.port != 0 && all.iter().any(shares) {
        let is_ipv6 = listener.host.contains(':');
        addresses.retain(|address| address.is_ipv6() == is_ipv6);
    }
    let mut tried = Sockets::<E>::bind(env, &addresses).await?;
    for _another in 1..TRIES {
        if tried.taken.is_empty() {
            break;
        }
        drop(tried);
        if listener.port != 0 {
            env.sleep(PAUSE).await;
        }
        tried = Sockets::bind(env, &addresses).await?;
    }
    for (address, error) in &tried.taken {
        tracing::warn!(
            listener = listener.name,
            %address,
            %error,
            "listener is not bound to one of its addresses: clients that use this address cannot connect"
        );
    }
    Ok(BoundListener {
        name: listener.name.clone(),
        address: tried.bound[0].local_addr()?,
        is_controller: listener.is_controller,
        wants_login: listener.protocol.has_login(),
        sockets: tried.bound,
    })
}

/// Result of one attempt.
struct Sockets<E: Env> {
    /// Never empty.
    bound: Vec<E::Listener>,
    /// Addresses that exist on this machine and could not be bound.
    taken: Vec<(SocketAddr, io::Error)>,
}

impl<E: Env> Sockets<E> {
    async fn bind(env: &E, addresses: &[SocketAddr]) -> io::Result<Self> {
        let mut sockets = Sockets { bound: Vec::new(), taken: Vec::new() };
        let mut absent = None;
        let mut port = None;
        for address in addresses {
            let address = SocketAddr::new(address.ip(), port.unwrap_or(address.port()));
            let socket = match address {
                SocketAddr::V6(_) if addresses.len() > 1 => env.listen_beside_ipv4(address).await,
                _ => env.listen(address).await,
            };
            match socket {
                Ok(socket) => {
                    port = Some(socket.local_addr()?.port());
                    sockets.bound.push(socket);
                }
                // The machine has no IPv6, or the address belongs to another machine.
                Err(error) if error.kind() == ErrorKind::AddrNotAvailable => absent = Some(error),
                Err(error) if sockets.bound.is_empty() => return Err(error),
                Err(error) => sockets.taken.push((address, error)),
            }
        }
        match absent {
            Some(error) if sockets.bound.is_empty() => Err(error),
            _ => Ok(sockets),
        }
    }
}

/// All addresses of a listener.
async fn addresses<E: Env>(env: &E, listener: &NodeListener) -> io::Result<Vec<SocketAddr>> {
    let at = |ips: &[IpAddr]| ips.iter().map(|ip| SocketAddr::new(*ip, listener.port)).collect();
    let every = [Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()];
    let host = listener.host.as_str();
    // Not resolved by name (RFC 6761): many hosts files have only 127.0.0.1 for it.
    if host.eq_ignore_ascii_case("localhost") {
        return Ok(at(&[Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]));
    }
    match host.parse::<IpAddr>() {
        _ if host.is_empty() => Ok(at(&every)),
        Ok(IpAddr::V4(ip)) if ip.is_unspecified() => Ok(at(&every)),
        Ok(IpAddr::V6(ip)) if ip.is_unspecified() => Ok(at(&[every[1], every[0]])),
        Ok(ip) => Ok(at(&[ip])),
        Err(_) => {
            let mut found = env.resolve(host, listener.port).await?;
            found.indirect_sort_by_key(|address| (address.is_ipv6(), *address));
            found.dedup();
            found.truncate(ADDRESSES_MAX);
            if found.is_empty() {
                return Err(io::Error::other("the host name has no address"));
            }
            Ok(found)
        }
    }
}

#[cfg(test)]
mod tests;
