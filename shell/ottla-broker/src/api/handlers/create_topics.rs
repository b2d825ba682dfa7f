//! CreateTopics (key 19): v2-7. Creates topics. Each topic succeeds or fails on its own. The response waits until the topics are
//! committed to the metadata log and all live brokers have them, so that clients can write to them at once. v5+ returns the topic's
//! settings (KIP-525), v7 its id (KIP-516).

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for CreateTopicsRequest {
    const SEEN_EVERYWHERE: bool = true;

    fn into_command(self, _version: i16) -> ControllerCommand {
        ControllerCommand::CreateTopics(self)
    }

    fn response(reply: ControllerReply) -> Option<CreateTopicsResponse> {
        match reply {
            ControllerReply::CreateTopics(response) => Some(response),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> CreateTopicsResponse {
        let topics = self.topics.iter().map(|topic| CreatableTopicResult {
            name: topic.name.clone(),
            error_code: refusal.code.code(),
            error_message: refusal.message.clone(),
            ..Default::default()
        });
        CreateTopicsResponse { topics: topics.collect(), ..Default::default() }
    }

    fn outcome(response: &CreateTopicsResponse) -> ErrorCode {
        // The response has no error code for the whole request. An error of the whole request is in each of its results.
        let first = response.topics.first().map_or(0, |result| result.error_code);
        ErrorCode::from_code_or_unknown(first)
    }
}
