//! Warns about listeners that accept more clients than their operator may expect.

use std::net::SocketAddr;

use ottla_config::secured::{listener_prefix, tls_text};
use ottla_config::{BrokerConfig, SecurityProtocol};

const CLIENT_AUTH: &str = "ssl.client.auth";

/// The lines for the log. `bound` has the name and the address of each listener.
pub(crate) fn warnings(config: &BrokerConfig, bound: &[(String, SocketAddr)]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut open = Vec::new();
    let is_asked = config.layers.set_value(CLIENT_AUTH).is_some_and(|value| value.trim() != "none");
    for (name, address) in bound {
        let Some(listener) = config.listeners.iter().find(|one| one.name == *name) else {
            continue;
        };
        let client_auth = tls_text(&config.layers, name, listener.protocol, CLIENT_AUTH);
        match (listener.protocol, client_auth.as_deref().map(str::trim)) {
            (SecurityProtocol::SaslSsl, None) if is_asked => lines.push(format!(
                "{CLIENT_AUTH} has no effect on listener {name}, which uses SASL_SSL; set {}{CLIENT_AUTH}",
                listener_prefix(name)
            )),
            (SecurityProtocol::SaslSsl | SecurityProtocol::SaslPlaintext, _) | (SecurityProtocol::Ssl, Some("required")) => {}
            _ if address.ip().to_canonical().is_loopback() => {}
            _ => open.push(format!("{name}://{address}")),
        }
    }
    if !open.is_empty() {
        lines.push(format!(
            "other machines can connect to {} without authentication; unless you trust the network, use SASL_SSL, or \
             SSL with {CLIENT_AUTH}=required",
            open.join(", ")
        ));
    }
    lines
}

#[cfg(test)]
mod tests {
    use ottla_config::{Layers, Setting};

    use super::*;

    #[test]
    fn only_surprising_listeners_are_named() {
        for (protocol, address, client_auth, expected) in [
            ("PLAINTEXT", "127.0.0.1:1", "none", None),
            (
                "PLAINTEXT",
                "0.0.0.0:1",
                "required",
                Some("PLAINTEXT://0.0.0.0:1 without authentication"),
            ),
            ("SSL", "0.0.0.0:1", "requested", Some("without authentication")),
            ("SSL", "0.0.0.0:1", "required", None),
            ("SASL_SSL", "0.0.0.0:1", "none", None),
            (
                "SASL_SSL",
                "0.0.0.0:1",
                "required",
                Some("set listener.name.sasl_ssl.ssl.client.auth"),
            ),
        ] {
            let layers = Layers::new([
                Setting::flag("listeners", format!("{protocol}://{address}")),
                Setting::flag("inter.broker.listener.name", protocol),
                Setting::flag("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
                Setting::flag(CLIENT_AUTH, client_auth),
            ]);
            let bound = [(protocol.to_owned(), address.parse().unwrap())];
            let lines = warnings(&BrokerConfig::build(layers).unwrap(), &bound);
            assert_eq!(lines.len(), usize::from(expected.is_some()), "{protocol}: {lines:?}");
            assert!(lines.concat().contains(expected.unwrap_or_default()), "{lines:?}");
        }
    }
}
