//! Where a broker key has its effect: on which nodes, with which prefixes, and whether a stored value counts.

/// The places in which a key works. Each group of keys names its usual one, and a key may name another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyUsage {
    /// On every node, without a prefix.
    AllNodes,
    /// On every node, but only from the node's own settings. Kafka also takes a value that the cluster stores.
    Startup,
    /// On nodes with the role `broker`.
    Brokers,
    /// On nodes with the role `controller`.
    Controllers,
    /// On every node, also after `listener.name.NAME.`.
    Listeners,
    /// Like [`KeyUsage::Listeners`], and also after `listener.name.NAME.MECHANISM.`.
    Mechanisms,
    /// Like [`KeyUsage::Listeners`], and also after `listener.name.NAME.oauthbearer.`.
    Oauth,
}

impl KeyUsage {
    /// The role that a node needs for the key.
    pub fn role(self) -> Option<&'static str> {
        match self {
            KeyUsage::Brokers => Some("broker"),
            KeyUsage::Controllers => Some("controller"),
            _ => None,
        }
    }

    /// The reason why the key `name` has no effect as `written`, which may have a prefix.
    pub(crate) fn fault_of_prefix(self, name: &str, written: &str) -> Option<String> {
        let prefix = written.strip_suffix(name)?.strip_prefix("listener.name.")?;
        let (listener, mechanism) = prefix.split_once('.')?;
        let mechanism = mechanism.trim_end_matches('.');
        let own = format!("listener.name.{listener}.");
        match self {
            KeyUsage::AllNodes | KeyUsage::Startup | KeyUsage::Brokers | KeyUsage::Controllers => {
                Some(format!("this key cannot be set for one listener; set {name} for the node"))
            }
            _ if mechanism.is_empty() => None,
            KeyUsage::Mechanisms if MECHANISMS.contains(&mechanism) => None,
            KeyUsage::Mechanisms => {
                Some(format!("the mechanism in the key must be one of {}", MECHANISMS.join(", ")))
            }
            KeyUsage::Oauth if mechanism == "oauthbearer" => None,
            KeyUsage::Oauth => Some(format!("set {own}oauthbearer.{name}")),
            KeyUsage::Listeners => {
                Some(format!("this key cannot be set for one mechanism; set {own}{name}"))
            }
        }
    }

    /// A few words for the reference. Empty for the usual case.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            KeyUsage::AllNodes | KeyUsage::Startup => "",
            KeyUsage::Brokers => "brokers",
            KeyUsage::Controllers => "controllers",
            KeyUsage::Listeners => "node or listener",
            KeyUsage::Mechanisms | KeyUsage::Oauth => "node, listener or mechanism",
        }
    }
}

/// The SASL mechanisms as a prefix spells them.
const MECHANISMS: [&str; 5] = ["plain", "scram-sha-256", "scram-sha-512", "oauthbearer", "gssapi"];
