//! Connections to other brokers, for requests of this node's coordinators, its audit log and its repairs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{ClientOptions, Connection};
use ottla_config::secured::PeerListener;
use ottla_env::Env;
use parking_lot::Mutex;

use super::metadata::MetadataDriver;
use crate::config::ConfigCell;
use crate::security::keyring::PeerRole;

/// Time limit for a connection, and for a response.
const ASK_MAX: Duration = Duration::from_secs(2);

/// The number of connections ("lanes") to each broker. A broker answers the requests of a connection in order, so with a single
/// connection a request that waits for a commit would delay all others.
const LANES: i64 = 8;

type ByLane<E> = BTreeMap<(String, i64), Arc<Connection<E>>>;

/// Connections to the brokers that were asked.
pub(crate) struct BrokerConnections<E: Env> {
    env: E,
    config: ConfigCell,
    metadata: Arc<MetadataDriver<E>>,
    lanes: i64,
    topics_by_id: bool,
    /// By address and lane. The size is bounded by the present and former addresses of brokers.
    connections: Mutex<ByLane<E>>,
}

impl<E: Env> BrokerConnections<E> {
    pub(crate) fn new(env: E, config: ConfigCell, metadata: Arc<MetadataDriver<E>>) -> Arc<Self> {
        Self::with_lanes(env, config, metadata, LANES)
    }

    /// With up to `lanes` connections to each broker. Each is opened on first use.
    pub(crate) fn with_lanes(
        env: E,
        config: ConfigCell,
        metadata: Arc<MetadataDriver<E>>,
        lanes: i64,
    ) -> Arc<Self> {
        Arc::new(Self {
            env,
            config,
            metadata,
            lanes,
            topics_by_id: false,
            connections: Mutex::default(),
        })
    }

    /// With one connection to each broker, whose requests name topics by id.
    pub(crate) fn by_topic_id(
        env: E,
        config: ConfigCell,
        metadata: Arc<MetadataDriver<E>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            env,
            config,
            metadata,
            lanes: 1,
            topics_by_id: true,
            connections: Mutex::default(),
        })
    }

    /// Returns a connection to a live broker. Requests with the same `lane` share it. `None` if the broker cannot be
    /// reached.
    pub(crate) async fn connection(&self, broker: i32, lane: i64) -> Option<Arc<Connection<E>>> {
        let address = self.address_of(broker)?;
        let key = (address.clone(), lane.rem_euclid(self.lanes));
        let kept = self.connections.lock().get(&key).cloned();
        if let Some(connection) = kept.filter(|connection| !connection.is_spent()) {
            return Some(connection);
        }
        let options = ClientOptions {
            connect_timeout: ASK_MAX,
            request_timeout: ASK_MAX,
            topics_by_id: self.topics_by_id,
            ..ClientOptions::new(&address)
        };
        let opened = self.config.keyring().connect(&self.env, PeerRole::Broker, &address, &options);
        let verified = opened.await.ok()?.verify_broker(&self.metadata.cluster_id, broker);
        let opened = Arc::new(verified.await.ok()?);
        self.connections.lock().insert(key, Arc::clone(&opened));
        Some(opened)
    }

    /// The address of a live broker for other brokers.
    fn address_of(&self, broker: i32) -> Option<String> {
        let config = self.config.get();
        // A node that is only a controller has no inter-broker listener of its own, so it derives the listener's name from its
        // settings.
        let own = config.inter_broker_listener().map(|own| (own.name.clone(), own.protocol));
        let (listener, protocol) = own.unwrap_or_else(|| {
            let PeerListener { name, protocol, .. } = PeerListener::of_brokers(&config.layers);
            (name, protocol)
        });
        let image = self.metadata.image();
        let broker = image.brokers.get(broker).filter(|broker| broker.is_active())?;
        let endpoint = broker.endpoint_for_peer(&listener, protocol.id())?;
        Some(match endpoint.host.contains(':') {
            true => format!("[{}]:{}", endpoint.host, endpoint.port),
            false => format!("{}:{}", endpoint.host, endpoint.port),
        })
    }
}
