//! The connection limits of the controller listeners. These listeners count their connections apart from those of clients.
//!
//! An operator writes `max.connections.per.ip` with clients in mind, and it also holds here, as in Kafka. If it refused a voter or a
//! broker, the quorum would lose its leader or fence that broker. A node's address says nothing, because the node may be new, or come
//! through another interface than it advertises. So a connection beyond the limit of its address stays if its first request has the
//! client id of a node, and `max.connections` does not apply at all. A limit with the listener's own prefix holds for every connection.

use ottla_config::BrokerConfig;

use super::gate::GateLimits;

pub(crate) fn of(config: &BrokerConfig) -> GateLimits {
    GateLimits { total: CONNECTIONS_MAX, exempts_nodes: true, ..GateLimits::of(config) }
}

/// Whether the header of a request has a client id that the nodes of any release use. Ottla's commands have one of them too.
pub(super) fn is_of_node(frame: &[u8]) -> bool {
    let Some((header, rest)) = frame.split_first_chunk::<CLIENT_ID_OFFSET>() else { return false };
    let [.., high, low] = *header;
    let client_id = rest.get(..usize::from(u16::from_be_bytes([high, low]))).unwrap_or_default();
    client_id.starts_with(b"ottla") || client_id.starts_with(b"raft-client-")
}

/// Limit for connections to the controller listeners, from other nodes and from tools.
const CONNECTIONS_MAX: usize = 10_000;
/// The API key, its version, the correlation id and the length of the client id come first.
const CLIENT_ID_OFFSET: usize = 10;
