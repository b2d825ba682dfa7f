//! Requests whose responses may need minutes on a slow link. A broker sends a whole batch, whatever size a fetch asks for.

use std::pin::pin;
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::Request;

use crate::client::Client;
use crate::connection::Connection;
use crate::error::Result;

impl<E: Env> Client<E> {
    /// Like [`Client::call`], but the time limit counts from the last bytes that arrived. `request` gets the version.
    /// With `by_id` that may be one that identifies topics by id.
    pub(crate) async fn call_on_slow_link<R: Request<Response: Send> + Sync>(
        &self,
        connection: &Connection<E>,
        by_id: bool,
        request: impl FnOnce(i16) -> R,
    ) -> Result<R::Response> {
        let version =
            if by_id { connection.version_by_id::<R>()? } else { connection.version_of::<R>()? };
        let request = request(version);
        let mut call = pin!(connection.call_in_turn(&request, version, ANSWER_MAX, None));
        let limit = self.options().request_timeout;
        let mut arrived = connection.arrived_bytes();
        let mut silent_checks = 0;
        while silent_checks < CHECKS {
            if let Ok(answer) = self.env().timeout(limit / CHECKS, &mut call).await {
                return answer;
            }
            let before = std::mem::replace(&mut arrived, connection.arrived_bytes());
            silent_checks = if arrived == before { silent_checks + 1 } else { 0 };
        }
        Err(connection.timed_out(R::NAME, limit))
    }
}

/// How often the connection is checked for progress within one request timeout.
const CHECKS: u32 = 6;
/// The overall time limit for a response. It is enough for 20 MB at 50 kbit/s.
const ANSWER_MAX: Duration = Duration::from_secs(3600);
