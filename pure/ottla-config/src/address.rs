//! Addresses of other nodes, as written in the configuration. No names are looked up.

use std::fmt;
use std::net::IpAddr;

use crate::definition::ConfigType;
use crate::list;
use crate::value::ConfigValue;

/// `host:port`. In text an IPv6 address has brackets, but not in `host`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostPort {
    pub host: String,
    /// Never 0.
    pub port: u16,
}

impl HostPort {
    /// Parses `host:port`. Returns `None` if the text is not an address to which other nodes could connect.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.trim().rsplit_once(':')?;
        let host = match host.strip_prefix('[') {
            Some(rest) => rest.strip_suffix(']')?,
            None if host.contains(':') => return None,
            None => host,
        };
        let character = |c: char| c.is_ascii_alphanumeric() || "._-:%".contains(c);
        let port = port.parse::<u16>().ok().filter(|port| *port != 0)?;
        let is_host = !host.is_empty() && host.chars().all(character);
        is_host.then(|| HostPort { host: host.to_owned(), port })
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let HostPort { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

/// A voter of the metadata quorum: `id@host:port`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VoterAddress {
    pub id: i32,
    pub host: String,
    pub port: u16,
}

impl VoterAddress {
    /// Parses `id@host:port`. Returns `None` if the text is not an address to which other nodes could connect.
    pub fn parse(text: &str) -> Option<Self> {
        let (id, address) = text.trim().split_once('@')?;
        let id = id.parse().ok().filter(|id| *id >= 0)?;
        let HostPort { host, port } = HostPort::parse(address)?;
        Some(VoterAddress { id, host, port })
    }

    /// Address of the voter's controller listener.
    pub fn address(&self) -> HostPort {
        HostPort { host: self.host.clone(), port: self.port }
    }
}

impl fmt::Display for VoterAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.id, self.address())
    }
}

impl ConfigValue for Vec<VoterAddress> {
    const TYPE: ConfigType = ConfigType::List;

    fn from_text(text: &str) -> Result<Self, String> {
        let voter = |word: &str| {
            let voter = VoterAddress::parse(word)
                .ok_or_else(|| format!("{word} is not id@host:port, for example 2@kafka-2:9093"))?;
            reject_wildcard(&voter.host, word)?;
            Ok(voter)
        };
        list::elements(text).into_iter().map(voter).collect()
    }
}

/// An initial voter of a new quorum, as Kafka's `--initial-controllers` names it: `id@host:port:directory`. The directory id is
/// ignored, because a node that took it with an empty disk would be mistaken for a voter that remembers its votes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialController(pub VoterAddress);

impl ConfigValue for Vec<InitialController> {
    const TYPE: ConfigType = ConfigType::List;

    fn from_text(text: &str) -> Result<Self, String> {
        let controller = |word: &str| {
            let without_directory = || VoterAddress::parse(word.rsplit_once(':')?.0);
            let voter = VoterAddress::parse(word)
                .or_else(without_directory)
                .ok_or_else(|| format!("{word} is not id@host:port or id@host:port:directory"))?;
            reject_wildcard(&voter.host, word)?;
            Ok(InitialController(voter))
        };
        list::elements(text).into_iter().map(controller).collect()
    }
}

impl ConfigValue for Vec<HostPort> {
    const TYPE: ConfigType = ConfigType::List;

    fn from_text(text: &str) -> Result<Self, String> {
        let address = |word: &str| {
            let address = HostPort::parse(word)
                .ok_or_else(|| format!("{word} is not host:port, for example kafka-1:9093"))?;
            reject_wildcard(&address.host, word)?;
            Ok(address)
        };
        list::elements(text).into_iter().map(address).collect()
    }
}

fn reject_wildcard(host: &str, word: &str) -> Result<(), String> {
    if !is_wildcard(host) {
        return Ok(());
    }
    Err(format!("{word} is a wildcard address, and other nodes cannot connect to it"))
}

/// Whether the host means all interfaces. A node can listen on it, but clients cannot connect to it.
pub fn is_wildcard(host: &str) -> bool {
    host.is_empty() || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

/// Whether the host always means the local machine.
pub fn is_loopback(host: &str) -> bool {
    let names = ["localhost", "localhost.localdomain", "ip6-localhost", "ip6-loopback"];
    names.iter().any(|name| name.eq_ignore_ascii_case(host))
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests;
