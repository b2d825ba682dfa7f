//! CreateAcls (key 30): v1-3. Adds ACLs. Each succeeds or fails on its own. The response waits until all live brokers apply the
//! change. SECURITY_DISABLED if the controller has no authorizer.

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_acls_response::AclCreationResult;
use ottla_protocol::messages::{CreateAclsRequest, CreateAclsResponse};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for CreateAclsRequest {
    const SEEN_EVERYWHERE: bool = true;

    fn into_command(self, _version: i16) -> ControllerCommand {
        ControllerCommand::CreateAcls(self)
    }

    fn response(reply: ControllerReply) -> Option<CreateAclsResponse> {
        match reply {
            ControllerReply::CreateAcls(response) => Some(response),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> CreateAclsResponse {
        let result = AclCreationResult {
            error_code: refusal.code.code(),
            error_message: refusal.message.clone(),
            ..Default::default()
        };
        CreateAclsResponse { results: vec![result; self.creations.len()], ..Default::default() }
    }

    fn outcome(response: &CreateAclsResponse) -> ErrorCode {
        // An error of the whole request is in each of its results.
        let first = response.results.first().map_or(0, |result| result.error_code);
        ErrorCode::from_code_or_unknown(first)
    }
}
