//! Guards of the APIs for streams groups.

use ottla_coordinator::group::streams::usable_topics;
use ottla_protocol::acl::AclResourceType::{Group, Topic};
use ottla_protocol::messages::streams_group_describe_response::{DescribedGroup, Subtopology};
use ottla_protocol::messages::{
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse, StreamsGroupTopologyDescriptionUpdateRequest,
    StreamsGroupTopologyDescriptionUpdateResponse,
};

use super::{Admitted, Guarded, take_denied};
use crate::api::access::RequestAccess;

/// The guard of CreateTopics checks the creation of internal topics.
impl Guarded for StreamsGroupHeartbeatRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let checked = access.check(Group, &self.group_id).and_then(|()| {
            let topics = self.topology.as_ref().and_then(usable_topics);
            topics.into_iter().flatten().try_for_each(|name| access.check(Topic, name))
        });
        Admitted::whole(checked, |error| StreamsGroupHeartbeatResponse {
            error_code: error.code(),
            ..Default::default()
        })
    }
}

impl Guarded for StreamsGroupDescribeRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        let groups = take_denied(
            &mut self.group_ids,
            |id| access.check(Group, id),
            |id, error| DescribedGroup {
                group_id: id.clone(),
                error_code: error.code(),
                ..Default::default()
            },
        );
        Admitted::Without(StreamsGroupDescribeResponse { groups, ..Default::default() })
    }

    fn complete(response: &mut Self::Response, denied: Self::Response, access: &RequestAccess) {
        let check = |part: &Subtopology| {
            let internal =
                part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
            let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
            let mut names = named.chain(internal.map(|topic| &topic.name));
            names.try_for_each(|name| access.check(Topic, name))
        };
        for group in &mut response.groups {
            access.limit(&mut group.authorized_operations, Group, &group.group_id);
            let parts = group.topology.as_ref().and_then(|one| one.subtopologies.as_ref());
            if let Err(error) = parts.into_iter().flatten().try_for_each(check) {
                let text = "The group has a topic that the client may not describe.";
                *group = DescribedGroup {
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

impl Guarded for StreamsGroupTopologyDescriptionUpdateRequest {
    fn admit(&mut self, access: &RequestAccess) -> Admitted<Self::Response> {
        Admitted::whole(access.check(Group, &self.group_id), |error| {
            StreamsGroupTopologyDescriptionUpdateResponse {
                error_code: error.code(),
                ..Default::default()
            }
        })
    }
}
