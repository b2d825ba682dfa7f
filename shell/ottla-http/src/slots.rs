//! Limits the number of HTTP connections. A connection is "pending" until a request on it is authorized for a data route. Pending
//! connections share a table in which a new one evicts the oldest, so that a health check always gets through; otherwise idle
//! clients could block health checks and get the node restarted. Every other connection holds its own slot ("place") in the node's
//! limit of open files.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_broker::LentPlace;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::{HttpError, HttpResult};
use crate::memory::{HeldMemory, HttpMemory};
use crate::started::StartedNode;

/// This many pending connections are allowed without a slot. It is more than the number of scrapes that can be queued.
const SPARE: usize = 24;
const _: () = assert!(SPARE > 2 * (crate::scrapes::WAITING_MAX + 1));
/// The maximum number of pending connections beyond `SPARE`. They get at most half of the slots and an eighth of the memory.
const PENDING_MAX: usize = 2048;
/// Memory of a connection's buffers, with TLS.
const CONNECTION_BYTES: usize = 24 << 10;

#[derive(Default)]
pub(crate) struct PendingConnections(Mutex<PendingOrder>);

#[derive(Default)]
struct PendingOrder {
    /// The order of eviction: oldest first, except that connections which are receiving a metrics page come last.
    order: BTreeMap<(bool, u64), Arc<Notify>>,
    slots: Vec<LentPlace>,
    arrivals: u64,
}

/// One connection's slot, or its entry among the pending connections.
pub(crate) struct ConnectionSlot {
    pending: Arc<PendingConnections>,
    arrival: u64,
    evicted: Arc<Notify>,
    own: Mutex<Option<(Option<LentPlace>, HeldMemory)>>,
}

impl PendingConnections {
    /// Registers a new connection as pending. `node` is `None` while the node starts.
    pub(crate) fn enter(self: &Arc<Self>, node: Option<&StartedNode>) -> ConnectionSlot {
        let mut table = self.0.lock();
        if table.order.len() >= SPARE + table.slots.len() {
            let most = |node: &StartedNode| {
                let for_memory = node.memory.limit_bytes / 8 / CONNECTION_BYTES;
                PENDING_MAX.min(node.gateway.places_max() / 2).min(for_memory)
            };
            let place = node.filter(|node| table.slots.len() < most(node));
            match place.and_then(|node| node.gateway.lend_place()) {
                Some(place) => table.slots.push(place),
                None => table.order.pop_first().iter().for_each(|(_, oldest)| oldest.notify_one()),
            }
        }
        let arrival = table.arrivals;
        let evicted = Arc::new(Notify::new());
        table.arrivals += 1;
        table.order.insert((false, arrival), Arc::clone(&evicted));
        ConnectionSlot { pending: Arc::clone(self), arrival, evicted, own: Mutex::default() }
    }
}

impl ConnectionSlot {
    /// Completes when the connection is evicted for a newer one.
    pub(crate) async fn evicted(&self) {
        self.evicted.notified().await;
    }

    /// A pending connection that is receiving a metrics page is evicted last.
    pub(crate) fn set_gets_page(&self, gets_page: bool) {
        let mut table = self.pending.0.lock();
        if let Some(entry) = table.order.remove(&(!gets_page, self.arrival)) {
            table.order.insert((gets_page, self.arrival), entry);
        }
    }

    /// Gives the connection its own slot, so that it cannot be evicted.
    pub(crate) fn promote(&self, node: &StartedNode) -> HttpResult<()> {
        let mut own = self.own.lock();
        if own.is_none() {
            let full = "the node has too many HTTP connections; try again, or raise its limit of open files";
            let place = node.gateway.lend_place().ok_or_else(|| HttpError::new(503, full))?;
            *own = Some((Some(place), node.memory.hold(CONNECTION_BYTES)?));
            self.leave();
        }
        Ok(())
    }

    /// Like `promote`, for a process without a broker, where all open files are for HTTP. If no memory is left, the connection
    /// stays pending.
    pub(crate) fn promote_standalone(&self, memory: &Arc<HttpMemory>) {
        if let Ok(memory) = memory.hold(CONNECTION_BYTES) {
            *self.own.lock() = Some((None, memory));
            self.leave();
        }
    }

    fn leave(&self) {
        let mut table = self.pending.0.lock();
        table.order.remove(&(false, self.arrival));
        table.order.remove(&(true, self.arrival));
        let needed = table.order.len().saturating_sub(SPARE);
        table.slots.truncate(needed);
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.leave();
    }
}
