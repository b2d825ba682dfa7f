//! AlterConfigs (key 33): v0-2. Replaces all settings of a resource: those that the request omits return to their defaults. The
//! response waits until all live brokers apply the change.

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use ottla_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for AlterConfigsRequest {
    const SEEN_EVERYWHERE: bool = true;

    fn into_command(self, _version: i16) -> ControllerCommand {
        ControllerCommand::AlterConfigs(self)
    }

    fn response(reply: ControllerReply) -> Option<AlterConfigsResponse> {
        match reply {
            ControllerReply::AlterConfigs(response) => Some(response),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> AlterConfigsResponse {
        let responses = self.resources.iter().map(|asked| AlterConfigsResourceResponse {
            error_code: refusal.code.code(),
            error_message: refusal.message.clone(),
            resource_type: asked.resource_type,
            resource_name: asked.resource_name.clone(),
            ..Default::default()
        });
        AlterConfigsResponse { responses: responses.collect(), ..Default::default() }
    }

    fn outcome(response: &AlterConfigsResponse) -> ErrorCode {
        // The response has no error code for the whole request. An error of the whole request is in each of its results.
        let first = response.responses.first().map_or(0, |result| result.error_code);
        ErrorCode::from_code_or_unknown(first)
    }
}
