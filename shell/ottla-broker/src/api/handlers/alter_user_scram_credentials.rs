//! AlterUserScramCredentials (key 51): v0. Sets and deletes passwords of SCRAM users (KIP-554). The response waits until all live
//! brokers apply the change, so that a new user can log in at once.

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use ottla_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use ottla_protocol::{ErrorCode, Str};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for AlterUserScramCredentialsRequest {
    const SEEN_EVERYWHERE: bool = true;

    fn into_command(self, _version: i16) -> ControllerCommand {
        ControllerCommand::AlterUserScramCredentials(self)
    }

    fn response(reply: ControllerReply) -> Option<AlterUserScramCredentialsResponse> {
        match reply {
            ControllerReply::AlterUserScramCredentials(response) => Some(response),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> AlterUserScramCredentialsResponse {
        let deleted = self.deletions.iter().map(|deletion| &deletion.name);
        let mut users: Vec<&Str> =
            deleted.chain(self.upsertions.iter().map(|one| &one.name)).collect();
        users.sort_unstable();
        users.dedup();
        let results = users.into_iter().map(|user| AlterUserScramCredentialsResult {
            user: user.clone(),
            error_code: refusal.code.code(),
            error_message: refusal.message.clone(),
            ..Default::default()
        });
        AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
    }

    fn outcome(response: &AlterUserScramCredentialsResponse) -> ErrorCode {
        // The response has no error code for the whole request. An error of the whole request is in each of its results.
        let first = response.results.first().map_or(0, |result| result.error_code);
        ErrorCode::from_code_or_unknown(first)
    }
}
