//! Connections to the active controller. A connection answers its requests in order, so requests that must not wait
//! for slower ones have a connection of their own.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::{ClientOptions, Connection, Error};
use ottla_env::Env;
use ottla_quorum::QuorumView;
use tokio::sync::{Mutex, Semaphore, SemaphorePermit, oneshot, watch};

use crate::security::keyring::{Keyring, PeerRole};

/// Time limit to connect to the controller.
const CONNECT_MAX: Duration = Duration::from_secs(2);

/// A connection that is opened when it is first needed, and again after it failed or the controller moved.
pub(super) struct ControllerConnection<E: Env> {
    held: Arc<Mutex<Option<Arc<Connection<E>>>>>,
}

/// Limit for clients' requests that the controller works on at the same time. Further ones wait.
const CLIENTS_MAX: usize = 16;

/// The connections of a node.
pub(super) struct ControllerConnections<E: Env> {
    /// For heartbeats: if they are delayed, the broker is fenced.
    pub(super) heartbeats: ControllerConnection<E>,
    /// For this node's other requests.
    pub(super) own: ControllerConnection<E>,
    /// Idle connections for forwarded client requests. Each such request gets a connection of its own, because some wait until all
    /// brokers have applied a change.
    idle: parking_lot::Mutex<Vec<ControllerConnection<E>>>,
    clients: Semaphore,
}

/// A connection that one forwarded request is using. It goes back to the idle connections when this is dropped.
pub(super) struct TakenConnection<'a, E: Env> {
    line: ControllerConnection<E>,
    lines: &'a ControllerConnections<E>,
    _permit: SemaphorePermit<'a>,
}

impl<E: Env> ControllerConnections<E> {
    pub(super) fn new() -> Self {
        Self {
            heartbeats: ControllerConnection::new(),
            own: ControllerConnection::new(),
            idle: parking_lot::Mutex::default(),
            clients: Semaphore::new(CLIENTS_MAX),
        }
    }

    /// Takes the idle connection that was used last, or a new one.
    pub(super) async fn take(&self) -> TakenConnection<'_, E> {
        let permit = self.clients.acquire().await.expect("the semaphore is never closed");
        let line = self.idle.lock().pop().unwrap_or_else(ControllerConnection::new);
        TakenConnection { line, lines: self, _permit: permit }
    }
}

impl<E: Env> std::ops::Deref for TakenConnection<'_, E> {
    type Target = ControllerConnection<E>;

    fn deref(&self) -> &ControllerConnection<E> {
        &self.line
    }
}

impl<E: Env> Drop for TakenConnection<'_, E> {
    fn drop(&mut self) {
        let line = ControllerConnection { held: Arc::clone(&self.line.held) };
        self.lines.idle.lock().push(line);
    }
}

impl<E: Env> ControllerConnection<E> {
    fn new() -> Self {
        Self { held: Arc::default() }
    }

    /// Returns the connection to `address`, and opens one if needed. Opening goes on even if the caller gives up: the
    /// next caller would have to wait as long.
    pub(super) async fn connection(
        &self,
        env: &E,
        keyring: &Arc<Keyring>,
        address: &str,
        options: &ClientOptions,
        mut view: watch::Receiver<QuorumView>,
    ) -> Result<Arc<Connection<E>>, Error> {
        let mut held = Arc::clone(&self.held).lock_owned().await;
        if let Some(connection) = &*held
            && connection.address() == address
            && !connection.is_spent()
        {
            return Ok(Arc::clone(connection));
        }
        *held = None;
        let options = ClientOptions { connect_timeout: CONNECT_MAX, ..options.clone() };
        let address = address.to_owned();
        let (sender, receiver) = oneshot::channel();
        let opening = {
            let env = env.clone();
            let address = address.clone();
            let keyring = Arc::clone(keyring);
            async move {
                let opened = keyring.connect(&env, PeerRole::Controller, &address, &options);
                let connection = tokio::select! {
                    biased;
                    connection = opened => connection.map(Arc::new),
                    // Do not wait for a node that lost the leadership.
                    () = leader_moved(&mut view, &address) => Err(controller_moved(&address)),
                };
                if let Ok(connection) = &connection {
                    *held = Some(Arc::clone(connection));
                }
                drop(held);
                // The caller may have given up.
                let _gone = sender.send(connection);
            }
        };
        drop(env.spawn("controller-connect", opening));
        receiver.await.unwrap_or_else(|_| Err(controller_moved(&address)))
    }

    /// Drops a connection after a request without a response. The other node may be gone, and the next request needs
    /// a new connection.
    pub(super) async fn forget(&self, silent: &Arc<Connection<E>>) {
        let mut held = self.held.lock().await;
        if held.as_ref().is_some_and(|held| Arc::ptr_eq(held, silent)) {
            *held = None;
        }
    }
}

/// Completes when the quorum's leader has another address, or none.
pub(super) async fn leader_moved(view: &mut watch::Receiver<QuorumView>, address: &str) {
    let is_other = |now: &QuorumView| now.leader_address.as_deref() != Some(address);
    let _ = view.wait_for(is_other).await;
}

fn controller_moved(address: &str) -> Error {
    let reason = "the active controller moved to another node".to_owned();
    Error::Connect { address: address.to_owned(), reason }
}
