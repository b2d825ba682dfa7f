//! Server-sent events: the committed records of a topic, for browsers. All streams of a topic share one reader of its
//! newest records (`tail`). A stream that is behind them reads for itself until it has caught up (`backlog`).

use std::sync::Arc;

use hyper::Method;
use ottla_http::answer::{self, HttpResponse};
use ottla_http::error::HttpError;
use ottla_http::route::{HttpRoute, RouteRight, with};
use ottla_protocol::acl::AclOperation;

mod position;

mod filter;

mod event;

mod reader;

mod tail;

mod backlog;

mod start;

mod stream;

pub(crate) use tail::TopicTails;

pub(crate) fn routes(tails: &Arc<TopicTails>) -> Vec<HttpRoute> {
    let right = RouteRight::Topic(AclOperation::Read);
    let summary = "The records of a topic as server-sent events";
    let route = HttpRoute::new(
        (Method::GET, "/topics/{topic}/events"),
        right,
        summary,
        with(tails, stream::serve),
    );
    let route = HttpRoute { checks_query: true, try_again: Some(try_again), ..route };
    vec![route.answers(200, stream::MEDIA_TYPE).query(&[
        ("from", "string", "latest (default), earliest, or the id of an event. The header Last-Event-ID comes first."),
        ("time", "string", "Begins at this time: milliseconds since 1970, or 2026-01-31T12:00:00Z"),
        ("partition", "string", "Only these partitions, separated by commas"),
        ("where", "string", "Only records for which this CEL expression is true: value.total > 100"),
        ("format", "string", "auto (default), json, string or binary. A key or value that does not fit comes as binary."),
    ])]
}

/// A passing fault, such as a node that starts. After any status but 200, a browser would never connect again.
fn try_again(error: &HttpError) -> HttpResponse {
    answer::whole(stream::MEDIA_TYPE, format!("{}{}", stream::RETRY, stream::failure(error)))
}
