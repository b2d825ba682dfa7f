//! ListPartitionReassignments (key 46): v0. Lists the partitions that are being reassigned, with the replicas that are
//! added and removed (KIP-455).

use ottla_env::Env;
use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};

use crate::drivers::controller::{ControllerDriver, ControllerRequest};

impl ControllerRequest for ListPartitionReassignmentsRequest {
    const SEEN_EVERYWHERE: bool = false;

    fn into_command(self, _version: i16) -> ControllerCommand {
        ControllerCommand::ListPartitionReassignments(self)
    }

    fn response(reply: ControllerReply) -> Option<ListPartitionReassignmentsResponse> {
        match reply {
            ControllerReply::ListPartitionReassignments(response) => Some(response),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> ListPartitionReassignmentsResponse {
        let error_code = refusal.code.code();
        let error_message = refusal.message.clone();
        ListPartitionReassignmentsResponse { error_code, error_message, ..Default::default() }
    }

    async fn decide<E: Env>(
        self,
        controller: &ControllerDriver<E>,
        version: i16,
    ) -> ListPartitionReassignmentsResponse {
        controller.list_reassignments(self, version).await
    }

    fn outcome(response: &ListPartitionReassignmentsResponse) -> ErrorCode {
        ErrorCode::from_code_or_unknown(response.error_code)
    }
}
