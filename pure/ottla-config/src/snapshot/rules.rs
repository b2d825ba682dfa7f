//! Rules that involve several keys.

mod authorizer;
mod quorum;

use super::{BrokerConfig, ConfigError};
use crate::secured::PeerListener;

/// Largest number of data directories.
const DIRECTORIES_MAX: usize = 64;

/// The supported SASL mechanisms.
const MECHANISMS: [&str; 5] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI"];

/// Two keys with their values. The first value must not be greater than the second.
type OrderedKeys = ((&'static str, i64), (&'static str, i64));

impl BrokerConfig {
    /// All violations of the rules.
    pub(super) fn rules(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        self.ordered_limits(&mut errors);
        self.names_and_directories(&mut errors);
        self.authorizer_rules(&mut errors);
        self.quorum_rules(&mut errors);
        self.supported_security(&mut errors);
        self.inter_broker(&mut errors);
        errors
    }

    /// Adds an error, with the source of the key's setting.
    fn reject(&self, key: &str, message: impl Into<String>, errors: &mut Vec<ConfigError>) {
        let origin = self.layers.fixed(key).map(|setting| setting.origin.clone());
        let message = format!("{key}: {}", message.into());
        errors.push(ConfigError { key: key.to_owned(), origin, message, expected: None });
    }

    /// Checks pairs of keys whose first value must not be above the second.
    fn ordered_limits(&self, errors: &mut Vec<ConfigError>) {
        for ((low_key, low), (high_key, high)) in
            self.group_limits().into_iter().chain(self.node_limits())
        {
            if low > high {
                self.reject(
                    low_key,
                    format!("{low} must not be above {high_key}, which is {high}"),
                    errors,
                );
            }
        }
    }

    fn group_limits(&self) -> [OrderedKeys; 6] {
        let group = &self.group;
        let session =
            ("group.consumer.session.timeout.ms", group.consumer_session_timeout_ms.into());
        let heartbeat =
            ("group.consumer.heartbeat.interval.ms", group.consumer_heartbeat_interval_ms.into());
        [
            (
                ("group.min.session.timeout.ms", group.min_session_timeout_ms.into()),
                ("group.max.session.timeout.ms", group.max_session_timeout_ms.into()),
            ),
            (
                (
                    "group.consumer.min.session.timeout.ms",
                    group.consumer_min_session_timeout_ms.into(),
                ),
                session,
            ),
            (
                session,
                (
                    "group.consumer.max.session.timeout.ms",
                    group.consumer_max_session_timeout_ms.into(),
                ),
            ),
            (
                (
                    "group.consumer.min.heartbeat.interval.ms",
                    group.consumer_min_heartbeat_interval_ms.into(),
                ),
                heartbeat,
            ),
            (
                heartbeat,
                (
                    "group.consumer.max.heartbeat.interval.ms",
                    group.consumer_max_heartbeat_interval_ms.into(),
                ),
            ),
            (heartbeat, session),
        ]
    }

    fn node_limits(&self) -> [OrderedKeys; 3] {
        let node = &self.node;
        let replication = &self.replication;
        // A follower whose fetch may wait longer than the allowed lag would always fall out of the ISR.
        let wait = ("replica.fetch.wait.max.ms", replication.replica_fetch_wait_max_ms.into());
        [
            (
                ("broker.heartbeat.interval.ms", node.broker_heartbeat_interval_ms.into()),
                ("broker.session.timeout.ms", node.broker_session_timeout_ms.into()),
            ),
            (wait, ("replica.lag.time.max.ms", replication.replica_lag_time_max_ms)),
            (wait, ("replica.socket.timeout.ms", replication.replica_socket_timeout_ms.into())),
        ]
    }

    fn names_and_directories(&self, errors: &mut Vec<ConfigError>) {
        if self.layers.is_set("node.id")
            && self.node.broker_id >= 0
            && self.node.broker_id != self.node.node_id
        {
            let message = format!(
                "{} must be the same as node.id, {}",
                self.node.broker_id, self.node.node_id
            );
            self.reject("broker.id", message, errors);
        }
        let all = || std::iter::once(&self.data_dir).chain(&self.more_data_dirs);
        let mut seen = std::collections::BTreeSet::new();
        if let Some(twice) = all().find(|dir| !seen.insert(Vec::from_iter(super::parts(dir)))) {
            let message = format!("{twice} is listed twice; each data directory must be different");
            self.reject("log.dirs", message, errors);
        }
        if all().count() > DIRECTORIES_MAX {
            let message = format!(
                "{} directories are listed, but the limit is {DIRECTORIES_MAX}",
                all().count()
            );
            self.reject("log.dirs", message, errors);
        }
        if self.data_dir.is_empty() || self.is_data_dir_apart && self.more_data_dirs.is_empty() {
            self.reject("log.dirs", "at least one data directory is needed", errors);
        }
    }

    /// Unsupported security settings must prevent the start. They must never be ignored.
    fn supported_security(&self, errors: &mut Vec<ConfigError>) {
        let peers =
            [PeerListener::of_brokers(&self.layers), PeerListener::of_controllers(&self.layers)];
        for listener in self.listeners.iter().filter(|listener| listener.protocol.has_login()) {
            let name = &listener.name;
            self.supported_mechanisms(name, errors);
            let Some(peer) = peers.iter().find(|peer| peer.name == *name) else { continue };
            let offered = self.sasl_mechanisms(name);
            let own =
                crate::resolve::broker_text(&self.layers, peer.mechanism_key).unwrap_or_default();
            if self.has_peers() && !offered.contains(&own.trim().to_ascii_uppercase()) {
                let message = format!(
                    "nodes log in to each other on listener {name}; name one of its mechanisms: {}",
                    offered.join(", ")
                );
                self.reject(peer.mechanism_key, message, errors);
            }
        }
    }

    fn supported_mechanisms(&self, listener: &str, errors: &mut Vec<ConfigError>) {
        let mechanisms = self.sasl_mechanisms(listener);
        let foreign = mechanisms.iter().find(|name| !MECHANISMS.contains(&name.as_str()));
        let fault = match foreign {
            Some(name) => {
                format!("listener {listener} offers {name}, which this version does not support")
            }
            None if mechanisms.is_empty() => format!("listener {listener} offers no mechanism"),
            None => return,
        };
        let message = format!("{fault}; use {}", MECHANISMS.join(", "));
        self.reject("sasl.enabled.mechanisms", message, errors);
    }

    fn inter_broker(&self, errors: &mut Vec<ConfigError>) {
        let named = self.listener.inter_broker_listener_name.is_some();
        if named && self.layers.is_set("security.inter.broker.protocol") {
            let message = "Only one of inter.broker.listener.name and \
                           security.inter.broker.protocol should be set.";
            self.reject("inter.broker.listener.name", message, errors);
        }
        let is_reachable = self.inter_broker_listener().is_some();
        if errors.is_empty() && !named && self.is_broker() && !is_reachable {
            let message = format!(
                "no listener uses {}, by which brokers reach each other; add one, or name one in \
                 inter.broker.listener.name",
                self.listener.security_inter_broker_protocol
            );
            self.reject("listeners", message, errors);
        }
        // A node that is only a controller may name the brokers' listener without having it.
        let named = self.listener.inter_broker_listener_name.as_deref();
        if let Some(name) = named
            && self.is_broker()
        {
            let why = match self.inter_broker_listener() {
                Some(listener) if listener.is_controller => "belongs to the controller",
                Some(_) => return,
                None => "is not one of the listeners",
            };
            self.reject("inter.broker.listener.name", format!("{name} {why}"), errors);
        }
    }
}
