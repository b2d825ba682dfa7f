//! BrokerRegistration (key 62): v0-4, on controller listeners. Registers a broker when it starts. Rejects brokers of
//! other clusters, and brokers with the id of a live broker.

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for BrokerRegistrationRequest {
    const SEEN_EVERYWHERE: bool = false;

    fn into_command(self, version: i16) -> ControllerCommand {
        // Only a broker in the controller's own process is unfenced at once, and it sends no request over the network.
        ControllerCommand::RegisterBroker { request: self, version, unfence: false }
    }

    fn response(reply: ControllerReply) -> Option<BrokerRegistrationResponse> {
        match reply {
            ControllerReply::Registered { broker_epoch } => {
                Some(BrokerRegistrationResponse { broker_epoch, ..Default::default() })
            }
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> BrokerRegistrationResponse {
        let error_code = refusal.code.code();
        BrokerRegistrationResponse { error_code, ..Default::default() }
    }

    fn outcome(response: &BrokerRegistrationResponse) -> ErrorCode {
        ErrorCode::from_code_or_unknown(response.error_code)
    }
}
