//! Security settings of one listener, and the listeners of other nodes that this node connects to. They are read directly from the
//! raw settings (`Layers`), because a joining node connects before it has a complete configuration.

use std::collections::{BTreeMap, BTreeSet};

use ottla_trees::CollectTree;

use crate::layers::Layers;
use crate::listener::SecurityProtocol;
use crate::value::Password;
use crate::{list, resolve};

/// A listener of other nodes. This node need not have it: a broker has no controller listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerListener {
    /// In upper case.
    pub name: String,
    pub protocol: SecurityProtocol,
    /// The key that names the mechanism of this node's login.
    pub mechanism_key: &'static str,
}

impl PeerListener {
    /// The listener by which brokers reach each other.
    pub fn of_brokers(layers: &Layers) -> PeerListener {
        let mechanism_key = "sasl.mechanism.inter.broker.protocol";
        if let Some(name) = words(layers, "inter.broker.listener.name").pop() {
            return PeerListener { protocol: protocol_of(layers, &name), name, mechanism_key };
        }
        let protocol = words(layers, "security.inter.broker.protocol").pop();
        let protocol = protocol
            .and_then(|word| SecurityProtocol::parse(&word))
            .unwrap_or(SecurityProtocol::Plaintext);
        let listeners = words(layers, "listeners");
        let controllers = words(layers, "controller.listener.names");
        let mut names =
            listeners.iter().filter_map(|entry| Some(entry.split_once("://")?.0.to_owned()));
        let name =
            names.find(|name| protocol_of(layers, name) == protocol && !controllers.contains(name));
        PeerListener {
            name: name.unwrap_or_else(|| protocol.name().to_owned()),
            protocol,
            mechanism_key,
        }
    }

    /// The listener by which all nodes reach the controllers.
    pub fn of_controllers(layers: &Layers) -> PeerListener {
        let first = words(layers, "controller.listener.names").into_iter().next();
        let name = first.unwrap_or_else(|| "CONTROLLER".to_owned());
        let mechanism_key = "sasl.mechanism.controller.protocol";
        PeerListener { protocol: protocol_of(layers, &name), name, mechanism_key }
    }
}

/// The value of an `ssl.*` key for a listener: its own, or else the node's. As in Kafka, a listener with SASL takes
/// `ssl.client.auth` only with its prefix (KIP-684).
pub fn tls_text(
    layers: &Layers,
    listener: &str,
    protocol: SecurityProtocol,
    key: &str,
) -> Option<String> {
    let own = format!("{}{key}", listener_prefix(listener));
    if key == "ssl.client.auth" && protocol.has_login() {
        return layers.set_value(&own).map(str::to_owned);
    }
    resolve::broker_text(layers, &own)
}

/// Java's login configuration for a mechanism of a listener. The most specific key wins.
pub fn sasl_login(layers: &Layers, listener: &str, mechanism: &str) -> Option<Password> {
    sasl_text(layers, listener, mechanism, "sasl.jaas.config").map(Password::new)
}

/// The value of a key for a mechanism of a listener: the mechanism's own, or the listener's, or the node's.
pub fn sasl_text(layers: &Layers, listener: &str, mechanism: &str, key: &str) -> Option<String> {
    let own = layers.set_value(&mechanism_key(listener, mechanism, key)).map(str::to_owned);
    own.or_else(|| resolve::broker_text(layers, &format!("{}{key}", listener_prefix(listener))))
}

/// The claim from which a listener takes the groups of a token's user.
pub fn groups_claim(layers: &Layers, listener: &str) -> Option<String> {
    let text = sasl_text(layers, listener, "OAUTHBEARER", "ottla.oauthbearer.groups.claim.name")?;
    Some(text.trim().to_owned()).filter(|name| !name.is_empty())
}

/// Whether the users of any listener can have groups.
pub fn has_groups(layers: &Layers) -> bool {
    protocols(layers).keys().any(|listener| groups_claim(layers, listener).is_some())
}

/// The name of a key for one mechanism of one listener.
pub fn mechanism_key(listener: &str, mechanism: &str, key: &str) -> String {
    format!("{}{}.{key}", listener_prefix(listener), mechanism.to_ascii_lowercase())
}

/// The value of `sasl.enabled.mechanisms` for a listener, in upper case.
pub fn enabled_mechanisms(layers: &Layers, listener: &str) -> Vec<String> {
    words(layers, &format!("{}sasl.enabled.mechanisms", listener_prefix(listener)))
}

/// The mechanisms that a listener offers, and the one by which this node logs in there. In upper case.
pub fn mechanisms(layers: &Layers, listener: &str) -> BTreeSet<String> {
    let offered = enabled_mechanisms(layers, listener);
    let peers = [PeerListener::of_brokers(layers), PeerListener::of_controllers(layers)];
    let own =
        peers.iter().filter(|peer| peer.name == listener && layers.is_set(peer.mechanism_key));
    own.flat_map(|peer| words(layers, peer.mechanism_key)).chain(offered).collect_set()
}

/// The protocols of all listeners that this node serves or connects to.
pub fn protocols(layers: &Layers) -> BTreeMap<String, SecurityProtocol> {
    let entries = [words(layers, "listeners"), words(layers, "advertised.listeners")].concat();
    let names = entries.iter().filter_map(|entry| Some(entry.split_once("://")?.0));
    let peers = [PeerListener::of_brokers(layers), PeerListener::of_controllers(layers)];
    let own = names.map(|name| (name.to_owned(), protocol_of(layers, name)));
    own.chain(peers.map(|peer| (peer.name, peer.protocol))).collect_map()
}

/// Whether the start script of a container image turns this variable into SASL users, keystores or truststores.
pub(crate) fn is_image_variable(variable: &str, value: &str) -> bool {
    let Some(name) = variable.strip_prefix("KAFKA_") else { return false };
    match name.rsplit_once('_') {
        Some(
            ("SSL_KEYSTORE" | "SSL_TRUSTSTORE", "FILENAME" | "CREDENTIALS")
            | ("SSL_KEY", "CREDENTIALS")
            | ("CLIENT", "USERS" | "PASSWORDS")
            | ("INTER_BROKER" | "CONTROLLER", "USER" | "PASSWORD")
            | ("CERTIFICATE", "PASSWORD")
            | ("TLS", "TYPE")
            | ("TLS_TRUSTSTORE", "FILE"),
        ) => true,
        Some(_) => name.starts_with("TLS_") && name.ends_with("_CLIENT_AUTH"),
        None => name == "OPTS" && value.contains("java.security.auth.login.config"),
    }
}

/// Prefix of the keys for one listener.
pub fn listener_prefix(listener: &str) -> String {
    format!("listener.name.{}.", listener.to_ascii_lowercase())
}

fn protocol_of(layers: &Layers, listener: &str) -> SecurityProtocol {
    let map = words(layers, "listener.security.protocol.map");
    let entry = map
        .iter()
        .filter_map(|entry| entry.split_once(':'))
        .rfind(|(name, _)| name.trim() == listener);
    let protocol = entry.map_or(listener, |(_, protocol)| protocol.trim());
    SecurityProtocol::parse(protocol).unwrap_or(SecurityProtocol::Plaintext)
}

/// The elements of a key's list, in upper case.
fn words(layers: &Layers, key: &str) -> Vec<String> {
    let text = resolve::broker_text(layers, key).unwrap_or_default();
    list::elements(&text).into_iter().map(str::to_ascii_uppercase).collect()
}
