//! Connections to other replicas of the metadata log. Each carries one request at a time: the response to a fetch may
//! be delayed, and must not delay the response to a later vote.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{ClientOptions, Connection, Error};
use ottla_env::Env;
use ottla_env::probe::{ProbeResult, probe};
use ottla_raft::endpoints::host_and_port;
use ottla_raft::history::HistoryChecks;
use ottla_raft::message::{QuorumRequest, QuorumResponse};
use ottla_raft::{Endpoint, NodeId, RaftEvent};
use parking_lot::Mutex;

use super::{RaftDriver, outgoing};
use crate::host::QuorumHost;

/// Idle connections to keep for each address.
const IDLE_MAX: usize = 2;

pub(super) struct Links<E: Env> {
    options: ClientOptions,
    host: Arc<dyn QuorumHost<E>>,
    idle: Mutex<BTreeMap<String, Vec<Connection<E>>>>,
    pub(super) history: Mutex<HistoryChecks>,
}

impl<E: Env> Links<E> {
    /// Creates an empty connection pool. `limit` is the time limit for each connection attempt and each request.
    pub(super) fn new(node_id: i32, limit: Duration, host: Arc<dyn QuorumHost<E>>) -> Self {
        let options = ClientOptions {
            client_id: format!("raft-client-{node_id}"),
            topics_by_id: true,
            connect_timeout: limit,
            request_timeout: limit,
            ..ClientOptions::default()
        };
        Self { options, host, idle: Mutex::default(), history: Mutex::default() }
    }

    /// Takes an idle connection or opens a new one. Return it with [`Links::give_back`].
    pub(super) async fn take(
        &self,
        env: &E,
        address: &str,
    ) -> Result<Connection<E>, ottla_client::Error> {
        let idle = self.idle.lock().get_mut(address).and_then(Vec::pop);
        match idle {
            Some(connection) if !connection.is_spent() => Ok(connection),
            _ => {
                self.history.lock().forget(address);
                self.host.connect(env, address, &self.options).await
            }
        }
    }

    /// Opens a connection outside the pool. The peer must answer within `connect_timeout`, which does not include the login.
    pub(super) async fn open(
        &self,
        env: &E,
        address: &str,
        connect_timeout: Duration,
    ) -> Result<Connection<E>, Error> {
        let options = ClientOptions { connect_timeout, ..self.options.clone() };
        self.host.connect(env, address, &options).await
    }

    pub(super) fn give_back(&self, connection: Connection<E>) {
        if connection.is_failed() {
            return;
        }
        let mut idle = self.idle.lock();
        let kept = idle.entry(connection.address().to_owned()).or_default();
        if kept.len() < IDLE_MAX {
            kept.push(connection);
        }
    }
}

impl<E: Env> RaftDriver<E> {
    /// Sends a request in a task of its own, and passes the response to the Raft state machine as an event.
    pub(super) fn send(
        &self,
        to: NodeId,
        endpoint: Endpoint,
        correlation: u64,
        request: QuorumRequest,
    ) {
        let Some(driver) = self.this.upgrade() else { return };
        let exchange = async move {
            driver.clone_check.passed().await;
            let address = host_and_port(&endpoint);
            let (response, is_broken) = match driver.exchange_in_time(&address, request).await {
                Ok(response) => (response, false),
                Err(error) => {
                    tracing::debug!(%address, %error, "a request to another controller failed");
                    let is_broken =
                        matches!(error, Error::Connect { .. } | Error::Disconnected { .. });
                    (QuorumResponse::Failed, is_broken)
                }
            };
            driver.step(RaftEvent::Response { from: to, correlation, response });
            if is_broken {
                driver.check_leader(to, &endpoint).await;
            }
        };
        drop(self.env.spawn("raft-send", exchange));
    }

    /// Sends a request and waits for its response. The request fails if that takes longer than the request timeout.
    ///
    /// A login may outlast that timeout. It is finished all the same, and the next request gets the connection. Otherwise each retry
    /// would begin a new login, and distant voters would never reach each other.
    async fn exchange_in_time(
        &self,
        address: &str,
        request: QuorumRequest,
    ) -> Result<QuorumResponse, Error> {
        let began = self.env.now();
        let connection = self.links.take(&self.env, address).await?;
        let limit = self.links.options.request_timeout;
        if self.env.now().since(began) >= limit {
            self.links.give_back(connection);
            return Ok(QuorumResponse::Failed);
        }
        // The response gets the whole timeout, because giving up closes the connection. The state machine has its own deadline.
        let exchange = outgoing::exchange(self, connection, request);
        self.env.timeout(limit, exchange).await.unwrap_or(Ok(QuorumResponse::Failed))
    }

    /// Called after the connection to `peer` failed. If `peer` leads the quorum and its process is gone, the state machine need not
    /// wait for the fetch timeout.
    async fn check_leader(&self, peer: NodeId, endpoint: &Endpoint) {
        let epoch = {
            let core = self.core.lock();
            let election = core.raft.election();
            if election.leader != Some(peer) {
                return;
            }
            election.epoch
        };
        if probe(&self.env, &endpoint.host, endpoint.port).await == ProbeResult::Refused {
            self.step(RaftEvent::LeaderGone { leader: peer, epoch });
        }
    }
}
