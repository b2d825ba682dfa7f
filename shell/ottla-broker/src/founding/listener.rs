//! Answers requests on the controller listeners while this node belongs to no cluster yet. Other controllers learn that
//! this node is up and empty. The founder of a new cluster waits for that.

use std::convert::Infallible;
use std::future::{Future, poll_fn};
use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ottla_env::{Env, Listener as _, Task};
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest, DescribeClusterResponse,
    RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_protocol::{ApiKey, Decoder, Encoder, ErrorCode, Message, Str};
use ottla_sasl::scram::SecretBytes;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::{CONTROLLERS, WAITING};
use crate::config::ConfigCell;
use crate::security::sasl::{LoginRealm, SaslSession, SaslStep};

/// Largest number of connections. A new one closes the oldest.
const CONNECTIONS_MAX: usize = 100;
/// Largest request in bytes.
const REQUEST_BYTES_MAX: usize = 1 << 16;
/// A connection is closed after this time without a request.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// First byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;
/// Pause after an error of `accept`.
const PAUSE: Duration = Duration::from_millis(100);

/// Tasks of the open connections. Dropping this closes the connections.
#[derive(Default)]
struct OpenConnections(Vec<Task>);

impl Drop for OpenConnections {
    fn drop(&mut self) {
        self.0.iter().for_each(Task::abort);
    }
}

/// Answers requests on all `listeners` until it is dropped.
pub(super) async fn answer<E: Env>(
    env: &E,
    cell: &ConfigCell,
    listeners: &[(&str, &E::Listener)],
) -> Infallible {
    let mut answering: Vec<_> = listeners
        .iter()
        .map(|(name, socket)| Box::pin(answer_at(FoundingListener::new(env, cell, name), *socket)))
        .collect();
    poll_fn(|context| {
        for one in &mut answering {
            if let Poll::Ready(never) = one.as_mut().poll(context) {
                match never {}
            }
        }
        Poll::Pending
    })
    .await
}

async fn answer_at<E: Env>(
    founding_listener: Arc<FoundingListener<E>>,
    listener: &E::Listener,
) -> Infallible {
    let env = &founding_listener.env;
    let mut connections = OpenConnections::default();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            env.sleep(PAUSE).await;
            continue;
        };
        if connections.0.len() >= CONNECTIONS_MAX {
            connections.0.remove(0).abort();
        }
        let founding_listener = Arc::clone(&founding_listener);
        connections.0.push(env.spawn("founding_listener", async move {
            // An error ends the connection. The other controller then opens a new one.
            let _ended = founding_listener.admit(stream).await;
        }));
    }
}

/// Serves one listener, with its TLS and its login.
struct FoundingListener<E> {
    env: E,
    cell: ConfigCell,
    listener: Arc<str>,
    /// See [`LoginRealm::secret`]. `None` on a listener without SASL.
    secret: Option<SecretBytes>,
}

/// The login of a connection.
struct FoundingLogin {
    session: SaslSession,
    has_failed: bool,
}

impl<E: Env> FoundingListener<E> {
    fn new(env: &E, cell: &ConfigCell, listener: &str) -> Arc<FoundingListener<E>> {
        let wants_login =
            cell.get().listeners.iter().any(|one| one.name == listener && one.protocol.has_login());
        let secret = wants_login.then(|| {
            let mut secret = SecretBytes(vec![0; 16]);
            env.fill_random(&mut secret.0);
            secret
        });
        Arc::new(FoundingListener {
            env: env.clone(),
            cell: cell.clone(),
            listener: listener.into(),
            secret,
        })
    }

    async fn admit(&self, mut stream: E::Stream) -> io::Result<()> {
        let Some(tls) = self.cell.keyring().tls(&self.listener) else {
            return self.serve(stream).await;
        };
        let accepting = async {
            let first = stream.read_u32().await?.to_be_bytes();
            // Send no TLS alert to a client that does not speak TLS. A Java client would read the alert as the length of a huge
            // response.
            if first[0] != TLS_HANDSHAKE {
                self.warn("it speaks without TLS; check its listener.security.protocol.map");
                return Err(io::ErrorKind::InvalidData.into());
            }
            tls.accept(first, stream).await
        };
        let accepted = self.env.timeout(SILENCE_MAX, accepting).await.map_err(io::Error::other)?;
        if let Some(reason) = accepted.as_ref().err().and_then(ottla_tls::handshake_failure) {
            self.warn(&reason);
        }
        self.serve(accepted?.into_stream()).await
    }

    fn warn(&self, reason: &str) {
        self.cell
            .keyring()
            .warn(&self.env, format!("listener {} refused a node: {reason}", self.listener));
    }

    async fn serve(
        &self,
        mut stream: impl AsyncRead + AsyncWrite + Send + Unpin,
    ) -> io::Result<()> {
        let session = SaslSession::new(Arc::clone(&self.listener));
        let mut login = FoundingLogin { session, has_failed: false };
        while !login.has_failed {
            let request = self.env.timeout(SILENCE_MAX, read(&mut stream)).await;
            let request = request.map_err(io::Error::other)??;
            let Some(answer) = self.answer_to(request, &mut login).await else { break };
            if login.has_failed {
                let delay = self.cell.get().sasl.failed_delay_ms.unsigned_abs();
                self.env.sleep(Duration::from_millis(delay.into())).await;
            }
            stream.write_all(&answer).await?;
            stream.flush().await?;
        }
        Ok(())
    }

    /// Encodes the response with its length field. `None` for requests that are not supported here.
    async fn answer_to(&self, frame: Bytes, login: &mut FoundingLogin) -> Option<Vec<u8>> {
        let mut code = Decoder::new(frame.clone());
        let key = ApiKey::from_i16(code.i16("RequestApiKey").ok()?)?;
        let version = code.i16("RequestApiVersion").ok()?;
        let body = &mut Decoder::new(frame);
        let id =
            RequestHeader::decode(body, key.request_header_version(version)).ok()?.correlation_id;
        let wants_login = self.secret.is_some() && !login.session.is_done();
        match key {
            ApiKey::ApiVersions if ApiVersionsRequest::VERSIONS.contains(&version) => {
                encode(key, version, id, &versions(wants_login))
            }
            ApiKey::ApiVersions => {
                let error_code = ErrorCode::UnsupportedVersion.code();
                encode(key, 0, id, &ApiVersionsResponse { error_code, ..versions(wants_login) })
            }
            ApiKey::SaslHandshake if wants_login && version == 1 => {
                let asked = SaslHandshakeRequest::decode(body, version).ok()?;
                let offered = self.cell.get().sasl_mechanisms(&self.listener);
                login.has_failed = !login.session.choose(&offered, &asked.mechanism, false);
                let error_code =
                    if login.has_failed { ErrorCode::UnsupportedSaslMechanism.code() } else { 0 };
                let mechanisms = offered.into_iter().map(Str::from).collect();
                encode(key, version, id, &SaslHandshakeResponse { error_code, mechanisms })
            }
            ApiKey::SaslAuthenticate if wants_login => {
                let asked = SaslAuthenticateRequest::decode(body, version).ok()?;
                encode(key, version, id, &self.authenticate(&asked.auth_bytes, login).await?)
            }
            ApiKey::DescribeCluster if !wants_login => {
                let waiting = DescribeClusterResponse {
                    error_code: WAITING.code(),
                    endpoint_type: CONTROLLERS,
                    controller_id: -1,
                    ..DescribeClusterResponse::default()
                };
                encode(key, version, id, &waiting)
            }
            _ => None,
        }
    }

    async fn authenticate(
        &self,
        message: &[u8],
        login: &mut FoundingLogin,
    ) -> Option<SaslAuthenticateResponse> {
        let config = &*self.cell.get();
        let keyring = self.cell.keyring();
        let realm = LoginRealm {
            env: &self.env,
            config,
            keyring,
            image: None,
            secret: self.secret.clone()?,
        };
        let mut response = SaslAuthenticateResponse::default();
        match login.session.step(&realm, message).await {
            Ok(SaslStep::Continue(message) | SaslStep::Done { message, .. }) => {
                response.auth_bytes = message.into()
            }
            Err(refusal) => {
                self.warn(&format!("its login failed: {refusal}"));
                login.has_failed = true;
                response.error_code = ErrorCode::SaslAuthenticationFailed.code();
            }
        }
        Some(response)
    }
}

async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let length = usize::try_from(stream.read_i32().await?).unwrap_or(usize::MAX);
    if length > REQUEST_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut frame = BytesMut::zeroed(length);
    stream.read_exact(&mut frame).await?;
    Ok(frame.freeze())
}

fn versions(wants_login: bool) -> ApiVersionsResponse {
    let served = |key: ApiKey, versions: std::ops::RangeInclusive<i16>| ApiVersion {
        api_key: key.code(),
        min_version: *versions.start(),
        max_version: *versions.end(),
        ..ApiVersion::default()
    };
    let mut api_keys = vec![
        served(ApiKey::ApiVersions, ApiVersionsRequest::VERSIONS),
        served(ApiKey::DescribeCluster, DescribeClusterRequest::VERSIONS),
    ];
    if wants_login {
        api_keys.push(served(ApiKey::SaslHandshake, 1..=1));
        api_keys.push(served(ApiKey::SaslAuthenticate, SaslAuthenticateRequest::VERSIONS));
    }
    ApiVersionsResponse { api_keys, ..ApiVersionsResponse::default() }
}

fn encode<M: Message>(
    key: ApiKey,
    version: i16,
    correlation_id: i32,
    response: &M,
) -> Option<Vec<u8>> {
    let mut encoder = Encoder::new();
    let header = ResponseHeader { correlation_id, ..ResponseHeader::default() };
    header.encode(&mut encoder, key.response_header_version(version)).ok()?;
    response.encode(&mut encoder, version).ok()?;
    let body = encoder.into_bytes();
    let mut frame = i32::try_from(body.len()).ok()?.to_be_bytes().to_vec();
    frame.extend_from_slice(&body);
    Some(frame)
}
