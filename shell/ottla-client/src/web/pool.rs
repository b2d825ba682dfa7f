//! Keeps connections to one HTTP server open between requests.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::Request;
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::http::response::Parts;
use hyper_util::rt::TokioIo;
use ottla_env::{Env, MonoTime, lookup};
use ottla_tls::ClientTls;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};

use super::{WebAddress, fault};

/// The idle connections to one server. There are never more than the caller has had requests at one time.
pub struct ConnectionPool<E: Env> {
    env: E,
    address: WebAddress,
    tls: Option<ClientTls>,
    /// The idle connections, each with the time at which its last request ended. The most recently used one is last.
    idle: Mutex<Vec<(RequestSender, MonoTime)>>,
}

/// Why a request has no response. The texts contain nothing of the URL's path and query, which may hold a secret.
#[derive(Debug)]
pub enum RequestFailure {
    /// No request can reach the server: there is no connection, the handshake fails, or it does not speak HTTP.
    Unreachable(io::Error),
    /// The server has closed the connection after this request, without a response.
    Closed(io::Error),
    /// The server has accepted the connection, and has not answered in time.
    TimedOut,
}

type RequestSender = SendRequest<Full<Bytes>>;

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

impl<E: Env> ConnectionPool<E> {
    /// Opens no connection yet. An address with https needs `tls`.
    pub fn new(env: E, address: WebAddress, tls: Option<ClientTls>) -> Self {
        ConnectionPool { env, address, tls, idle: Mutex::default() }
    }

    /// Sends a request, and returns the head of the response. The body is discarded. It follows no redirect.
    ///
    /// A server may close an idle connection at any moment, also while a request is on its way. So a request that fails on a
    /// reused connection is sent once more on a new one, and the server may see it twice.
    ///
    /// # Errors
    /// If there is no response within `time_limit`, which does not include the time to connect.
    pub async fn send(
        &self,
        request: Request<Bytes>,
        time_limit: Duration,
    ) -> Result<Parts, RequestFailure> {
        if let Some(connection) = self.take_idle() {
            match self.send_on(connection, request.clone(), time_limit).await {
                Err(RequestFailure::Closed(_) | RequestFailure::Unreachable(_)) => {}
                outcome => return outcome,
            }
        }
        let connection = self.open().await.map_err(RequestFailure::Unreachable)?;
        match self.send_on(connection, request, time_limit).await {
            Err(RequestFailure::Closed(error)) if self.closes_every_connection().await => {
                Err(RequestFailure::Unreachable(error))
            }
            outcome => outcome,
        }
    }

    fn take_idle(&self) -> Option<RequestSender> {
        let now = self.env.now();
        let mut idle = self.idle.lock();
        let expired = idle.partition_point(|(_, since)| now.since(*since) > IDLE_MAX);
        idle.drain(..expired);
        idle.pop().map(|(connection, _)| connection)
    }

    async fn send_on(
        &self,
        mut connection: RequestSender,
        request: Request<Bytes>,
        time_limit: Duration,
    ) -> Result<Parts, RequestFailure> {
        let exchange = async {
            connection.ready().await?;
            connection.send_request(request.map(Full::new)).await
        };
        let (head, body) = match self.env.timeout(time_limit, exchange).await {
            Ok(Ok(response)) => response.into_parts(),
            Ok(Err(error)) if error.is_parse() => {
                return Err(RequestFailure::Unreachable(fault(error)));
            }
            Ok(Err(error)) => return Err(RequestFailure::Closed(fault(error))),
            Err(_) => return Err(RequestFailure::TimedOut),
        };
        if let Ok(true) = self.env.timeout(BODY_WAIT_MAX, discard(body)).await {
            self.idle.lock().push((connection, self.env.now()));
        }
        Ok(head)
    }

    async fn open(&self) -> io::Result<RequestSender> {
        let socket = TokioIo::new(self.open_socket().await?);
        let (connection, driver) = http1::handshake(socket).await.map_err(fault)?;
        // The driver ends when the connection is dropped. Its errors reach the request that is under way.
        self.env.spawn("http-connection", async move { drop(driver.await) });
        Ok(connection)
    }

    async fn open_socket(&self) -> io::Result<Box<dyn Socket>> {
        let WebAddress { host, port, .. } = &self.address;
        let sockets = lookup::current(&self.env, host, *port).await?;
        let opening = async {
            let stream = lookup::connect_to_first(&self.env, &sockets).await?;
            let Some(tls) = &self.tls else { return Ok(Box::new(stream) as Box<dyn Socket>) };
            match tls.connect(host, stream).await {
                Ok(session) => Ok(Box::new(session) as Box<dyn Socket>),
                Err(error) => {
                    Err(ottla_tls::handshake_failure(&error).map_or(error, io::Error::other))
                }
            }
        };
        let late = |_| io::Error::other(format!("no connection in {CONNECT_MAX:?}"));
        self.env.timeout(CONNECT_MAX, opening).await.map_err(late)?
    }

    /// Whether the server closes a connection on which nothing was sent. Docker's published ports and other forwarders do that
    /// while the server behind them is down, and then the request is not to blame. A server that refuses the connection may have
    /// crashed because of the request, so that does not count.
    async fn closes_every_connection(&self) -> bool {
        let Ok(mut socket) = self.open_socket().await else { return false };
        self.env.timeout(CLOSE_WAIT_MAX, socket.read(&mut [0])).await.is_ok()
    }
}

/// Returns whether the body has ended within its limit, so that the connection can carry another request.
async fn discard(mut body: Incoming) -> bool {
    let mut bytes = 0;
    while let Some(frame) = body.frame().await {
        let Ok(frame) = frame else { return false };
        bytes += frame.data_ref().map_or(0, Bytes::len);
        if bytes > BODY_BYTES_MAX {
            return false;
        }
    }
    true
}

const CONNECT_MAX: Duration = Duration::from_secs(10);
/// A connection that has been idle for this long is not reused. Routers drop idle connections without closing them, and a request
/// on such a connection would wait for its whole time limit.
const IDLE_MAX: Duration = Duration::from_secs(15);
const BODY_BYTES_MAX: usize = 4 << 10;
const BODY_WAIT_MAX: Duration = Duration::from_secs(1);
const CLOSE_WAIT_MAX: Duration = Duration::from_secs(1);
