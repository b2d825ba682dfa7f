//! Keys of the node itself: id, roles and rack.

use crate::check::{Check, at_least};
use crate::keys::reason::{FAST_START, NO_JVM, OWN_METRICS, OWN_THREADS, STABLE};

keys! {
    /// The node itself: id, roles and rack.
    NodeConfig in Broker for AllNodes;
    fields {
        /// Id of this node in the cluster.
        node_id: i32 = "1", at_least(0), "node.id", ReadOnly, High;
        /// Older name of node.id, used if node.id is not set.
        broker_id: i32 = "-1", Check::Any, "broker.id", ReadOnly, High;
        /// Rack or zone of this node. Replicas are spread over racks, and consumers may read from the nearest one.
        broker_rack: Option<String> = null, Check::Any, "broker.rack", ReadOnly, Medium;
        /// The roles of this node: broker, controller or both.
        process_roles: Vec<String> = "broker,controller",
            Check::ListOf(&["broker", "controller"]), "process.roles", ReadOnly, High;
        /// Time between two heartbeats of a broker to the controller.
        broker_heartbeat_interval_ms: i32 = "2000", Check::Any, "broker.heartbeat.interval.ms",
            ReadOnly, Medium;
        /// How long the controller waits for a heartbeat before it fences a broker.
        broker_session_timeout_ms: i32 = "9000", Check::Any, "broker.session.timeout.ms",
            ReadOnly, Medium;
        /// How long a starting broker tries to register with the controller.
        initial_broker_registration_timeout_ms: i32 = "60000", Check::Any,
            "initial.broker.registration.timeout.ms", ReadOnly, Medium;
        /// Whether a broker hands over its leaderships before it stops.
        controlled_shutdown_enable: bool = "true", Check::Any, "controlled.shutdown.enable",
            ReadOnly, Medium, for Brokers;
        /// Threads that serve requests. If it is not set, Ottla uses the number of processors.
        num_io_threads: i32 = "8", at_least(1), "num.io.threads", ClusterWide, High, for Startup;
        /// Largest payload of metrics a client may push.
        telemetry_max_bytes: i32 = "1048576", at_least(1), "telemetry.max.bytes", ReadOnly, Low, for Brokers;
    }
    shared {
        /// Names of the providers that replace `${NAME:path:key}` in values. `config.providers.NAME.class` is Kafka's
        /// class for variables, files or directories.
        List "config.providers" = "", Check::Any, ClusterWide, Low;
    }
    accepted {
        /// How long a start may take.
        Long "server.max.startup.time.ms" = "9223372036854775807", at_least(0),
            ReadOnly, Medium internal => FAST_START;
        /// Threads for background work.
        Int "background.threads" = "10", at_least(1), ClusterWide, High => OWN_THREADS;
        /// Threads that read from and write to sockets.
        Int "num.network.threads" = "3", at_least(1), ClusterWide, High => OWN_THREADS;
        /// Interval at which Java metrics reporters poll.
        Int "kafka.metrics.polling.interval.secs" = "10", at_least(1), ReadOnly, Low => NO_JVM;
        /// Java classes that report Yammer metrics.
        List "kafka.metrics.reporters" = "", Check::Any, ReadOnly, Low => NO_JVM;
        /// Java classes that report metrics.
        List "metric.reporters" = "org.apache.kafka.common.metrics.JmxReporter", Check::Any,
            ClusterWide, Low => NO_JVM;
        /// Samples kept for a windowed metric.
        Int "metrics.num.samples" = "2", at_least(1), ReadOnly, Low => OWN_METRICS;
        /// Lowest level at which a metric is recorded.
        String "metrics.recording.level" = "INFO", Check::Any, ReadOnly, Low => OWN_METRICS;
        /// Length of the window of a windowed metric.
        Long "metrics.sample.window.ms" = "30000", at_least(1), ReadOnly, Low => OWN_METRICS;
        /// Whether API versions in development are served.
        Boolean "unstable.api.versions.enable" = "false", Check::Any,
            ReadOnly, High internal => STABLE;
        /// Whether feature levels in development are allowed.
        Boolean "unstable.feature.versions.enable" = "false", Check::Any,
            ReadOnly, High internal => STABLE;
    }
}
