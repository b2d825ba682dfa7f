//! The records of a topic. One `scan` serves the list, the search, the live stream and the downloads. It reads as the caller, so
//! ACLs and quotas apply.

use hyper::Method;
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_protocol::acl::AclOperation::{Describe, Read, Write};

use super::frame;

mod stored;

mod search_text;

mod search;

mod window;

mod scan;

mod query;

mod list;

mod keys;

mod live;

mod send;

mod upload;

mod one;

mod download;

pub(super) fn routes() -> Vec<HttpRoute> {
    let on = RouteRight::Topic;
    let stream = async |call| {
        let form = frame::form_of(&call)?;
        if form.is_checked("live") {
            live::stream(call, &form)
        } else {
            list::stream(call, &form).await
        }
    };
    let part = (Method::GET, "/console/topics/{topic}/records/{partition}/{offset}/{part}");
    vec![
        frame::page("/console/topics/{topic}", on(Describe), "A topic's records", list::page),
        frame::page(
            "/console/topics/{topic}/keys",
            on(Read),
            "The last record of each key",
            keys::page,
        ),
        HttpRoute::new(
            (Method::POST, "/console/topics/{topic}/records"),
            on(Read),
            "Further or new records",
            stream,
        ),
        frame::page(
            "/console/topics/{topic}/records/{partition}/{offset}",
            on(Read),
            "One record",
            one::page,
        ),
        HttpRoute::new(part, on(Read), "The bytes of a key or a value", download::part),
        HttpRoute::new(
            (Method::GET, "/console/topics/{topic}/download"),
            on(Read),
            "Records as a file",
            download::list,
        ),
        frame::action("/console/topics/{topic}/send", on(Write), "Sends records", send::plan),
        frame::action("/console/topics/{topic}/load", on(Write), "Loads a table", upload::plan),
        HttpRoute::new(
            (Method::POST, "/console/topics/{topic}/text"),
            on(Write),
            "The text of a file",
            upload::text,
        ),
    ]
}
