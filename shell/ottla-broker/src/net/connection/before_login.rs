//! Serves a connection until its first login is complete.

use std::time::Duration;

use ottla_env::Env;

use super::{ClientConnection, ConnectionEnd};
use crate::net::controller_limits::is_of_node;
use crate::net::intake::FrameError;
use crate::net::pending_logins::{PendingLogin, SlotLoss};
use crate::net::report;

/// Limit of requests before the login. Clients need five at most.
const REQUESTS_MAX: usize = 16;
/// The connection stays open this long after a refusal. kafka-python drops a response that it reads together with the close, and
/// would log a disconnect instead of the wrong password.
const CLOSE_DELAY: Duration = Duration::from_millis(100);

impl<E: Env> ClientConnection<E> {
    pub(super) async fn serve_anonymous(
        &mut self,
        mut slot: PendingLogin,
        is_only_for_node: bool,
    ) -> Result<(), ConnectionEnd> {
        let env = self.node.env.clone();
        self.socket.set_anonymous(true);
        if is_only_for_node {
            slot.during(&env, self.serve_first_of_node())
                .await
                .map_err(ConnectionEnd::SlotLost)??;
        }
        let mut outcome = slot.during(&env, self.until_logged_in()).await;
        // The request may be too large because it carries an OAuth token. It has not been consumed yet, so the login can continue
        // with a higher size limit.
        if let Ok(Err(ConnectionEnd::Frame(FrameError::TooLarge { .. }))) = outcome
            && let Some(limit) = self.login.as_ref().and_then(|login| login.token_frame_bytes())
            && let Some(mut large) = slot.large(env.now())
        {
            self.limits.frame_bytes = limit;
            outcome = slot.during(&env, large.during(&env, self.until_logged_in())).await.flatten();
        }
        if let Err(end) = outcome.map_err(ConnectionEnd::SlotLost).flatten() {
            // The last response tells the client that its login has failed.
            let is_refusal =
                matches!(end, ConnectionEnd::LoginFailed(_)) && !self.socket.outgoing.is_empty();
            if self.socket.send().is_ok() && is_refusal {
                let _lost = slot.during(&env, env.sleep(CLOSE_DELAY)).await;
            }
            return Err(end);
        }
        self.socket.set_anonymous(false);
        report::login(&self.node, &self.context);
        Ok(())
    }

    async fn serve_first_of_node(&mut self) -> Result<(), ConnectionEnd> {
        loop {
            match self.socket.next_frame(self.limits.frame_bytes).map_err(ConnectionEnd::Frame)? {
                Some(frame) if !is_of_node(&frame.bytes) => {
                    return Err(ConnectionEnd::AddressLimit);
                }
                Some(frame) => return Box::pin(self.serve(frame)).await,
                None => self.acknowledge_and_wait().await?,
            }
        }
    }

    async fn until_logged_in(&mut self) -> Result<(), ConnectionEnd> {
        let mut requests = 0;
        while self.login.as_ref().is_some_and(|login| !login.is_done()) {
            match self.socket.next_frame(self.limits.frame_bytes).map_err(ConnectionEnd::Frame)? {
                Some(_) if requests == REQUESTS_MAX => {
                    return Err(ConnectionEnd::SlotLost(SlotLoss::TooSlow));
                }
                Some(frame) => {
                    requests += 1;
                    self.serve_login(frame.bytes).await?;
                }
                None => self.acknowledge_and_wait().await?,
            }
        }
        Ok(())
    }
}
