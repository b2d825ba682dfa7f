//! DeleteTopics (key 20): v1-6. Deletes topics by name, since v6 also by id (KIP-516). After the response, clients can create new
//! topics with the same names.

use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::Uuid;
use ottla_protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};

use crate::drivers::controller::ControllerRequest;

impl ControllerRequest for DeleteTopicsRequest {
    const SEEN_EVERYWHERE: bool = true;

    fn into_command(self, version: i16) -> ControllerCommand {
        ControllerCommand::DeleteTopics { request: self, version }
    }

    fn response(reply: ControllerReply) -> Option<DeleteTopicsResponse> {
        match reply {
            ControllerReply::DeleteTopics(response) => Some(response),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, _version: i16) -> DeleteTopicsResponse {
        let by_state = self.topics.iter().map(|topic| (topic.name.clone(), topic.topic_id));
        let by_name = self.topic_names.iter().map(|name| (Some(name.clone()), Uuid::ZERO));
        let responses = by_state.chain(by_name).map(|(name, topic_id)| DeletableTopicResult {
            name,
            topic_id,
            error_code: refusal.code.code(),
            error_message: refusal.message.clone(),
            ..Default::default()
        });
        DeleteTopicsResponse { responses: responses.collect(), ..Default::default() }
    }

    fn outcome(response: &DeleteTopicsResponse) -> ErrorCode {
        // The response has no error code for the whole request. An error of the whole request is in each of its results.
        let first = response.responses.first().map_or(0, |result| result.error_code);
        ErrorCode::from_code_or_unknown(first)
    }
}
