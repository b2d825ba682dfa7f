//! ACL checks of the APIs for share groups and for the share coordinator.

use ottla_coordinator::share_state::wire::ShareStateRequest;
use ottla_metadata::controller::Refusal;
use ottla_protocol::acl::AclResourceType::{Group, Topic};
use ottla_protocol::messages::{
    self, alter_share_group_offsets_response as altered,
    delete_share_group_offsets_response as deleted,
    describe_share_group_offsets_response as offsets,
    share_group_describe_response::DescribedGroup,
};
use ottla_trees::CollectTree;

use super::groups::authorize_descriptions;
use super::{Admitted, Authorize, take_denied};
use crate::api::access::{RequestAccess, message};

impl Authorize for messages::ShareGroupHeartbeatRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let mut topics = self.subscribed_topic_names.iter().flatten();
        let checked = access
            .check(Group, &self.group_id)
            .and_then(|()| topics.try_for_each(|name| access.check(Topic, name)));
        Admitted::whole(checked, |error| Self::Response {
            error_code: error.code(),
            ..Default::default()
        })
    }
}

authorize_descriptions!(messages::ShareGroupDescribeRequest, DescribedGroup, |group| {
    let topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    topics.map(|topic| &topic.topic_name)
});

impl Authorize for messages::DescribeShareGroupOffsetsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let mut groups = take_denied(
            &mut self.groups,
            |group| access.check(Group, &group.group_id),
            |group, error| offsets::DescribeShareGroupOffsetsResponseGroup {
                group_id: group.group_id.clone(),
                error_code: error.code(),
                ..Default::default()
            },
        );
        // For each allowed group, add an entry without an error that lists the group's denied topics.
        for group in &mut self.groups {
            let topics = group.topics.as_mut().map(|topics| {
                take_denied(
                    topics,
                    |topic| access.check(Topic, &topic.topic_name),
                    |topic, error| {
                        let partitions = topic.partitions.iter().map(|index| {
                            offsets::DescribeShareGroupOffsetsResponsePartition {
                                partition_index: *index,
                                start_offset: -1,
                                error_code: error.code(),
                                error_message: message(error),
                                ..Default::default()
                            }
                        });
                        offsets::DescribeShareGroupOffsetsResponseTopic {
                            topic_name: topic.topic_name.clone(),
                            partitions: partitions.collect(),
                            ..Default::default()
                        }
                    },
                )
            });
            groups.push(offsets::DescribeShareGroupOffsetsResponseGroup {
                topics: topics.unwrap_or_default(),
                ..Default::default()
            });
        }
        Admitted::Without(Self::Response { groups, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, access: &RequestAccess) {
        let (admitted, refused): (Vec<_>, Vec<_>) =
            denied.groups.into_iter().partition(|group| group.error_code == 0);
        for (group, denied) in response.groups.iter_mut().zip(admitted) {
            group.topics.retain(|topic| access.allows(Topic, &topic.topic_name));
            group.topics.extend(denied.topics);
        }
        response.groups.extend(refused);
    }
}

impl Authorize for messages::AlterShareGroupOffsetsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        if let Err(error) = access.check(Group, &self.group_id) {
            return Admitted::Refused(Self::Response {
                error_code: error.code(),
                error_message: message(error),
                ..Default::default()
            });
        }
        let responses = take_denied(
            &mut self.topics,
            |topic| access.check(Topic, &topic.topic_name),
            |topic, error| {
                let partitions = topic.partitions.iter().map(|asked| {
                    altered::AlterShareGroupOffsetsResponsePartition {
                        partition_index: asked.partition_index,
                        error_code: error.code(),
                        error_message: message(error),
                        ..Default::default()
                    }
                });
                altered::AlterShareGroupOffsetsResponseTopic {
                    topic_name: topic.topic_name.clone(),
                    partitions: partitions.collect(),
                    ..Default::default()
                }
            },
        );
        Admitted::Without(Self::Response { responses, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.responses.extend(denied.responses);
    }
}

impl Authorize for messages::DeleteShareGroupOffsetsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        if let Err(error) = access.check(Group, &self.group_id) {
            return Admitted::Refused(Self::Response {
                error_code: error.code(),
                error_message: message(error),
                ..Default::default()
            });
        }
        let responses = take_denied(
            &mut self.topics,
            |topic| access.check(Topic, &topic.topic_name),
            |topic, error| deleted::DeleteShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name.clone(),
                error_code: error.code(),
                error_message: message(error),
                ..Default::default()
            },
        );
        Admitted::Without(Self::Response { responses, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.responses.extend(denied.responses);
    }
}

macro_rules! authorize_state_requests {
    ($($request:ident),+) => {$(
        impl Authorize for messages::$request {
            fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
                Admitted::whole(access.check_cluster(), |code| {
                    let places = self.questions().into_iter().map(|(key, _)| (key.topic_id, key.partition));
                    Self::response(places.map(|place| (place, Err(Refusal { code, message: message(code) }))).collect_map())
                })
            }
        }
    )+};
}

authorize_state_requests!(
    InitializeShareGroupStateRequest,
    ReadShareGroupStateRequest,
    WriteShareGroupStateRequest,
    DeleteShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest
);
