//! AlterPartition (key 56): v2-3, on controller listeners. The leader of a partition changes the ISR. v3 contains the
//! epoch of each broker, so that a restarted broker cannot rejoin before it has caught up (KIP-903).

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for AlterPartitionRequest {
    const SEEN_EVERYWHERE: bool = false;

    fn into_command(self, version: i16) -> ControllerCommand {
        ControllerCommand::AlterPartition { request: self, version }
    }

    fn response(reply: ControllerReply) -> Option<AlterPartitionResponse> {
        match reply {
            ControllerReply::AlterPartition(response) => Some(response),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> AlterPartitionResponse {
        let error_code = refusal.code.code();
        AlterPartitionResponse { error_code, ..Default::default() }
    }

    fn outcome(response: &AlterPartitionResponse) -> ErrorCode {
        ErrorCode::from_code_or_unknown(response.error_code)
    }
}
