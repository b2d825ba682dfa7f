//! Clients that work while machines fail, and record the responses they get.

pub mod committer;
pub mod consumer;
pub mod producer;
pub mod reader;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_env::Env;

use crate::history::SharedHistory;
use crate::wire::RawConnection;

/// The only topic.
pub const TOPIC: &str = "orders";
/// The only consumer group.
pub const GROUP: &str = "billing";
/// The highest versions that name topics by name.
pub(crate) const PRODUCE_NEWEST: i16 = 12;
pub(crate) const FETCH_NEWEST: i16 = 12;
pub(crate) const COMMIT_NEWEST: i16 = 9;

/// Pause before a retry.
const RETRY: Duration = Duration::from_millis(50);

/// State shared by all clients of a run.
pub struct WorkloadSetup {
    /// Address of the broker.
    pub address: SocketAddr,
    pub partitions: i32,
    pub history: SharedHistory,
    /// Set at the end of the run: clients must begin no new work.
    pub stopping: AtomicBool,
    /// Whether it is a violation if the broker forgets a producer. False with `ottla.flush=none`.
    pub must_keep_producers: bool,
}

impl WorkloadSetup {
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    pub(crate) fn note_unexpected(&self, text: String) {
        self.history.lock().unexpected.push(text);
    }
}

/// Connects, and retries until it works. `None` if the run stops.
pub(crate) async fn connect<E: Env>(
    env: &E,
    setup: &Arc<WorkloadSetup>,
) -> Option<RawConnection<E>> {
    while !setup.is_stopping() {
        match RawConnection::open(env, setup.address).await {
            Ok(connection) => return Some(connection),
            Err(_) => env.sleep(RETRY).await,
        }
    }
    None
}
