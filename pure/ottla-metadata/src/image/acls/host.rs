//! The host of an ACL. Addresses are compared as numbers, so every spelling of an IPv6 address matches.

use std::net::IpAddr;

use ottla_protocol::acl::WILDCARD;

/// The client addresses that an ACL applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HostPattern {
    All,
    /// The addresses whose first bits are those of this one: `10.0.0.0/8`.
    Network(IpAddr, u8),
    Address(IpAddr),
    /// Any other text. As in Kafka, names of hosts are never resolved, and match no client.
    Nobody,
}

impl HostPattern {
    pub(crate) fn parse(text: &str) -> HostPattern {
        if text == WILDCARD {
            return HostPattern::All;
        }
        let Some((address, bits)) = text.split_once('/') else {
            // Java writes the interface after a link-local address: `fe80:0:0:0:0:0:0:1%2`.
            let address = text.split_once('%').map_or(text, |(address, _)| address);
            let address = address.parse().map(|address: IpAddr| address.to_canonical());
            return address.map_or(HostPattern::Nobody, HostPattern::Address);
        };
        match (address.parse::<IpAddr>(), bits.parse()) {
            (Ok(address @ IpAddr::V4(_)), Ok(bits @ 0..=32)) => HostPattern::Network(address, bits),
            (Ok(address), Ok(bits @ 0..=128)) if address.to_canonical().is_ipv6() => {
                HostPattern::Network(address, bits)
            }
            _ => HostPattern::Nobody,
        }
    }

    /// Whether the pattern matches the client's address. The caller must pass an IPv4 address as such, and not mapped into IPv6.
    pub(super) fn matches(self, client: IpAddr) -> bool {
        match (self, client) {
            (HostPattern::All, _) => true,
            (HostPattern::Address(address), _) => address == client,
            (HostPattern::Network(IpAddr::V4(network), bits), IpAddr::V4(client)) => {
                (network.to_bits() ^ client.to_bits()).leading_zeros() >= bits.into()
            }
            (HostPattern::Network(IpAddr::V6(network), bits), IpAddr::V6(client)) => {
                (network.to_bits() ^ client.to_bits()).leading_zeros() >= bits.into()
            }
            _ => false,
        }
    }
}
