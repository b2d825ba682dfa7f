//! Limits the number of connections, in total, per listener and per address. Another limit comes from the file descriptors of the
//! process: without it, connections could use up those that the logs need.
//!
//! The gate never closes open connections. It rejects new ones, or lets the listener wait.
//!
//! A *place* is one file descriptor that a connection may use. The gate can *lend* places to other sockets, such as those of the
//! HTTP server.

use std::net::IpAddr;
use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_trees::CollectTree;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::Notify;

/// Limits from the configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct GateLimits {
    /// `max.connections`
    pub(crate) total: usize,
    /// `max.connections.per.ip`
    pub(crate) per_ip: usize,
    /// `max.connections.per.ip.overrides`
    pub(crate) per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// `listener.name.NAME.max.connections`
    pub(crate) per_listener: BTreeMap<String, usize>,
    /// A connection beyond the limit of its address may show that it comes from a node.
    pub(crate) exempts_nodes: bool,
}

impl GateLimits {
    pub(crate) fn of(config: &BrokerConfig) -> GateLimits {
        let at_least_0 = |limit: i32| usize::try_from(limit).unwrap_or(0);
        let per_listener = config.listeners.iter().filter_map(|listener| {
            let limit = config.listener_limit(&listener.name, "max.connections")?;
            Some((listener.name.clone(), at_least_0(limit)))
        });
        GateLimits {
            total: at_least_0(config.listener.max_connections),
            per_ip: at_least_0(config.listener.max_connections_per_ip),
            per_ip_overrides: config.listener.max_connections_per_ip_overrides.limits.clone(),
            per_listener: per_listener.collect_map(),
            exempts_nodes: false,
        }
    }
}

/// The reason for closing a new connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionRefusal {
    /// Its address has reached its limit.
    Address,
    /// The process has no free file descriptors for connections. `is_first` is true for the first such connection since
    /// half of them were free.
    Process { is_first: bool },
}

/// The count of open connections.
pub(crate) struct Gate {
    /// Number of connections for which the process has file descriptors.
    places: usize,
    state: Mutex<ConnectionCounts>,
    left: Notify,
}

struct ConnectionCounts {
    limits: GateLimits,
    total: usize,
    /// The file descriptors in use by other sockets, such as those of the HTTP server.
    lent: usize,
    per_ip: BTreeMap<IpAddr, usize>,
    per_listener: BTreeMap<Arc<str>, usize>,
    /// A connection was rejected for lack of file descriptors, and at least half of them are still in use.
    was_full: bool,
}

impl Gate {
    pub(crate) fn new(limits: GateLimits, places: usize) -> Arc<Gate> {
        let counts = ConnectionCounts {
            limits,
            total: 0,
            lent: 0,
            per_ip: BTreeMap::new(),
            per_listener: BTreeMap::new(),
            was_full: false,
        };
        Arc::new(Gate { places, state: Mutex::new(counts), left: Notify::new() })
    }

    /// Changes the limits. Open connections stay open.
    pub(crate) fn set_limits(&self, limits: GateLimits) {
        self.state.lock().limits = limits;
        self.left.notify_waiters();
    }

    /// Waits until there are fewer than `max.connections`, like Kafka's acceptor. A protected listener, which only other nodes use,
    /// has only its own limit.
    pub(crate) async fn has_room(&self, listener: &str, is_protected: bool) {
        loop {
            let mut left = std::pin::pin!(self.left.notified());
            left.as_mut().enable();
            {
                let state = self.state.lock();
                let own = state.per_listener.get(listener).unwrap_or(&0);
                let own_limit = state.limits.per_listener.get(listener).unwrap_or(&usize::MAX);
                if own < own_limit && (is_protected || state.total < state.limits.total) {
                    return;
                }
            }
            left.await;
        }
    }

    /// Counts a new connection, or rejects it.
    pub(crate) fn enter(
        self: &Arc<Self>,
        listener: &Arc<str>,
        ip: IpAddr,
    ) -> Result<ConnectionPermit, ConnectionRefusal> {
        let ip = ip.to_canonical();
        let mut state = self.state.lock();
        if state.total + state.lent >= self.places {
            let is_first = !std::mem::replace(&mut state.was_full, true);
            return Err(ConnectionRefusal::Process { is_first });
        }
        let limit = state.limits.per_ip_overrides.get(&ip).copied();
        let limit = limit.unwrap_or(state.limits.per_ip);
        let count = state.per_ip.get(&ip).copied().unwrap_or(0);
        let is_only_for_node = count >= limit;
        if is_only_for_node && !state.limits.exempts_nodes {
            return Err(ConnectionRefusal::Address);
        }
        state.per_ip.insert(ip, count + 1);
        state.total += 1;
        *state.per_listener.entry(Arc::clone(listener)).or_default() += 1;
        Ok(ConnectionPermit {
            gate: Arc::clone(self),
            listener: Arc::clone(listener),
            ip,
            is_only_for_node,
        })
    }

    /// The maximum number of file descriptors that [`Gate::lend`] gives out. It is half of all, so that Kafka's clients keep the
    /// other half.
    pub(crate) fn lent_max(&self) -> usize {
        self.places / 2
    }

    /// Counts the file descriptor of another socket, if one is free.
    pub(crate) fn lend(self: &Arc<Self>) -> Option<LentPlace> {
        let mut state = self.state.lock();
        (state.lent < self.lent_max() && state.total + state.lent < self.places).then(|| {
            state.lent += 1;
            LentPlace(Arc::clone(self))
        })
    }

    /// Waits until all connections have ended.
    pub(crate) async fn empty(&self) {
        loop {
            let mut left = std::pin::pin!(self.left.notified());
            left.as_mut().enable();
            if self.count() == 0 {
                return;
            }
            left.await;
        }
    }

    /// The maximum number of connections of a listener.
    pub(crate) fn capacity(&self, listener: &str) -> usize {
        let limits = &self.state.lock().limits;
        let own = limits.per_listener.get(listener).copied().unwrap_or(usize::MAX);
        self.places.min(limits.total).min(own)
    }

    /// Number of open connections.
    pub(crate) fn count(&self) -> usize {
        self.state.lock().total
    }
}

/// Counts one file descriptor against the node's limit until it is dropped.
pub struct LentPlace(Arc<Gate>);

impl Drop for LentPlace {
    fn drop(&mut self) {
        self.0.state.lock().lent -= 1;
    }
}

/// Counts an open connection until it is dropped.
pub(crate) struct ConnectionPermit {
    gate: Arc<Gate>,
    listener: Arc<str>,
    ip: IpAddr,
    /// The connection exceeds the limit of its address.
    pub(crate) is_only_for_node: bool,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut state = self.gate.state.lock();
        state.total -= 1;
        if let Some(count) = state.per_listener.get_mut(&self.listener) {
            *count -= 1;
        }
        state.was_full &= state.total > self.gate.places / 2;
        if let Some(count) = state.per_ip.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                state.per_ip.remove(&self.ip);
            }
        }
        drop(state);
        self.gate.left.notify_waiters();
    }
}

#[cfg(test)]
mod tests;
