//! BrokerHeartbeat (key 63): v0-2, on controller listeners. A broker reports that it is alive and how much of the
//! metadata log it has applied, and asks to be unfenced or to shut down. v1 has its failed data directories (KIP-858),
//! v2 its cordoned ones.

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for BrokerHeartbeatRequest {
    const SEEN_EVERYWHERE: bool = false;

    fn into_command(self, _version: i16) -> ControllerCommand {
        ControllerCommand::BrokerHeartbeat(self)
    }

    fn response(reply: ControllerReply) -> Option<BrokerHeartbeatResponse> {
        match reply {
            ControllerReply::BrokerHeartbeat(response) => Some(response),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> BrokerHeartbeatResponse {
        let error_code = refusal.code.code();
        BrokerHeartbeatResponse { error_code, ..Default::default() }
    }

    fn heartbeat_of(&self) -> Option<(i32, i64)> {
        Some((self.broker_id, self.broker_epoch))
    }

    fn outcome(response: &BrokerHeartbeatResponse) -> ErrorCode {
        ErrorCode::from_code_or_unknown(response.error_code)
    }
}
