//! Values of the keys that describe a container's network gateway, through which clients on the container's host connect.

use std::net::IpAddr;

use crate::definition::ConfigType;
use crate::list;
use crate::value::ConfigValue;

/// A port of the host that leads to a port of the container: `29092:9092`, as in a compose file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PublishedPort {
    pub outside: u16,
    pub inside: u16,
}

impl ConfigValue for Vec<PublishedPort> {
    const TYPE: ConfigType = ConfigType::List;

    fn from_text(text: &str) -> Result<Self, String> {
        let port = |word: &str| word.trim().parse().ok().filter(|port| *port != 0);
        let pair = |word: &str| {
            let (outside, inside) = word.split_once(':')?;
            Some(PublishedPort { outside: port(outside)?, inside: port(inside)? })
        };
        let wrong =
            |word| format!("{word} is not HOST_PORT:CONTAINER_PORT, for example 29092:9092");
        list::elements(text).into_iter().map(|word| pair(word).ok_or_else(|| wrong(word))).collect()
    }
}

impl ConfigValue for Vec<IpAddr> {
    const TYPE: ConfigType = ConfigType::List;

    fn from_text(text: &str) -> Result<Self, String> {
        let address = |word: &str| word.parse().map_err(|_| format!("{word} is not an IP address"));
        list::elements(text).into_iter().map(address).collect()
    }
}
