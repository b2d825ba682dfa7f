//! AlterClientQuotas (key 49): v0-1. Sets and removes quotas (KIP-546). Each entity succeeds or fails on its own. The response
//! waits until all live brokers apply the change.

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal, quota_result};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for AlterClientQuotasRequest {
    const SEEN_EVERYWHERE: bool = true;

    fn into_command(self, _version: i16) -> ControllerCommand {
        ControllerCommand::AlterClientQuotas(self)
    }

    fn response(reply: ControllerReply) -> Option<AlterClientQuotasResponse> {
        let ControllerReply::AlterClientQuotas(response) = reply else { return None };
        Some(response)
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> AlterClientQuotasResponse {
        let entries = self.entries.iter().map(|entry| quota_result(entry, refusal)).collect();
        AlterClientQuotasResponse { entries, ..Default::default() }
    }

    fn outcome(response: &AlterClientQuotasResponse) -> ErrorCode {
        ErrorCode::from_code_or_unknown(
            response.entries.first().map_or(0, |entry| entry.error_code),
        )
    }
}
