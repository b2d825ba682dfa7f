//! Limits on the rate of new connections (KIP-612), and on failed logins.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;

use crate::node::Node;
use crate::security::quotas::Allowance;

/// Clients give a connection about ten seconds for its handshakes.
const LOGIN_DELAY_MAX: Duration = Duration::from_secs(5);
/// A refused connection is held for this long, so that its client does not come back at once.
const REFUSAL_DELAY: Duration = Duration::from_secs(1);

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

/// What the limits of an address demand for its new connection.
pub(super) enum AddressPace {
    Admit,
    Delay(Duration),
    /// The connection is held, and then closed. `limit` is the key of the setting.
    Close {
        limit: &'static str,
        held: Duration,
    },
}

/// Counts a connection of an address.
pub(super) fn of_address<E: Env>(node: &Node<E>, ip: IpAddr, is_secured: bool) -> AddressPace {
    let delay = if is_secured { login_delay(node, ip) } else { Some(Duration::ZERO) };
    let Some(delay) = delay else {
        return AddressPace::Close { limit: "ottla.login.failures.per.ip", held: REFUSAL_DELAY };
    };
    match beyond_creation_rate(node, ip) {
        Some(held) => AddressPace::Close { limit: "connection_creation_rate", held },
        None if delay.is_zero() => AddressPace::Admit,
        None => AddressPace::Delay(delay),
    }
}

fn beyond_creation_rate<E: Env>(node: &Node<E>, ip: IpAddr) -> Option<Duration> {
    let image = node.metadata.has_quotas().then(|| node.metadata.image())?;
    let allowance = node.security.quotas.of_address(&image.quotas, ip, node.env.now())?;
    pause(&allowance, allowance.try_spend(node.env.now(), 1.0).err()?)
}

/// The time for which a login waits until its address is within `ottla.login.failures.per.ip` again. `None` if that is too long.
///
/// Waiting limits guesses as well as a refusal would. But clients that retry an old password slow down, and one at the same address
/// with the right password still gets in.
pub(crate) fn login_delay<E: Env>(node: &Node<E>, ip: IpAddr) -> Option<Duration> {
    let delay = Duration::from_millis(failures(node, ip).wait_ms(node.env.now()));
    (delay <= LOGIN_DELAY_MAX).then_some(delay)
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
