//! ACL checks of the APIs that describe, create and delete topics.

use ottla_metadata::rights::RightCase;
use ottla_protocol::acl::AclResourceType::{Cluster, Topic};
use ottla_protocol::acl::CLUSTER_NAME;
use ottla_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, DescribeTopicPartitionsRequest, MetadataRequest,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::{Admitted, Authorize, take_denied};
use crate::api::access::{RequestAccess, message};
use crate::api::named_topic::NamedTopic;

/// The handler checks the topics itself. Removing the denied ones here could leave an empty list, which may mean all topics.
impl Authorize for MetadataRequest {
    fn admit(&mut self, _: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::All
    }

    fn complete(response: &mut Self::Response, _: Self::Response, access: &RequestAccess) {
        access.limit(&mut response.cluster_authorized_operations, Cluster, CLUSTER_NAME);
        for topic in &mut response.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            access.limit(&mut topic.topic_authorized_operations, Topic, name);
        }
    }
}

/// The handler checks the topics itself, so that a cursor never names a topic that the client may not see.
impl Authorize for DescribeTopicPartitionsRequest {
    fn admit(&mut self, _: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::All
    }

    fn complete(response: &mut Self::Response, _: Self::Response, access: &RequestAccess) {
        for topic in &mut response.topics {
            let name = topic.name.as_deref().unwrap_or_default();
            access.limit(&mut topic.topic_authorized_operations, Topic, name);
        }
    }
}

impl Authorize for CreateTopicsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let topics = take_denied(
            &mut self.topics,
            |topic| access.check(Topic, &topic.name),
            |topic, error| CreatableTopicResult {
                name: topic.name.clone(),
                error_code: error.code(),
                error_message: Some("Authorization failed.".into()),
                ..Default::default()
            },
        );
        Admitted::Without(CreateTopicsResponse { topics, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, access: &RequestAccess) {
        for topic in &mut response.topics {
            let is_created = topic.error_code == ErrorCode::None.code();
            if is_created && !access.allows_case(RightCase::NewSettings, &topic.name) {
                topic.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
                topic.configs = Some(Vec::new());
                (topic.num_partitions, topic.replication_factor) = (-1, -1);
            }
        }
        response.topics.extend(denied.topics);
    }
}

impl Authorize for CreatePartitionsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let results = take_denied(
            &mut self.topics,
            |topic| access.check(Topic, &topic.name),
            |topic, error| CreatePartitionsTopicResult {
                name: topic.name.clone(),
                error_code: error.code(),
                ..Default::default()
            },
        );
        Admitted::Without(CreatePartitionsResponse { results, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.results.extend(denied.results);
    }
}

impl Authorize for DeleteTopicsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let mut responses = take_denied(
            &mut self.topic_names,
            |name| check_deletion(access, name),
            |name, error| not_deleted(access, Some(name), Uuid::ZERO, error),
        );
        responses.extend(take_denied(
            &mut self.topics,
            |topic| match &topic.name {
                // The controller rejects an entry that has both a name and an id.
                Some(name) => check_deletion(access, name),
                None => access.check_topic(NamedTopic::Id(topic.topic_id)),
            },
            |topic, error| not_deleted(access, topic.name.as_ref(), topic.topic_id, error),
        ));
        Admitted::Without(DeleteTopicsResponse { responses, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.responses.extend(denied.responses);
    }
}

/// Only a client that may describe a topic learns that it does not exist.
fn check_deletion(access: &RequestAccess, name: &str) -> Result<(), ErrorCode> {
    access.check_case(RightCase::ByName, name)?;
    let exists = access.image.topics.contains(name);
    access
        .check(Topic, name)
        .map_err(|error| if exists { error } else { ErrorCode::UnknownTopicOrPartition })
}

/// Only a client that may describe a topic learns the name that belongs to its id.
fn not_deleted(
    access: &RequestAccess,
    name: Option<&Str>,
    topic_id: Uuid,
    error: ErrorCode,
) -> DeletableTopicResult {
    let known = access.image.topics.by_id(topic_id).map(|topic| &topic.name);
    let known = known.filter(|name| access.allows_case(RightCase::ByName, name));
    DeletableTopicResult {
        name: name.or(known).cloned(),
        topic_id,
        error_code: error.code(),
        error_message: message(error),
        ..Default::default()
    }
}
