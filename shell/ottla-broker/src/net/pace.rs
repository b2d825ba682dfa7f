//! Limits on the rate of new connections (KIP-612), and on failed logins.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;

use crate::node::Node;
use crate::security::quotas::Allowance;

/// Counts a new connection of a listener, and returns the pause before the next may be accepted. A protected listener, which only
/// other nodes use, has only its own limit.
pub(super) fn of_listener<E: Env>(
    node: &Node<E>,
    name: &Arc<str>,
    is_protected: bool,
) -> Option<Duration> {
    let config = node.config.get();
    let own = config.listener_limit(name, "max.connection.creation.rate");
    let of_node =
        if is_protected { None } else { Some(config.listener.max_connection_creation_rate) };
    let pauses = [(Some(name), own), (None, of_node)].into_iter().filter_map(|(name, limit)| {
        let limit = limit.filter(|limit| *limit < i32::MAX)?;
        let now = node.env.now();
        let allowance = node.security.quotas.of_listener(name.cloned(), limit, now);
        pause(&allowance, allowance.spend(now, 1.0))
    });
    pauses.max()
}

/// Counts a connection of an address. If that is beyond a limit, returns the limit's key and the time to hold the
/// connection before it is closed.
pub(super) fn of_address<E: Env>(
    node: &Node<E>,
    ip: IpAddr,
    is_secured: bool,
) -> Option<(&'static str, Duration)> {
    if is_secured {
        let failures = failures(node, ip);
        if let Some(held) = pause(&failures, failures.wait_ms(node.env.now())) {
            return Some(("ottla.login.failures.per.ip", held));
        }
    }
    let image = node.metadata.has_quotas().then(|| node.metadata.image())?;
    let allowance = node.security.quotas.of_address(&image.quotas, ip, node.env.now())?;
    let held = pause(&allowance, allowance.try_spend(node.env.now(), 1.0).err()?)?;
    Some(("connection_creation_rate", held))
}

/// Whether an address is beyond `ottla.login.failures.per.ip`.
pub(crate) fn has_failed_too_often<E: Env>(node: &Node<E>, ip: IpAddr) -> bool {
    failures(node, ip).wait_ms(node.env.now()) > 0
}

pub(super) fn count_failed_login<E: Env>(node: &Node<E>, ip: IpAddr) {
    failures(node, ip).spend(node.env.now(), 1.0);
}

fn failures<E: Env>(node: &Node<E>, ip: IpAddr) -> Allowance {
    node.security.quotas.of_failures(
        ip,
        node.config.get().ottla.login_failures_per_ip,
        node.env.now(),
    )
}

fn pause(allowance: &Allowance, wait_ms: u64) -> Option<Duration> {
    (wait_ms > 0).then(|| Duration::from_millis(wait_ms.min(allowance.window.sample_ms)))
}
