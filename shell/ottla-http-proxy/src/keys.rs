//! The routes that return the current value of a key in a compacted topic, and pages of such keys. The records have the same JSON
//! form as in event streams.

use hyper::Method;
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_protocol::acl::AclOperation;

use crate::events::{FORMAT, KEY_FORMAT, PARTITION, PREFIX, STALE, WHERE};

mod reply;

mod one;

mod list;

pub(crate) fn routes() -> Vec<HttpRoute> {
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
    let routes = [one.query(&[PARTITION, KEY_FORMAT, FORMAT, STALE]), list];
    routes.map(|route| HttpRoute { checks_query: true, ..route }).into()
}
