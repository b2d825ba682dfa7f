//! Limits the connections. One that has not been admitted to a route for data is pending. These share a table
//! in which a new one displaces the oldest, so that a health check always gets through: otherwise silent clients could
//! have the node restarted. Every other connection holds a place of its own among the node's open files.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_broker::LentPlace;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::{HttpError, HttpResult};
use crate::memory::{HeldMemory, HttpMemory};
use crate::started::StartedNode;

/// Pending connections that need no place. More than the scrapes that can wait.
const SPARE: usize = 24;
const _: () = assert!(SPARE > 2 * (crate::scrapes::WAITING_MAX + 1));
/// Most further pending connections. They get half of the places and an eighth of the memory at most.
const PENDING_MAX: usize = 2048;
/// Memory of a connection's buffers, with TLS.
const CONNECTION_BYTES: usize = 24 << 10;

#[derive(Default)]
pub(crate) struct PendingConnections(Mutex<PendingOrder>);

#[derive(Default)]
struct PendingOrder {
    /// By whether they get a page, and then by their arrival: the first is displaced.
    order: BTreeMap<(bool, u64), Arc<Notify>>,
    places: Vec<LentPlace>,
    arrivals: u64,
}

/// The place of one connection.
pub(crate) struct ConnectionPlace {
    pending: Arc<PendingConnections>,
    arrival: u64,
    displaced: Arc<Notify>,
    own: Mutex<Option<(Option<LentPlace>, HeldMemory)>>,
}

impl PendingConnections {
    /// `node` is `None` while it starts.
    pub(crate) fn enter(self: &Arc<Self>, node: Option<&StartedNode>) -> ConnectionPlace {
        let mut table = self.0.lock();
        if table.order.len() >= SPARE + table.places.len() {
            let most = |node: &StartedNode| {
                let for_memory = node.memory.limit_bytes / 8 / CONNECTION_BYTES;
                PENDING_MAX.min(node.gateway.places_max() / 2).min(for_memory)
            };
            let place = node.filter(|node| table.places.len() < most(node));
            match place.and_then(|node| node.gateway.lend_place()) {
                Some(place) => table.places.push(place),
                None => table.order.pop_first().iter().for_each(|(_, oldest)| oldest.notify_one()),
            }
        }
        let arrival = table.arrivals;
        let displaced = Arc::new(Notify::new());
        table.arrivals += 1;
        table.order.insert((false, arrival), Arc::clone(&displaced));
        ConnectionPlace { pending: Arc::clone(self), arrival, displaced, own: Mutex::default() }
    }
}

impl ConnectionPlace {
    /// Completes when the connection has to make room.
    pub(crate) async fn displaced(&self) {
        self.displaced.notified().await;
    }

    /// A pending connection that gets a page is displaced last.
    pub(crate) fn set_gets_page(&self, gets_page: bool) {
        let mut table = self.pending.0.lock();
        if let Some(entry) = table.order.remove(&(!gets_page, self.arrival)) {
            table.order.insert((gets_page, self.arrival), entry);
        }
    }

    /// Gives the connection a place of its own.
    pub(crate) fn settle(&self, node: &StartedNode) -> HttpResult<()> {
        let mut own = self.own.lock();
        if own.is_none() {
            let full = "the node has too many HTTP connections; try again, or raise its limit of open files";
            let place = node.gateway.lend_place().ok_or_else(|| HttpError::new(503, full))?;
            *own = Some((Some(place), node.memory.hold(CONNECTION_BYTES)?));
            self.leave();
        }
        Ok(())
    }

    /// The same in a process without a node, whose open files are all for HTTP. Without memory it stays pending.
    pub(crate) fn settle_alone(&self, memory: &Arc<HttpMemory>) {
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
        table.places.truncate(needed);
    }
}

impl Drop for ConnectionPlace {
    fn drop(&mut self) {
        self.leave();
    }
}
