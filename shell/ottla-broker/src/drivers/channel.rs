//! `ControllerChannel` sends this node's requests to the active controller, which may be this node itself.
//!
//! It finds the active controller, follows a change of leadership, and retries until a time limit. Over the network
//! it connects to the controller's own listener, never to one for clients.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::ClientOptions;
use ottla_env::{Env, MonoTime};
use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::messages::{BrokerRegistrationRequest, EnvelopeRequest, EnvelopeResponse};
use ottla_protocol::{ErrorCode, Message as _, Request};
use ottla_quorum::{QuorumView, RaftDriver};
use ottla_replica_manager::{NodeIdentity, RetriedResponse};

use super::NodeHandles;
use super::controller::{ControllerDriver, ControllerRequest};
use super::metadata::MetadataDriver;
use crate::config::ConfigCell;

mod connections;
mod new_topics;

use connections::{ControllerConnection, ControllerConnections, leader_moved};

/// Pause before the first retry. It doubles with each further one, up to `BACK_OFF_MAX`.
const BACK_OFF_MIN: Duration = Duration::from_millis(20);
const BACK_OFF_MAX: Duration = Duration::from_millis(500);
/// Time limit for one response to this node: the controller may have to wait for its quorum.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// The connection's own timeout for a response. The time limits of the individual requests are shorter.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Sends requests to the active controller.
pub(crate) struct ControllerChannel<E: Env> {
    env: E,
    node: NodeIdentity,
    config: ConfigCell,
    raft: Arc<RaftDriver<E>>,
    metadata: Arc<MetadataDriver<E>>,
    controller: Arc<ControllerDriver<E>>,
    lines: ControllerConnections<E>,
}

/// The destination of a request.
enum Destination {
    Local,
    Remote(String),
    /// The quorum has no leader, or its address is unknown.
    Unknown,
}

impl<E: Env> ControllerChannel<E> {
    pub(crate) fn new(
        handles: &NodeHandles<E>,
        raft: Arc<RaftDriver<E>>,
        metadata: Arc<MetadataDriver<E>>,
        controller: Arc<ControllerDriver<E>>,
    ) -> Arc<Self> {
        let NodeHandles { env, identity: node, config, .. } = handles.clone();
        let lines = ControllerConnections::new();
        Arc::new(Self { env, node, config, raft, metadata, controller, lines })
    }

    /// The metadata quorum, whose leader is the active controller.
    pub(crate) fn raft(&self) -> &Arc<RaftDriver<E>> {
        &self.raft
    }

    /// Sends a request to the active controller and returns its response, even if that has an error code. Retries
    /// until `limit` if there is no response, or if the node answers that it is not the controller.
    pub(crate) async fn call<R: ControllerRequest>(
        &self,
        request: R,
        limit: Duration,
    ) -> Result<R::Response, ErrorCode> {
        Ok(self.call_noting_retries(request, limit).await?.response)
    }

    /// Like [`ControllerChannel::call`], for a caller that must know whether an earlier attempt may still take effect.
    pub(crate) async fn call_noting_retries<R: ControllerRequest>(
        &self,
        request: R,
        limit: Duration,
    ) -> Result<RetriedResponse<R::Response>, ErrorCode> {
        let deadline = self.env.now() + limit;
        let mut back_off = BACK_OFF_MIN;
        let mut follows_silence = false;
        let is_heartbeat = request.heartbeat_of().is_some();
        let line = if is_heartbeat { &self.lines.heartbeats } else { &self.lines.own };
        loop {
            let answer = match self.destination() {
                Destination::Local => {
                    let version = *R::VERSIONS.end();
                    let left = deadline - self.env.now();
                    let work = self.controller.answer(request.clone(), version);
                    self.env.timeout(left, work).await.ok()
                }
                Destination::Remote(address) => {
                    let answer_deadline = deadline.min(self.env.now() + ANSWER_MAX);
                    let answer = self.ask(line, &address, &request, answer_deadline).await;
                    follows_silence |= answer.is_none();
                    answer
                }
                Destination::Unknown => None,
            };
            if let Some(response) = answer
                && R::outcome(&response) != ErrorCode::NotController
            {
                return Ok(RetriedResponse { response, follows_silence });
            }
            self.pause(&mut back_off, deadline).await?;
        }
    }

    /// Forwards a client's request to the active controller on another node (KIP-590), and returns the encoded
    /// response. NOT_CONTROLLER if the controller is on this node by now.
    pub(crate) async fn forward(
        &self,
        envelope: &EnvelopeRequest,
        limit: Duration,
    ) -> Result<Bytes, ErrorCode> {
        let deadline = self.env.now() + limit;
        let mut back_off = BACK_OFF_MIN;
        let line = self.env.timeout(limit, self.lines.take()).await;
        let line = line.map_err(|_| ErrorCode::RequestTimedOut)?;
        loop {
            let answer = match self.destination() {
                Destination::Local if self.controller.is_active() => {
                    return Err(ErrorCode::NotController);
                }
                // If the connection fails, the retry may reach the controller while it still works on the first
                // request. The client then gets the result of its own change as an error, for example
                // TOPIC_ALREADY_EXISTS.
                Destination::Remote(address) => self.ask(&line, &address, envelope, deadline).await,
                Destination::Local | Destination::Unknown => None,
            };
            match answer.map(unwrap_envelope) {
                Some(Err(ErrorCode::NotController)) | None => {}
                Some(outcome) => return outcome,
            }
            self.pause(&mut back_off, deadline).await?;
        }
    }

    /// Registers this node's broker, and returns its epoch. If the active controller runs in the same process, the
    /// broker is unfenced at once: it has applied the same metadata and lives as long as the controller.
    pub(crate) async fn register(
        &self,
        request: BrokerRegistrationRequest,
        limit: Duration,
    ) -> Result<i64, Refusal> {
        if let Some(outcome) = self.register_here(&request).await {
            return outcome;
        }
        let response = self.call(request.clone(), limit).await.map_err(Refusal::bare)?;
        match ErrorCode::from_code_or_unknown(response.error_code) {
            ErrorCode::None => Ok(response.broker_epoch),
            // This node's controller may have become active meanwhile, and mistaken the request for that of another process.
            code @ ErrorCode::DuplicateBrokerRegistration => {
                self.register_here(&request).await.unwrap_or(Err(Refusal::bare(code)))
            }
            code => Err(Refusal::bare(code)),
        }
    }

    /// `None` if the active controller is not in this process.
    async fn register_here(
        &self,
        request: &BrokerRegistrationRequest,
    ) -> Option<Result<i64, Refusal>> {
        if !self.controller.is_active() {
            return None;
        }
        let request = request.clone();
        let version = *BrokerRegistrationRequest::VERSIONS.end();
        let command = ControllerCommand::RegisterBroker { request, version, unfence: true };
        match self.controller.submit(command, false).await {
            Ok(ControllerReply::Registered { broker_epoch }) => Some(Ok(broker_epoch)),
            Ok(ControllerReply::Refused(refusal)) => Some(Err(refusal)),
            Ok(_) => Some(Err(Refusal::bare(ErrorCode::UnknownServerError))),
            Err(ErrorCode::NotController) => None,
            Err(code) => Some(Err(Refusal::bare(code))),
        }
    }

    /// Raises the leader epoch of some of the partitions that a broker leads, and returns how many remain.
    /// NOT_CONTROLLER if the active controller is on another node.
    pub(crate) async fn renew_leader_epochs(&self, broker_id: i32) -> Result<usize, ErrorCode> {
        match self
            .controller
            .submit(ControllerCommand::RenewLeaderEpochs { broker_id }, false)
            .await?
        {
            ControllerReply::Remaining(left) => Ok(left),
            ControllerReply::Refused(refusal) => Err(refusal.code),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    fn destination(&self) -> Destination {
        let view = self.raft.watch();
        let QuorumView { is_me, leader_address, .. } = &*view.borrow();
        match leader_address {
            _ if *is_me => Destination::Local,
            Some(address) => Destination::Remote(address.clone()),
            None => Destination::Unknown,
        }
    }

    /// Sends the request once over the network. `None` if no response came.
    async fn ask<R: Request + Sync>(
        &self,
        line: &ControllerConnection<E>,
        address: &str,
        request: &R,
        deadline: MonoTime,
    ) -> Option<R::Response> {
        let left = deadline - self.env.now();
        let options = self.options();
        let mut used = None;
        let outcome = self.env.timeout(left, async {
            let view = self.raft.watch();
            let connection =
                line.connection(&self.env, self.config.keyring(), address, &options, view).await?;
            used.insert(connection).call(request, Duration::ZERO).await
        });
        let mut view = self.raft.watch();
        let outcome = tokio::select! {
            biased;
            outcome = outcome => Some(outcome),
            // A lost controller sends no response, and the connection may take long to fail.
            () = leader_moved(&mut view, address) => None,
        };
        match outcome {
            Some(Ok(Ok(answer))) => return Some(answer),
            Some(Ok(Err(error))) => {
                tracing::debug!(
                    %error, address, request = R::NAME,
                    "a request to the active controller failed; retrying"
                );
            }
            Some(Err(_)) => {
                tracing::debug!(
                    address,
                    request = R::NAME,
                    "the active controller did not answer in time; retrying"
                );
            }
            None => {}
        }
        if let Some(silent) = used {
            line.forget(&silent).await;
        }
        None
    }

    fn options(&self) -> ClientOptions {
        ClientOptions {
            client_id: format!("ottla-{}", self.node.node_id),
            request_timeout: SILENCE_MAX,
            ..ClientOptions::default()
        }
    }

    /// Waits for a new leader of the quorum, at most for the current back-off.
    async fn pause(&self, back_off: &mut Duration, deadline: MonoTime) -> Result<(), ErrorCode> {
        let left = deadline - self.env.now();
        if left.is_zero() {
            return Err(ErrorCode::RequestTimedOut);
        }
        let mut view = self.raft.watch();
        let before = view.borrow_and_update().leader;
        let moved = async move {
            let _ = view.wait_for(|now| now.leader.is_some() && now.leader != before).await;
        };
        let has_moved = self.env.timeout((*back_off).min(left), moved).await.is_ok();
        // After a change of the quorum's leader, use the shortest back-off: the new leader needs only a moment to become the active
        // controller.
        *back_off = if has_moved { BACK_OFF_MIN } else { (*back_off * 2).min(BACK_OFF_MAX) };
        Ok(())
    }
}

fn unwrap_envelope(answer: EnvelopeResponse) -> Result<Bytes, ErrorCode> {
    match ErrorCode::from_code_or_unknown(answer.error_code) {
        ErrorCode::None => answer.response_data.ok_or(ErrorCode::UnknownServerError),
        code => Err(code),
    }
}
