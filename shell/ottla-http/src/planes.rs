//! Chooses the threads that serve a connection (ADR 67).
//!
//! A probe that gets no answer has the node restarted, so health checks must not wait for clients. The control plane accepts all
//! connections and looks at their first bytes. It keeps those that ask for a health route, and hands the others to the data plane.
//! That includes all connections with TLS, because handshakes are work that clients can multiply.

use std::sync::Arc;

use ottla_env::Env;
use tokio::sync::Notify;

use crate::connection::{self, AcceptedPeer, IDLE_MAX};
use crate::dispatch::HttpDispatcher;

const TASK: &str = "http connection";

/// Serves a new connection. Call it on the control plane.
pub(crate) async fn serve(dispatcher: Arc<HttpDispatcher>, mut accepted: AcceptedPeer) {
    let data_plane = dispatcher.env.clone();
    let mut first = [0; 256];
    if accepted.tls.is_none() {
        tokio::select! {
            biased;
            () = accepted.place.evicted() => return,
            peeked = accepted.stream.peek(&mut first) => if !matches!(peeked, Ok(1..)) { return },
            () = data_plane.sleep(IDLE_MAX) => return,
        }
    }
    if !first_path(&first).is_some_and(|path| dispatcher.is_health_path(path)) {
        let Ok(stream) = data_plane.adopt(accepted.stream) else { return };
        accepted.stream = stream;
        data_plane.spawn_for_client(TASK, connection::serve(dispatcher, accepted, None));
        return;
    }
    // A proxy may use the connection for other requests later.
    let other_route = Arc::new(Notify::new());
    let mut serving =
        Box::pin(connection::serve(dispatcher, accepted, Some(Arc::clone(&other_route))));
    tokio::select! {
        biased;
        () = other_route.notified() => drop(data_plane.spawn_for_client(TASK, serving)),
        () = &mut serving => {}
    }
}

/// The path of a connection's first request, without its query.
fn first_path(first_bytes: &[u8]) -> Option<&str> {
    str::from_utf8(first_bytes.split(|byte| matches!(byte, b' ' | b'?')).nth(1)?).ok()
}

#[cfg(test)]
mod tests {
    use super::first_path;

    #[test]
    fn the_first_path_ends_at_its_query() {
        assert_eq!(first_path(b"GET /healthz HTTP/1.1\r\n"), Some("/healthz"));
        assert_eq!(first_path(b"HEAD /kafka/readyz?synced=true HTTP/1.0"), Some("/kafka/readyz"));
        assert_eq!(first_path(&[0; 8]), None);
    }
}
