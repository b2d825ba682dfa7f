//! Keys of client metrics subscriptions.

use crate::check::{Check, between};

keys! {
    /// Settings of a client metrics subscription.
    ClientMetricsConfig in ClientMetrics for AllNodes;
    fields {}
    shared {
        /// How often clients push metrics.
        Int "interval.ms" = "300000", between(100, 3_600_000), ClusterWide, Medium;
        /// Patterns that choose clients.
        List "match" = "", Check::Any, ClusterWide, Medium;
        /// Prefixes of the requested metrics.
        List "metrics" = "", Check::Any, ClusterWide, Medium;
    }
    accepted {}
}
