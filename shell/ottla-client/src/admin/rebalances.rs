//! The recent rebalances of a group.

use ottla_env::Env;
use ottla_protocol::Str;
use ottla_protocol::messages::DescribeGroupsRequest;
use ottla_protocol::private_fields::GroupEvent;

use super::Admin;
use crate::client::{CoordinatorKind, Target};
use crate::error::Result;

/// First version of DescribeGroups with tagged fields.
const VERSION_WITH_TAGS: i16 = 5;

impl<E: Env> Admin<E> {
    /// The causes of a group's latest rebalances, and its rejected joins, oldest first. Apache Kafka and Ottla before 0.5.0 do not
    /// record them.
    ///
    /// # Errors
    /// If the broker does not answer.
    pub async fn group_events(&self, group: &Str) -> Result<Vec<GroupEvent>> {
        let kind = CoordinatorKind::Group;
        let target = Target::Broker(self.client.coordinator(kind, group).await?);
        if self.client.version::<DescribeGroupsRequest>(target).await? < VERSION_WITH_TAGS {
            return Ok(Vec::new());
        }
        let request = DescribeGroupsRequest {
            groups: vec![group.clone()],
            unknown_tagged_fields: vec![GroupEvent::question()],
            ..Default::default()
        };
        let answer = self.client.retry(target, &request, |_| Ok(())).await?;
        let events =
            answer.groups.iter().find_map(|one| GroupEvent::among(&one.unknown_tagged_fields));
        Ok(events.unwrap_or_default())
    }
}
