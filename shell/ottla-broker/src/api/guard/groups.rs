//! Guards of the APIs for groups and their members.

use ottla_protocol::acl::AclResourceType::{Group, Topic, TransactionalId};
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use ottla_protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::find_coordinator_response::Coordinator;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DescribeGroupsRequest, DescribeGroupsResponse, FindCoordinatorRequest, FindCoordinatorResponse,
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    LeaveGroupResponse, ListGroupsRequest, SyncGroupRequest, SyncGroupResponse,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Admitted, Guarded, take_denied};
use crate::api::access::{RequestAccess, message};
use crate::api::handlers::{find_coordinator, join_group};

impl Guarded for FindCoordinatorRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let key_type = self.key_type;
        let check = |key: &Str| match key_type {
            find_coordinator::GROUP => access.check(Group, key),
            find_coordinator::SHARE => access.check_cluster(),
            _ => access.check(TransactionalId, key),
        };
        if access.version < find_coordinator::BATCHED_VERSION {
            return Admitted::whole(check(&self.key), |error| FindCoordinatorResponse {
                error_code: error.code(),
                error_message: message(error),
                node_id: -1,
                port: -1,
                ..Default::default()
            });
        }
        let answer = |key: &Str, error: ErrorCode| Coordinator {
            key: key.clone(),
            error_code: error.code(),
            error_message: message(error),
            node_id: -1,
            port: -1,
            ..Default::default()
        };
        let coordinators = take_denied(&mut self.coordinator_keys, check, answer);
        Admitted::Without(FindCoordinatorResponse { coordinators, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.coordinators.extend(denied.coordinators);
    }
}

impl Guarded for JoinGroupRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::whole(access.check(Group, &self.group_id), |error| JoinGroupResponse {
            error_code: error.code(),
            protocol_name: (access.version < join_group::NULL_PROTOCOL_VERSION).then(Str::default),
            ..Default::default()
        })
    }
}

impl Guarded for SyncGroupRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::whole(access.check(Group, &self.group_id), |error| SyncGroupResponse {
            error_code: error.code(),
            ..Default::default()
        })
    }
}

impl Guarded for HeartbeatRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::whole(access.check(Group, &self.group_id), |error| HeartbeatResponse {
            error_code: error.code(),
            ..Default::default()
        })
    }
}

impl Guarded for LeaveGroupRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::whole(access.check(Group, &self.group_id), |error| LeaveGroupResponse {
            error_code: error.code(),
            ..Default::default()
        })
    }
}

/// The coordinator checks the topics of regular expressions.
impl Guarded for ConsumerGroupHeartbeatRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let mut topics = self.subscribed_topic_names.iter().flatten();
        let checked = access
            .check(Group, &self.group_id)
            .and_then(|()| topics.try_for_each(|name| access.check(Topic, name)));
        Admitted::whole(checked, |error| ConsumerGroupHeartbeatResponse {
            error_code: error.code(),
            ..Default::default()
        })
    }
}

impl Guarded for DescribeGroupsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let groups = take_denied(
            &mut self.groups,
            |id| access.check(Group, id),
            |id, error| DescribedGroup {
                group_id: id.clone(),
                error_code: error.code(),
                ..Default::default()
            },
        );
        Admitted::Without(DescribeGroupsResponse { groups, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, access: &RequestAccess) {
        for group in &mut response.groups {
            access.limit(&mut group.authorized_operations, Group, &group.group_id);
        }
        response.groups.extend(denied.groups);
    }
}

impl Guarded for ConsumerGroupDescribeRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let groups = take_denied(
            &mut self.group_ids,
            |id| access.check(Group, id),
            |id, error| DescribedConsumerGroup {
                group_id: id.clone(),
                error_code: error.code(),
                ..Default::default()
            },
        );
        Admitted::Without(ConsumerGroupDescribeResponse { groups, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, access: &RequestAccess) {
        for group in &mut response.groups {
            access.limit(&mut group.authorized_operations, Group, &group.group_id);
            let assignments = group
                .members
                .iter()
                .flat_map(|member| [&member.assignment, &member.target_assignment]);
            let checked = assignments
                .flat_map(|assignment| &assignment.topic_partitions)
                .try_for_each(|topic| access.check(Topic, &topic.topic_name));
            if let Err(error) = checked {
                let text = "The group has a topic that the client may not describe.";
                *group = DescribedConsumerGroup {
                    group_id: group.group_id.clone(),
                    error_code: error.code(),
                    error_message: Some(text.into()),
                    ..Default::default()
                };
            }
        }
        response.groups.extend(denied.groups);
    }
}

impl Guarded for DeleteGroupsRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let results = take_denied(
            &mut self.groups_names,
            |id| access.check(Group, id),
            |id, error| DeletableGroupResult {
                group_id: id.clone(),
                error_code: error.code(),
                ..Default::default()
            },
        );
        Admitted::Without(DeleteGroupsResponse { results, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, _: &RequestAccess) {
        response.results.extend(denied.results);
    }
}

impl Guarded for ListGroupsRequest {
    fn admit(&mut self, _: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::All
    }

    fn complete(response: &mut Self::Response, _: Self::Response, access: &RequestAccess) {
        response.groups.retain(|group| access.allows(Group, &group.group_id));
    }
}
