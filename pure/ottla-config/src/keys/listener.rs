//! Keys of listeners, and limits of connections and requests.

use crate::check::{Check, at_least};
use crate::connection_overrides::ConnectionOverrides;
use crate::keys::reason::{CLIENT_LIMIT, EARLY, MEMORY, OPERATING_SYSTEM, PEER_LIMITS};

keys! {
    /// Listeners, and limits of connections and requests.
    ListenerConfig in Broker for AllNodes;
    fields {
        /// Addresses to listen on, as NAME://host:port. An empty host means every interface.
        listeners: Vec<String> = "PLAINTEXT://localhost:9092", Check::Any, "listeners",
            PerBroker, High, for Startup;
        /// Addresses that clients should connect to. With `auto` each client gets the address that it used to reach
        /// this node.
        advertised_listeners: Vec<String> = "auto", Check::Any, "advertised.listeners",
            ReadOnly, High;
        /// The security protocol of each listener name.
        listener_security_protocol_map: String = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
            Check::Any, "listener.security.protocol.map", PerBroker, Low, for Startup;
        /// The listener that brokers use among themselves.
        inter_broker_listener_name: Option<String> = null, Check::Any,
            "inter.broker.listener.name", ReadOnly, Medium;
        /// The security protocol brokers use among themselves, when no listener is named for it.
        security_inter_broker_protocol: String = "PLAINTEXT",
            Check::OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]),
            "security.inter.broker.protocol", ReadOnly, Medium;
        /// The listeners that belong to the controller. Clients never see them.
        controller_listener_names: Vec<String> = "", Check::Any, "controller.listener.names",
            ReadOnly, High;
        /// Time after which an idle connection is closed.
        connections_max_idle_ms: i64 = "600000", Check::Any, "connections.max.idle.ms",
            ReadOnly, Medium;
        /// Most connections to this node at any time.
        max_connections: i32 = "2147483647", at_least(0), "max.connections", ClusterWide, Medium, for Listeners;
        /// Most new connections per second. Further ones wait.
        max_connection_creation_rate: i32 = "2147483647", at_least(0), "max.connection.creation.rate",
            ClusterWide, Medium, for Listeners;
        /// Most connections from one address.
        max_connections_per_ip: i32 = "2147483647", at_least(0), "max.connections.per.ip",
            ClusterWide, Medium;
        /// Exceptions to max.connections.per.ip, as address:count separated by commas.
        max_connections_per_ip_overrides: ConnectionOverrides = "", Check::Any,
            "max.connections.per.ip.overrides", ClusterWide, Medium;
        /// Largest request this node reads.
        socket_request_max_bytes: i32 = "104857600", at_least(1), "socket.request.max.bytes",
            ReadOnly, High;
        /// Largest response to a fetch, whatever the client asks for.
        fetch_max_bytes: i32 = "57671680", at_least(1024), "fetch.max.bytes", ReadOnly, Medium, for Brokers;
        /// Most incremental fetch sessions kept.
        max_incremental_fetch_session_cache_slots: i32 = "1000", at_least(0),
            "max.incremental.fetch.session.cache.slots", ReadOnly, Medium, for Brokers;
    }
    shared {
    }
    accepted {
        /// Listeners that are served before the node is ready.
        List "early.start.listeners" = null, Check::Any, ReadOnly, High => EARLY;
        /// Most unfinished requests of one connection before reading from it pauses.
        Int "queued.max.requests" = "500", at_least(1), ReadOnly, High => MEMORY;
        /// Most bytes of requests waiting to be served.
        Long "queued.max.request.bytes" = "-1", Check::Any, ReadOnly, Medium => MEMORY;
        /// How long a request between nodes may take.
        Int "request.timeout.ms" = "30000", Check::Any, ReadOnly, High => PEER_LIMITS;
        /// Length of the queue of connections not yet accepted.
        Int "socket.listen.backlog.size" = "50", at_least(1), ReadOnly, Medium => OPERATING_SYSTEM;
        /// Size of a socket's receive buffer; -1 leaves it to the operating system.
        Int "socket.receive.buffer.bytes" = "102400", Check::Any,
            ReadOnly, High => OPERATING_SYSTEM;
        /// Size of a socket's send buffer; -1 leaves it to the operating system.
        Int "socket.send.buffer.bytes" = "102400", Check::Any, ReadOnly, High => OPERATING_SYSTEM;
        /// Longest wait for a connection to another node, after back-off.
        Long "socket.connection.setup.timeout.max.ms" = "30000", Check::Any,
            ReadOnly, Medium => PEER_LIMITS;
        /// Wait for a connection to another node.
        Long "socket.connection.setup.timeout.ms" = "10000", Check::Any,
            ReadOnly, Medium => PEER_LIMITS;
        /// Most partitions in one response to DescribeTopicPartitions.
        Int "max.request.partition.size.limit" = "2000", at_least(1),
            ReadOnly, Medium => CLIENT_LIMIT;
    }
}
