//! A connection of a load, with or without TLS. Many of them share one thread.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use ottla_protocol::ErrorCode;
use ottla_tls::{ClientTls, TlsSettings};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use super::encoded::{CheckedRequest, Encoded};
use crate::fault::{BenchError, BenchResult};
use crate::wire;

pub(super) struct LoadConnection {
    stream: Box<dyn ByteStream>,
    received: BytesMut,
    /// The room for the next response, which is that of the largest one so far. So no received bytes have to be moved.
    room: usize,
}

/// A listener of the broker.
pub(super) struct Endpoint {
    address: SocketAddr,
    /// The host name that the certificate must have, and the CA.
    tls: Option<(String, ClientTls)>,
}

trait ByteStream: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> ByteStream for S {}

const ROOM_MIN: usize = 4 << 10;
const RETRY_BACKOFF: Duration = Duration::from_micros(300);
/// A request is retried for at most this long. The first one for a coordinator waits until the broker has created its topic.
const RETRIES_MAX: Duration = Duration::from_secs(60);

impl LoadConnection {
    /// Each request is a write of its own, as in real clients.
    pub(super) async fn send<R>(&mut self, request: &Encoded<R>) -> BenchResult<()> {
        self.stream.write_all(&request.frame).await?;
        Ok(self.stream.flush().await?)
    }

    /// Waits for the next response, and fails if it has an error code.
    pub(super) async fn receive<R: CheckedRequest>(
        &mut self,
        request: &Encoded<R>,
    ) -> BenchResult<R::Response> {
        request.decode(self.next_frame().await?)?.map_err(failure::<R>)
    }

    pub(super) async fn call<R: CheckedRequest>(
        &mut self,
        request: &Encoded<R>,
    ) -> BenchResult<R::Response> {
        self.send(request).await?;
        self.receive(request).await
    }

    /// Repeats the request while its response has a retriable error code.
    pub(super) async fn call_with_retries<R: CheckedRequest>(
        &mut self,
        request: &Encoded<R>,
    ) -> BenchResult<R::Response> {
        let begin = Instant::now();
        loop {
            self.send(request).await?;
            match request.decode(self.next_frame().await?)? {
                Err(code) if code.is_retriable() && begin.elapsed() < RETRIES_MAX => {}
                outcome => return outcome.map_err(failure::<R>),
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    }

    pub(super) async fn close(mut self) -> BenchResult<()> {
        Ok(self.stream.shutdown().await?)
    }

    /// Returns a frame without its length. Once the caller has dropped the frame, later responses reuse its memory.
    async fn next_frame(&mut self) -> BenchResult<Bytes> {
        if self.received.is_empty() {
            self.received.reserve(self.room);
        }
        self.receive_at_least(4).await?;
        let length = wire::frame_length(self.received.get_i32().to_be_bytes())?;
        self.room = self.room.max(4 + length);
        self.receive_at_least(length).await?;
        Ok(self.received.split_to(length).freeze())
    }

    async fn receive_at_least(&mut self, length: usize) -> BenchResult<()> {
        self.received.reserve(length.saturating_sub(self.received.len()));
        while self.received.len() < length {
            if self.stream.read_buf(&mut self.received).await.map_err(wire::closed)? == 0 {
                return Err(wire::closed(std::io::ErrorKind::UnexpectedEof.into()));
            }
        }
        Ok(())
    }
}

impl Endpoint {
    pub(super) fn plain(address: &str) -> BenchResult<Endpoint> {
        Ok(Endpoint { address: wire::first_address(address)?, tls: None })
    }

    /// Every connection makes a full handshake.
    pub(super) fn tls(address: &str, ca: &Path) -> BenchResult<Endpoint> {
        let value =
            |key: &str| (key == "ssl.truststore.location").then(|| ca.display().to_string());
        let settings = TlsSettings::read(value, |path| std::fs::read(path));
        let tls = settings.and_then(|settings| ClientTls::new(&settings));
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_matches(['[', ']']).to_owned();
        Ok(Endpoint {
            tls: Some((host, tls.map_err(BenchError::new)?)),
            ..Endpoint::plain(address)?
        })
    }

    pub(super) async fn connect(&self) -> BenchResult<LoadConnection> {
        let refused =
            |error| BenchError::new(format!("cannot connect to {}: {error}", self.address));
        let socket = TcpStream::connect(self.address).await.map_err(refused)?;
        socket.set_nodelay(true)?;
        let stream: Box<dyn ByteStream> = match &self.tls {
            Some((host, tls)) => Box::new(tls.connect(host, socket).await.map_err(refused)?),
            None => Box::new(socket),
        };
        Ok(LoadConnection { stream, received: BytesMut::new(), room: ROOM_MIN })
    }
}

fn failure<R: CheckedRequest>(code: ErrorCode) -> BenchError {
    BenchError::new(format!("{} failed: {code}", R::KEY.name()))
}
