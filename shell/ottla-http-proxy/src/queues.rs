//! Share groups over HTTP, for languages without a share consumer. A record of a queue is a "job", and a request for jobs is a
//! "take". A take acquires its jobs at the partition leader under a lease, and each job's id names that lease. So this node keeps
//! no state that an acknowledgement needs (ADR 45).

use std::sync::Arc;

use hyper::Method;
use ottla_http::answer::JSON;
use ottla_http::route::{HttpRoute, RouteRight, with};

mod job_id;

mod job;

mod callers;

mod take;

mod acknowledge;

pub(crate) use callers::QueueCallers;

const BODY_BYTES_MAX: usize = 1 << 20;

pub(crate) fn routes(callers: &Arc<QueueCallers>) -> Vec<HttpRoute> {
    let right = RouteRight::Each("READ on the group and on the topic");
    let routes = [
        HttpRoute::new(
            (Method::POST, "/queues/{group}/take"),
            right,
            "Locks jobs of a share group and returns them. Waits while there are none",
            with(callers, take::serve),
        )
        .takes(&[JSON], take::schema),
        HttpRoute::new(
            (Method::POST, "/queues/{group}/acknowledge"),
            right,
            "Accepts, releases or rejects jobs, or renews their locks",
            with(callers, acknowledge::serve),
        )
        .takes(&[JSON], acknowledge::schema),
    ];
    routes
        .into_iter()
        .map(|route| HttpRoute { checks_query: true, body_bytes_max: BODY_BYTES_MAX, ..route })
        .collect()
}
