//! The value of `max.connections.per.ip.overrides`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::definition::ConfigType;
use crate::list;
use crate::value::ConfigValue;

/// The limits of single addresses. Every text is accepted, because earlier releases start with a wrong entry. Such an entry is kept
/// for a warning.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConnectionOverrides {
    pub limits: BTreeMap<IpAddr, usize>,
    /// The entries that are not `HOST:COUNT`.
    pub(crate) malformed: Vec<String>,
    /// The limits of hosts that are given by name. The node looks them up.
    pub named_limits: BTreeMap<String, usize>,
}

impl ConnectionOverrides {
    pub(crate) const KEY: &str = "max.connections.per.ip.overrides";

    pub(crate) fn parse(text: &str) -> ConnectionOverrides {
        let mut overrides = ConnectionOverrides::default();
        for entry in list::elements(text).into_iter().filter(|entry| !entry.is_empty()) {
            let parts = entry.rsplit_once(':');
            let parts = parts.and_then(|(host, count)| Some((host, count.trim().parse().ok()?)));
            let Some((host, count)) = parts else {
                overrides.malformed.push(entry.to_owned());
                continue;
            };
            match host.trim().trim_matches(['[', ']']).parse::<IpAddr>() {
                Ok(address) => _ = overrides.limits.insert(address.to_canonical(), count),
                Err(_) => _ = overrides.named_limits.insert(host.trim().to_owned(), count),
            }
        }
        overrides
    }
}

impl ConfigValue for ConnectionOverrides {
    const TYPE: ConfigType = ConfigType::String;

    fn from_text(text: &str) -> Result<Self, String> {
        Ok(ConnectionOverrides::parse(text))
    }
}
