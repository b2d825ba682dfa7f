//! Opens and shares a client's connections: one for each broker and lane.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use ottla_env::{Env, compile_once};

use super::{Client, ClientInner, Lane, Target};
use crate::cluster::{Broker, Cluster};
use crate::connection::{Connection, ResolvedPeer};
use crate::error::{Error, Result};
use crate::options::ClientOptions;

/// Time limit for connecting to one broker while there are others to try.
const FIRST_CONNECT_MAX: Duration = Duration::from_secs(1);

pub(super) type ConnectionSlots<E> = BTreeMap<(ConnectionPeer, Lane), Arc<ConnectionSlot<E>>>;

/// Holds the connection to one peer. A caller holds the lock while it opens the connection.
pub(super) struct ConnectionSlot<E: Env> {
    connection: tokio::sync::Mutex<Option<Arc<Connection<E>>>>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ConnectionPeer {
    Bootstrap(usize),
    Broker { id: i32, address: String },
}

impl<E: Env> Client<E> {
    /// Returns a working connection to the target.
    pub(crate) async fn connection(
        &self,
        target: Target,
        lane: Lane,
    ) -> Result<Arc<Connection<E>>> {
        let cluster = self.cluster();
        let broker = match target {
            Target::Any => return self.any_connection(&cluster, lane).await,
            Target::Controller => cluster.controller_id,
            Target::Broker(id) => id,
        };
        match cluster.brokers.get(&broker) {
            Some(broker) => self.to_broker(broker, lane).await,
            // Clients may not see the controller. Then any broker forwards the request.
            None if target == Target::Controller => self.any_connection(&cluster, lane).await,
            None => Err(Error::Disconnected {
                address: format!("broker {broker}"),
                reason: "the cluster no longer lists it".to_owned(),
            }),
        }
    }

    /// Tries the known brokers, beginning with a random one, then the bootstrap addresses. A broker that accepts
    /// connections but never answers must not delay the others. So all of them are tried with a short time limit first,
    /// and with the full one after that.
    async fn any_connection(&self, cluster: &Cluster, lane: Lane) -> Result<Arc<Connection<E>>> {
        let ClientInner { env, options, dialer, .. } = &*self.inner;
        if dialer.is_some() {
            return self.to_peer(ConnectionPeer::Bootstrap(0), "", lane).await;
        }
        let brokers: Vec<&Broker> = cluster.brokers.values().collect();
        let start = env.random_u64() as usize % brokers.len().max(1);
        let (before, after) = brokers.split_at(start);
        let brokers = after.iter().chain(before).map(|broker| {
            let address = broker.address();
            (ConnectionPeer::Broker { id: broker.id, address: address.clone() }, address)
        });
        let bootstrap = options.bootstrap.iter().enumerate();
        let bootstrap =
            bootstrap.map(|(index, address)| (ConnectionPeer::Bootstrap(index), address.clone()));
        let peers: Vec<(ConnectionPeer, String)> = brokers.chain(bootstrap).collect();
        if peers.len() > 1 {
            for (peer, address) in &peers {
                let opened =
                    env.timeout(FIRST_CONNECT_MAX, self.to_peer(peer.clone(), address, lane));
                if let Ok(Ok(connection)) = opened.await {
                    return Ok(connection);
                }
            }
        }
        let mut failure =
            Error::Invalid("no bootstrap address was given (-b host:port)".to_owned());
        for (peer, address) in peers {
            match self.to_peer(peer, &address, lane).await {
                Ok(connection) => return Ok(connection),
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Returns a connection to one of the bootstrap addresses. The future's type is erased, because opening a connection to a broker
    /// may call this.
    pub(super) fn bootstrap_connection(&self) -> BoxFuture<'_, Result<Arc<Connection<E>>>> {
        compile_once(async { self.any_connection(&Cluster::default(), Lane::default()).await })
    }

    async fn to_broker(&self, broker: &Broker, lane: Lane) -> Result<Arc<Connection<E>>> {
        let address = broker.address();
        self.to_peer(
            ConnectionPeer::Broker { id: broker.id, address: address.clone() },
            &address,
            lane,
        )
        .await
    }

    /// Returns the peer's connection on a lane. The first caller opens it while the others wait.
    async fn to_peer(
        &self,
        peer: ConnectionPeer,
        address: &str,
        lane: Lane,
    ) -> Result<Arc<Connection<E>>> {
        let broker = match peer {
            ConnectionPeer::Broker { id, .. } => Some(id),
            ConnectionPeer::Bootstrap(_) => None,
        };
        let slot = {
            let mut connections = self.inner.connections.lock();
            let empty = || Arc::new(ConnectionSlot { connection: tokio::sync::Mutex::new(None) });
            connections.entry((peer, lane)).or_insert_with(empty).clone()
        };
        let mut held = slot.connection.lock().await;
        if let Some(connection) = held.as_ref().filter(|connection| !connection.is_failed()) {
            return Ok(connection.clone());
        }
        let opened = match (&self.inner.dialer, broker) {
            (Some(dial), _) => dial(broker.map(|id| (id, address.to_owned()))).await?,
            (None, Some(id)) => compile_once(self.open_advertised(id, address)).await?,
            (None, None) => compile_once(self.open_bootstrap(address)).await?,
        };
        Ok(held.insert(Arc::new(opened)).clone())
    }

    /// Waits for the address of a broker that has no connection on the default lane, so that a short time limit can begin afterwards.
    pub(crate) async fn look_up_unless_connected(&self, id: i32) -> Result<()> {
        let ClientInner { env, options, connections, .. } = &*self.inner;
        let Some(address) = self.cluster().brokers.get(&id).map(Broker::address) else {
            return Ok(());
        };
        let key = (ConnectionPeer::Broker { id, address: address.clone() }, Lane::default());
        let is_connected = connections.lock().get(&key).is_some_and(|slot| {
            let held = slot.connection.try_lock();
            held.is_ok_and(|held| held.as_ref().is_some_and(|connection| !connection.is_failed()))
        });
        if !is_connected && !self.has_dialer() {
            ResolvedPeer::for_client(env, &address, options.connect_timeout).await?;
        }
        Ok(())
    }

    /// Opens a connection that nobody shares, to a broker or to a bootstrap address. The caller limits the time.
    pub(crate) async fn open_apart(
        &self,
        broker: Option<i32>,
        address: &str,
        options: &ClientOptions,
    ) -> Result<Connection<E>> {
        let ClientInner { env, security, dialer, .. } = &*self.inner;
        match dialer {
            Some(dial) => dial(broker.map(|id| (id, address.to_owned()))).await,
            None => {
                let peer = ResolvedPeer::for_client(env, address, options.connect_timeout).await?;
                Connection::open_untimed(env, &peer, options, security).await
            }
        }
    }

    pub(crate) fn has_dialer(&self) -> bool {
        self.inner.dialer.is_some()
    }

    /// Closes the connections of a lane.
    pub(crate) fn close_lane(&self, lane: Lane) {
        self.inner.connections.lock().retain(|(_, used), _| *used != lane);
    }

    /// Closes the connections to advertised addresses, as soon as their calls have ended.
    pub(super) fn close_broker_connections(&self) {
        let mut connections = self.inner.connections.lock();
        connections.retain(|(peer, _), _| matches!(peer, ConnectionPeer::Bootstrap(_)));
    }

    /// Creates a lane for one producer or consumer.
    pub(crate) fn new_lane(&self) -> Lane {
        Lane(self.inner.env.random_u64() | 1)
    }
}
