//! Looks up the hosts that `max.connections.per.ip.overrides` gives by name.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_config::BrokerConfig;
use ottla_env::{Env, lookup};

use super::gate::GateLimits;

/// How long the node waits before it repeats a lookup that has failed.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(30);
/// A start waits so long for the name servers.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

/// The last addresses of each host. They stay in force while a lookup fails.
#[derive(Default)]
pub(crate) struct NamedLimits {
    addresses: BTreeMap<String, Vec<IpAddr>>,
    /// The hosts whose last lookup has failed.
    failed: Vec<String>,
}

impl NamedLimits {
    pub(crate) async fn look_up<E: Env>(&mut self, env: &E, config: &BrokerConfig) {
        let named = &config.listener.max_connections_per_ip_overrides.named_limits;
        self.addresses.retain(|host, _| named.contains_key(host));
        let lookups = named
            .keys()
            .map(async |host| (host, env.timeout(LOOKUP_MAX, lookup::current(env, host, 0)).await));
        let failed_before = std::mem::take(&mut self.failed);
        for (host, found) in join_all(lookups).await {
            if let Ok(Ok(sockets)) = found {
                let addresses = sockets.iter().map(|socket| socket.ip().to_canonical());
                self.addresses.insert(host.clone(), addresses.collect());
                continue;
            }
            if !failed_before.contains(host) {
                tracing::warn!(
                    "cannot look up {host} of max.connections.per.ip.overrides; the node tries again every {RETRY_PAUSE:?}"
                );
            }
            self.failed.push(host.clone());
        }
    }

    pub(crate) fn has_failed(&self) -> bool {
        !self.failed.is_empty()
    }

    /// An entry with an address wins over one with a name.
    pub(crate) fn added_to(&self, mut limits: GateLimits, config: &BrokerConfig) -> GateLimits {
        for (host, count) in &config.listener.max_connections_per_ip_overrides.named_limits {
            for address in self.addresses.get(host).into_iter().flatten() {
                limits.per_ip_overrides.entry(*address).or_insert(*count);
            }
        }
        limits
    }
}
