//! Serves Fetch on a connection.
//!
//! A fetch may wait for as long as its client likes. If it held a part of the budget for requests meanwhile, enough idle consumers
//! would stop all producers. So a large fetch is charged to an account of its own. If that is full, the fetch is answered at once,
//! and its connection does the waiting instead, which takes no memory.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::wait_report::WaitCause;
use ottla_env::Env;
use ottla_protocol::ApiKey;

use super::{ClientConnection, ConnectionEnd, check_node};
use crate::api::answer::ResponsePart;
use crate::api::handlers::fetch::{self, FetchConnection};
use crate::api::throttle::RequestThrottle;

impl<E: Env> ClientConnection<E> {
    pub(super) async fn serve_fetch(
        &mut self,
        body: Bytes,
        mut throttle: Option<&mut RequestThrottle>,
    ) -> Result<(), ConnectionEnd> {
        let body = self.begin_in_order(body).await?;
        let ClientConnection { node, context, socket, phase, limits, request_memory, .. } = self;
        let mut may_wait = true;
        let mut _charge = None;
        if request_memory.is_some() {
            _charge = node.fetch_memory.try_charge(body.len() * DECODED_FACTOR);
            may_wait = _charge.is_some();
            request_memory.take_if(|_| may_wait);
        }
        let mut skipped_wait = Duration::ZERO;
        let connection = FetchConnection {
            phase,
            throttle: throttle.as_deref_mut(),
            skipped_wait: (!may_wait).then_some(&mut skipped_wait),
        };
        let work = fetch::serve(node, context, body, connection);
        let answer = socket.drive(pin!(work), limits.frame_bytes, true).await?;
        let mut answer = answer.map_err(ConnectionEnd::Refused)?;
        check_node(node)?;
        if let (Some(throttle), [ResponsePart::Bytes(first), ..]) =
            (throttle, &mut answer.parts[..])
        {
            throttle.stamp(ApiKey::Fetch, context.version, first);
        }
        assert!(self.unacknowledged.is_empty(), "requests are answered in order");
        socket.outgoing.push_parts(answer.parts, answer.length);
        self.active_at = self.node.env.now();
        if !skipped_wait.is_zero() {
            self.mute(skipped_wait.min(PAUSE_MAX), WaitCause::Memory);
            if self.node.fetch_memory_warning.is_over(&self.node.env) {
                tracing::warn!(
                    peer = %self.context.peer,
                    "consumers of many partitions get new records up to {PAUSE_MAX:?} late, because the memory for \
                     waiting fetches is used up; raise ottla.memory.budget"
                );
            }
        }
        Ok(())
    }
}

/// A partition takes about 30 bytes in a request. Its state, its result and its watcher take this many times as much.
const DECODED_FACTOR: usize = 16;
/// The default of `fetch.max.wait.ms`, so such a consumer costs no more than an idle one.
const PAUSE_MAX: Duration = Duration::from_millis(500);
