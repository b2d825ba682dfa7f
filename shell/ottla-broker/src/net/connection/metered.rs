//! Counts each request of a connection, and times a sample of them.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use ottla_client::wait_report::WaitSide;
use ottla_env::Env;
use ottla_protocol::ApiKey;

use super::{ClientConnection, ConnectionEnd};
use crate::meters::{RequestKind, TimedRequest};
use crate::net::intake::RequestFrame;

impl<E: Env> ClientConnection<E> {
    pub(super) async fn serve_metered(&mut self, frame: RequestFrame) -> Result<(), ConnectionEnd> {
        let [a, b, c, d] = frame.bytes.first_chunk().copied().unwrap_or([0xff; 4]);
        let key = i16::from_be_bytes([a, b]);
        let version = i16::from_be_bytes([c, d]);
        let is_produce = key == ApiKey::Produce.code();
        let is_hot = is_produce || key == ApiKey::Fetch.code();
        if is_hot || key == ApiKey::ShareFetch.code() {
            self.socket.meter.asked(if is_produce { WaitSide::Produce } else { WaitSide::Fetch });
        }
        let is_due = self.socket.meter.is_due(self.active_at, is_hot);
        let mut timed =
            is_due.then(|| TimedRequest::begin(Arc::clone(&self.node.meters), self.active_at));
        match &mut timed {
            // Await an untimed request directly. Pinning its future as the other branch does would copy the future for every
            // request.
            None => self.serve(frame).await?,
            Some(timed) => {
                let mut serving = pin!(self.serve(frame));
                poll_fn(|context| timed.work(|| serving.as_mut().poll(context))).await?;
            }
        }
        // The messages of an old SASL login have no header.
        let Some(key) = ApiKey::from_i16(key) else { return Ok(()) };
        let kind = RequestKind {
            key,
            is_follower: self.context.is_controller || self.context.traits.is_follower(),
        };
        self.node.meters.requests.count(kind, version);
        if key == ApiKey::Fetch {
            self.socket.meter.fetched(kind.is_follower, self.context.traits.has_backlog());
        }
        if let Some(timed) = timed {
            let has_answer = !self.socket.outgoing.is_empty();
            self.socket.meter.follow(timed, kind, self.unacknowledged.len(), has_answer);
        }
        Ok(())
    }
}
