//! ElectLeaders (key 43): v0-2. Makes the preferred replica of each partition its leader. v1+ can ask for an unclean
//! election, for partitions without an in-sync replica (KIP-460). Null stands for all partitions.

use ottla_env::Env;
use ottla_metadata::controller::{ControllerCommand, ControllerReply, Refusal};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use ottla_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

use crate::drivers::controller::{ControllerDriver, ControllerRequest};

impl ControllerRequest for ElectLeadersRequest {
    const SEEN_EVERYWHERE: bool = true;

    fn into_command(self, _version: i16) -> ControllerCommand {
        ControllerCommand::ElectLeaders(self)
    }

    fn response(reply: ControllerReply) -> Option<ElectLeadersResponse> {
        match reply {
            ControllerReply::ElectLeaders(response) => Some(response),
            _ => None,
        }
    }

    fn refused(&self, refusal: &Refusal, version: i16) -> ElectLeadersResponse {
        let results = self.topic_partitions.iter().flatten().map(|topic| {
            let partitions = topic.partitions.iter().map(|index| PartitionResult {
                partition_id: *index,
                error_code: refusal.code.code(),
                error_message: refusal.message.clone(),
                ..Default::default()
            });
            ReplicaElectionResult {
                topic: topic.topic.clone(),
                partition_result: partitions.collect(),
                ..Default::default()
            }
        });
        ElectLeadersResponse {
            // v0 has no error code for the whole request.
            error_code: if version >= 1 { refusal.code.code() } else { 0 },
            replica_election_results: results.collect(),
            ..Default::default()
        }
    }

    async fn decide<E: Env>(
        self,
        controller: &ControllerDriver<E>,
        version: i16,
    ) -> ElectLeadersResponse {
        controller.elect_leaders(self, version).await
    }

    fn outcome(response: &ElectLeadersResponse) -> ErrorCode {
        let first = response.replica_election_results.first();
        let first = first.and_then(|topic| topic.partition_result.first());
        match ErrorCode::from_code_or_unknown(response.error_code) {
            // v0 has error codes only in the partitions.
            ErrorCode::None => {
                ErrorCode::from_code_or_unknown(first.map_or(0, |first| first.error_code))
            }
            code => code,
        }
    }
}
