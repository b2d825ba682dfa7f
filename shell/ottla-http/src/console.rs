//! The web console under `/console/` (ADR 41). A handler fills the struct of its page, or plans a change. `frame` does
//! the rest. The structs and templates are in `ottla-console`.

use hyper::HeaderMap;
use hyper::header::{self, HeaderValue};
use ottla_client::NodeBuild;
use ottla_console::layout::ConsoleVisit;
use ottla_console::place::PagePlace;

use crate::answer::{HttpBody, HttpResponse};
use crate::error::HttpError;
use crate::route::HttpRoute;

mod change;

mod frame;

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

mod balance;

mod access;

pub(crate) use frame::place_of;

const POLICY: &str = "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; object-src 'none'";

pub(crate) fn routes() -> Vec<HttpRoute> {
    let mut routes = vec![frame::assets()];
    routes.extend(overview::routes());
    routes.extend(topics::routes());
    let watches = std::sync::Arc::default();
    routes.extend(groups::routes(&watches));
    routes.extend(flow::routes(&watches));
    routes.push(waits::route());
    routes.extend(schemas::routes());
    routes.extend(cluster::routes(&watches));
    routes.push(balance::route());
    routes.extend(access::routes());
    routes.extend(topic::routes());
    routes.extend(records::routes());
    routes
}

pub(crate) fn has_path(path: &str) -> bool {
    path.strip_prefix("/console").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Styles and scripts tell nothing about the cluster, so a page of any site may ask for them.
pub(crate) fn is_asset(path: &str) -> bool {
    path.starts_with("/console/assets/")
}

/// The headers of every answer.
pub(crate) fn guards() -> HeaderMap {
    let guards =
        [(header::CONTENT_SECURITY_POLICY, POLICY), (header::REFERRER_POLICY, "same-origin")];
    guards.into_iter().map(|(name, text)| (name, HeaderValue::from_static(text))).collect()
}

/// Puts a page into the response for an error.
pub(crate) fn failure(
    error: &HttpError,
    place: &PagePlace,
    response: HttpResponse,
) -> HttpResponse {
    let visit = ConsoleVisit { version: NodeBuild::own().to_string(), ..ConsoleVisit::default() };
    let page = place.relate(visit.failure(error.status.as_u16(), &error.message));
    response.map(|_| HttpBody::Whole(page.into()))
}
