//! Requests over HTTP/1.1 by hyper, on a connection of their own or of a pool. They use no proxy and follow no redirect. Ottla's other
//! crates share this module; it is no part of the client's stable interface.

use std::error::Error as _;
use std::io;
use std::pin::pin;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use ottla_env::{Env, lookup};
use ottla_tls::ClientTls;
use tokio::io::{AsyncRead, AsyncWrite};

mod address;
mod pool;

pub use address::WebAddress;
pub use pool::{ConnectionPool, RequestFailure};

/// The head of a request. `target` is the path with its query.
pub fn request(method: &Method, authority: &str, target: &str) -> Builder {
    let head = Request::builder().method(method).uri(target).header(HOST, authority);
    head.header(USER_AGENT, "ottla").header(CONNECTION, "close")
}

/// Connects to the first address of `host` that accepts. Sends nothing.
///
/// # Errors
/// If the name cannot be resolved, or the error of the last address that was tried.
pub async fn connect<E: Env>(env: &E, host: &str, port: u16) -> io::Result<E::Stream> {
    lookup::connect_to_first(env, &lookup::current(env, host, port).await?).await
}

/// Sends a request with its body, and reads the whole response. With `tls`, the server must have a certificate for that host.
///
/// # Errors
/// If the response is not HTTP, breaks off, or has more than `bytes_max`.
pub async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    tls: Option<(&ClientTls, &str)>,
    (head, body): (Builder, String),
    bytes_max: usize,
) -> io::Result<Response<Vec<u8>>> {
    let request = head.body(Full::from(body)).map_err(io::Error::other)?;
    match tls {
        Some((tls, host)) => ask(tls.connect(host, stream).await?, request, bytes_max).await,
        None => ask(stream, request, bytes_max).await,
    }
}

async fn ask(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Full<Bytes>>,
    bytes_max: usize,
) -> io::Result<Response<Vec<u8>>> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(fault)?;
    let mut answer = pin!(async {
        let (head, mut body) = sender.send_request(request).await.map_err(fault)?.into_parts();
        let has_length =
            [CONTENT_LENGTH, TRANSFER_ENCODING].iter().any(|name| head.headers.contains_key(name));
        let mut document = Vec::new();
        while let Some(frame) = body.frame().await {
            match frame.map_err(fault) {
                // Many servers close the connection without a TLS close_notify, so accept that. A truncated document is still
                // detected, because it is not valid JSON.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof && !has_length => break,
                frame => document.extend_from_slice(&frame?.into_data().unwrap_or_default()),
            }
            if document.len() > bytes_max {
                return Err(io::Error::other(format!(
                    "the answer is larger than {} MiB",
                    bytes_max >> 20
                )));
            }
        }
        Ok(Response::from_parts(head, document))
    });
    // The connection future does the I/O, so both must be polled. Once it has ended, the response has all its bytes or gets the
    // error.
    tokio::select! {
        biased;
        answer = &mut answer => return answer,
        _ended = connection => {}
    }
    answer.await
}

fn fault(error: hyper::Error) -> io::Error {
    match error.source().and_then(|source| source.downcast_ref::<io::Error>()) {
        Some(cause) => {
            let text = ottla_tls::handshake_failure(cause).unwrap_or_else(|| cause.to_string());
            io::Error::new(cause.kind(), text)
        }
        None if error.is_parse() => {
            io::Error::other("the answer is not HTTP; check the scheme and the port")
        }
        None => io::Error::other(error),
    }
}
