//! TLS on an accepted connection: the handshake, and the encrypted writes of the socket.

use std::io::{self, IoSlice};
use std::time::Duration;

use ottla_env::{Env, FULL_TURN, File as _, Stream};
use ottla_tls::{ServerTls, TlsSession, handshake_failure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::hello::Hello;
use super::outgoing::NextWrite;

/// Time that a client has for its handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);
/// Limits for draining the socket after a failed handshake. A socket that closes with unread bytes sends a reset, and the client
/// would lose the TLS alert with the reason.
const LINGER_MAX: Duration = Duration::from_secs(1);
const LINGER_BYTES: u64 = 64 << 10;

/// The reason why a connection ends without a session.
pub(super) enum HandshakeEnd {
    /// The client closed it, as health checks do.
    Left,
    Foreign(Hello),
    /// The reason, and how to fix it.
    Refused(String),
}

/// Returns the session, and with `names_user` the user of the client's certificate.
pub(super) async fn handshake<E: Env>(
    env: &E,
    tls: &ServerTls,
    stream: &mut E::Stream,
    names_user: bool,
) -> Result<(TlsSession, Option<String>), HandshakeEnd> {
    let Ok(outcome) = env.timeout(HANDSHAKE_MAX, accept(env, tls, stream, names_user)).await else {
        let limit = HANDSHAKE_MAX.as_secs();
        return Err(HandshakeEnd::Refused(format!(
            "it took more than {limit} s; check the client and its network"
        )));
    };
    outcome
}

/// Closes the connection of a refused client.
pub(super) async fn linger<E: Env>(env: &E, mut stream: E::Stream) {
    let reading = async {
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(LINGER_BYTES), &mut tokio::io::sink()).await
    };
    let _closed_anyway = env.timeout(LINGER_MAX, reading).await;
}

async fn accept<E: Env>(
    env: &E,
    tls: &ServerTls,
    stream: &mut E::Stream,
    names_user: bool,
) -> Result<(TlsSession, Option<String>), HandshakeEnd> {
    let mut first = [0; 4];
    stream.read_exact(&mut first).await.map_err(|_| HandshakeEnd::Left)?;
    let hello = Hello::of(first).unwrap_or(Hello::Plaintext);
    if hello != Hello::Tls {
        let _gone = stream.write_all(hello.answer()).await;
        return Err(HandshakeEnd::Foreign(hello));
    }
    let failed =
        |error| handshake_failure(&error).map_or(HandshakeEnd::Left, HandshakeEnd::Refused);
    // The signature can take that long, and a new connection has no earlier turns that would show it.
    env.begin_turn(FULL_TURN).await;
    let accepted = tls.accept(first, stream).await.map_err(failed)?;
    let user = if names_user { tls.user(&accepted).map_err(HandshakeEnd::Refused)? } else { None };
    Ok((accepted.into_session(), user))
}

/// Encrypts and sends the first part of the queue of unsent responses. A range of a file is expected to be in the page cache, as it
/// must be for sendfile.
pub(super) fn send<S: Stream>(
    session: &mut TlsSession,
    stream: &S,
    next: NextWrite<'_, S::File>,
) -> io::Result<usize> {
    let socket = &mut WithoutWaiting(stream);
    match next {
        NextWrite::Slices(slices, _) => session.send(slices, socket),
        NextWrite::File(range) => {
            let fill = |bytes: &mut [u8]| range.file().read_exact_at(bytes, range.position());
            session.send_from(range.len(), fill, socket)
        }
    }
}

/// Writes to a stream, and fails with `WouldBlock` if it is full.
pub(super) struct WithoutWaiting<'a, S>(pub(super) &'a S);

impl<S: Stream> io::Write for WithoutWaiting<'_, S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(slices)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
