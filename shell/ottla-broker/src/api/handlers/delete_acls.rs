//! DeleteAcls (key 31): v1-3. Removes the ACLs that match a filter, and returns them. The response waits until all live brokers
//! apply the change. SECURITY_DISABLED if the controller has no authorizer.

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use ottla_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for DeleteAclsRequest {
    const SEEN_EVERYWHERE: bool = true;

    fn into_command(self, _version: i16) -> ControllerCommand {
        ControllerCommand::DeleteAcls(self)
    }

    fn response(reply: ControllerReply) -> Option<DeleteAclsResponse> {
        match reply {
            ControllerReply::DeleteAcls(response) => Some(response),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> DeleteAclsResponse {
        let result = DeleteAclsFilterResult {
            error_code: refusal.code.code(),
            error_message: refusal.message.clone(),
            ..Default::default()
        };
        DeleteAclsResponse {
            filter_results: vec![result; self.filters.len()],
            ..Default::default()
        }
    }

    fn outcome(response: &DeleteAclsResponse) -> ErrorCode {
        // An error of the whole request is in each of its results.
        let first = response.filter_results.first().map_or(0, |result| result.error_code);
        ErrorCode::from_code_or_unknown(first)
    }
}
