//! UnregisterBroker (key 64): v0. Removes the registration of a broker that will not return.

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for UnregisterBrokerRequest {
    const SEEN_EVERYWHERE: bool = true;

    fn into_command(self, _version: i16) -> ControllerCommand {
        ControllerCommand::UnregisterBroker(self)
    }

    fn response(reply: ControllerReply) -> Option<UnregisterBrokerResponse> {
        match reply {
            ControllerReply::Done => Some(UnregisterBrokerResponse::default()),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> UnregisterBrokerResponse {
        let error_code = refusal.code.code();
        let error_message = refusal.message.clone();
        UnregisterBrokerResponse { error_code, error_message, ..Default::default() }
    }

    fn outcome(response: &UnregisterBrokerResponse) -> ErrorCode {
        ErrorCode::from_code_or_unknown(response.error_code)
    }
}
