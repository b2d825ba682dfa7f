//! ACL checks of the APIs for the logs of partitions.

use ottla_protocol::acl::AclResourceType::Topic;
use ottla_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use ottla_protocol::messages::describe_producers_response::{PartitionResponse, TopicResponse};
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use ottla_protocol::messages::{
    DeleteRecordsRequest, DeleteRecordsResponse, DescribeProducersRequest,
    DescribeProducersResponse, ListOffsetsRequest, ListOffsetsResponse,
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};

use super::{Admitted, Authorize, take_denied};
use crate::api::access::{RequestAccess, message};

impl Authorize for ListOffsetsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let topics = take_denied(
            &mut self.topics,
            |topic| access.check(Topic, &topic.name),
            |topic, error| {
                let partitions =
                    topic.partitions.iter().map(|asked| ListOffsetsPartitionResponse {
                        partition_index: asked.partition_index,
                        error_code: error.code(),
                        ..Default::default()
                    });
                ListOffsetsTopicResponse {
                    name: topic.name.clone(),
                    partitions: partitions.collect(),
                    ..Default::default()
                }
            },
        );
        Admitted::Without(ListOffsetsResponse { topics, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.topics.extend(denied.topics);
    }
}

impl Authorize for OffsetForLeaderEpochRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let topics = take_denied(
            &mut self.topics,
            |topic| access.check(Topic, &topic.topic),
            |topic, error| {
                let partitions = topic.partitions.iter().map(|asked| EpochEndOffset {
                    partition: asked.partition,
                    error_code: error.code(),
                    ..Default::default()
                });
                OffsetForLeaderTopicResult {
                    topic: topic.topic.clone(),
                    partitions: partitions.collect(),
                    ..Default::default()
                }
            },
        );
        Admitted::Without(OffsetForLeaderEpochResponse { topics, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.topics.extend(denied.topics);
    }
}

impl Authorize for DeleteRecordsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let topics = take_denied(
            &mut self.topics,
            |topic| access.check(Topic, &topic.name),
            |topic, error| {
                let partitions =
                    topic.partitions.iter().map(|asked| DeleteRecordsPartitionResult {
                        partition_index: asked.partition_index,
                        low_watermark: -1,
                        error_code: error.code(),
                        ..Default::default()
                    });
                DeleteRecordsTopicResult {
                    name: topic.name.clone(),
                    partitions: partitions.collect(),
                    ..Default::default()
                }
            },
        );
        Admitted::Without(DeleteRecordsResponse { topics, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.topics.extend(denied.topics);
    }
}

impl Authorize for DescribeProducersRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let topics = take_denied(
            &mut self.topics,
            |topic| access.check(Topic, &topic.name),
            |topic, error| {
                let partitions = topic.partition_indexes.iter().map(|asked| PartitionResponse {
                    partition_index: *asked,
                    error_code: error.code(),
                    error_message: message(error),
                    ..Default::default()
                });
                TopicResponse {
                    name: topic.name.clone(),
                    partitions: partitions.collect(),
                    ..Default::default()
                }
            },
        );
        Admitted::Without(DescribeProducersResponse { topics, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.topics.extend(denied.topics);
    }
}
