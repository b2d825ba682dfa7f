//! The state of a started node that route handlers can use.

use std::sync::Arc;
use std::time::Duration;

use hyper::http::Extensions;
use ottla_broker::callers::{CallerGateway, HttpCaller};
use ottla_broker::{Broker, Monitor};
use ottla_client::Client;
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use parking_lot::Mutex;

use crate::idle::IdleTable;
use crate::memory::HttpMemory;
use crate::scrapes::{MirrorPage, Scrapes};
use crate::work::HttpWorkers;

/// The maximum number of callers whose connections to the brokers stay open between their requests.
const CLIENTS_MAX: usize = 256;
/// The minimum time between two log lines about warnings that were sent to callers.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

pub struct StartedNode {
    pub env: OsEnv,
    pub gateway: CallerGateway<OsEnv>,
    pub(crate) scrapes: Scrapes,
    pub memory: Arc<HttpMemory>,
    pub workers: Arc<HttpWorkers>,
    next_warning: Mutex<MonoTime>,
    clients: IdleTable<HttpCaller, Client<OsEnv>>,
    /// Components that only some routes use, looked up by type.
    pub parts: Extensions,
}

impl StartedNode {
    pub(crate) fn new(
        env: &OsEnv,
        broker: &Broker<OsEnv>,
        mirror: Option<MirrorPage>,
        parts: Extensions,
    ) -> StartedNode {
        let gateway = broker.callers();
        StartedNode {
            env: env.clone(),
            scrapes: Scrapes::start(env, broker.monitor(), mirror),
            parts,
            memory: HttpMemory::new(gateway.memory_bytes()),
            workers: HttpWorkers::new(env, gateway.memory_bytes()),
            next_warning: Mutex::new(env.now()),
            clients: IdleTable::new(CLIENTS_MAX.min(gateway.places_max() / 8).max(1)),
            gateway,
        }
    }

    /// A client that acts as `caller` on every broker. With [`HttpCaller::node`] no ACL limits it.
    pub fn client(&self, caller: &HttpCaller) -> Client<OsEnv> {
        self.clients.get(caller, self.env.now(), || ottla_on_os::client_of(&self.gateway, caller))
    }

    /// Gives the caller's next [`Self::client`] new connections.
    pub fn replace_client(&self, caller: &HttpCaller) {
        self.clients.remove(caller);
    }

    pub fn monitor(&self) -> &Arc<Monitor<OsEnv>> {
        &self.scrapes.monitor
    }

    /// Whether a warning for a caller should also be logged. This is rate-limited, so that a busy caller cannot flood the log.
    pub(crate) fn logs_warning(&self) -> bool {
        let now = self.env.now();
        let mut next = self.next_warning.lock();
        let is_due = now >= *next;
        if is_due {
            *next = now + WARNING_PAUSE;
        }
        is_due
    }

    /// Closes the connections of callers who have left.
    pub(crate) fn sweep(&self) {
        self.clients.sweep(self.env.now());
        self.workers.sweep();
    }
}
