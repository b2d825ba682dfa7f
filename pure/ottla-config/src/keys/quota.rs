//! Keys of quotas.

use crate::check::{Check, at_least};
use crate::keys::reason::{NO_JVM, OWN_THROTTLE};

keys! {
    /// Quotas.
    QuotaConfig in Broker for AllNodes;
    fields {
        /// Samples of the quota on controller mutations. A client may use the quota of all samples at once.
        controller_window_num: i32 = "11", at_least(1), "controller.quota.window.num", ReadOnly, Low;
        /// Length of a sample of the quota on controller mutations.
        controller_window_size_seconds: i32 = "1", at_least(1), "controller.quota.window.size.seconds",
            ReadOnly, Low;
        /// Samples over which a client's rate is averaged.
        window_num: i32 = "11", at_least(1), "quota.window.num", ReadOnly, Low;
        /// Length of a sample of a client quota.
        window_size_seconds: i32 = "1", at_least(1), "quota.window.size.seconds", ReadOnly, Low;
    }
    shared {
    }
    accepted {
        /// Samples of the quota on moves between directories.
        Int "alter.log.dirs.replication.quota.window.num" = "11", at_least(1),
            ReadOnly, Low => OWN_THROTTLE;
        /// Length of a sample of the quota on moves between directories.
        Int "alter.log.dirs.replication.quota.window.size.seconds" = "1", at_least(1),
            ReadOnly, Low => OWN_THROTTLE;
        /// A Java class that decides quotas.
        Class "client.quota.callback.class" = null, Check::Any, ReadOnly, Low => NO_JVM;
        /// Samples of the replication quota.
        Int "replication.quota.window.num" = "11", at_least(1), ReadOnly, Low => OWN_THROTTLE;
        /// Length of a sample of the replication quota.
        Int "replication.quota.window.size.seconds" = "1", at_least(1),
            ReadOnly, Low => OWN_THROTTLE;
    }
}
