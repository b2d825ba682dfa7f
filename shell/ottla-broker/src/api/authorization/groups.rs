//! ACL checks of the APIs for groups and their members.

use ottla_protocol::acl::AclResourceType::{Group, Topic, TransactionalId};
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use ottla_protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::find_coordinator_response::Coordinator;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, ListGroupsRequest, SyncGroupRequest,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Admitted, Authorize, take_denied};
use crate::api::access::{RequestAccess, message};
use crate::api::handlers::{find_coordinator, join_group};

impl Authorize for FindCoordinatorRequest {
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

impl Authorize for JoinGroupRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::whole(access.check(Group, &self.group_id), |error| JoinGroupResponse {
            error_code: error.code(),
            protocol_name: (access.version < join_group::NULL_PROTOCOL_VERSION).then(Str::default),
            ..Default::default()
        })
    }
}

/// Implements the check for requests that need only the right on their group.
macro_rules! authorize_by_group {
    ($($request:ty),+) => {$(
        impl Authorize for $request {
            fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
                Admitted::whole(access.check(Group, &self.group_id), |error| Self::Response {
                    error_code: error.code(),
                    ..Default::default()
                })
            }
        }
    )+};
}
pub(super) use authorize_by_group;

authorize_by_group!(SyncGroupRequest, HeartbeatRequest, LeaveGroupRequest);

/// The coordinator itself checks the topics that match a regular expression.
impl Authorize for ConsumerGroupHeartbeatRequest {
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

impl Authorize for DescribeGroupsRequest {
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

/// Implements the check for a request that describes groups. The client must also have the right on all `topics` of a group.
macro_rules! authorize_descriptions {
    ($request:ty, $described:ident, |$group:ident| $topics:expr) => {
        impl Authorize for $request {
            fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
                let groups = super::take_denied(
                    &mut self.group_ids,
                    |id| access.check(Group, id),
                    |id, error| $described {
                        group_id: id.clone(),
                        error_code: error.code(),
                        ..Default::default()
                    },
                );
                Admitted::Without(Self::Response { groups, ..Default::default() })
            }

            fn complete(all: &mut Self::Response, denied: Self::Response, access: &RequestAccess) {
                for $group in &mut all.groups {
                    access.limit(&mut $group.authorized_operations, Group, &$group.group_id);
                    let checked = $topics.try_for_each(|name| access.check(Topic, name));
                    if let Err(error) = checked {
                        let text = "The group has a topic that the client may not describe.";
                        *$group = $described {
                            group_id: $group.group_id.clone(),
                            error_code: error.code(),
                            error_message: Some(text.into()),
                            ..Default::default()
                        };
                    }
                }
                all.groups.extend(denied.groups);
            }
        }
    };
}
pub(super) use authorize_descriptions;

authorize_descriptions!(ConsumerGroupDescribeRequest, DescribedConsumerGroup, |group| {
    let assignments =
        group.members.iter().flat_map(|one| [&one.assignment, &one.target_assignment]);
    assignments.flat_map(|one| &one.topic_partitions).map(|topic| &topic.topic_name)
});

impl Authorize for DeleteGroupsRequest {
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

impl Authorize for ListGroupsRequest {
    fn admit(&mut self, _: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::All
    }

    fn complete(response: &mut Self::Response, _: Self::Response, access: &RequestAccess) {
        response.groups.retain(|group| access.allows(Group, &group.group_id));
    }
}
