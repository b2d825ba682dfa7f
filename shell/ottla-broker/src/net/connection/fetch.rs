//! Serves Fetch on a connection.

use std::pin::pin;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::ApiKey;

use super::{ClientConnection, ConnectionEnd, check_node};
use crate::api::answer::ResponsePart;
use crate::api::handlers::fetch;
use crate::api::throttle::RequestThrottle;

impl<E: Env> ClientConnection<E> {
    pub(super) async fn serve_fetch(
        &mut self,
        body: Bytes,
        mut throttle: Option<&mut RequestThrottle>,
    ) -> Result<(), ConnectionEnd> {
        let body = self.begin_in_order(body).await?;
        let ClientConnection { node, context, socket, phase, limits, .. } = self;
        let work = fetch::serve(node, context, body, phase, throttle.as_deref_mut());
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
        Ok(())
    }
}
