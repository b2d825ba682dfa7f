//! The connection to a whole cluster: one connection per broker, metadata, coordinators and retries.
//!
//! Producer, consumer and admin are built on this module. It knows nothing of them.
//!
//! A lane selects one of several connections to the same broker, so that a slow request does not delay others.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_env::{Env, MonoTime, compile_once};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest};
use ottla_protocol::{ErrorCode, Request, Str, Uuid};
use parking_lot::Mutex;

use crate::backoff::Backoff;
use crate::cluster::{Broker, Cluster};
use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::login::Login;
use crate::options::ClientOptions;
use crate::security::ClientSecurity;
use crate::topic_partition::TopicPartition;

mod cluster_check;
mod connections;

use cluster_check::{AddressOrigin, BootstrapCluster};
use connections::ConnectionSlots;

/// A client of one cluster. Cheap to clone; clones share connections and metadata.
///
/// Its cluster is the one at the bootstrap addresses. If a broker advertises an address at which another cluster answers, calls to
/// that broker fail with INCONSISTENT_CLUSTER_ID, and nothing is sent there.
pub struct Client<E: Env> {
    inner: Arc<ClientInner<E>>,
}

struct ClientInner<E: Env> {
    env: E,
    options: ClientOptions,
    security: ClientSecurity,
    dialer: Option<Dialer<E>>,
    cluster: Mutex<KnownCluster>,
    origin: Option<AddressOrigin>,
    bootstrap_cluster: Mutex<Option<BootstrapCluster>>,
    connections: Mutex<ConnectionSlots<E>>,
}

/// Opens the connections of a client inside a node. It gets the id and the address of a broker, or `None` for any.
#[doc(hidden)]
pub type Dialer<E> = Box<
    dyn Fn(Option<(i32, String)>) -> Pin<Box<dyn Future<Output = Result<Connection<E>>> + Send>>
        + Send
        + Sync,
>;

/// The known metadata, and the time at which each topic was last refreshed.
#[derive(Default)]
struct KnownCluster {
    cluster: Arc<Cluster>,
    refreshed: BTreeMap<Str, MonoTime>,
}

/// Selects one of several connections to a broker. The responses on a connection arrive in order, so a request that waits long must
/// not share it with urgent ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Lane(pub u64);

/// The receiver of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// Any broker.
    Any,
    /// The controller, or a broker that forwards requests to it.
    Controller,
    /// One broker.
    Broker(i32),
}

/// The kind of a coordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum CoordinatorKind {
    /// A group coordinator. Its key is a group id.
    Group,
    /// A transaction coordinator. Its key is a transactional id.
    Transaction,
}

impl<E: Env> Clone for Client<E> {
    fn clone(&self) -> Client<E> {
        Client { inner: self.inner.clone() }
    }
}

impl<E: Env> Client<E> {
    /// Creates a client. It does not connect yet.
    pub fn new(env: E, options: ClientOptions) -> Client<E> {
        Self::with_security(env, options, ClientSecurity::default())
    }

    /// Like [`Client::new`], for brokers that want TLS, a login or both.
    pub fn with_security(env: E, options: ClientOptions, security: ClientSecurity) -> Client<E> {
        Self::assemble(env, options, security, None, None)
    }

    /// Like [`Client::new`], for a client inside a node.
    #[doc(hidden)]
    pub fn with_dialer(env: E, options: ClientOptions, dialer: Dialer<E>) -> Client<E> {
        Self::assemble(env, options, ClientSecurity::default(), Some(dialer), None)
    }

    fn assemble(
        env: E,
        options: ClientOptions,
        security: ClientSecurity,
        dialer: Option<Dialer<E>>,
        origin: Option<AddressOrigin>,
    ) -> Client<E> {
        Client {
            inner: Arc::new(ClientInner {
                env,
                options,
                security,
                dialer,
                origin,
                cluster: Mutex::new(KnownCluster::default()),
                bootstrap_cluster: Mutex::new(None),
                connections: Mutex::new(BTreeMap::new()),
            }),
        }
    }

    /// Creates a client and connects it to the cluster.
    ///
    /// # Errors
    /// If no broker can be reached through the bootstrap addresses, or the broker wants a login. There is only one
    /// attempt.
    pub async fn connect(env: E, options: ClientOptions) -> Result<Client<E>> {
        Client::new(env, options).connected().await
    }

    /// Like [`Client::connect`], for brokers that want a login.
    ///
    /// # Errors
    /// Those of [`Client::connect`], and if the broker rejects the login.
    pub async fn connect_as(env: E, options: ClientOptions, login: Login) -> Result<Client<E>> {
        Self::connect_with(env, options, ClientSecurity::new(None, Some(login))).await
    }

    /// Like [`Client::connect`], for brokers that want TLS, a login or both.
    ///
    /// # Errors
    /// Those of [`Client::connect`] and [`Connection::open_with`].
    pub async fn connect_with(
        env: E,
        options: ClientOptions,
        security: ClientSecurity,
    ) -> Result<Client<E>> {
        Self::with_security(env, options, security).connected().await
    }

    async fn connected(self) -> Result<Client<E>> {
        let ClientInner { env, options, security, .. } = &*self.inner;
        if let Err(error) = self.request_metadata(Some(&[]), false).await {
            return Err(Connection::explain(env, options, security, error).await);
        }
        Ok(self)
    }

    /// The environment that the client runs in.
    pub fn env(&self) -> &E {
        &self.inner.env
    }

    /// TLS and login of the client's connections.
    pub fn security(&self) -> &ClientSecurity {
        &self.inner.security
    }

    /// The client's options.
    pub fn options(&self) -> &ClientOptions {
        &self.inner.options
    }

    /// The known metadata. [`Client::metadata`] requests it again.
    pub fn cluster(&self) -> Arc<Cluster> {
        self.inner.cluster.lock().cluster.clone()
    }

    /// Sends a request and waits for the response, without retries. `patience` is the time that the broker was asked to wait.
    ///
    /// # Errors
    /// If there is no response. Error codes in the response are not checked.
    pub async fn call<R: Request>(
        &self,
        target: Target,
        lane: Lane,
        request: &R,
        patience: Duration,
    ) -> Result<R::Response> {
        self.connection(target, lane).await?.call(request, patience).await
    }

    /// The version in which a request to this target is sent.
    ///
    /// # Errors
    /// If there is no connection or no common version.
    pub async fn version<R: Request>(&self, target: Target) -> Result<i16> {
        self.connection(target, Lane::default()).await?.version_of::<R>()
    }

    /// Sends a request on the default lane. Retries it within the API timeout while there is no response, or while `verdict` finds
    /// a retriable error in it. Before a retry at the controller, the metadata is requested again to find a new controller.
    ///
    /// # Errors
    /// The last error.
    pub async fn retry<R: Request>(
        &self,
        target: Target,
        request: &R,
        verdict: impl Fn(&R::Response) -> Result<()>,
    ) -> Result<R::Response> {
        let mut backoff = self.backoff();
        loop {
            let answered = self.call(target, Lane::default(), request, Duration::ZERO).await;
            let error = match answered.and_then(|answer| verdict(&answer).map(|()| answer)) {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            backoff.wait(error).await?;
            if target != Target::Any {
                // If this fails, the next attempt reports a better error.
                let _ = self.request_metadata(Some(&[]), false).await;
            }
        }
    }

    /// Sends a request to the coordinator of `key`, with retries as in [`Client::retry`]. Before each attempt the
    /// coordinator is requested again: it moves when its node fails.
    ///
    /// # Errors
    /// The last error.
    pub(crate) async fn retry_coordinator<R: Request>(
        &self,
        kind: CoordinatorKind,
        key: &Str,
        request: &R,
        verdict: impl Fn(&R::Response) -> Result<()>,
    ) -> Result<(R::Response, i32)> {
        let mut backoff = self.backoff();
        loop {
            let answered = async {
                let coordinator = self.coordinator(kind, key).await?;
                let target = Target::Broker(coordinator);
                let answer = self.call(target, Lane::default(), request, Duration::ZERO).await?;
                verdict(&answer).map(|()| (answer, coordinator))
            };
            match answered.await {
                Ok(answer) => return Ok(answer),
                Err(error) => backoff.wait(error).await?,
            }
        }
    }

    /// Retries that end with the API timeout.
    pub(crate) fn backoff(&self) -> Backoff<'_, E> {
        Backoff::new(&self.inner.env, &self.inner.options, self.inner.options.api_timeout)
    }

    /// Requests the metadata of topics (of all with `None`) and returns the cluster with them.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn metadata(&self, topics: Option<&[Str]>) -> Result<Arc<Cluster>> {
        let mut backoff = self.backoff();
        loop {
            match self.request_metadata(topics, false).await {
                Ok(cluster) => return Ok(cluster),
                Err(error) => backoff.wait(error).await?,
            }
        }
    }

    /// Returns a cluster with these topics. Requests metadata only if it is missing or too old. With `create`, the
    /// broker may create missing topics.
    ///
    /// # Errors
    /// If a topic does not exist. With `create`, this waits for it until the API timeout passes.
    pub async fn topics(&self, names: &[Str], create: bool) -> Result<Arc<Cluster>> {
        if let Some(cluster) = self.fresh(names) {
            return Ok(cluster);
        }
        let mut backoff = self.backoff();
        loop {
            let answered = self.request_metadata(Some(names), create).await;
            match answered.and_then(|cluster| check_topics(&cluster, names).map(|()| cluster)) {
                Ok(cluster) => return Ok(cluster),
                // Without `create`, a missing topic will not appear, so do not retry.
                Err(error)
                    if !create && error.code() == Some(ErrorCode::UnknownTopicOrPartition) =>
                {
                    return Err(error);
                }
                Err(error) => backoff.wait(error).await?,
            }
        }
    }

    /// Makes the next [`Client::topics`] request this topic again, because its leader has changed.
    pub fn forget(&self, topic: &Str) {
        self.inner.cluster.lock().refreshed.remove(topic);
    }

    /// Lets the next metadata replace a partition's leader, even with a lower leader epoch.
    pub(crate) fn forget_epoch(&self, partition: &TopicPartition) {
        let mut known = self.inner.cluster.lock();
        known.refreshed.remove(&partition.topic);
        Arc::make_mut(&mut known.cluster).forget_epoch(&partition.topic, partition.partition);
    }

    /// Finds the coordinator of a group or a transactional id.
    ///
    /// # Errors
    /// If none is found within the API time-out.
    pub async fn coordinator(&self, kind: CoordinatorKind, key: &Str) -> Result<i32> {
        compile_once(async move {
            let key_type = match kind {
                CoordinatorKind::Group => 0,
                CoordinatorKind::Transaction => 1,
            };
            let mut backoff = self.backoff();
            loop {
                let found = tokio::select! {
                    biased;
                    found = self.find_coordinator(key_type, key) => found,
                    broker = self.find_coordinator_elsewhere(key_type, key) => Ok(broker),
                };
                match found {
                    Ok(broker) => return Ok(broker),
                    Err(error) => backoff.wait(error).await?,
                }
            }
        })
        .await
    }

    /// Asks further brokers while the first has not answered. A broker that hangs would otherwise take the whole time limit of each
    /// commit, although it is not the coordinator.
    async fn find_coordinator_elsewhere(&self, key_type: i8, key: &Str) -> i32 {
        self.env().sleep(COORDINATOR_PATIENCE).await;
        loop {
            let next_attempt = self.env().now() + COORDINATOR_PATIENCE;
            if self.cluster().brokers.len() > 1
                && let Ok(Ok(broker)) = self
                    .env()
                    .timeout(COORDINATOR_PATIENCE, Box::pin(self.find_coordinator(key_type, key)))
                    .await
            {
                return broker;
            }
            self.env().sleep_until(next_attempt).await;
        }
    }

    async fn find_coordinator(&self, key_type: i8, key: &Str) -> Result<i32> {
        let connection = self.connection(Target::Any, Lane::default()).await?;
        // Since version 4 the request has a list of keys.
        let batched = connection.version_of::<FindCoordinatorRequest>()? >= 4;
        let request = FindCoordinatorRequest {
            key: if batched { Str::default() } else { key.clone() },
            key_type,
            coordinator_keys: if batched { vec![key.clone()] } else { Vec::new() },
            ..FindCoordinatorRequest::default()
        };
        let response = connection.call(&request, Duration::ZERO).await?;
        let found = coordinator_in(response);
        let doing = || format!("find the coordinator of \"{key}\"");
        Error::check(found.error_code, doing, found.message.as_deref())?;
        if !self.cluster().brokers.contains_key(&found.broker.id) {
            let mut known = self.inner.cluster.lock();
            Arc::make_mut(&mut known.cluster).brokers.insert(found.broker.id, found.broker.clone());
        }
        Ok(found.broker.id)
    }

    pub(crate) fn fresh(&self, names: &[Str]) -> Option<Arc<Cluster>> {
        let now = self.inner.env.now();
        let known = self.inner.cluster.lock();
        let age_max = self.inner.options.metadata_max_age;
        let fresh =
            |name: &Str| known.refreshed.get(name).is_some_and(|at| now.since(*at) < age_max);
        let fresh = names.iter().all(|name| fresh(name) && known.cluster.topic(name).is_some());
        fresh.then(|| known.cluster.clone())
    }

    /// Requests the metadata of topics by their ids, without retries. Ids that the broker does not know are skipped.
    pub(crate) async fn request_metadata_by_id(&self, ids: &[Uuid]) -> Result<Arc<Cluster>> {
        let topic =
            |id: &Uuid| MetadataRequestTopic { topic_id: *id, ..MetadataRequestTopic::default() };
        self.request_topics(
            (Target::Any, Lane::default()),
            Some(ids.iter().map(topic).collect()),
            false,
        )
        .await
    }

    /// Requests metadata, without retries. With an empty list the response contains only brokers.
    pub(crate) async fn request_metadata(
        &self,
        topics: Option<&[Str]>,
        create: bool,
    ) -> Result<Arc<Cluster>> {
        self.request_metadata_from((Target::Any, Lane::default()), topics, create).await
    }

    /// Like [`Client::request_metadata`], over a chosen connection.
    pub(crate) async fn request_metadata_from(
        &self,
        route: (Target, Lane),
        topics: Option<&[Str]>,
        create: bool,
    ) -> Result<Arc<Cluster>> {
        let requested = topics.map(|names| {
            let topic = |name: &Str| MetadataRequestTopic {
                name: Some(name.clone()),
                ..MetadataRequestTopic::default()
            };
            names.iter().map(topic).collect()
        });
        self.request_topics(route, requested, create).await
    }

    async fn request_topics(
        &self,
        (target, lane): (Target, Lane),
        topics: Option<Vec<MetadataRequestTopic>>,
        create: bool,
    ) -> Result<Arc<Cluster>> {
        compile_once(async move {
            let is_complete = topics.is_none();
            let request = MetadataRequest {
                topics,
                allow_auto_topic_creation: create,
                ..MetadataRequest::default()
            };
            let connection = self.connection(target, lane).await?;
            let response = connection.call(&request, Duration::ZERO).await?;
            Error::check(response.error_code, || "learn of the cluster".to_owned(), None)?;
            if let Some(id) = &response.cluster_id {
                self.set_bootstrap_cluster(connection.address(), id);
            }
            let now = self.inner.env.now();
            let mut known = self.inner.cluster.lock();
            // This updates the metadata in place, unless a caller still holds the old state. Copying all known topics for each new one
            // would be too slow.
            let cluster = Arc::make_mut(&mut known.cluster);
            if is_complete {
                cluster.topics.clear();
            }
            let refreshed: Vec<Str> =
                response.topics.iter().filter_map(|t| t.name.clone()).collect();
            cluster.update(response);
            known.refreshed.extend(refreshed.into_iter().map(|name| (name, now)));
            Ok(known.cluster.clone())
        })
        .await
    }
}

/// Returns the error of the first topic that is not available.
fn check_topics(cluster: &Cluster, names: &[Str]) -> Result<()> {
    for name in names {
        let code = match cluster.topics.get(name) {
            Some(topic) => topic.error_code,
            None => ErrorCode::UnknownTopicOrPartition.code(),
        };
        Error::check(code, || format!("find topic \"{name}\""), None)?;
    }
    Ok(())
}

struct FoundCoordinator {
    broker: Broker,
    error_code: i16,
    message: Option<String>,
}

fn coordinator_in(response: FindCoordinatorResponse) -> FoundCoordinator {
    let (error_code, message, id, host, port) = match response.coordinators.into_iter().next() {
        Some(c) => (c.error_code, c.error_message, c.node_id, c.host, c.port),
        None => (
            response.error_code,
            response.error_message,
            response.node_id,
            response.host,
            response.port,
        ),
    };
    FoundCoordinator {
        broker: Broker { id, host, port, rack: None },
        error_code,
        message: message.map(|text| text.to_string()),
    }
}

/// The time after which another broker is asked for a coordinator.
const COORDINATOR_PATIENCE: Duration = Duration::from_secs(1);
