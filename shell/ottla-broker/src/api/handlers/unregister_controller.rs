//! UnregisterController (key 94): v0. Removes the registration of a controller that will not return.

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for UnregisterControllerRequest {
    const SEEN_EVERYWHERE: bool = true;

    fn into_command(self, _version: i16) -> ControllerCommand {
        ControllerCommand::UnregisterController(self)
    }

    fn response(reply: ControllerReply) -> Option<UnregisterControllerResponse> {
        match reply {
            ControllerReply::Done => Some(UnregisterControllerResponse::default()),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> UnregisterControllerResponse {
        let error_code = refusal.code.code();
        let error_message = refusal.message.clone();
        UnregisterControllerResponse { error_code, error_message, ..Default::default() }
    }

    fn outcome(response: &UnregisterControllerResponse) -> ErrorCode {
        ErrorCode::from_code_or_unknown(response.error_code)
    }
}
