//! The parts that routes get from a node that has started.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker::Broker;
use ottla_broker::callers::{CallerGateway, HttpCaller};
use ottla_client::Client;
use ottla_env::os::OsEnv;
use ottla_env::{Env, MonoTime};
use ottla_registry::SchemaRegistry;
use parking_lot::Mutex;

use crate::error::{HttpError, HttpResult};
use crate::idle::IdleTable;
use crate::memory::HttpMemory;
use crate::pulse::{ClusterPulse, PulseKeeper};
use crate::scrapes::{MirrorSlot, Scrapes};
use crate::work::HttpWorkers;

/// Most callers whose connections to the brokers stay open between their requests.
const CLIENTS_MAX: usize = 256;
/// Least time between two lines in the log about warnings for callers.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

pub(crate) struct StartedNode {
    pub(crate) env: OsEnv,
    pub(crate) gateway: CallerGateway<OsEnv>,
    pub(crate) scrapes: Scrapes,
    schemas: Option<Arc<SchemaRegistry>>,
    pub(crate) memory: Arc<HttpMemory>,
    pub(crate) workers: Arc<HttpWorkers>,
    next_warning: Mutex<MonoTime>,
    clients: IdleTable<HttpCaller, Client<OsEnv>>,
    /// `None` without a console.
    pulse: Option<PulseKeeper>,
}

impl StartedNode {
    pub(crate) fn new(env: &OsEnv, broker: &Broker<OsEnv>, mirror: &MirrorSlot) -> StartedNode {
        let gateway = broker.callers();
        let scrapes = Scrapes::start(env, broker.monitor(), mirror);
        let has_console = gateway.config().ottla.console && scrapes.monitor.is_broker();
        let pulse = has_console.then(|| {
            let client = ottla_on_os::client_of(&gateway, &HttpCaller::node());
            PulseKeeper::start(client, gateway.config().node_id, &scrapes.monitor)
        });
        StartedNode {
            env: env.clone(),
            pulse,
            scrapes,
            schemas: broker.schemas().cloned(),
            memory: HttpMemory::new(gateway.memory_bytes()),
            workers: HttpWorkers::new(env, gateway.memory_bytes()),
            next_warning: Mutex::new(env.now()),
            clients: IdleTable::new(CLIENTS_MAX.min(gateway.places_max() / 8).max(1)),
            gateway,
        }
    }

    /// A client that acts as `caller` on every broker. With [`HttpCaller::node`] no ACL limits it.
    pub(crate) fn client(&self, caller: &HttpCaller) -> Client<OsEnv> {
        self.clients.get(caller, self.env.now(), || ottla_on_os::client_of(&self.gateway, caller))
    }

    /// Recent numbers of the whole cluster. They are measured as the node, so callers must check their user's rights.
    pub(crate) async fn pulse(&self) -> Arc<ClusterPulse> {
        match &self.pulse {
            Some(keeper) => keeper.get(self.client(&HttpCaller::node())).await,
            None => Arc::default(),
        }
    }

    /// Makes the next [`Self::pulse`] measure again, because the cluster has changed.
    pub(crate) fn outdate_pulse(&self) {
        self.pulse.iter().for_each(PulseKeeper::outdate);
    }

    /// The node's schema registry. It checks no rights.
    pub(crate) fn schemas(&self) -> HttpResult<&Arc<SchemaRegistry>> {
        self.schemas.as_ref().ok_or_else(|| HttpError::new(404, "this node has no schema registry"))
    }

    /// Whether a warning for a caller should also go to the log. A busy caller must not fill that.
    pub(crate) fn logs_warning(&self) -> bool {
        let (now, mut next) = (self.env.now(), self.next_warning.lock());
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
