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
use crate::monitoring::is_health_check;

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
    if !begins_with_health_check(&first) {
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

fn begins_with_health_check(first_bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(first_bytes);
    let mut words = text.split([' ', '?']);
    is_health_check(words.next().unwrap_or_default(), words.next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_path_of_the_first_request_makes_a_health_check() {
        for (first_bytes, expected) in [
            ("GET /healthz HTTP/1.1\r\n", true),
            ("HEAD /kafka/readyz/?synced=true HTTP/1.0\r\n", true),
            ("GET /topics/readyz/records HTTP/1.1\r\n", false),
            ("GET /metrics?from=/healthz HTTP/1.1\r\n", false),
            ("GET /hea\0\0", false),
            ("POST /topics/healthz HTTP/1.1\r\n", false),
            ("", false),
        ] {
            assert_eq!(
                super::begins_with_health_check(first_bytes.as_bytes()),
                expected,
                "{first_bytes}"
            );
        }
    }
}
