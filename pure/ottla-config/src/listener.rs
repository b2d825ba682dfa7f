//! Listeners: the addresses that a node binds and those that it advertises, and Kafka's rules for both.

use std::collections::BTreeMap;
use std::fmt;

use crate::address::is_wildcard;

/// Security of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecurityProtocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl SecurityProtocol {
    pub fn parse(word: &str) -> Option<Self> {
        match word.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => Some(SecurityProtocol::Plaintext),
            "SSL" => Some(SecurityProtocol::Ssl),
            "SASL_PLAINTEXT" => Some(SecurityProtocol::SaslPlaintext),
            "SASL_SSL" => Some(SecurityProtocol::SaslSsl),
            _ => None,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            SecurityProtocol::Plaintext => "PLAINTEXT",
            SecurityProtocol::Ssl => "SSL",
            SecurityProtocol::SaslPlaintext => "SASL_PLAINTEXT",
            SecurityProtocol::SaslSsl => "SASL_SSL",
        }
    }

    /// Whether connections are encrypted.
    pub fn has_tls(self) -> bool {
        matches!(self, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
    }

    /// Whether clients log in by SASL.
    pub fn has_login(self) -> bool {
        matches!(self, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl)
    }

    /// Number in the registrations of brokers and controllers.
    pub fn id(self) -> i16 {
        self as i16
    }
}

/// Address that clients of a listener should connect to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Advertised {
    /// The address that the client used to reach this node.
    Auto,
    At {
        /// The advertised host. It is empty if only the port is set, as when another port is forwarded to this node. Clients then
        /// keep the host that they used.
        host: String,
        port: u16,
    },
}

/// One listener of this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeListener {
    pub name: String,
    /// Empty for all interfaces. An IPv6 address has no brackets.
    pub host: String,
    /// 0 means any free port.
    pub port: u16,
    pub protocol: SecurityProtocol,
    pub advertised: Advertised,
    /// Listed in controller.listener.names. Clients never see this listener.
    pub is_controller: bool,
}

/// Texts of the settings that define the listeners.
pub(crate) struct ListenerTexts<'a> {
    pub(crate) listeners: &'a [String],
    /// The entries of `advertised.listeners`. `None` if each client is told the address through which it has connected.
    pub(crate) advertised: Option<&'a [String]>,
    pub(crate) protocol_map: &'a [String],
    /// Whether `listener.security.protocol.map` is set. If not, controller listeners use PLAINTEXT.
    pub(crate) protocol_map_set: bool,
    pub(crate) controller_names: &'a [String],
}

/// A key, and the error in its value.
pub(crate) type KeyFault = (&'static str, String);

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const MAP: &str = "listener.security.protocol.map";

/// All listeners, or all errors in their settings.
pub(crate) fn listeners(texts: &ListenerTexts<'_>) -> Result<Vec<NodeListener>, Vec<KeyFault>> {
    let mut faults = Vec::new();
    let map = protocol_map(texts.protocol_map, &mut faults);
    let bound = end_points(LISTENERS, texts.listeners, &mut faults);
    let entries = end_points(ADVERTISED, texts.advertised.unwrap_or(&[]), &mut faults);
    if texts.listeners.is_empty() {
        faults.push((LISTENERS, "at least one listener is needed".into()));
    }
    reject_repeats(texts.listeners, &bound, &mut faults);
    reject_bad_advertised(&bound, &entries, &mut faults);
    let listeners = bound.iter().filter_map(|end_point| {
        let protocol = protocol_of(&end_point.name, &map, texts);
        if protocol.is_none() {
            faults.push((
                LISTENERS,
                format!("No security protocol defined for listener {}", end_point.name),
            ));
        }
        Some(listener(end_point, protocol?, &entries, texts))
    });
    let listeners: Vec<NodeListener> = listeners.collect();
    if faults.is_empty() { Ok(listeners) } else { Err(faults) }
}

fn listener(
    bound: &EndPoint,
    protocol: SecurityProtocol,
    entries: &[EndPoint],
    texts: &ListenerTexts<'_>,
) -> NodeListener {
    let entry = entries.iter().find(|end_point| end_point.name == bound.name);
    let is_controller = texts.controller_names.contains(&bound.name);
    // Users often advertise only the listeners for clients, and leave out the controller's.
    let is_own = texts.advertised.is_none() || is_controller || entry.is_some();
    let advertised = match entry {
        Some(entry) if !entry.host.is_empty() => {
            Advertised::At { host: entry.host.clone(), port: entry.port }
        }
        _ if is_own && !is_wildcard(&bound.host) && bound.port != 0 => {
            let port = entry.map(|entry| entry.port).filter(|port| *port != 0);
            let port = port.unwrap_or(bound.port);
            Advertised::At { host: bound.host.clone(), port }
        }
        Some(entry) if entry.port != bound.port && entry.port != 0 => {
            Advertised::At { host: String::new(), port: entry.port }
        }
        _ => Advertised::Auto,
    };
    NodeListener {
        name: bound.name.clone(),
        host: bound.host.clone(),
        port: bound.port,
        protocol,
        advertised,
        is_controller,
    }
}

fn protocol_of(
    name: &str,
    map: &BTreeMap<String, SecurityProtocol>,
    texts: &ListenerTexts<'_>,
) -> Option<SecurityProtocol> {
    let is_controller = || texts.controller_names.iter().any(|controller| controller == name);
    let implied =
        || (!texts.protocol_map_set && is_controller()).then_some(SecurityProtocol::Plaintext);
    map.get(name).copied().or_else(implied)
}

/// `NAME://host:port`
struct EndPoint {
    name: String,
    host: String,
    port: u16,
}

impl fmt::Display for EndPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}:{}", self.name, self.host, self.port)
    }
}

fn end_points(key: &'static str, texts: &[String], faults: &mut Vec<KeyFault>) -> Vec<EndPoint> {
    let parsed = texts.iter().filter_map(|text| {
        let end_point = end_point(text);
        if end_point.is_none() {
            let expected = "expected NAME://host:port, for example PLAINTEXT://localhost:9092";
            faults.push((key, format!("Unable to parse {text} to a broker endpoint: {expected}")));
        }
        end_point
    });
    parsed.collect()
}

fn end_point(text: &str) -> Option<EndPoint> {
    let (name, address) = text.split_once("://")?;
    let (host, port) = address.rsplit_once(':')?;
    let bare = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    let word = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let host_character = |c: char| word(c) || ":%".contains(c);
    if name.is_empty() || !name.chars().all(word) || !bare.chars().all(host_character) {
        return None;
    }
    Some(EndPoint { name: name.to_ascii_uppercase(), host: bare.into(), port: port.parse().ok()? })
}

fn protocol_map(
    texts: &[String],
    faults: &mut Vec<KeyFault>,
) -> BTreeMap<String, SecurityProtocol> {
    let mut map = BTreeMap::new();
    for text in texts {
        let parsed = text.split_once(':').and_then(|(name, word)| {
            Some((name.trim().to_ascii_uppercase(), SecurityProtocol::parse(word.trim())?))
        });
        match parsed {
            Some((name, protocol)) => {
                if map.insert(name, protocol).is_some() {
                    faults.push((MAP, format!("{text} repeats the name of a listener")));
                }
            }
            None => faults.push((
                MAP,
                format!(
                    "{text} is not NAME:PROTOCOL with PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
                ),
            )),
        }
    }
    map
}

fn reject_repeats(texts: &[String], bound: &[EndPoint], faults: &mut Vec<KeyFault>) {
    let whole = texts.join(",");
    let earlier = |at: usize| bound[..at].iter();
    if (0..bound.len()).any(|at| earlier(at).any(|other| other.name == bound[at].name)) {
        let fault = format!("Each listener must have a different name, listeners: {whole}");
        faults.push((LISTENERS, fault));
    }
    // An IPv4 and an IPv6 address may share a port, because they use two sockets.
    let same_port = |at: usize| {
        earlier(at).any(|other| {
            other.port == bound[at].port
                && other.port != 0
                && (other.host.contains(':') == bound[at].host.contains(':'))
        })
    };
    if (0..bound.len()).any(same_port) {
        let fault = format!("Each listener must have a different port, listeners: {whole}");
        faults.push((LISTENERS, fault));
    }
}

fn reject_bad_advertised(bound: &[EndPoint], entries: &[EndPoint], faults: &mut Vec<KeyFault>) {
    for (at, end_point) in entries.iter().enumerate() {
        if entries[..at].iter().any(|other| other.name == end_point.name) {
            faults.push((ADVERTISED, format!("{} is advertised twice", end_point.name)));
        }
        // An entry without a host uses the node's own host, like a missing entry.
        if is_wildcard(&end_point.host) && !end_point.host.is_empty() {
            let fault = format!(
                "advertised.listeners cannot use the nonroutable meta-address of {end_point}. Use \
                 a routable IP address or a name that clients and other nodes can resolve."
            );
            faults.push((ADVERTISED, fault));
        }
        if !bound.iter().any(|listener| listener.name == end_point.name) {
            let fault =
                format!("{end_point} is advertised, but listeners has no entry with this name");
            faults.push((ADVERTISED, fault));
        }
    }
}
