//! A plain connection that speaks Kafka's protocol, without retries or other features of a client.
//!
//! Several requests may be in flight; responses arrive in the order of the requests.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use ottla_env::{Env, Stream};
use ottla_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, RequestHeader, ResponseHeader,
};
use ottla_protocol::{ApiKey, Decoder, Encoder, Message, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Limit for one response.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Largest response that is accepted.
const ANSWER_MAX: usize = 16 << 20;

/// Why a request has no response. The connection cannot be used afterwards.
#[derive(Debug)]
pub enum WireError {
    Io(io::Error),
    /// No response arrived in time.
    Timeout,
    /// The response is invalid.
    InvalidResponse(String),
    /// The broker does not support the API.
    Unsupported(ApiKey),
}

impl std::fmt::Display for WireError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            WireError::Io(error) => error.fmt(f),
            WireError::Timeout => f.write_str("no response in time"),
            WireError::InvalidResponse(text) => f.write_str(text),
            WireError::Unsupported(key) => write!(f, "the broker does not support {}", key.name()),
        }
    }
}

impl From<io::Error> for WireError {
    fn from(error: io::Error) -> WireError {
        WireError::Io(error)
    }
}

/// A connection to a broker.
pub struct RawConnection<E: Env> {
    env: E,
    stream: E::Stream,
    next_correlation: i32,
    /// Lowest and highest supported version, by API.
    offered: BTreeMap<i16, (i16, i16)>,
}

/// A request that is in flight.
#[derive(Debug, Clone, Copy)]
pub struct SentRequest {
    correlation: i32,
    version: i16,
}

impl<E: Env> RawConnection<E> {
    /// Connects, and asks the broker for its supported versions.
    ///
    /// # Errors
    /// If nothing answers at the address, or it does not speak Kafka's protocol.
    pub async fn open(env: &E, address: SocketAddr) -> Result<RawConnection<E>, WireError> {
        let connected = env.timeout(ANSWER_LIMIT, env.connect(address)).await;
        let stream = connected.map_err(|_| WireError::Timeout)??;
        let offered = BTreeMap::from([(ApiKey::ApiVersions.code(), (0, 3))]);
        let mut connection =
            RawConnection { env: env.clone(), stream, next_correlation: 1, offered };
        let request = ApiVersionsRequest {
            client_software_name: "ottla-sim".into(),
            client_software_version: "1".into(),
            ..ApiVersionsRequest::default()
        };
        let response: ApiVersionsResponse = connection.call(&request, 3).await?;
        let range = |api: &ottla_protocol::messages::api_versions_response::ApiVersion| {
            (api.api_key, (api.min_version, api.max_version))
        };
        connection.offered = response.api_keys.iter().map(range).collect();
        Ok(connection)
    }

    /// Whether the broker supports the API.
    pub fn offers(&self, key: ApiKey) -> bool {
        self.offered.contains_key(&key.code())
    }

    /// Sends a request in the highest supported version up to `newest`, and waits for the response.
    ///
    /// # Errors
    /// If no valid response arrives.
    pub async fn call<R: Request>(
        &mut self,
        request: &R,
        newest: i16,
    ) -> Result<R::Response, WireError> {
        let sent = self.send(request, newest).await?;
        self.receive::<R>(sent).await
    }

    /// Sends a request.
    ///
    /// # Errors
    /// If the broker does not support the API, or the connection is broken or stuck.
    pub async fn send<R: Request>(
        &mut self,
        request: &R,
        newest: i16,
    ) -> Result<SentRequest, WireError> {
        let range = self.offered.get(&R::KEY.code());
        let (min, max) = *range.ok_or(WireError::Unsupported(R::KEY))?;
        let version = max.min(newest);
        if version < min {
            return Err(WireError::Unsupported(R::KEY));
        }
        let correlation = self.next_correlation;
        self.next_correlation = correlation.wrapping_add(1);
        let frame = frame(request, version, correlation).map_err(WireError::InvalidResponse)?;
        let written = self.env.timeout(ANSWER_LIMIT, self.stream.write_all(&frame)).await;
        written.map_err(|_| WireError::Timeout)??;
        Ok(SentRequest { correlation, version })
    }

    /// Waits for the response to the oldest request in flight.
    ///
    /// # Errors
    /// If no response arrives, or it belongs to another request.
    pub async fn receive<R: Request>(
        &mut self,
        sent: SentRequest,
    ) -> Result<R::Response, WireError> {
        let read = self.env.timeout(ANSWER_LIMIT, read_frame(&mut self.stream)).await;
        let frame = read.map_err(|_| WireError::Timeout)??;
        let mut decoder = Decoder::new(frame);
        let wrong = |error| WireError::InvalidResponse(format!("{}: {error}", R::KEY.name()));
        let header_version = R::KEY.response_header_version(sent.version);
        let header = ResponseHeader::decode(&mut decoder, header_version).map_err(wrong)?;
        if header.correlation_id != sent.correlation {
            let got = header.correlation_id;
            let expected = sent.correlation;
            return Err(WireError::InvalidResponse(format!(
                "response {got} to request {expected}"
            )));
        }
        let response = R::Response::decode(&mut decoder, sent.version).map_err(wrong)?;
        decoder.finish().map_err(wrong)?;
        Ok(response)
    }

    /// The address of the broker.
    ///
    /// # Errors
    /// If the socket is closed.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        self.stream.peer_addr()
    }
}

fn frame<R: Request>(request: &R, version: i16, correlation: i32) -> Result<Vec<u8>, String> {
    let header = RequestHeader {
        request_api_key: R::KEY.code(),
        request_api_version: version,
        correlation_id: correlation,
        client_id: Some("ottla-sim".into()),
        ..RequestHeader::default()
    };
    let mut encoder = Encoder::new();
    let header_version = R::KEY.request_header_version(version);
    header.encode(&mut encoder, header_version).map_err(|error| error.to_string())?;
    request.encode(&mut encoder, version).map_err(|error| error.to_string())?;
    let body = encoder.into_bytes();
    let len = i32::try_from(body.len()).map_err(|error| error.to_string())?;
    let mut frame = len.to_be_bytes().to_vec();
    frame.extend_from_slice(&body);
    Ok(frame)
}

async fn read_frame<S: Stream>(stream: &mut S) -> Result<Bytes, WireError> {
    let mut len = [0; 4];
    stream.read_exact(&mut len).await?;
    let len = usize::try_from(i32::from_be_bytes(len)).unwrap_or(usize::MAX);
    if len > ANSWER_MAX {
        return Err(WireError::InvalidResponse(format!("a response of {len} bytes")));
    }
    let mut body = vec![0; len];
    stream.read_exact(&mut body).await?;
    Ok(Bytes::from(body))
}
