//! The routes that read and write the current value of a key in a compacted topic, and return pages of such keys. The records have
//! the same JSON form as in event streams.

use std::sync::Arc;

use hyper::Method;
use ottla_http::answer::JSON;
use ottla_http::route::{HttpRoute, RouteRight, with};
use ottla_protocol::acl::AclOperation;

use crate::events::{FORMAT, KEY_FORMAT, PARTITION, PREFIX, STALE, WHERE};
use crate::proxy::ProxyState;

mod reply;

mod one;

mod list;

mod write;

pub(crate) fn routes(state: &Arc<ProxyState>) -> Vec<HttpRoute> {
    let right = RouteRight::Topic(AclOperation::Read);
    let one = HttpRoute::new(
        (Method::GET, "/topics/{topic}/keys/{key}"),
        right,
        "The last record of a key in a compacted topic",
        one::serve,
    );
    let list = HttpRoute::new(
        (Method::GET, "/topics/{topic}/keys"),
        right,
        "The last records of a compacted topic, in the order of their keys",
        list::serve,
    );
    let list = list.query(&[
        PREFIX,
        (
            "after",
            "string",
            "Only greater keys. The field next of an answer has the URL of the next page.",
        ),
        ("page", "string", "A position from the field next of an answer"),
        ("limit", "integer", "The most keys of a page: 100 by default, 10000 at most"),
        WHERE,
        PARTITION,
        KEY_FORMAT,
        FORMAT,
        STALE,
    ]);
    let put = HttpRoute::new(
        (Method::PUT, "/topics/{topic}/keys/{key}"),
        RouteRight::Topic(AclOperation::Write),
        "Sets the value of a key in a compacted topic",
        with(state, write::put),
    );
    let delete = HttpRoute::new(
        (Method::DELETE, "/topics/{topic}/keys/{key}"),
        RouteRight::Topic(AclOperation::Write),
        "Deletes a key of a compacted topic",
        with(state, write::delete),
    );
    let put = put.takes(&[JSON, "application/octet-stream"], || serde_json::json!({}));
    let [put, delete] = [put, delete].map(|route| route.query(&[KEY_FORMAT]).answers(204, JSON));
    let routes = [one.query(&[PARTITION, KEY_FORMAT, FORMAT, STALE]), put, delete, list];
    routes.map(|route| HttpRoute { checks_query: true, ..route }).into()
}
