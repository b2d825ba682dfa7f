//! The only list of routes, and the state that their handlers keep.

use std::sync::{Arc, OnceLock, Weak};

use hyper::Method;
use ottla_broker::Broker;
use ottla_env::Env;
use ottla_env::os::OsEnv;

use crate::answer::{self, JSON};
use crate::events::{self, TopicTails};
use crate::lone::LoneRegistry;
use crate::proxy::{self, ProxyState};
use crate::queues::{self, QueueCallers};
use crate::route::{HttpRoute, RouteRight};
use crate::scrapes::MirrorSlot;
use crate::started::StartedNode;
use crate::{console, monitoring, openapi, schemas};

pub(crate) struct RouteTable {
    /// The first row that fits a request serves it.
    pub(crate) routes: Vec<HttpRoute>,
    /// Empty while the node starts.
    pub(crate) started: OnceLock<Arc<StartedNode>>,
    /// Set in a process that is only a schema registry. No node starts there.
    pub(crate) lone: Option<LoneRegistry>,
    pub(crate) has_console: bool,
    pub(crate) mirror: MirrorSlot,
    proxy: Arc<ProxyState>,
    queues: Arc<QueueCallers>,
}

impl RouteTable {
    pub(crate) fn new(lone: Option<LoneRegistry>, has_console: bool) -> Arc<RouteTable> {
        Arc::new_cyclic(|table| {
            let mut routes = monitoring::routes();
            routes.extend(schemas::routes(None));
            let proxy = ProxyState::new();
            routes.extend(proxy::routes(&proxy));
            routes.extend(events::routes(&TopicTails::new()));
            let queues = QueueCallers::new();
            routes.extend(queues::routes(&queues));
            if has_console {
                routes.extend(console::routes());
            }
            if let Some(lone) = &lone {
                routes = schemas::routes(Some(&lone.schemas));
            }
            routes.push(document_route(table.clone()));
            RouteTable {
                routes,
                started: OnceLock::new(),
                lone,
                has_console,
                mirror: MirrorSlot::default(),
                proxy,
                queues,
            }
        })
    }

    /// The routes of a process that is only a mirror.
    pub(crate) fn of_lone_mirror() -> Arc<RouteTable> {
        let mirror = MirrorSlot::default();
        Arc::new(RouteTable {
            routes: monitoring::mirror_routes(&mirror),
            started: OnceLock::new(),
            lone: None,
            has_console: false,
            mirror,
            proxy: ProxyState::new(),
            queues: QueueCallers::new(),
        })
    }

    /// Opens the routes that need the node.
    pub(crate) fn attach(&self, env: &OsEnv, broker: &Broker<OsEnv>) {
        self.started.get_or_init(|| Arc::new(StartedNode::new(env, broker, &self.mirror)));
    }

    /// Drops all that callers have left behind.
    pub(crate) fn sweep(&self) {
        if let Some(node) = self.started.get() {
            self.queues.sweep(node.env.now());
            node.sweep();
            self.proxy.sweep(node.env.now());
        }
    }
}

fn document_route(table: Weak<RouteTable>) -> HttpRoute {
    HttpRoute::new((Method::GET, "/openapi.json"), RouteRight::Open, "This document", move |call| {
        let mut document = table.upgrade().map(|table| openapi::document(&table.routes));
        // Without a server, the paths of the document begin at the root of its host.
        let url = call.base_url();
        if let Some(document) = document.as_mut().filter(|_| url.matches('/').count() > 2) {
            document["servers"] = serde_json::json!([{ "url": url }]);
        }
        std::future::ready(answer::json(JSON, &document))
    })
}
