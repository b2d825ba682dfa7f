//! Detects requests and responses that stall. A timeout for the whole request would have to suit the slowest link and the largest
//! object, so a lost request would cost minutes.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use object_store::client::{HttpError, HttpErrorKind, HttpRequestBody, HttpResponseBody};
use ottla_env::os::OsSleep;

/// A request counts as lost after this time without progress.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The connection takes a request's body in pieces of this size, so that a slow link shows progress.
const PIECE_BYTES: usize = 64 << 10;

/// A request's body that counts its pieces.
#[derive(Debug)]
pub(crate) struct CountedBody {
    body: HttpRequestBody,
    rest: Bytes,
    pieces: Arc<AtomicU64>,
}

impl CountedBody {
    pub(crate) fn new(body: HttpRequestBody, pieces: Arc<AtomicU64>) -> CountedBody {
        CountedBody { body, rest: Bytes::new(), pieces }
    }
}

impl Body for CountedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => self.rest = frame.into_data().unwrap_or_default(),
                end => return Poll::Ready(end),
            }
        }
        self.pieces.fetch_add(1, Ordering::Relaxed);
        let length = self.rest.len().min(PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.body.size_hint().lower() + self.rest.len() as u64)
    }
}

/// The body of a download that fails once it stalls. `object_store` then asks for the rest.
pub(crate) struct WatchedBody {
    body: HttpResponseBody,
    silence: OsSleep,
}

impl WatchedBody {
    pub(crate) fn new(body: HttpResponseBody) -> WatchedBody {
        WatchedBody { body, silence: OsSleep::new(SILENCE_MAX) }
    }
}

impl Body for WatchedBody {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        if let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) {
            self.silence.restart(SILENCE_MAX);
            return Poll::Ready(frame);
        }
        ready!(Pin::new(&mut self.silence).poll(context));
        let text = format!("the answer has stalled for {} s", SILENCE_MAX.as_secs());
        Poll::Ready(Some(Err(HttpError::new(HttpErrorKind::Timeout, io::Error::other(text)))))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
