//! Converts between the five APIs of the share coordinator (keys 83 to 87) and operations on single keys, in both directions. All
//! five have the same shape: a group, its topics, and their partitions.

use std::collections::BTreeMap;

use ottla_metadata::controller::Refusal;
use ottla_protocol::messages::{
    self, read_share_group_state_response as read, write_share_group_state_request as write,
};
use ottla_protocol::private_fields::{
    FirstUnfinished, FollowsRead, GivenUp, JobStamp, RemovedUnread,
};
use ottla_protocol::{ErrorCode, Request, Uuid};

use super::operation::{StateAnswer, StateOperation, StateRequest};
use super::progress::{ShareProgress, batches_of, ranges_of};
use super::records::{ShareStateKey, StoredShare, count_fields};
use crate::group::records::removed_if_any;

/// Answers by topic id and partition.
pub type StateAnswers = BTreeMap<(Uuid, i32), StateAnswer>;

/// A request to the share coordinator.
pub trait ShareStateRequest: Request {
    fn questions(&self) -> Vec<StateRequest>;

    /// Whether the request has no group id, or has a topic without partitions. Kafka responds to such a request without any
    /// results.
    fn is_void(&self) -> bool;

    /// Builds the request from the operations of one group. Operations that belong to other APIs are left out.
    fn asking(questions: &[StateRequest]) -> Self;

    fn response(answers: StateAnswers) -> Self::Response;

    fn answers(response: Self::Response) -> StateAnswers;
}

/// Implements the trait from four conversions of one partition: to and from an operation, to and from a state.
macro_rules! state_request {
    (
        $request:ident in $asks:ident::$topic:ident, $response:ident in $tells:ident::$result:ident,
        |$asked:ident| $operation:expr,
        $pattern:pat => $fields:expr,
        |$stored:ident| $told:expr,
        |$answer:ident| $state:expr
    ) => {
        impl ShareStateRequest for messages::$request {
            fn questions(&self) -> Vec<StateRequest> {
                let mut questions = Vec::new();
                for topic in &self.topics {
                    for $asked in &topic.partitions {
                        let group = self.group_id.clone();
                        let topic_id = topic.topic_id;
                        let key = ShareStateKey { group, topic_id, partition: $asked.partition };
                        questions.push((key, $operation));
                    }
                }
                questions
            }

            fn is_void(&self) -> bool {
                self.group_id.is_empty()
                    || self.topics.iter().any(|topic| topic.partitions.is_empty())
            }

            fn asking(questions: &[StateRequest]) -> Self {
                use messages::$asks::{PartitionData, $topic};
                let mut topics: BTreeMap<Uuid, Vec<PartitionData>> = BTreeMap::new();
                for (key, operation) in questions {
                    if let $pattern = operation {
                        let asked = PartitionData { partition: key.partition, ..$fields };
                        topics.entry(key.topic_id).or_default().push(asked);
                    }
                }
                let topic =
                    |(topic_id, partitions)| $topic { topic_id, partitions, ..Default::default() };
                Self {
                    group_id: questions
                        .first()
                        .map(|(key, _)| key.group.clone())
                        .unwrap_or_default(),
                    topics: topics.into_iter().map(topic).collect(),
                    ..Default::default()
                }
            }

            fn response(answers: StateAnswers) -> Self::Response {
                use messages::$tells::{PartitionResult, $result};
                let mut topics: BTreeMap<Uuid, Vec<PartitionResult>> = BTreeMap::new();
                for ((topic_id, partition), answer) in answers {
                    let result = match answer {
                        Ok($stored) => $told,
                        Err(Refusal { code, message: error_message }) => PartitionResult {
                            error_code: code.code(),
                            error_message,
                            ..Default::default()
                        },
                    };
                    topics
                        .entry(topic_id)
                        .or_default()
                        .push(PartitionResult { partition, ..result });
                }
                let topic =
                    |(topic_id, partitions)| $result { topic_id, partitions, ..Default::default() };
                messages::$response {
                    results: topics.into_iter().map(topic).collect(),
                    ..Default::default()
                }
            }

            fn answers(response: Self::Response) -> StateAnswers {
                let mut answers = StateAnswers::new();
                for topic in response.results {
                    for $answer in topic.partitions {
                        let answer = match ErrorCode::from_code_or_unknown($answer.error_code) {
                            ErrorCode::None => Ok($state),
                            code => Err(Refusal { code, message: $answer.error_message }),
                        };
                        answers.insert((topic.topic_id, $answer.partition), answer);
                    }
                }
                answers
            }
        }
    };
}

state_request!(
    InitializeShareGroupStateRequest in initialize_share_group_state_request::InitializeStateData,
    InitializeShareGroupStateResponse in initialize_share_group_state_response::InitializeStateResult,
    |asked| StateOperation::Initialize {
        state_epoch: asked.state_epoch,
        start_offset: asked.start_offset,
        is_once: JobStamp::is_among(&asked.unknown_tagged_fields),
        stamp: JobStamp::among(&asked.unknown_tagged_fields),
    },
    &StateOperation::Initialize { state_epoch, start_offset, is_once, stamp } => PartitionData {
        state_epoch,
        start_offset,
        // The tagged field for the job's stamp also signals `is_once`. If there is no stamp, an empty field signals it.
        unknown_tagged_fields: Vec::from_iter(stamp.as_ref().map(JobStamp::field).or(is_once.then(JobStamp::empty))),
        ..Default::default()
    },
    |_stored| PartitionResult::default(),
    |result| StoredShare::default()
);

state_request!(
    ReadShareGroupStateRequest in read_share_group_state_request::ReadStateData,
    ReadShareGroupStateResponse in read_share_group_state_response::ReadStateResult,
    |asked| StateOperation::Read { leader_epoch: asked.leader_epoch },
    &StateOperation::Read { leader_epoch } => PartitionData { leader_epoch, ..Default::default() },
    |stored| read_result(&stored),
    |result| StoredShare {
        state_epoch: result.state_epoch,
        progress: ShareProgress {
            given_up: GivenUp::among(&result.unknown_tagged_fields).unwrap_or(0),
            removed_unread: RemovedUnread::among(&result.unknown_tagged_fields).unwrap_or(0),
            ranges: ranges_of!(result.state_batches),
            ..ShareProgress::at(result.start_offset)
        },
        // A coordinator that omits the tagged field `GivenUp` cannot split a snapshot into several records either, because both
        // were added in the same release.
        is_narrow: GivenUp::among(&result.unknown_tagged_fields).is_none(),
        ..StoredShare::default()
    }
);

state_request!(
    WriteShareGroupStateRequest in write_share_group_state_request::WriteStateData,
    WriteShareGroupStateResponse in write_share_group_state_response::WriteStateResult,
    |asked| write_operation(asked, FollowsRead::is_among(&asked.unknown_tagged_fields)),
    StateOperation::Write { state_epoch, leader_epoch, progress, follows_read } => PartitionData {
        state_epoch: *state_epoch,
        leader_epoch: *leader_epoch,
        start_offset: progress.start_offset,
        delivery_complete_count: progress.complete_count,
        state_batches: batches_of!(write_share_group_state_request, progress.ranges),
        unknown_tagged_fields: follows_read.then(FollowsRead::field).into_iter().chain(count_fields(progress)).collect(),
        ..Default::default()
    },
    |_stored| PartitionResult::default(),
    |result| StoredShare::default()
);

state_request!(
    DeleteShareGroupStateRequest in delete_share_group_state_request::DeleteStateData,
    DeleteShareGroupStateResponse in delete_share_group_state_response::DeleteStateResult,
    |asked| StateOperation::Delete { stamp: JobStamp::among(&asked.unknown_tagged_fields) },
    &StateOperation::Delete { stamp } => PartitionData {
        unknown_tagged_fields: stamp.iter().map(JobStamp::field).collect(),
        ..Default::default()
    },
    |_stored| PartitionResult::default(),
    |result| StoredShare::default()
);

state_request!(
    ReadShareGroupStateSummaryRequest in read_share_group_state_summary_request::ReadStateSummaryData,
    ReadShareGroupStateSummaryResponse in read_share_group_state_summary_response::ReadStateSummaryResult,
    |asked| StateOperation::Summarize,
    StateOperation::Summarize => PartitionData::default(),
    |stored| PartitionResult {
        state_epoch: stored.state_epoch,
        leader_epoch: stored.leader_epoch,
        start_offset: stored.progress.start_offset,
        delivery_complete_count: stored.progress.complete_count,
        unknown_tagged_fields: count_fields(&stored.progress).chain(stored.first_unfinished.map(FirstUnfinished::field)).collect(),
        ..Default::default()
    },
    |result| StoredShare {
        state_epoch: result.state_epoch,
        leader_epoch: result.leader_epoch,
        first_unfinished: FirstUnfinished::among(&result.unknown_tagged_fields),
        progress: ShareProgress {
            complete_count: result.delivery_complete_count,
            given_up: GivenUp::among(&result.unknown_tagged_fields).unwrap_or(0),
            removed_unread: RemovedUnread::among(&result.unknown_tagged_fields).unwrap_or(0),
            ..ShareProgress::at(result.start_offset)
        },
        ..StoredShare::default()
    }
);

/// A state as ReadShareGroupState returns it, without the number of its partition.
pub fn read_result(stored: &StoredShare) -> read::PartitionResult {
    let given_up = GivenUp::field(stored.progress.given_up);
    let removed = removed_if_any(stored.progress.removed_unread);
    read::PartitionResult {
        state_epoch: stored.state_epoch,
        start_offset: stored.progress.start_offset,
        state_batches: batches_of!(read_share_group_state_response, stored.progress.ranges),
        unknown_tagged_fields: [given_up].into_iter().chain(removed).collect(),
        ..Default::default()
    }
}

/// One partition of WriteShareGroupState.
pub fn write_operation(asked: &write::PartitionData, follows_read: bool) -> StateOperation {
    let progress = ShareProgress {
        start_offset: asked.start_offset,
        complete_count: asked.delivery_complete_count,
        given_up: GivenUp::among(&asked.unknown_tagged_fields).unwrap_or(0),
        removed_unread: RemovedUnread::among(&asked.unknown_tagged_fields).unwrap_or(0),
        ranges: ranges_of!(asked.state_batches),
    };
    StateOperation::Write {
        state_epoch: asked.state_epoch,
        leader_epoch: asked.leader_epoch,
        progress,
        follows_read,
    }
}
