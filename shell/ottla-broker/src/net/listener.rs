//! Accepts the connections of a listener and starts a task for each of them.
//!
//! - At `max.connections` the listener accepts no more until a connection ends.
//! - New connections are closed at once if their address has too many already, or if the process has no free file
//!   descriptors.
//! - Beyond `max.connection.creation.rate` the listener pauses. An address beyond its own rate is held, then closed.
//! - After an error of `accept`, the listener pauses and tries again. The pause doubles each time.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, Listener as _, Stream as _, Task};
use ottla_protocol::Str;
use ottla_tls::{ServerTls, TlsSession};

use super::bound::BoundListener;
use super::budget::Budget;
use super::connection::{ClientConnection, ConnectionEnd, ConnectionLimits, UnreadHarm};
use super::gate::{ConnectionPermit, ConnectionRefusal, Gate};
use super::hello::WrongHellos;
use super::intake::FrameError;
use super::pace::{self, AddressPace};
use super::pending_logins::{PendingLogin, PendingLogins, SlotLoss};
use super::pool::BufferPool;
use super::report;
use super::socket::Socket;
use super::tls::{self, HandshakeEnd};
use crate::api::context::RequestContext;
use crate::api::principal::Principal;
use crate::node::Node;
use crate::phase::{NodePhase, PhaseSender, PhaseWatch, reached};
use crate::security::sasl::SaslSession;

const ADDRESS_LIMIT: &str =
    "connection closed: its address has as many connections as max.connections.per.ip allows";
const BACK_OFF_MIN: Duration = Duration::from_millis(10);
const BACK_OFF_MAX: Duration = Duration::from_secs(1);
const NEVER: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Parts of the node that all listeners share.
pub(crate) struct ListenerContext<E: Env> {
    /// The environment for the listeners' tasks. That of the controller listeners is the control plane.
    env: E,
    pub(crate) node: Arc<Node<E>>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) pool: Arc<BufferPool>,
    pub(crate) phase: PhaseWatch,
    pub(crate) wrong_hellos: WrongHellos,
    pending_logins: Arc<PendingLogins>,
}

impl<E: Env> ListenerContext<E> {
    pub(crate) fn new(
        env: E,
        node: &Arc<Node<E>>,
        gate: Arc<Gate>,
        budget: Arc<Budget>,
        phase: &PhaseSender,
    ) -> Arc<ListenerContext<E>> {
        Arc::new(ListenerContext {
            env,
            node: Arc::clone(node),
            pending_logins: PendingLogins::new(budget.limit_bytes()),
            gate,
            budget,
            pool: Arc::default(),
            phase: phase.subscribe(),
            wrong_hellos: WrongHellos::default(),
        })
    }
}

/// Name and kind of a listener.
#[derive(Debug, Clone)]
struct ListenerKind {
    name: Arc<str>,
    /// Named in `controller.listener.names`.
    is_controller: bool,
    wants_login: bool,
    /// Only other nodes use the listener, so the node-wide limits on connections do not apply to it.
    is_protected: bool,
}

/// Serves all addresses of a listener.
pub(crate) fn serve<E: Env>(
    listening: &Arc<ListenerContext<E>>,
    listener: BoundListener<E>,
) -> Vec<Task> {
    let name = Arc::from(listener.name.as_str());
    let BoundListener { is_controller, wants_login, .. } = listener;
    let config = listening.node.config.get();
    let is_for_brokers =
        config.inter_broker_listener().is_some_and(|own| own.name == listener.name);
    let has_others =
        config.listeners.iter().any(|other| !other.is_controller && other.name != listener.name);
    let kind = ListenerKind {
        name,
        is_controller,
        wants_login,
        is_protected: is_for_brokers && has_others,
    };
    let accept = |socket| accept_loop(Arc::clone(listening), socket, kind.clone());
    let sockets = listener.sockets.into_iter();
    sockets.map(|socket| listening.env.spawn_lasting("listener", accept(socket))).collect()
}

/// Accepts connections until the node begins to shut down.
async fn accept_loop<E: Env>(
    listening: Arc<ListenerContext<E>>,
    listener: E::Listener,
    kind: ListenerKind,
) {
    let name = &kind.name;
    let mut phase = listening.phase.clone();
    let mut back_off = BACK_OFF_MIN;
    let node = &listening.node;
    let mut pause = None;
    loop {
        let accepted = tokio::select! {
            biased;
            () = reached(&mut phase, NodePhase::Draining) => return,
            accepted = accept(&listening, &listener, &kind, pause.take()) => accepted,
        };
        match accepted {
            Ok((stream, peer)) => {
                back_off = BACK_OFF_MIN;
                pause = pace::of_listener(node, name, kind.is_protected || kind.is_controller);
                match listening.gate.enter(name, peer.ip()) {
                    Ok(permit) => admit(&listening, stream, peer, &kind, permit),
                    Err(ConnectionRefusal::Address)
                        if !node.security.audit.may_warn(node.env.now()) => {}
                    Err(refusal) => log_rejected(peer, name, refusal),
                }
            }
            Err(error) => {
                tracing::warn!(%error, listener = %name, "listener cannot accept connections; it tries again");
                let env = &listening.env;
                tokio::select! {
                    biased;
                    () = reached(&mut phase, NodePhase::Draining) => return,
                    () = env.sleep(back_off) => {}
                }
                back_off = (back_off * 2).min(BACK_OFF_MAX);
            }
        }
    }
}

async fn accept<E: Env>(
    listening: &ListenerContext<E>,
    listener: &E::Listener,
    kind: &ListenerKind,
    pause: Option<Duration>,
) -> std::io::Result<(E::Stream, SocketAddr)> {
    let room = async {
        if let Some(pause) = pause {
            listening.env.sleep(pause).await;
        }
        listening.gate.has_room(&kind.name, kind.is_protected).await;
    };
    listening.node.meters.blocked(&kind.name, room).await;
    listener.accept().await
}

fn log_rejected(peer: SocketAddr, listener: &str, refusal: ConnectionRefusal) {
    match refusal {
        ConnectionRefusal::Address => {
            tracing::info!(
                %peer,
                listener,
                "{ADDRESS_LIMIT}"
            );
        }
        ConnectionRefusal::Process { is_first: true } => {
            tracing::warn!(
                %peer,
                listener,
                "new connections are closed at once: the process has reached its limit of open files and sockets; \
                 look for a client that leaks connections, or raise the limit (ulimit -n)"
            );
        }
        ConnectionRefusal::Process { .. } => {
            tracing::debug!(%peer, listener, "connection closed: the process has reached its limit of open files");
        }
    }
}

/// Starts the task of an accepted connection.
fn admit<E: Env>(
    listening: &Arc<ListenerContext<E>>,
    stream: E::Stream,
    peer: SocketAddr,
    kind: &ListenerKind,
    permit: ConnectionPermit,
) {
    let Ok(local) = stream.local_addr() else { return };
    let context = RequestContext {
        version: 0,
        correlation_id: 0,
        client_id: None,
        traits: Default::default(),
        peer,
        local,
        listener: Arc::clone(&kind.name),
        is_controller: kind.is_controller,
        principal: Principal::anonymous(),
    };
    let newcomer = AcceptedClient { stream, context, wants_login: kind.wants_login, permit };
    let node = &listening.node;
    let env = &listening.env;
    let tls = node.config.keyring().tls(&kind.name);
    let slot = || {
        listening.pending_logins.enter(peer.ip(), listening.gate.capacity(&kind.name), env.now())
    };
    let is_secured = tls.is_some() || kind.wants_login;
    let pace = match kind.is_controller {
        true => AddressPace::Admit,
        false => pace::of_address(node, peer.ip(), is_secured),
    };
    match pace {
        AddressPace::Admit => welcome(listening, newcomer, tls, slot),
        AddressPace::Delay(delay) => {
            let mut slot = slot();
            let listening = Arc::clone(listening);
            drop(env.spawn("held", async move {
                let env = &listening.env;
                if slot.during(env, env.sleep(delay)).await.is_ok() {
                    welcome(&listening, newcomer, tls, || slot);
                }
            }));
        }
        AddressPace::Close { limit, held } => {
            if node.security.audit.may_warn(env.now()) {
                tracing::info!(%peer, "connection closed: its address has exceeded {limit}");
            }
            let mut slot = slot();
            let env = env.clone();
            drop(listening.env.spawn("held", async move {
                let _either = slot.during(&env, env.sleep(held)).await;
                drop(newcomer);
            }));
        }
    }
}

/// Begins with the TLS handshake, or else with the client's requests.
fn welcome<E: Env>(
    listening: &Arc<ListenerContext<E>>,
    client: AcceptedClient<E>,
    tls: Option<Arc<ServerTls>>,
    slot: impl FnOnce() -> PendingLogin,
) {
    match tls {
        Some(tls) => {
            let encrypting = encrypt(Arc::clone(listening), tls, client, slot());
            drop(listening.env.spawn_for_client("handshake", encrypting));
        }
        None => {
            let is_pending = client.wants_login || client.permit.is_only_for_node;
            start(listening, client, None, is_pending.then(slot))
        }
    }
}

/// Serves a connection from inside this process. `context` names its client, who needs no login.
pub(crate) fn serve_inner<E: Env>(
    listening: &Arc<ListenerContext<E>>,
    stream: E::Stream,
    context: RequestContext,
) -> Result<(), ConnectionRefusal> {
    let permit = listening.gate.enter(&Arc::from("HTTP"), context.peer.ip())?;
    start(listening, AcceptedClient { stream, context, wants_login: false, permit }, None, None);
    Ok(())
}

/// A connection before its first request.
struct AcceptedClient<E: Env> {
    stream: E::Stream,
    context: RequestContext,
    wants_login: bool,
    permit: ConnectionPermit,
}

/// Makes the TLS handshake, then starts to serve the client.
async fn encrypt<E: Env>(
    listening: Arc<ListenerContext<E>>,
    tls: Arc<ServerTls>,
    mut client: AcceptedClient<E>,
    mut slot: PendingLogin,
) {
    let env = &listening.env;
    let mut phase = listening.phase.clone();
    // With SASL the login names the user, and the certificate is only checked.
    let handshake = tls::handshake(env, &tls, &mut client.stream, !client.wants_login);
    let outcome = tokio::select! {
        biased;
        () = reached(&mut phase, NodePhase::Draining) => return,
        outcome = slot.during(env, handshake) => outcome,
    };
    let peer = client.context.peer;
    let port = client.context.local.port();
    let outcome = match outcome {
        Ok(outcome) => outcome,
        Err(loss) => return log_end(&listening.node, peer, ConnectionEnd::SlotLost(loss)),
    };
    match outcome {
        Ok((session, user)) => {
            if let Some(user) = user {
                tracing::debug!(%peer, user, "client has shown a certificate");
                client.context.principal = Principal::user(Str::from(user));
            }
            return start(&listening, client, Some(Box::new(session)), Some(slot));
        }
        Err(HandshakeEnd::Left) => return,
        Err(HandshakeEnd::Foreign(hello)) => {
            listening.wrong_hellos.tell(hello, peer.ip(), port, env.now())
        }
        Err(HandshakeEnd::Refused(reason)) => {
            let listener = &*client.context.listener;
            report::failed_login(&listening.node, &client.context, &format!("TLS: {reason}"));
            if listening.node.security.audit.may_warn(env.now()) {
                tracing::info!(%peer, listener, "TLS handshake with a client failed: {reason}");
            }
        }
    }
    let _either = slot.during(env, tls::linger(env, client.stream)).await;
}

/// Starts the task that serves a client's requests.
fn start<E: Env>(
    listening: &Arc<ListenerContext<E>>,
    client: AcceptedClient<E>,
    session: Option<Box<TlsSession>>,
    slot: Option<PendingLogin>,
) {
    let AcceptedClient { mut stream, context, wants_login, permit } = client;
    let disconnector = if context.is_controller { None } else { stream.disconnector() };
    let number =
        disconnector.map(|disconnector| listening.node.lifecycle.clients.add(disconnector));
    let login = wants_login.then(|| {
        let entry = stream.disconnector().map(|close| listening.node.metadata.logins.add(close));
        (SaslSession::new(Arc::clone(&context.listener)), entry)
    });
    let peer = context.peer;
    let local = context.local;
    let meter = listening.node.meters.new_connection(&context.listener);
    let socket = Socket::new(
        stream,
        session,
        meter,
        Arc::clone(&listening.pool),
        Arc::clone(&listening.budget),
        listening.node.response_memory.charge(),
    );
    let node = Arc::clone(&listening.node);
    let limits = limits(&node);
    let phase = listening.phase.clone();
    let connection = ClientConnection::new(node, context, socket, limits, login, phase);
    let listening_of_task = Arc::clone(listening);
    listening.env.spawn_for_client("connection", async move {
        let end = connection.run(slot, permit.is_only_for_node).await;
        if let Some(number) = number {
            listening_of_task.node.lifecycle.clients.remove(number);
        }
        if let ConnectionEnd::Frame(FrameError::Foreign(hello)) = end {
            let now = listening_of_task.node.env.now();
            listening_of_task.wrong_hellos.tell(hello, peer.ip(), local.port(), now);
        } else {
            log_end(&listening_of_task.node, peer, end);
        }
        drop(permit);
    });
}

/// Limits of a new connection, from the current configuration.
fn limits<E: Env>(node: &Node<E>) -> ConnectionLimits {
    let config = node.config.get();
    ConnectionLimits {
        frame_bytes: usize::try_from(config.listener.socket_request_max_bytes).unwrap_or(0),
        idle: idle_max(config.listener.connections_max_idle_ms),
    }
}

/// `connections.max.idle.ms`. A negative value means no limit, here 100 years.
fn idle_max(ms: i64) -> Duration {
    u64::try_from(ms).map_or(NEVER, |ms| Duration::from_millis(ms).min(NEVER))
}

/// Logs the end of a connection, unless the client closed it or it was idle.
fn log_end<E: Env>(node: &Node<E>, peer: SocketAddr, end: ConnectionEnd) {
    match end {
        ConnectionEnd::Io(error) => tracing::debug!(%peer, %error, "connection lost"),
        ConnectionEnd::Left | ConnectionEnd::Idle | ConnectionEnd::Stopping => {}
        _ if !node.security.audit.may_warn(node.env.now()) => {}
        ConnectionEnd::SlotLost(SlotLoss::TooSlow) => {
            tracing::info!(%peer, "connection closed: the client did not finish its login in time")
        }
        ConnectionEnd::SlotLost(SlotLoss::Crowded) => tracing::info!(
            %peer,
            "connection closed: too many clients have not logged in yet, and this address has the most of them"
        ),
        ConnectionEnd::AddressLimit => tracing::info!(%peer, "{ADDRESS_LIMIT}"),
        ConnectionEnd::Refused(error) => tracing::info!(%peer, %error, "connection closed"),
        ConnectionEnd::Frame(error) => tracing::info!(%peer, %error, "connection closed"),
        ConnectionEnd::LoginFailed(failure) => tracing::info!(%peer, %failure, "login failed"),
        ConnectionEnd::NotLoggedIn(api) => tracing::info!(
            %peer,
            api = api.name(),
            "connection closed: the client did not log in; set security.protocol=SASL_PLAINTEXT or SASL_SSL, and \
             sasl.mechanism, in its configuration"
        ),
        ConnectionEnd::LoginRevoked => tracing::info!(
            %peer,
            "connection closed during its login, or at a request about users or delegation tokens: its credentials have been changed or removed"
        ),
        ConnectionEnd::SessionOver => tracing::info!(
            %peer,
            "connection closed: the client did not log in again within connections.max.reauth.ms, or before its token expired"
        ),
        ConnectionEnd::Unread(UnreadHarm::Memory) => tracing::warn!(
            %peer,
            "connection closed: the client does not read its responses, and others need their memory; \
             lower its fetch.max.bytes, or raise ottla.memory.budget"
        ),
        ConnectionEnd::Unread(UnreadHarm::DeletedFile) => tracing::info!(
            %peer,
            "connection closed: the client does not read a response, which keeps a deleted segment on the disk"
        ),
        ConnectionEnd::Stalled => tracing::info!(
            %peer,
            "connection closed: the rest of a request did not arrive, and other connections wait for its memory"
        ),
    }
}

#[cfg(test)]
mod tests;
