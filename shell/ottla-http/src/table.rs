//! The routing table of one server. Each crate with routes adds its own, with their startup hooks and periodic cleanup.

use std::sync::{Arc, Weak};

use hyper::http::request::Parts;
use hyper::{HeaderMap, Method};
use ottla_env::MonoTime;

use crate::answer::{self, JSON};
use crate::error::HttpError;
use crate::openapi;
use crate::route::{HttpRoute, RouteRight};
use crate::started::StartedNode;

#[derive(Default)]
pub struct RouteTable {
    /// A request is served by the first route that matches it.
    pub routes: Vec<HttpRoute>,
    /// The startup hooks. Each runs once, when the node has started and before any route can use the node.
    pub starts: Vec<fn(&mut StartedNode)>,
    /// The cleanup hooks. Each runs every few seconds, and drops the idle state of callers.
    pub sweeps: Vec<Box<dyn Fn(MonoTime) + Send + Sync>>,
    pub pages: Option<BrowserPages>,
    /// A sentence about the routes that this program was built without. It is added to the response to an unknown path.
    pub left_out: Option<String>,
    /// What the log calls the routes, unless they are metrics and health checks.
    pub title: Option<&'static str>,
}

/// The routes below one path that people open in a browser. No other site may read their responses.
pub struct BrowserPages {
    /// With a slash at its beginning, and none at its end.
    pub path: &'static str,
    /// The beginning of the paths of styles and scripts. They tell nothing about the cluster, so a page of any site may
    /// ask for them.
    pub assets: &'static str,
    /// The security headers that are added to every response.
    pub guards: fn() -> HeaderMap,
    pub failure: fn(&Parts) -> FailureWriter,
}

/// Writes the HTML for the failure of one request.
pub type FailureWriter = Box<dyn FnOnce(&HttpError) -> String + Send>;

impl RouteTable {
    /// Completes the table with `/openapi.json`, which describes it.
    pub fn with_document(mut self) -> Arc<RouteTable> {
        Arc::new_cyclic(|table| {
            self.routes.push(document_route(table.clone()));
            self
        })
    }

    pub(crate) fn pages_at(&self, path: &str) -> Option<&BrowserPages> {
        let is_below = |rest: &str| rest.is_empty() || rest.starts_with('/');
        self.pages.as_ref().filter(|pages| path.strip_prefix(pages.path).is_some_and(is_below))
    }
}

fn document_route(table: Weak<RouteTable>) -> HttpRoute {
    HttpRoute::new((Method::GET, "/openapi.json"), RouteRight::Open, "This document", move |call| {
        let mut document = table.upgrade().map(|table| {
            // Browser pages are left out of the document, because they may change with each release.
            let is_for_programs = |route: &&HttpRoute| table.pages_at(route.pattern).is_none();
            openapi::document(table.routes.iter().filter(is_for_programs))
        });
        // Without a `servers` entry, clients would resolve the document's paths against the root of the host.
        let url = call.base_url();
        if let Some(document) = document.as_mut().filter(|_| url.matches('/').count() > 2) {
            document["servers"] = serde_json::json!([{ "url": url }]);
        }
        std::future::ready(answer::json(JSON, &document))
    })
}
