//! ACL checks of the APIs for committed offsets.

use ottla_protocol::ErrorCode;
use ottla_protocol::acl::AclResourceType::{Group, Topic, TransactionalId};
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use ottla_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetFetchRequest, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};

use super::{Admitted, Authorize, take_denied};
use crate::api::access::RequestAccess;
use crate::api::handlers::{offset_commit, txn_offset_commit};
use crate::api::named_topic::NamedTopic;

impl Authorize for OffsetCommitRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let whole = access.check(Group, &self.group_id);
        let by_id = access.version >= offset_commit::TOPIC_ID_VERSION;
        let topics = take_denied(
            &mut self.topics,
            |topic| {
                whole.and_then(|()| {
                    access.check_topic(NamedTopic::new(by_id, &topic.name, topic.topic_id))
                })
            },
            |topic, error| {
                let partitions =
                    topic.partitions.iter().map(|asked| OffsetCommitResponsePartition {
                        partition_index: asked.partition_index,
                        error_code: error.code(),
                        ..Default::default()
                    });
                OffsetCommitResponseTopic {
                    name: topic.name.clone(),
                    topic_id: topic.topic_id,
                    partitions: partitions.collect(),
                    ..Default::default()
                }
            },
        );
        let denied = OffsetCommitResponse { topics, ..Default::default() };
        if whole.is_ok() { Admitted::Without(denied) } else { Admitted::Refused(denied) }
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.topics.extend(denied.topics);
    }
}

impl Authorize for TxnOffsetCommitRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let whole = access
            .check(TransactionalId, &self.transactional_id)
            .and_then(|()| access.check(Group, &self.group_id));
        let by_id = access.version >= txn_offset_commit::TOPIC_ID_VERSION;
        let topics = take_denied(
            &mut self.topics,
            |topic| {
                whole.and_then(|()| {
                    access.check_topic(NamedTopic::new(by_id, &topic.name, topic.topic_id))
                })
            },
            |topic, error| {
                let partitions =
                    topic.partitions.iter().map(|asked| TxnOffsetCommitResponsePartition {
                        partition_index: asked.partition_index,
                        error_code: error.code(),
                        ..Default::default()
                    });
                TxnOffsetCommitResponseTopic {
                    name: topic.name.clone(),
                    topic_id: topic.topic_id,
                    partitions: partitions.collect(),
                    ..Default::default()
                }
            },
        );
        let denied = TxnOffsetCommitResponse { topics, ..Default::default() };
        if whole.is_ok() { Admitted::Without(denied) } else { Admitted::Refused(denied) }
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.topics.extend(denied.topics);
    }
}

impl Authorize for OffsetDeleteRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        if let Err(error) = access.check(Group, &self.group_id) {
            return Admitted::Refused(OffsetDeleteResponse {
                error_code: error.code(),
                ..Default::default()
            });
        }
        let topics = take_denied(
            &mut self.topics,
            |topic| access.check(Topic, &topic.name),
            |topic, error| {
                let partitions =
                    topic.partitions.iter().map(|asked| OffsetDeleteResponsePartition {
                        partition_index: asked.partition_index,
                        error_code: error.code(),
                    });
                OffsetDeleteResponseTopic {
                    name: topic.name.clone(),
                    partitions: partitions.collect(),
                }
            },
        );
        Admitted::Without(OffsetDeleteResponse { topics, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        if response.error_code == ErrorCode::None.code() {
            response.topics.extend(denied.topics);
        }
    }
}

/// The handler checks the rights, after it has brought all versions into one layout.
impl Authorize for OffsetFetchRequest {
    fn admit(&mut self, _: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::All
    }
}
