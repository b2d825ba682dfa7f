//! Handles ElectLeaders. An unclean election compares the log end offsets that the replicas report in their heartbeats.

use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

use super::{ControllerDriver, ControllerRequest};

/// Pause before the command is submitted again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Limit of the wait, whatever timeout the request has. A broker that forwards the request waits for 20 s.
const WAIT_MAX: Duration = Duration::from_secs(15);

impl<E: Env> ControllerDriver<E> {
    /// Submits the request repeatedly, until the controller has the reports that it needs or the request times out.
    pub(crate) async fn elect_leaders(
        &self,
        request: ElectLeadersRequest,
        version: i16,
    ) -> ElectLeadersResponse {
        let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
        let deadline = self.env.now() + timeout.min(WAIT_MAX);
        loop {
            let response = self.ask_machine(request.clone(), version).await;
            let is_early = ElectLeadersRequest::outcome(&response) == ErrorCode::RequestTimedOut;
            if !is_early || self.env.now() + RETRY_PAUSE >= deadline {
                return response;
            }
            self.env.sleep(RETRY_PAUSE).await;
        }
    }
}
