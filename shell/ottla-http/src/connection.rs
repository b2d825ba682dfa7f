//! One connection in one task: its TLS handshake, its requests, and its time limits.

use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use ottla_broker::callers::Credentials;
use ottla_env::os::{OsEnv, OsSleep, OsStream};
use ottla_env::{Env, FULL_TURN, Stream as _};
use ottla_tls::{ServerTls, handshake_failure};
use tokio::io::{
    AsyncBufRead, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, ReadBuf,
};
use tokio::sync::Notify;

use crate::dispatch::HttpDispatcher;
use crate::peer::HttpPeer;
use crate::slots::ConnectionSlot;

const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// The time for which an idle connection waits for its next request. It is longer than that of most proxies, so that they close
/// first.
pub(crate) const IDLE_MAX: Duration = Duration::from_secs(75);
/// Time limit for a client to read more of a response. The limit for a metrics page is shorter, because a thread waits for it.
const STALL_MAX: Duration = Duration::from_secs(60);
const PAGE_STALL_MAX: Duration = Duration::from_secs(5);
/// Limit of the buffers for reading and for writing.
const BUFFER_BYTES_MAX: usize = 64 << 10;
/// Limits for draining the client's input after the last response, before the socket is closed.
const LINGER_MAX: Duration = Duration::from_secs(2);
const LINGER_BYTES_MAX: u64 = 64 << 20;
const TLS_HANDSHAKE: u8 = 22;
const NEEDS_TLS: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nContent-Length: 28\r\nConnection: close\r\n\r\nthis port needs TLS (https)\n";

/// A connection before its first byte.
pub(crate) struct AcceptedPeer {
    pub(crate) stream: OsStream,
    pub(crate) address: SocketAddr,
    pub(crate) is_private: bool,
    pub(crate) tls: Option<Arc<ServerTls>>,
    pub(crate) place: ConnectionSlot,
}

trait PeerStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> PeerStream for S {}

type SecuredStream<'a> = (Box<dyn PeerStream + 'a>, Option<String>);

/// Before a request that is no health check, the connection notifies `other_route` and yields.
pub(crate) async fn serve(
    dispatcher: Arc<HttpDispatcher>,
    accepted: AcceptedPeer,
    other_route: Option<Arc<Notify>>,
) {
    let AcceptedPeer { mut stream, address, is_private, tls, place } = accepted;
    let (env, Ok(local)) = (&dispatcher.env, stream.local_addr()) else { return };
    let unsent_limiter = Some(stream.unsent_limiter());
    let secured: Option<SecuredStream<'_>> = match &tls {
        None => Some((Box::new(&mut stream), None)),
        Some(tls) => tokio::select! {
            biased;
            () = place.evicted() => return,
            () = env.sleep(HANDSHAKE_MAX) => return,
            secured = Box::pin(handshake(&dispatcher, tls, &mut stream, address)) => secured,
        },
    };
    let (secured, certified) = secured.unzip();
    let peer = Arc::new(HttpPeer {
        address,
        local,
        is_private,
        has_tls: tls.is_some(),
        certified: certified.flatten(),
        login: Default::default(),
        page_until: Default::default(),
        is_watched: false.into(),
        has_left: false.into(),
        warnings: Default::default(),
        place,
        unsent_limiter,
    });
    tokio::select! {
        biased;
        () = peer.place.evicted() => return,
        () = exchange(&dispatcher, &peer, secured, other_route.as_deref()) => {}
    }
    // Closing a socket with unread bytes resets it, and the client could lose the last response.
    let linger = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(LINGER_BYTES_MAX), &mut tokio::io::sink()).await
    };
    tokio::select! {
        biased;
        () = peer.place.evicted() => {}
        _either = env.timeout(LINGER_MAX, Box::pin(linger)) => {}
    }
}

async fn handshake<'a>(
    dispatcher: &HttpDispatcher,
    tls: &ServerTls,
    stream: &'a mut OsStream,
    address: SocketAddr,
) -> Option<SecuredStream<'a>> {
    let node = dispatcher.started.get();
    if node.is_some_and(|node| node.gateway.has_failed_too_often(address.ip())) {
        return None;
    }
    let mut first = [0; 4];
    stream.read_exact(&mut first).await.ok()?;
    if first[0] != TLS_HANDSHAKE {
        let _gone = stream.write_all(NEEDS_TLS).await;
        return None;
    }
    dispatcher.env.begin_turn(FULL_TURN).await;
    let reason = match tls.accept(first, stream).await {
        Ok(accepted) => match tls.user(&accepted) {
            Ok(user) => return Some((Box::new(accepted.into_stream()), user)),
            Err(reason) => reason,
        },
        Err(error) => handshake_failure(&error)?,
    };
    let node = node?;
    let reason = format!("TLS: {reason}");
    let _counted = ottla_on_os::log_in(&node.gateway, address, Credentials::Invalid(&reason)).await;
    None
}

async fn exchange(
    dispatcher: &Arc<HttpDispatcher>,
    peer: &Arc<HttpPeer>,
    stream: Option<Box<dyn PeerStream + '_>>,
    other_route: Option<&Notify>,
) {
    let Some(stream) = stream else { return };
    let service = service_fn(|request: Request<Incoming>| {
        let dispatcher = Arc::clone(dispatcher);
        let peer = Arc::clone(peer);
        async move {
            if let Some(other_route) = other_route
                && !dispatcher.is_health_path(request.uri().path())
            {
                other_route.notify_one();
                tokio::task::yield_now().await;
            }
            Ok::<_, Infallible>(dispatcher.answer(peer, request).await)
        }
    });
    let stream = BufReader::with_capacity(1, stream);
    let stream = WriteTimeoutStream { stream, env: &dispatcher.env, peer, stalled: None };
    // With `half_close` a handler runs to its end even if its client leaves, and a probe may close its side at once.
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_MAX)
        .max_buf_size(BUFFER_BYTES_MAX)
        .half_close(true)
        .title_case_headers(true)
        .serve_connection(TokioIo::new(stream), service);
    if let Err(error) = served.await {
        tracing::debug!(peer = %peer.address, %error, "HTTP connection ended");
    }
}

/// Fails a write while the connection makes no progress, and notices a client that leaves.
struct WriteTimeoutStream<'a> {
    /// Buffered, because the check for end of stream may read a byte that must not be lost.
    stream: BufReader<Box<dyn PeerStream + 'a>>,
    env: &'a OsEnv,
    peer: &'a HttpPeer,
    stalled: Option<OsSleep>,
}

impl WriteTimeoutStream<'_> {
    fn look_for_end(&mut self, cx: &mut Context<'_>) {
        if self.peer.is_watched.load(Relaxed)
            && let Poll::Ready(Ok([]) | Err(_)) = Pin::new(&mut self.stream).poll_fill_buf(cx)
        {
            self.peer.has_left.store(true, Relaxed);
        }
    }

    fn limited<T>(
        &mut self,
        cx: &mut Context<'_>,
        polled: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if polled.is_ready() {
            self.stalled = None;
            return polled;
        }
        let stalled = self.stalled.get_or_insert_with(|| match *self.peer.page_until.lock() {
            Some(until) => self.env.sleep_until(until.min(self.env.now() + PAGE_STALL_MAX)),
            None => self.env.sleep(STALL_MAX),
        });
        ready!(Pin::new(stalled).poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for WriteTimeoutStream<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, into);
        // Reading counts as progress too, because many clients read no response until they have sent their whole body.
        if into.filled().len() > before {
            self.stalled = None;
        }
        polled
    }
}

impl AsyncWrite for WriteTimeoutStream<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        self.limited(cx, polled)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // While a handler waits, hyper does not read, and so would not notice a disconnect. But it flushes whenever its task wakes,
        // so check here.
        self.look_for_end(cx);
        let polled = Pin::new(&mut self.stream).poll_flush(cx);
        self.limited(cx, polled)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.limited(cx, polled)
    }
}
