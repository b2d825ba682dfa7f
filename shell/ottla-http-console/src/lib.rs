//! The web console under `/console/` (ADR 41). A handler fills the struct of its page, or plans a change. `frame` does
//! the rest. The structs and templates are in `ottla-console`.
//!
//! A module uses only modules that stand before it in this file.

use hyper::HeaderMap;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use ottla_http::{BrowserPages, FailureWriter, PAGE_CLOSED, RouteTable};

mod stats;

mod change;

mod frame;

mod sign_on;

mod health;

mod topics;

mod leaders;

mod topic;

mod records;

mod overview;

mod watched;

mod groups;

mod flow;

mod waits;

mod schemas;

mod cluster;

mod broker;

mod balance;

mod access;

const POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; object-src 'none'";

pub fn add_routes(table: &mut RouteTable) {
    table.starts.push(stats::start);
    table.pages =
        Some(BrowserPages { path: "/console", assets: "/console/assets/", guards, failure });
    let routes = &mut table.routes;
    routes.push(frame::assets());
    routes.extend(sign_on::routes());
    routes.extend(overview::routes());
    routes.extend(topics::routes());
    let watches = std::sync::Arc::default();
    routes.extend(groups::routes(&watches));
    routes.extend(flow::routes(&watches));
    routes.push(waits::route());
    routes.extend(schemas::routes());
    routes.extend(cluster::routes(&watches));
    routes.extend(broker::routes(&watches));
    routes.push(balance::route());
    routes.extend(access::routes());
    routes.extend(topic::routes());
    routes.extend(records::routes());
}

fn guards() -> HeaderMap {
    let guards =
        [(header::CONTENT_SECURITY_POLICY, POLICY), (header::REFERRER_POLICY, "same-origin")];
    guards.into_iter().map(|(name, text)| (name, HeaderValue::from_static(text))).collect()
}

fn failure(head: &Parts) -> FailureWriter {
    let place = frame::place_of(head);
    let visit = frame::session_context(head);
    Box::new(move |error| {
        place.make_relative(match error.code {
            PAGE_CLOSED => visit.closed(),
            _ => visit.failure(error.status.as_u16(), &error.message),
        })
    })
}
