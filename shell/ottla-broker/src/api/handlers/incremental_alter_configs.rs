//! IncrementalAlterConfigs (key 44): v0-1. Sets, deletes, appends to or subtracts from single settings (KIP-339). The response
//! waits until all live brokers apply the change.

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use ottla_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for IncrementalAlterConfigsRequest {
    const SEEN_EVERYWHERE: bool = true;

    fn into_command(self, _version: i16) -> ControllerCommand {
        ControllerCommand::IncrementalAlterConfigs(self)
    }

    fn response(reply: ControllerReply) -> Option<IncrementalAlterConfigsResponse> {
        match reply {
            ControllerReply::IncrementalAlterConfigs(response) => Some(response),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> IncrementalAlterConfigsResponse {
        let responses = self.resources.iter().map(|asked| AlterConfigsResourceResponse {
            error_code: refusal.code.code(),
            error_message: refusal.message.clone(),
            resource_type: asked.resource_type,
            resource_name: asked.resource_name.clone(),
            ..Default::default()
        });
        IncrementalAlterConfigsResponse { responses: responses.collect(), ..Default::default() }
    }

    fn outcome(response: &IncrementalAlterConfigsResponse) -> ErrorCode {
        // The response has no error code for the whole request. An error of the whole request is in each of its results.
        let first = response.responses.first().map_or(0, |result| result.error_code);
        ErrorCode::from_code_or_unknown(first)
    }
}
