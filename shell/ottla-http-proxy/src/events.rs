//! Server-sent events: the committed records of a topic, for browsers. All streams of a topic share one consumer of its
//! newest records (`tail`). A stream that lags uses a consumer of its own until it has caught up (`backlog`).
//!
//! For a compacted topic, a client can ask for its state instead: first the latest record of each key, then every change (`state`).
//! Such a stream is served from the topic's view, a table in the node's memory with the latest record of each key.

use std::sync::Arc;

use hyper::Method;
use hyper::header::{CACHE_CONTROL, HeaderValue};
use ottla_http::answer::{self, HttpResponse};
use ottla_http::error::HttpError;
use ottla_http::route::{HttpRoute, RouteRight, with};
use ottla_protocol::acl::AclOperation;

mod packed_offsets;

mod position;

mod filter;

mod event;

mod reader;

mod output;

mod tail;

mod backlog;

mod truncation;

mod start;

mod stream;

mod key_query;

mod recent_changes;

mod sent_keys;

mod state;

mod response;

pub(crate) use event::{EventBuilder, EventFormat, RecordEvent};
pub(crate) use filter::StreamFilter;
pub(crate) use key_query::KeyQuery;
use response::{MEDIA_TYPE, SharedReaders};
pub(crate) use start::format;

pub(crate) fn routes() -> Vec<HttpRoute> {
    let shared =
        Arc::new(SharedReaders { tails: tail::TopicTails::new(), recent: Default::default() });
    let one = HttpRoute::new(
        (Method::GET, "/topics/{topic}/events"),
        RouteRight::Topic(AclOperation::Read),
        "The records of a topic as server-sent events",
        with(&shared, response::one_topic),
    );
    let several = HttpRoute::new(
        (Method::GET, "/events"),
        RouteRight::Each("READ on each topic"),
        "The records of several topics as server-sent events",
        with(&shared, response::several_topics),
    );
    let routes = [
        one.query(&[FROM, TIME, PARTITION, WHERE, FORMAT, KEY, PREFIX, KEY_FORMAT, STALE]),
        several.query(&[TOPICS, FROM, TIME, WHERE, FORMAT, KEY, PREFIX, KEY_FORMAT, STALE]),
    ];
    let as_stream = |route: HttpRoute| HttpRoute {
        checks_query: true,
        try_again: Some(try_again),
        ..route.answers(200, MEDIA_TYPE)
    };
    let module = HttpRoute::new(
        (Method::GET, "/live-state.mjs"),
        RouteRight::Open,
        "A JavaScript module that keeps the current values of compacted topics",
        |_| {
            let mut response = answer::whole(JAVASCRIPT, include_str!("../assets/live-state.mjs"));
            // A tab that gets no connection needs the module from the cache, or it cannot tell its user why it waits.
            let caching = HeaderValue::from_static("max-age=60, stale-while-revalidate=604800");
            response.headers_mut().insert(CACHE_CONTROL, caching);
            std::future::ready(Ok(response))
        },
    );
    routes.map(as_stream).into_iter().chain([module.answers(200, JAVASCRIPT)]).collect()
}

/// The response to a temporary error, for example while the node starts. It has status 200, because a browser never reconnects
/// after any other status.
fn try_again(error: &HttpError) -> HttpResponse {
    answer::whole(MEDIA_TYPE, format!("{}{}", response::RETRY, response::failure(error)))
}

const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// Name, JSON type and description of a parameter of the query.
type Parameter = (&'static str, &'static str, &'static str);

const TOPICS: Parameter = ("topics", "string", "The names of the topics, separated by commas");
const FROM: Parameter = (
    "from",
    "string",
    "latest (default), earliest, the id of an event, or state: the last record of each key of a compacted topic, and then its \
     changes. The header Last-Event-ID comes first, except for state.",
);
const TIME: Parameter =
    ("time", "string", "Begins at this time: milliseconds since 1970, or 2026-01-31T12:00:00Z");
const KEY: Parameter = ("key", "string", "With from=state: only this key. It may be repeated.");
pub(crate) const PARTITION: Parameter =
    ("partition", "string", "Only these partitions, separated by commas");
pub(crate) const WHERE: Parameter =
    ("where", "string", "Only records for which this CEL expression is true: value.total > 100");
pub(crate) const FORMAT: Parameter = (
    "format",
    "string",
    "auto (default), json, string or binary. A key or value that does not fit comes as binary.",
);
pub(crate) const PREFIX: Parameter = ("prefix", "string", "Only keys that begin with this text");
pub(crate) const KEY_FORMAT: Parameter = (
    "key_format",
    "string",
    "The form of keys in the request: string (default) as in the field key_text, or binary for base64url",
);
pub(crate) const STALE: Parameter =
    ("stale", "boolean", "Does not ask the leaders, so the latest writes may be missing");
