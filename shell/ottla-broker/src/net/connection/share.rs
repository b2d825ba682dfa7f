//! Serves ShareFetch and ShareAcknowledge on a connection. A fetch ends as soon as its client disconnects, so that no records are
//! locked for a client that is gone.

use std::pin::pin;

use bytes::Bytes;
use ottla_env::Env;
use ottla_protocol::ApiKey;

use super::{ClientConnection, ConnectionEnd, unless_closing};
use crate::api::answer::{self, EncodedResponse};
use crate::api::body;
use crate::api::handlers::share_fetch::ShareFetchConnection;
use crate::api::handlers::{share_acknowledge, share_fetch};
use crate::api::throttle::RequestThrottle;

impl<E: Env> ClientConnection<E> {
    pub(super) async fn serve_share(
        &mut self,
        key: ApiKey,
        body: Bytes,
        throttle: Option<&mut RequestThrottle>,
    ) -> Result<EncodedResponse, ConnectionEnd> {
        let body = self.begin_in_order(body).await?;
        let ClientConnection { node, context, socket, phase, limits, shares, .. } = self;
        let connection = shares.get_or_insert_with(|| Box::new(node.queues.connection())).number;
        let node = &**node;
        let context = &*context;
        let mut draining = phase.clone();
        let answering = Box::pin(async {
            if key == ApiKey::ShareAcknowledge {
                let request = body::read(body, context.version)?;
                let response = share_acknowledge::handle(node, context, request).await;
                return answer::encode(key, context, &response);
            }
            let request = body::read(body, context.version)?;
            let line = ShareFetchConnection { connection, phase: &mut draining, throttle };
            answer::encode(key, context, &share_fetch::handle(node, context, request, line).await)
        });
        socket.drive(pin!(unless_closing(answering, phase)), limits.frame_bytes, true).await?
    }
}
