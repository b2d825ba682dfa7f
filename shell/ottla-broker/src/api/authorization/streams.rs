//! ACL checks of the APIs for streams groups.

use ottla_coordinator::group::streams::usable_topics;
use ottla_protocol::acl::AclResourceType::{Group, Topic};
use ottla_protocol::messages::streams_group_describe_response::DescribedGroup;
use ottla_protocol::messages::{
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    StreamsGroupTopologyDescriptionUpdateRequest,
};

use super::groups::{authorize_by_group, authorize_descriptions};
use super::{Admitted, Authorize};
use crate::api::access::RequestAccess;

/// The right to create internal topics is checked later, by the CreateTopics request that creates them.
impl Authorize for StreamsGroupHeartbeatRequest {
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

authorize_descriptions!(StreamsGroupDescribeRequest, DescribedGroup, |group| {
    let parts = group.topology.iter().flat_map(|one| one.subtopologies.iter().flatten());
    parts.flat_map(|part| {
        let internal = part.repartition_source_topics.iter().chain(&part.state_changelog_topics);
        let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
        named.chain(internal.map(|topic| &topic.name))
    })
});

authorize_by_group!(StreamsGroupTopologyDescriptionUpdateRequest);
