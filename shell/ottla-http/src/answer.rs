//! HTTP response bodies: complete ones, and streamed ones.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Response, StatusCode};
use serde::Serialize;
use tokio::sync::mpsc;

use crate::error::{HttpError, HttpResult};

pub type HttpResponse = Response<HttpBody>;

pub const JSON: &str = "application/json";
pub const TEXT: &str = "text/plain; charset=utf-8";
pub const HTML: &str = "text/html; charset=utf-8";

pub enum HttpBody {
    Whole(Bytes),
    /// A streamed body. The connection polls its writer only when it wants the next chunk, and drops the writer when the client is
    /// gone.
    Stream {
        writer: Option<StreamWriter>,
        pieces: mpsc::Receiver<Bytes>,
        end: Option<io::Error>,
    },
}

type StreamWriter = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// Sends the chunks of a streamed response.
pub struct ChunkSender(mpsc::Sender<Bytes>);

impl ChunkSender {
    /// Waits while the client has not taken the earlier pieces.
    pub async fn send(&self, piece: impl Into<Bytes>) {
        let _dropped_together = self.0.send(piece.into()).await;
    }
}

/// Status 200 with these bytes.
pub fn whole(media_type: &'static str, bytes: impl Into<Bytes>) -> HttpResponse {
    typed(media_type, HttpBody::Whole(bytes.into()))
}

/// Status 200 with a value as JSON.
pub fn json(media_type: &'static str, value: &impl Serialize) -> HttpResult<HttpResponse> {
    let bytes =
        serde_json::to_vec(value).map_err(|error| HttpError::new(500, error.to_string()))?;
    Ok(whole(media_type, bytes))
}

pub(crate) fn is_html_wanted(headers: &HeaderMap) -> bool {
    headers.get(ACCEPT).is_some_and(|accepted| accepted.as_bytes().starts_with(b"text/html"))
}

/// Status 204.
pub fn empty() -> HttpResponse {
    with_status(StatusCode::NO_CONTENT, Response::new(HttpBody::Whole(Bytes::new())))
}

pub fn with_status(status: StatusCode, mut response: HttpResponse) -> HttpResponse {
    *response.status_mut() = status;
    response
}

/// Status 200 with the pieces that `write` sends. After an error the connection is aborted, so that the client sees that the
/// response is incomplete.
pub fn stream<F>(media_type: &'static str, write: impl FnOnce(ChunkSender) -> F) -> HttpResponse
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let (sender, pieces) = mpsc::channel(1);
    let writer: StreamWriter = Box::pin(write(ChunkSender(sender)));
    typed(media_type, HttpBody::Stream { writer: Some(writer), pieces, end: None })
}

fn typed(media_type: &'static str, body: HttpBody) -> HttpResponse {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

impl Body for HttpBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let piece = |bytes| Poll::Ready(Some(Ok(Frame::data(bytes))));
        match self.get_mut() {
            HttpBody::Whole(bytes) if bytes.is_empty() => Poll::Ready(None),
            HttpBody::Whole(bytes) => piece(std::mem::take(bytes)),
            HttpBody::Stream { writer, pieces, end } => {
                if pieces.is_empty()
                    && let Some(running) = writer
                    && let Poll::Ready(outcome) = running.as_mut().poll(cx)
                {
                    (*writer, *end) = (None, outcome.err());
                }
                match pieces.try_recv() {
                    Ok(bytes) => piece(bytes),
                    Err(_) if writer.is_some() => Poll::Pending,
                    Err(_) => Poll::Ready(end.take().map(Err)),
                }
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, HttpBody::Whole(bytes) if bytes.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            HttpBody::Whole(bytes) => SizeHint::with_exact(bytes.len() as u64),
            HttpBody::Stream { .. } => SizeHint::default(),
        }
    }
}
