//! Disconnects clients when this broker is fenced because its disk hangs.
//!
//! Such a broker may not learn of the new leaders, because it cannot write its copy of the metadata log. A connection may also
//! be stuck in a write of its own. Producers and consumers would then wait for their timeouts, although another broker leads. So
//! the broker closes all connections, and closes a new one if it asks for records or for leaders. Clients then ask another broker.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ottla_env::Disconnector;
use ottla_protocol::ApiKey;
use parking_lot::Mutex;

/// The open connections of clients and of other brokers.
#[derive(Default)]
pub(crate) struct ClientConnections {
    open: Mutex<BTreeMap<u64, Disconnector>>,
    next_number: AtomicU64,
    is_refusing: AtomicBool,
}

impl ClientConnections {
    /// Returns the number for [`ClientConnections::remove`].
    pub(crate) fn add(&self, disconnector: Disconnector) -> u64 {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        self.open.lock().insert(number, disconnector);
        number
    }

    pub(crate) fn remove(&self, number: u64) {
        self.open.lock().remove(&number);
    }

    /// Whether a request with this key closes its connection. The requests of `ottla cluster health` are still served.
    #[inline]
    pub(crate) fn refuses(&self, key: ApiKey) -> bool {
        self.is_refusing.load(Ordering::Relaxed)
            && !matches!(
                key,
                ApiKey::ApiVersions
                    | ApiKey::SaslHandshake
                    | ApiKey::SaslAuthenticate
                    | ApiKey::DescribeCluster
                    | ApiKey::DescribeConfigs
                    | ApiKey::DescribeLogDirs
            )
    }

    pub(super) fn set_refusing(&self, is_refusing: bool) {
        let was_refusing = self.is_refusing.swap(is_refusing, Ordering::Relaxed);
        if is_refusing && !was_refusing {
            let open = std::mem::take(&mut *self.open.lock());
            tracing::warn!(
                connections = open.len(),
                "other brokers lead this broker's partitions; it disconnects its clients until its disk answers"
            );
            open.into_values().for_each(|disconnect| disconnect());
        }
    }
}
