//! Reads the parts of a cluster that a file can declare, apart from its schemas.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::admin::{AclBinding, AclFilter, QuotaHolder, UserListing};
use ottla_client::client::Target;
use ottla_client::copying::description::{DescribedSettings, GROUPS, TopicDescription, describe};
use ottla_client::{Admin, Error};
use ottla_env::os::OsEnv;
use ottla_protocol::messages::ListConfigResourcesRequest;
use ottla_protocol::{ErrorCode, Str};

use super::declaration::Declaration;
use crate::commands::CommandResult;

#[derive(Default)]
pub(super) struct ClusterState {
    pub(super) topics: BTreeMap<Str, TopicDescription>,
    /// The topics that the files lack, without those of the cluster itself.
    pub(super) other_topics: Vec<Str>,
    pub(super) groups: BTreeMap<Str, DescribedSettings>,
    /// `None` if the cluster has no authorizer.
    pub(super) acls: Option<BTreeSet<AclBinding>>,
    pub(super) quotas: BTreeMap<QuotaHolder, BTreeMap<Str, f64>>,
    pub(super) users: BTreeMap<Str, UserListing>,
}

impl ClusterState {
    /// Reads only what the files name, so that the caller needs no other rights. Without files it reads everything.
    pub(super) async fn read(
        admin: &Admin<OsEnv>,
        declared: Option<&Declaration>,
    ) -> CommandResult<ClusterState> {
        let mut state = ClusterState::default();
        if declared.is_none_or(|files| files.topics.is_some()) {
            let cluster = admin.list_topics().await?;
            let named = declared.and_then(|files| files.topics.as_ref());
            let existing = cluster.topics.values().filter(|topic| !topic.partitions.is_empty());
            let (wanted, others): (Vec<_>, Vec<_>) = existing.partition(|topic| {
                named.map_or(!is_internal(&topic.name), |named| named.contains_key(&topic.name))
            });
            state.other_topics = others
                .iter()
                .map(|topic| topic.name.clone())
                .filter(|name| !is_internal(name))
                .collect();
            for topic in TopicDescription::of_topics(admin.client(), &wanted, None).await? {
                let topic = topic?;
                state.topics.insert(topic.name.clone(), topic);
            }
        }
        let groups = match declared {
            Some(files) => files.queues.keys().cloned().collect(),
            None => configured_groups(admin).await?,
        };
        for (name, settings) in
            groups.iter().zip(describe(admin.client(), GROUPS, &groups, None).await?)
        {
            state.groups.insert(name.clone(), settings?);
        }
        if declared.is_none_or(|files| files.acls.is_some()) {
            state.acls = match admin.list_acls(&AclFilter::default()).await {
                Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => None,
                listed => Some(listed?.into_iter().collect()),
            };
        }
        if declared.is_none_or(|files| files.quotas.is_some()) {
            state.quotas = admin
                .list_quotas()
                .await?
                .into_iter()
                .map(|quota| (quota.holder, quota.limits))
                .collect();
        }
        if declared.is_none_or(|files| files.users.is_some()) {
            state.users = admin
                .list_users()
                .await?
                .into_iter()
                .map(|user| (user.name.clone(), user))
                .collect();
        }
        Ok(state)
    }
}

pub(super) fn is_internal(topic: &str) -> bool {
    topic.starts_with("__") || topic == "_schemas"
}

/// The groups with settings of their own, also those that have never had a member. Kafka before 4.1 cannot list them.
async fn configured_groups(admin: &Admin<OsEnv>) -> CommandResult<Vec<Str>> {
    match admin.client().version::<ListConfigResourcesRequest>(Target::Any).await {
        Ok(1..) => {}
        Err(error) if error.is_retriable() => return Err(error.into()),
        _ => {
            return Ok(admin
                .list_share_groups()
                .await?
                .into_iter()
                .map(|group| group.group)
                .collect());
        }
    }
    let request = ListConfigResourcesRequest { resource_types: vec![GROUPS], ..Default::default() };
    let listing = admin.client().retry(Target::Any, &request, |response| {
        Error::check(response.error_code, || "list the settings of groups".to_owned(), None)
    });
    Ok(listing.await?.config_resources.into_iter().map(|resource| resource.resource_name).collect())
}
