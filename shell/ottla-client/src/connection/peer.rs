//! The two steps from `host:port` to a socket. They are separate, because only the second has the connection's time limit.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::lookup::{self, AddressFallback, HostAddresses};
use ottla_env::{Env, compile_once};

use super::Connection;
use crate::error::{Error, Result};
use crate::options::host_and_port;

/// A peer whose host name has been looked up.
pub(crate) struct ResolvedPeer<'a> {
    pub(super) address: &'a str,
    pub(super) host: &'a str,
    found: HostAddresses,
}

impl<'a> ResolvedPeer<'a> {
    /// The lookup of a client. It goes on after `limit`, so a retry may get its result.
    pub(crate) async fn for_client<E: Env>(
        env: &E,
        address: &'a str,
        limit: Duration,
    ) -> Result<ResolvedPeer<'a>> {
        let found = env.timeout(limit, Self::look_up(env, address, AddressFallback::WhileLate));
        found.await.unwrap_or_else(|_| {
            let reason = format!("no name server has answered in {limit:?}");
            Err(Error::Connect { address: address.to_owned(), reason })
        })
    }

    pub(super) async fn for_node<E: Env>(env: &E, address: &'a str) -> Result<ResolvedPeer<'a>> {
        Self::look_up(env, address, AddressFallback::WhileLateOrFailing).await
    }

    async fn look_up<E: Env>(
        env: &E,
        address: &'a str,
        fallback: AddressFallback,
    ) -> Result<ResolvedPeer<'a>> {
        let Some((host, port)) = host_and_port(address) else {
            return Err(Error::Invalid(format!("\"{address}\" is not host:port")));
        };
        match compile_once(lookup::addresses(env, host, port, fallback)).await {
            Ok(found) => Ok(ResolvedPeer { address, host, found }),
            Err(error) => {
                Err(Error::Connect { address: address.to_owned(), reason: error.to_string() })
            }
        }
    }

    /// Ends a connection to an old address when the name servers give another one. Another node may have accepted it.
    pub(super) fn close_if_moved<E: Env>(self, connection: &Connection<E>) {
        if self.found.is_current() {
            return;
        }
        let found = self.found;
        let host = self.host.to_owned();
        let address = self.address.to_owned();
        let env = connection.env.clone();
        let mut ended = connection.waiting.ended.subscribe();
        let waiting = Arc::downgrade(&connection.waiting);
        drop(connection.env.spawn("lookup", async move {
            tokio::select! {
                biased;
                _failed_or_dropped = ended.wait_for(|has_ended| *has_ended) => return,
                _ = found.replaced(&env) => {}
            }
            if let Some(waiting) = waiting.upgrade() {
                // A name may give its addresses in turn. With slow lookups, each connection would then be closed by the next answer.
                lookup::forget(&env, &host);
                let reason = "its host name has another address now".to_owned();
                waiting.fail(Error::Disconnected { address, reason });
            }
        }));
    }

    pub(super) async fn connect<E: Env>(&self, env: &E) -> Result<E::Stream> {
        compile_once(self.found.connect(env)).await.map_err(|error| Error::Connect {
            address: self.address.to_owned(),
            reason: self.with_address_note(error.to_string()),
        })
    }

    /// Notes that a refused certificate may be another host's. The error keeps its kind, because a node logs only that kind, and
    /// the certificate may also be wrong.
    pub(super) fn handshake_failure(&self, error: Error) -> Error {
        match error {
            Error::Invalid(reason) => Error::Invalid(self.with_address_note(reason)),
            error => error,
        }
    }

    fn with_address_note(&self, mut reason: String) -> String {
        if !self.found.is_current() {
            reason += " (at the host's last known address, because its lookup is slow or fails)";
        }
        reason
    }
}
