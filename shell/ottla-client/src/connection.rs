//! One connection to one broker. Requests are pipelined, and responses are matched by their correlation id.
//!
//! Each direction has its own task, so a cancelled call never leaves half a frame behind. A failed connection stays
//! failed: the caller must open another one. It never retries.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_env::{Env, MonoTime, Stream, Task, compile_once, contained};
use ottla_protocol::messages::{RequestHeader, ResponseHeader};
use ottla_protocol::{ApiKey, DecodeError, Decoder, EncodeError, Encoder, Message, Request, Str};
use ottla_tls::{ClientTls, certificate_refusal, handshake_failure};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot, watch};

use crate::error::{Error, Result};
use crate::login::Login;
use crate::options::ClientOptions;
use crate::security::ClientSecurity;

mod frames;
mod identity;
mod login;
mod peer;
mod versions;

use frames::{read_frames, write_frames};
pub(crate) use peer::ResolvedPeer;
use versions::ServedVersions;

/// An open connection whose peer has reported its supported versions.
pub struct Connection<E: Env> {
    env: E,
    address: Arc<str>,
    client_id: Str,
    request_timeout: Duration,
    versions: ServedVersions,
    correlation: AtomicI32,
    sent_bytes: AtomicUsize,
    received_bytes: AtomicUsize,
    waiting: Arc<ResponseWaiters>,
    frames: mpsc::Sender<Vec<Bytes>>,
    reader: Task,
    /// The time from which the connection takes no new requests: shortly before its SASL session expires, if it does.
    spent_at: Mutex<Option<MonoTime>>,
    /// Readers that share the connection fetch in turn. Under a quota, one of them could otherwise lose each race for a response.
    pub(crate) fetch_turn: tokio::sync::Mutex<()>,
    /// For each partition, an epoch of its leader and an earlier one, and the offset at which that one ends.
    pub(crate) epoch_ends: Mutex<BTreeMap<crate::TopicPartition, ([i32; 2], i64)>>,
}

/// The callers that wait for responses, or the reason why there will be none.
struct ResponseWaiters {
    state: Mutex<WaitingState>,
    /// Set when the connection has failed. The writer stops then.
    ended: watch::Sender<bool>,
    /// The bytes of responses received so far, including those of an incomplete response.
    arrived_bytes: AtomicUsize,
}

struct WaitingState {
    callers: BTreeMap<i32, oneshot::Sender<Result<Bytes>>>,
    failed: Option<Error>,
}

/// The maximum number of requests queued for the writer. Further callers wait.
const FRAMES_QUEUED_MAX: usize = 64;
/// Room for the header and the small fields of a usual request.
const REQUEST_BYTES: usize = 256;
/// The time limit for a node's login to another node: Kafka's default of `socket.connection.setup.timeout.ms`.
const NODE_LOGIN_MAX: Duration = Duration::from_secs(10);

impl<E: Env> Connection<E> {
    /// Connects and asks the peer for its versions. Of the options it uses the client id, the time limits and
    /// `topics_by_id`. The lookup of the host name and the connection may each take `connect_timeout`.
    ///
    /// # Errors
    /// If no connection can be opened in time, or the peer has no version in common with this client.
    pub async fn open(env: &E, address: &str, options: &ClientOptions) -> Result<Self> {
        Self::open_with(env, address, options, &ClientSecurity::default()).await
    }

    /// Like [`Connection::open`], for a peer that wants a login.
    ///
    /// # Errors
    /// Those of [`Connection::open`], and if the peer rejects the login.
    pub async fn open_as(
        env: &E,
        address: &str,
        options: &ClientOptions,
        login: &Login,
    ) -> Result<Self> {
        Self::open_with(env, address, options, &ClientSecurity::new(None, Some(login.clone())))
            .await
    }

    /// Like [`Connection::open`], for a peer that wants TLS, a login or both.
    ///
    /// # Errors
    /// Those of [`Connection::open_as`], and [`Error::Invalid`] if one side refuses the other's certificate.
    pub async fn open_with(
        env: &E,
        address: &str,
        options: &ClientOptions,
        security: &ClientSecurity,
    ) -> Result<Self> {
        let peer = ResolvedPeer::for_client(env, address, options.connect_timeout).await?;
        let limit = options.connect_timeout;
        let opened = env.timeout(limit, Self::open_untimed(env, &peer, options, security));
        opened.await.unwrap_or_else(|_| Err(no_answer(address, limit)))
    }

    /// Like [`Connection::open_with`], for a connection between nodes: the login has a time limit of its own.
    ///
    /// Nodes have short connect timeouts, because they must give up on a silent peer soon. But a login takes up to three more round
    /// trips, and a key derivation or a request to an OAuth issuer. If that counted too, every attempt could end in its login on
    /// a distant or busy node, and the cluster would never form.
    #[doc(hidden)]
    pub async fn open_to_node(
        env: &E,
        address: &str,
        options: &ClientOptions,
        security: &ClientSecurity,
    ) -> Result<Self> {
        let peer = ResolvedPeer::for_node(env, address).await?;
        let limit = options.connect_timeout;
        let opened = env.timeout(limit, Self::open_without_login(env, &peer, options, security));
        let connection = opened.await.unwrap_or_else(|_| Err(no_answer(address, limit)))?;
        peer.close_if_moved(&connection);
        if security.login.is_none() && security.token.is_none() {
            return Ok(connection);
        }
        let limit = limit.max(NODE_LOGIN_MAX);
        let authenticated = env.timeout(limit, connection.authenticate(security));
        authenticated.await.unwrap_or_else(|_| Err(no_answer(address, limit)))
    }

    /// Like [`Connection::open_with`], but the caller limits the time. So [`Error::Connect`] means that the machine or
    /// the network has refused, and never that the peer is silent.
    pub(crate) async fn open_untimed(
        env: &E,
        peer: &ResolvedPeer<'_>,
        options: &ClientOptions,
        security: &ClientSecurity,
    ) -> Result<Self> {
        let mut may_repeat = true;
        loop {
            let connection = Self::open_without_login(env, peer, options, security).await?;
            match connection.authenticate(security).await {
                // A ticket from the file of `kinit` may be older than the broker's key.
                Err(_) if may_repeat && login::needs_new_ticket(security, peer.address) => {
                    may_repeat = false
                }
                outcome => return outcome,
            }
        }
    }

    async fn open_without_login(
        env: &E,
        peer: &ResolvedPeer<'_>,
        options: &ClientOptions,
        security: &ClientSecurity,
    ) -> Result<Self> {
        compile_once(async move {
            let ResolvedPeer { address, host, .. } = *peer;
            let stream = peer.connect(env).await?;
            let connection = match &security.tls {
                // Box the TLS handshake's future, because it is large and would otherwise be part of every caller's future.
                Some(tls) => {
                    let encrypted =
                        Box::pin(Self::encrypted(env, (address, host), stream, options, tls));
                    encrypted.await.map_err(|error| peer.handshake_failure(error))?
                }
                None => Self::over(env, address, stream.split(), options),
            };
            connection.negotiate(security).await
        })
        .await
    }

    /// Like [`Connection::open`], on a stream that is connected already.
    #[doc(hidden)]
    pub async fn open_on(env: &E, stream: E::Stream, options: &ClientOptions) -> Result<Self> {
        compile_once(async move {
            let connection = Self::over(env, "this node", stream.split(), options);
            connection.negotiate(&ClientSecurity::default()).await
        })
        .await
    }

    async fn encrypted(
        env: &E,
        (address, host): (&str, &str),
        stream: E::Stream,
        options: &ClientOptions,
        tls: &ClientTls,
    ) -> Result<Self> {
        let failed = |error| match handshake_failure(&error) {
            Some(reason) => tls_refused(address, &reason),
            None => Error::Disconnected {
                address: address.to_owned(),
                reason: format!("{error}; if the listener has no TLS, change security.protocol"),
            },
        };
        let stream = tls.connect(host, stream).await.map_err(failed)?;
        Ok(Self::over(env, address, tokio::io::split(stream), options))
    }

    /// Starts the tasks of both directions.
    fn over<R, W>(env: &E, address: &str, (reader, writer): (R, W), options: &ClientOptions) -> Self
    where
        R: AsyncRead + Send + Unpin + 'static,
        W: AsyncWrite + Send + Unpin + 'static,
    {
        let address: Arc<str> = address.into();
        let waiting = Arc::new(ResponseWaiters {
            state: Mutex::new(WaitingState { callers: BTreeMap::new(), failed: None }),
            ended: watch::Sender::new(false),
            arrived_bytes: AtomicUsize::new(0),
        });
        let (frames, queue) = mpsc::channel(FRAMES_QUEUED_MAX);
        let writing = write_frames(writer, queue, waiting.clone(), address.clone());
        drop(env.spawn("client-write", writing));
        let reader =
            env.spawn("client-read", read_frames(reader, waiting.clone(), address.clone()));
        Connection {
            env: env.clone(),
            address,
            client_id: Str::copy_from(&options.client_id),
            request_timeout: options.request_timeout,
            versions: ServedVersions::unknown(options.topics_by_id),
            correlation: AtomicI32::new(0),
            sent_bytes: AtomicUsize::new(0),
            received_bytes: AtomicUsize::new(0),
            waiting,
            frames,
            reader,
            spent_at: Mutex::new(None),
            fetch_turn: tokio::sync::Mutex::default(),
            epoch_ends: Mutex::default(),
        }
    }

    /// Asks for the versions.
    async fn negotiate(mut self, security: &ClientSecurity) -> Result<Self> {
        self.versions = versions::ask(&self).await.map_err(|mut error| {
            if let (Error::Disconnected { reason, .. }, None) = (&mut error, &security.tls) {
                reason.push_str(
                    "; if the listener has TLS, set security.protocol to SSL or SASL_SSL",
                );
            }
            error
        })?;
        Ok(self)
    }

    /// Logs in, if `security` has a login.
    async fn authenticate(self, security: &ClientSecurity) -> Result<Self> {
        if security.login.is_some() || security.token.is_some() {
            self.begin_session(security).await?;
        }
        Ok(self)
    }

    async fn begin_session(&self, security: &ClientSecurity) -> Result<()> {
        let began = self.env.now();
        let session_ms =
            u32::try_from(compile_once(self.log_in(security)).await?).ok().filter(|ms| *ms > 0);
        // Stop using the connection before its SASL session expires. Kafka's Java client renews a session at 85 % of its
        // lifetime at the earliest.
        *self.spent_at.lock() =
            session_ms.map(|ms| began + Duration::from_millis(ms.into()) * 85 / 100);
        Ok(())
    }

    /// Logs in again if the SASL session is about to expire (KIP-368). No other request may be in flight.
    ///
    /// Most callers open another connection instead. A share session cannot, because its locks end with its connection.
    pub(crate) async fn reauthenticate_if_due(&self, security: &ClientSecurity) -> Result<()> {
        if self.is_failed() || !self.is_spent() {
            return Ok(());
        }
        // The broker may be in the middle of the login, where it takes neither requests nor another handshake.
        self.begin_session(security).await.inspect_err(|error| self.waiting.fail(error.clone()))
    }

    /// The address it was opened with.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Whether the connection has failed, so that another one is needed.
    pub fn is_failed(&self) -> bool {
        self.waiting.state.lock().failed.is_some()
    }

    /// Whether new requests need another connection: this one has failed, or the peer will soon end the session of its
    /// login (`connections.max.reauth.ms`).
    pub fn is_spent(&self) -> bool {
        self.is_failed() || self.spent_at.lock().is_some_and(|at| at <= self.env.now())
    }

    /// The version in which a request is sent.
    ///
    /// # Errors
    /// If the peer does not support the request, or no version that this client knows.
    pub fn version_of<R: Request>(&self) -> Result<i16> {
        self.versions.choose::<R>(&self.address)
    }

    /// Like [`Connection::version_of`], for a request that has the ids of its topics.
    pub(crate) fn version_by_id<R: Request>(&self) -> Result<i16> {
        self.versions.choose_for::<R>(&self.address, true)
    }

    /// Like [`Connection::version_of`], but no newer than `newest`.
    pub(crate) fn version_up_to<R: Request>(&self, newest: i16) -> Result<i16> {
        self.version_of::<R>().map(|version| version.min(newest))
    }

    /// Version of the protocol for transactions that the cluster has finalized; 2 and more is that of KIP-890.
    pub(crate) fn transaction_version(&self) -> i16 {
        self.versions.transaction_version
    }

    /// Sends a request in the newest common version and waits for its response. The time limit is the request timeout plus
    /// `patience`, the time that the broker was asked to wait.
    ///
    /// # Errors
    /// If there is no common version, the connection fails, or the time limit passes. A timeout closes the connection.
    pub async fn call<R: Request>(&self, request: &R, patience: Duration) -> Result<R::Response> {
        self.call_in_turn(request, self.version_of::<R>()?, patience, None).await
    }

    /// Like [`Connection::call`], but also returns the response's frame. The records in the response share that buffer, and keep it
    /// in memory.
    #[doc(hidden)]
    pub async fn call_with_frame<R: Request>(
        &self,
        request: &R,
        patience: Duration,
    ) -> Result<(R::Response, Bytes)> {
        let version = self.version_of::<R>()?;
        let correlation = self.correlation.fetch_add(1, Ordering::Relaxed);
        let frame = self.encode(request, version, correlation)?;
        let body = self.exchange(R::NAME, correlation, frame, patience, None).await?;
        Ok((self.decode::<R>(body.clone(), version)?, body))
    }

    /// Like [`Connection::call`], for a request that the peer does not advertise.
    #[doc(hidden)]
    pub async fn call_unlisted<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<R::Response> {
        self.call_in_turn(request, version, Duration::ZERO, None).await
    }

    /// Like [`Connection::call`], in this version. Drops `turn` as soon as the request is queued on the connection, so
    /// that the next request can follow without overtaking it.
    pub(crate) async fn call_in_turn<R: Request>(
        &self,
        request: &R,
        version: i16,
        patience: Duration,
        turn: Option<oneshot::Sender<()>>,
    ) -> Result<R::Response> {
        let correlation = self.correlation.fetch_add(1, Ordering::Relaxed);
        let frame = self.encode(request, version, correlation)?;
        let body = self.exchange(R::NAME, correlation, frame, patience, turn).await?;
        self.decode::<R>(body, version)
    }

    /// Queues a frame and waits for its response. Not generic over the request, so that it is compiled once.
    async fn exchange(
        &self,
        name: &str,
        correlation: i32,
        frame: Vec<Bytes>,
        patience: Duration,
        turn: Option<oneshot::Sender<()>>,
    ) -> Result<Bytes> {
        let answer = self.expect_answer(name, correlation, frame).await?;
        drop(turn);
        let limit = self.request_timeout + patience;
        let body = match self.env.timeout(limit, answer).await {
            Ok(Ok(body)) => body?,
            Ok(Err(_)) => return Err(self.failure()),
            Err(_) => return Err(self.timed_out(name, limit)),
        };
        self.received_bytes.fetch_add(body.len(), Ordering::Relaxed);
        Ok(body)
    }

    /// The bytes of requests and of responses since the last call. For the broker's metrics.
    #[doc(hidden)]
    pub fn take_traffic(&self) -> (usize, usize) {
        (self.sent_bytes.swap(0, Ordering::Relaxed), self.received_bytes.swap(0, Ordering::Relaxed))
    }

    pub(crate) fn arrived_bytes(&self) -> usize {
        self.waiting.arrived_bytes.load(Ordering::Relaxed)
    }

    /// Sends a request that has no response (produce with acks 0).
    pub(crate) async fn send_only<R: Request>(&self, request: &R) -> Result<()> {
        let version = self.version_of::<R>()?;
        let correlation = self.correlation.fetch_add(1, Ordering::Relaxed);
        let frame = self.encode(request, version, correlation)?;
        self.enqueue(R::NAME, frame).await
    }

    /// Queues a frame for the writer. The queue is full while the peer reads nothing. If that lasts longer than the
    /// request timeout, the connection has failed.
    async fn enqueue(&self, name: &str, frame: Vec<Bytes>) -> Result<()> {
        let frame = match self.frames.try_send(frame) {
            Ok(()) => return Ok(()),
            Err(TrySendError::Closed(_)) => return Err(self.failure()),
            Err(TrySendError::Full(frame)) => frame,
        };
        match self.env.timeout(self.request_timeout, self.frames.send(frame)).await {
            Ok(sent) => sent.map_err(|_| self.failure()),
            Err(_) => Err(self.timed_out(name, self.request_timeout)),
        }
    }

    /// Fails the connection after a timeout: further requests on it would hardly be answered in time.
    pub(crate) fn timed_out(&self, name: &str, after: Duration) -> Error {
        let error = Error::Timeout { doing: format!("{name} to {}", self.address), after };
        self.waiting.fail(error.clone());
        self.reader.abort();
        error
    }

    /// Queues a request. Its response comes through the receiver: all bytes after the length field.
    async fn send<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<oneshot::Receiver<Result<Bytes>>> {
        let correlation = self.correlation.fetch_add(1, Ordering::Relaxed);
        let frame = self.encode(request, version, correlation)?;
        self.expect_answer(R::NAME, correlation, frame).await
    }

    async fn expect_answer(
        &self,
        name: &str,
        correlation: i32,
        frame: Vec<Bytes>,
    ) -> Result<oneshot::Receiver<Result<Bytes>>> {
        let (reply, answer) = oneshot::channel();
        self.waiting.register(correlation, reply)?;
        self.enqueue(name, frame).await?;
        Ok(answer)
    }

    fn encode<R: Request>(
        &self,
        request: &R,
        version: i16,
        correlation: i32,
    ) -> Result<Vec<Bytes>> {
        self.frame((R::KEY, R::NAME), version, correlation, &|encoder| {
            request.encode(encoder, version)
        })
    }

    fn frame(
        &self,
        (key, name): (ApiKey, &str),
        version: i16,
        correlation: i32,
        write_body: &dyn Fn(&mut Encoder) -> std::result::Result<(), EncodeError>,
    ) -> Result<Vec<Bytes>> {
        let invalid =
            |error: EncodeError| Error::Invalid(format!("{name} cannot be sent: {error}"));
        let header = RequestHeader {
            request_api_key: key.code(),
            request_api_version: version,
            correlation_id: correlation,
            client_id: Some(self.client_id.clone()),
            ..RequestHeader::default()
        };
        let mut encoder = Encoder::with_capacity(REQUEST_BYTES);
        header.encode(&mut encoder, key.request_header_version(version)).map_err(invalid)?;
        write_body(&mut encoder).map_err(invalid)?;
        i32::try_from(encoder.len())
            .map_err(|_| Error::Invalid(format!("{name} is larger than a frame can be")))?;
        self.sent_bytes.fetch_add(encoder.len(), Ordering::Relaxed);
        Ok(encoder.into_chunks())
    }

    fn decode<R: Request>(&self, body: Bytes, version: i16) -> Result<R::Response> {
        let mut response = None;
        self.read_response(body, R::KEY.response_header_version(version), &mut |decoder| {
            response = Some(R::Response::decode(decoder, version)?);
            Ok(())
        })?;
        Ok(response.expect("the body has been read"))
    }

    fn read_response(
        &self,
        body: Bytes,
        header_version: i16,
        read_body: &mut dyn FnMut(&mut Decoder) -> std::result::Result<(), DecodeError>,
    ) -> Result<()> {
        let protocol = |error: &dyn std::fmt::Display| Error::Protocol {
            address: self.address.to_string(),
            reason: error.to_string(),
        };
        let read = || {
            let mut decoder = Decoder::new(body);
            ResponseHeader::decode(&mut decoder, header_version)?;
            read_body(&mut decoder)?;
            decoder.finish()
        };
        contained(read).map_err(|panicked| protocol(&panicked))?.map_err(|error| protocol(&error))
    }

    pub(crate) fn failure(&self) -> Error {
        self.waiting.failure(&self.address)
    }
}

impl<E: Env> Drop for Connection<E> {
    fn drop(&mut self) {
        self.reader.abort();
    }
}

impl ResponseWaiters {
    fn register(&self, correlation: i32, reply: oneshot::Sender<Result<Bytes>>) -> Result<()> {
        let mut state = self.state.lock();
        if let Some(error) = &state.failed {
            return Err(error.clone());
        }
        state.callers.insert(correlation, reply);
        Ok(())
    }

    /// Hands a response to its caller. If the caller has gone, the response is dropped.
    fn deliver(&self, correlation: i32, body: Bytes) {
        if let Some(reply) = self.state.lock().callers.remove(&correlation) {
            let _ = reply.send(Ok(body));
        }
    }

    fn fail(&self, error: Error) {
        let mut state = self.state.lock();
        let error = state.failed.get_or_insert(error).clone();
        for (_, reply) in std::mem::take(&mut state.callers) {
            let _ = reply.send(Err(error.clone()));
        }
        drop(state);
        self.ended.send_replace(true);
    }

    fn failure(&self, address: &str) -> Error {
        self.state.lock().failed.clone().unwrap_or_else(|| Error::Disconnected {
            address: address.to_owned(),
            reason: "the connection was closed".to_owned(),
        })
    }
}

fn no_answer(address: &str, limit: Duration) -> Error {
    let reason = format!("no answer within {} ms", limit.as_millis());
    Error::Connect { address: address.to_owned(), reason }
}

fn tls_refused(address: &str, reason: &str) -> Error {
    Error::Invalid(format!("the TLS handshake with {address} failed: {reason}"))
}

/// Converts the error of a read or a write. Either may be the first to show that the broker has rejected the client's certificate.
fn connection_lost(address: &str, error: &std::io::Error) -> Error {
    if let Some(reason) = certificate_refusal(error) {
        return tls_refused(address, reason);
    }
    let reason = match error.kind() {
        std::io::ErrorKind::UnexpectedEof => "the broker closed it".to_owned(),
        _ => error.to_string(),
    };
    Error::Disconnected { address: address.to_owned(), reason }
}
