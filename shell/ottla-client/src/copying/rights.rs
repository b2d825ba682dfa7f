//! Asks a cluster which rights the client has, without changing anything. The topics and groups need not exist.

use ottla_env::Env;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{DeleteGroupsRequest, HeartbeatRequest, MetadataRequest};
use ottla_protocol::{ErrorCode, Str};

use crate::admin::AclOperation;
use crate::client::{Client, Target};
use crate::error::Result;

/// Each topic with the first of these rights that the client lacks on it.
pub async fn denied_on_topics<E: Env>(
    client: &Client<E>,
    names: Vec<Str>,
    rights: &[AclOperation],
) -> Result<Vec<(Str, AclOperation)>> {
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let any = Target::Any;
    let topic = |name| MetadataRequestTopic { name: Some(name), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(names.into_iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: client.version::<MetadataRequest>(any).await? >= 8,
        ..Default::default()
    };
    let topics = client.retry(any, &request, |_| Ok(())).await?.topics.into_iter();
    let lacking = topics.filter_map(|one| {
        // A negative value means that the broker does not report authorized operations.
        let allowed = one.topic_authorized_operations;
        let right = rights.iter().find(|right| allowed >= 0 && allowed & (1 << right.code()) == 0);
        one.name.zip(right.copied())
    });
    Ok(lacking.collect())
}

/// Whether the client may commit offsets for a group.
pub async fn may_read_group<E: Env>(client: &Client<E>, group: &Str) -> Result<bool> {
    // Brokers list authorized operations only for a group that exists. So send a heartbeat for a nonexistent member, which needs
    // the same permission as a commit.
    let request =
        HeartbeatRequest { group_id: group.clone(), generation_id: -1, ..Default::default() };
    let answer = client.retry(Target::Any, &request, |_| Ok(())).await?;
    Ok(answer.error_code != ErrorCode::GroupAuthorizationFailed.code())
}

/// Whether the client may delete a group. It finds out by trying to delete it, so no group of this name may exist.
pub async fn may_delete_unused_group<E: Env>(client: &Client<E>, group: &Str) -> Result<bool> {
    let request = DeleteGroupsRequest { groups_names: vec![group.clone()], ..Default::default() };
    let answer = client.retry(Target::Any, &request, |_| Ok(())).await?;
    Ok(answer
        .results
        .iter()
        .all(|one| one.error_code != ErrorCode::GroupAuthorizationFailed.code()))
}
