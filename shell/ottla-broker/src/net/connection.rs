//! One connection in one task. Requests are served and answered in the order in which they arrive.
//!
//! Produce requests overlap: each is appended at once and answered when its records are committed. So one connection
//! can fill a group commit. Every other request waits until the earlier ones are answered.
//!
//! If a client does not read its responses, its next requests wait. If it sends nothing for `connections.max.idle.ms`, the
//! connection is closed.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::{Env, LONG_TURN, MonoTime};
use ottla_protocol::ApiKey;
use tokio::sync::Notify;

use super::budget::Reservation;
use super::intake::{FrameError, RequestFrame};
use super::pending_logins::{PendingLogin, SlotLoss};
use super::pool::BUFFER_BYTES;
use super::report;
use super::socket::{Socket, SocketError};
use crate::api::answer::RequestError;
use crate::api::context::RequestContext;
use crate::api::dispatch::ParsedRequest;
use crate::api::handlers::produce::{self, AppendStep, Unacknowledged};
use crate::api::table::{CallFuture, Route};
use crate::api::throttle::RequestThrottle;
use crate::api::{delegate, dispatch, forward};
use crate::drivers::queues::ShareConnection;
use crate::memory_account::MemoryCharge;
use crate::node::Node;
use crate::phase::{NodePhase, PhaseWait, PhaseWatch, lasting_wait, reached};
use crate::security::open_logins::OpenLogin;
use crate::security::sasl::SaslSession;

mod before_login;
mod fetch;
mod limited;
mod login;
mod metered;
mod share;
mod unread;
mod waiting;

use limited::ConnectionQuotas;
use login::ConnectionLogin;
pub(crate) use login::LoginFailure;
pub(crate) use unread::UnreadHarm;
use unread::UnreadResponses;

/// Limit of unanswered Produce requests. At the limit the connection is not read.
const UNACKNOWLEDGED_MAX: usize = 256;
/// Limit of unsent responses in bytes. At the limit the connection is not read.
const UNSENT_MAX: usize = 256 * 1024;
/// A request of this size names thousands of partitions or members, unless it is a Produce request.
const LONG_REQUEST_BYTES: usize = 128 * 1024;

/// The reason for the end of a connection.
#[derive(Debug)]
pub(crate) enum ConnectionEnd {
    /// The client closed it.
    Left,
    /// Nothing was sent or received for `connections.max.idle.ms`.
    Idle,
    /// A partly received request made no progress, and held memory while other connections waited for memory.
    Stalled,
    /// The client did not read its responses, at the expense of others.
    Unread(UnreadHarm),
    /// The node stops, or is fenced for a disk that hangs.
    Stopping,
    /// The listener wants a login, and the client sent another request first.
    NotLoggedIn(ApiKey),
    LoginFailed(LoginFailure),
    /// The connection was closed before its login was complete, because it took too long or too many others were logging in.
    SlotLost(SlotLoss),
    /// `connections.max.reauth.ms` has passed since the client's login.
    SessionOver,
    /// The client's credentials were changed or removed while it logged in or altered users, or before it asked about delegation tokens.
    LoginRevoked,
    /// The connection exceeds the limit of its address, and does not come from a node.
    AddressLimit,
    /// A request that cannot be answered.
    Refused(RequestError),
    /// Bytes that are not a request of Kafka's protocol.
    Frame(FrameError),
    /// The socket failed.
    Io(std::io::Error),
}

impl From<SocketError> for ConnectionEnd {
    fn from(error: SocketError) -> Self {
        match error {
            SocketError::Io(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                ConnectionEnd::Left
            }
            SocketError::Io(error) => ConnectionEnd::Io(error),
            SocketError::Frame(error) => ConnectionEnd::Frame(error),
        }
    }
}

/// Limits of a connection, from the configuration at the time it was accepted.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ConnectionLimits {
    /// `socket.request.max.bytes`
    pub(crate) frame_bytes: usize,
    /// `connections.max.idle.ms`
    pub(crate) idle: Duration,
}

/// A connected client.
pub(crate) struct ClientConnection<E: Env> {
    node: Arc<Node<E>>,
    context: RequestContext,
    socket: Socket<E::Stream>,
    limits: ConnectionLimits,
    phase: PhaseWatch,
    until_draining: PhaseWait,
    /// Produce requests whose records are appended and not yet committed, oldest first.
    unacknowledged: VecDeque<Unacknowledged<E>>,
    /// Notified when replicas have the records of one of these requests.
    replicated: Arc<Notify>,
    /// Records were appended, and the write-ahead log was not yet asked to write them. One write covers all requests
    /// that have arrived.
    uncommitted: bool,
    /// The broker that sends its heartbeats through this connection, and its epoch.
    heartbeat_of: Option<(i32, i64)>,
    /// Ends the share sessions that this connection has opened, when it is dropped.
    shares: Option<Box<ShareConnection<E>>>,
    active_at: MonoTime,
    /// `None` on a listener without SASL.
    login: Option<Box<ConnectionLogin>>,
    quotas: Option<Box<ConnectionQuotas>>,
    /// The client has exceeded a quota. Its next request waits until then.
    muted_until: Option<MonoTime>,
    /// The part of the budget that the current request holds. `None` for a small request.
    request_memory: Option<Reservation>,
    unread: Option<UnreadResponses>,
    /// Time of the last deadline check.
    checked_at: MonoTime,
    /// One timer for all deadlines. It fires at the earliest of them or before.
    alarm: E::Sleep,
    alarm_at: MonoTime,
}

impl<E: Env> ClientConnection<E> {
    pub(crate) fn new(
        node: Arc<Node<E>>,
        context: RequestContext,
        socket: Socket<E::Stream>,
        limits: ConnectionLimits,
        login: Option<(SaslSession, Option<OpenLogin>)>,
        phase: PhaseWatch,
    ) -> ClientConnection<E> {
        let now = node.env.now();
        let login = login.map(|(session, entry)| {
            let frame_bytes = node.config.get().sasl.server_max_receive_size;
            Box::new(ConnectionLogin::new(session, entry, frame_bytes, limits))
        });
        let limits = login.as_ref().map_or(limits, |login| login.limits());
        let alarm_at = now + limits.idle;
        let alarm = node.env.sleep_until(alarm_at);
        let unacknowledged = VecDeque::new();
        ClientConnection {
            node,
            context,
            socket,
            limits,
            until_draining: lasting_wait(phase.clone(), NodePhase::Draining),
            phase,
            unacknowledged,
            replicated: Arc::new(Notify::new()),
            uncommitted: false,
            heartbeat_of: None,
            shares: None,
            active_at: now,
            login,
            quotas: None,
            muted_until: None,
            request_memory: None,
            unread: None,
            checked_at: now,
            alarm,
            alarm_at,
        }
    }

    /// Serves requests until the client leaves, sends something invalid, or the node stops.
    pub(crate) async fn run(
        mut self,
        slot: Option<PendingLogin>,
        is_only_for_node: bool,
    ) -> ConnectionEnd {
        let welcomed = match slot {
            Some(slot) => Box::pin(self.serve_anonymous(slot, is_only_for_node)).await,
            None => Ok(()),
        };
        let end = match welcomed {
            Ok(()) => self.serve_all().await,
            Err(end) => end,
        };
        if let ConnectionEnd::LoginFailed(failure) = &end {
            report::failed_login(&self.node, &self.context, &failure.to_string());
        }
        self.socket.close();
        // The broker may have died. The controller checks that, so that nobody waits for the broker's session to
        // expire.
        if let Some((broker_id, broker_epoch)) = self.heartbeat_of {
            self.node.controller.suspect(broker_id, broker_epoch);
        }
        end
    }

    async fn serve_all(&mut self) -> ConnectionEnd {
        loop {
            if let Err(end) = self.serve_arrived().await {
                // Earlier requests still get their responses, as far as the socket accepts them without waiting.
                let _ = self.settle().await;
                let _ = self.socket.send();
                return end;
            }
            let waited = match self.quotas.as_ref().and_then(|quotas| quotas.socket_time()) {
                Some(time) => Box::pin(self.wait_limited(time)).await,
                None => self.acknowledge_and_wait().await,
            };
            if let Err(end) = waited {
                return end;
            }
            self.node.env.yield_if_turn_over().await;
        }
    }

    /// Serves the requests that have fully arrived, within the limits.
    async fn serve_arrived(&mut self) -> Result<(), ConnectionEnd> {
        while self.may_serve() {
            match self.socket.next_frame(self.limits.frame_bytes).map_err(ConnectionEnd::Frame)? {
                Some(frame) => self.serve_metered(frame).await?,
                None => break,
            }
            if self.socket.is_mid_frame() && self.node.env.is_turn_over() {
                // The next turn may be far away, so the responses so far do not wait for it.
                self.acknowledge_and_send()?;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    fn may_serve(&self) -> bool {
        self.has_room() && *self.phase.borrow() == NodePhase::Serving
    }

    async fn serve(&mut self, frame: RequestFrame) -> Result<(), ConnectionEnd> {
        let RequestFrame { mut bytes, has_own_buffer, reservation } = frame;
        if self.login.is_some() {
            let Some(request) = self.serve_login(bytes).await? else { return Ok(()) };
            bytes = request;
        }
        if delegate::is_asked(&bytes) && !self.context.is_controller {
            return Box::pin(self.serve_delegation(bytes)).await;
        }
        let length = bytes.len();
        let own_buffer = has_own_buffer.then(|| bytes.clone());
        let mut request =
            dispatch::request::<E>(bytes, &mut self.context).map_err(ConnectionEnd::Refused)?;
        request.own_buffer = own_buffer;
        if self.node.lifecycle.clients.refuses(request.row.key) && !self.context.is_controller {
            return Err(ConnectionEnd::Stopping);
        }
        self.request_memory = reservation;
        let _waiting = self.charge_as_waiting(request.row.key, length);
        let alters_users = request.row.key == ApiKey::AlterUserScramCredentials;
        if alters_users {
            self.suspend_watch();
        }
        let served = match self.node.metadata.has_quotas() && !self.context.is_controller {
            true => Box::pin(self.serve_limited(request, length)).await,
            false => self.route(request, None).await,
        };
        self.request_memory = None;
        if alters_users { served.and_then(|()| self.resume_watch()) } else { served }
    }

    /// Moves a request that waits for as long as its client likes from the budget to an account of its own, if that has room.
    /// Otherwise enough idle consumers would stop all producers, and the first members of a group would keep the last ones out.
    fn charge_as_waiting(&mut self, key: ApiKey, length: usize) -> Option<MemoryCharge> {
        let may_wait = matches!(
            key,
            ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::JoinGroup | ApiKey::SyncGroup
        );
        if !may_wait || self.request_memory.is_none() {
            return None;
        }
        // Its watchers or its member take about as much again.
        let charge = self.node.waiting_memory.try_charge(2 * length)?;
        self.request_memory = None;
        Some(charge)
    }

    /// Lets another broker name the HTTP caller for whom it uses this connection.
    async fn serve_delegation(&mut self, frame: Bytes) -> Result<(), ConnectionEnd> {
        self.settle().await?;
        let answer = delegate::serve(&self.node, &mut self.context, frame);
        let answer = answer.map_err(ConnectionEnd::Refused)?;
        self.quotas = None;
        self.socket.outgoing.push(answer.chunks, answer.length);
        Ok(())
    }

    /// Passes a request to its handler. `throttle` is `None` in a cluster without quotas.
    async fn route(
        &mut self,
        ParsedRequest { row, body, own_buffer }: ParsedRequest<E>,
        mut throttle: Option<&mut RequestThrottle>,
    ) -> Result<(), ConnectionEnd> {
        let mut answer = match row.route {
            Route::Produce => {
                let throttle_ms = throttle.map_or(0, |throttle| throttle.wait_ms);
                return self.produce(body, own_buffer, throttle_ms).await;
            }
            Route::Fetch => return self.serve_fetch(body, throttle).await,
            Route::Share => {
                Box::pin(self.serve_share(row.key, body, throttle.as_deref_mut())).await?
            }
            Route::Plain(call) => {
                let body = self.begin_in_order(body).await?;
                let ClientConnection { node, context, socket, phase, limits, .. } = self;
                let work = pin!(unless_closing(call(node, context, body), phase));
                socket.drive(work, limits.frame_bytes, false).await??
            }
            Route::Controller(call) => {
                let body = self.begin_in_order(body).await?;
                let ClientConnection { node, context, socket, phase, limits, heartbeat_of, .. } =
                    self;
                let work = pin!(async {
                    let answering = forward::serve(node, context, row.key, call, body);
                    let answer = unless_closing(answering, phase).await?;
                    // Store this inside `work`, because `work` runs to its end even if the connection breaks meanwhile.
                    *heartbeat_of = answer.heartbeat_of.or(*heartbeat_of);
                    Ok::<_, ConnectionEnd>(answer.response)
                });
                socket.drive(work, limits.frame_bytes, false).await??
            }
        };
        check_node(&self.node)?;
        if let (Some(throttle), Some(first)) = (throttle, answer.chunks.first_mut()) {
            throttle.stamp(row.key, self.context.version, first);
        }
        assert!(self.unacknowledged.is_empty(), "requests are answered in order");
        self.socket.outgoing.push(answer.chunks, answer.length);
        self.active_at = self.node.env.now();
        Ok(())
    }

    /// Waits until all earlier requests are answered. Returns the request's body.
    async fn begin_in_order(&mut self, body: Bytes) -> Result<Bytes, ConnectionEnd> {
        let body = unpinned(body);
        self.request_memory.iter_mut().for_each(|memory| memory.shrink_to(body.len()));
        self.settle().await?;
        if body.len() >= LONG_REQUEST_BYTES {
            self.node.env.begin_turn(LONG_TURN).await;
        }
        Ok(body)
    }

    /// Appends the records at once. The response follows when they are committed.
    async fn produce(
        &mut self,
        body: Bytes,
        own_buffer: Option<Bytes>,
        throttle_ms: i32,
    ) -> Result<(), ConnectionEnd> {
        // Use the time of the last read, so that the clock is read only once for all requests that arrived with it.
        let arrived_at = self.active_at;
        let mut append = produce::begin(&self.context, body, own_buffer, arrived_at)
            .map_err(ConnectionEnd::Refused)?;
        if append.is_transactional() {
            // Write the earlier requests first, because one of them may begin this producer's transaction.
            self.commit().await;
            let ClientConnection { node, context, socket, limits, .. } = self;
            let work = pin!(append.confirm(node, context));
            socket.drive(work, limits.frame_bytes, false).await?;
        }
        loop {
            // Each wait below may commit. The records of the next step need another commit, or they would wait for the flusher.
            self.uncommitted = true;
            match append.step(&self.node, &self.context) {
                AppendStep::Done => break,
                AppendStep::TurnOver => tokio::task::yield_now().await,
                AppendStep::Busy => self.wait_for_log().await?,
                AppendStep::NeedsSchemas => {
                    self.commit().await;
                    let ClientConnection { node, socket, limits, .. } = self;
                    let work = pin!(Box::pin(append.read_schemas(node)));
                    socket.drive(work, limits.frame_bytes, false).await?;
                }
            }
            self.active_at = self.node.env.now();
        }
        let appended = append.finish(&self.node, &self.context, &self.replicated);
        if let Some(mut appended) = appended.map_err(ConnectionEnd::Refused)? {
            appended.throttle(throttle_ms);
            self.unacknowledged.push_back(appended);
        }
        Ok(())
    }
}

/// Ends the connection if this node has failed. Responses of a failed node may be wrong.
fn check_node<E: Env>(node: &Node<E>) -> Result<(), ConnectionEnd> {
    if node.env.is_node_failed() { Err(ConnectionEnd::Stopping) } else { Ok(()) }
}

/// Copies a body out of the read buffer: the request may wait for long, and other connections can use the buffer
/// meanwhile. A body too large for that buffer has one of its own and is not copied.
fn unpinned(body: Bytes) -> Bytes {
    if body.len() < BUFFER_BYTES { Bytes::copy_from_slice(&body) } else { body }
}

/// Waits for a response, and gives up when the node closes its connections.
async fn unless_closing<A>(
    answering: CallFuture<'_, A>,
    phase: &mut PhaseWatch,
) -> Result<A, ConnectionEnd> {
    tokio::select! {
        biased;
        answer = answering => answer.map_err(ConnectionEnd::Refused),
        () = reached(phase, NodePhase::Closing) => Err(ConnectionEnd::Stopping),
    }
}
