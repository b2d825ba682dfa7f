//! Calls a route from inside the process, as the node itself. It works without a listener.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use http_body_util::BodyExt as _;
use hyper::header::CONTENT_TYPE;
use hyper::{Method, Request};
use ottla_broker::callers::HttpCaller;
use ottla_env::os::OsEnv;

use crate::answer::JSON;
use crate::call::HttpCall;
use crate::error::HttpError;
use crate::peer::HttpPeer;
use crate::route::HttpRoute;
use crate::slots::PendingConnections;

/// Returns the status and the body. The `routes` must need no started node.
pub async fn call(
    env: OsEnv,
    routes: Arc<[HttpRoute]>,
    method: Method,
    target: String,
    json: String,
) -> (u16, Vec<u8>) {
    let calling = async {
        let unknown = || HttpError::new(404, "no such route");
        let request =
            Request::builder().method(method).uri(target).header(CONTENT_TYPE, JSON).body(());
        let (head, ()) = request.map_err(|_| unknown())?.into_parts();
        let route = routes
            .iter()
            .find(|route| route.method == head.method && route.fits(head.uri.path()))
            .ok_or_else(unknown)?;
        let call = HttpCall {
            env,
            started: None,
            peer: Arc::new(own_peer()),
            pattern: route.pattern,
            parameters: route.parameters(head.uri.path()).ok_or_else(unknown)?,
            head,
            caller: HttpCaller::node(),
            login: None,
            body: json.into(),
            stream: None,
        };
        let (head, body) = (route.handler)(call).await?.into_parts();
        let body = body.collect().await.map_err(|error| HttpError::new(500, error.to_string()))?;
        Ok((head.status.as_u16(), body.to_bytes().into()))
    };
    calling.await.unwrap_or_else(|error: HttpError| (error.status.as_u16(), error.to_json().into()))
}

fn own_peer() -> HttpPeer {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    HttpPeer {
        address,
        local: address,
        is_private: true,
        has_tls: false,
        certified: None,
        login: Default::default(),
        page_until: Default::default(),
        is_watched: false.into(),
        has_left: false.into(),
        warnings: Default::default(),
        place: Arc::new(PendingConnections::default()).enter(None),
        unsent_limiter: None,
    }
}
