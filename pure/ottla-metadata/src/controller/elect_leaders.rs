//! ElectLeaders: elects the preferred leader, or the replica with the most data if none is in sync (KIP-460).

use ottla_protocol::ErrorCode;
use ottla_protocol::Str;
use ottla_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use ottla_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};

use super::leaders::{Leaders, TopicRules};
use super::most_data::{self, Among, Winner};
use super::partition_change::{ElectionKind, PartitionChange};
use super::refusal::Refusal;
use super::{ControllerDecision, ControllerReply, ControllerSoftState, RECORDS_MAX};
use crate::image::{MetadataImage, PartitionId, TopicImage};
use crate::record::MetadataRecord;

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// The elections of one request.
struct Elections<'a> {
    image: &'a MetadataImage,
    soft: &'a ControllerSoftState,
    election: ElectionKind,
    records: Vec<MetadataRecord>,
    /// True if an election has to wait, because a live broker has not reported its log end offset yet.
    is_report_awaited: bool,
}

pub(super) fn elect(
    image: &MetadataImage,
    soft: &ControllerSoftState,
    request: &ElectLeadersRequest,
) -> ControllerDecision {
    let election = match request.election_type {
        PREFERRED => ElectionKind::Preferred,
        UNCLEAN => ElectionKind::Unclean,
        other => {
            let refusal = Refusal::invalid_request(format!("Unknown election type {other}"));
            return ControllerDecision::answer(ControllerReply::Refused(refusal));
        }
    };
    let mut elections =
        Elections { image, soft, election, records: Vec::new(), is_report_awaited: false };
    let results = match &request.topic_partitions {
        None => elections.everywhere(),
        Some(asked) => asked
            .iter()
            .map(|asked| {
                let topic = image.topics.get(&asked.topic).map(|topic| &**topic);
                let result =
                    |index: &i32| result(*index, elections.elect(&asked.topic, topic, *index));
                let partition_result = asked.partitions.iter().map(result).collect();
                of_topic(&asked.topic, partition_result)
            })
            .collect(),
    };
    if elections.is_report_awaited {
        let message = "A broker has not yet reported how many records it has. Try again.";
        return ControllerDecision::refuse(ErrorCode::RequestTimedOut, message);
    }
    let response = ElectLeadersResponse { replica_election_results: results, ..Default::default() };
    ControllerDecision {
        records: elections.records,
        reply: ControllerReply::ElectLeaders(response),
    }
}

impl Elections<'_> {
    /// Runs the election for all partitions of the cluster. The result leaves out the partitions that needed no election.
    fn everywhere(&mut self) -> Vec<ReplicaElectionResult> {
        let image = self.image;
        let mut results = Vec::with_capacity(image.topics.len());
        for topic in image.topics.iter() {
            let mut partition_result = Vec::new();
            for index in topic.partitions.keys() {
                match self.elect(&topic.name, Some(topic), *index) {
                    Err(refusal) if refusal.code == ErrorCode::ElectionNotNeeded => {}
                    outcome => partition_result.push(result(*index, outcome)),
                }
            }
            results.push(of_topic(&topic.name, partition_result));
        }
        results
    }

    fn elect(&mut self, name: &Str, topic: Option<&TopicImage>, index: i32) -> Result<(), Refusal> {
        let unknown = |what| Refusal::new(ErrorCode::UnknownTopicOrPartition, what);
        let topic = topic.ok_or_else(|| unknown(format!("No such topic as {name}")))?;
        let partition = topic
            .partitions
            .get(&index)
            .ok_or_else(|| unknown(format!("No such partition as {name}-{index}")))?;
        let has_wanted_leader = match self.election {
            ElectionKind::Unclean => partition.has_leader(),
            _ => partition.has_preferred_leader(),
        };
        if has_wanted_leader {
            return Err(Refusal::new(
                ErrorCode::ElectionNotNeeded,
                "Leader election not needed for topic partition.",
            ));
        }
        if self.records.len() >= RECORDS_MAX {
            let message = "Too many elections in one request.";
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        let id = PartitionId { topic_id: topic.id, partition: index };
        let rules = TopicRules::of(self.image, self.soft, topic);
        let leaders = Leaders::of(self.image, self.soft);
        let change = PartitionChange::new(partition, id, rules).election(self.election);
        let change = change.build(&leaders).filter(|change| change.leader >= 0);
        match (change, self.election) {
            (Some(change), _) => {
                self.records.push(change.into());
                Ok(())
            }
            (None, ElectionKind::Unclean) => {
                let replicas = &partition.replicas;
                let most = most_data::find(&leaders, id, partition, replicas, Among::Available);
                self.is_report_awaited |= most == Winner::Awaited;
                let message = "Eligible topic partition leaders are not available.";
                Err(Refusal::new(ErrorCode::EligibleLeadersNotAvailable, message))
            }
            (None, _) => Err(Refusal::new(
                ErrorCode::PreferredLeaderNotAvailable,
                "The preferred leader was not available.",
            )),
        }
    }
}

fn result(partition_id: i32, outcome: Result<(), Refusal>) -> PartitionResult {
    let (error_code, error_message) = match outcome {
        Ok(()) => (ErrorCode::None.code(), None),
        Err(refusal) => (refusal.code.code(), refusal.message),
    };
    PartitionResult { partition_id, error_code, error_message, ..Default::default() }
}

fn of_topic(name: &Str, partition_result: Vec<PartitionResult>) -> ReplicaElectionResult {
    ReplicaElectionResult { topic: name.clone(), partition_result, ..Default::default() }
}
