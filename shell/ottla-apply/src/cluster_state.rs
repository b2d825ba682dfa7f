//! Reads the parts of a cluster that a file can declare, apart from its schemas.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::CommandResult;
use ottla_client::admin::{AclBinding, AclFilter, QuotaHolder, UserListing};
use ottla_client::client::Target;
use ottla_client::copying::description::{
    DescribedSettings, GROUPS, TOPICS, TopicDescription, describe,
};
use ottla_client::{Admin, Error};
use ottla_env::os::OsEnv;
use ottla_protocol::messages::ListConfigResourcesRequest;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use crate::data_loss::{TTL_KEY, is_same};
use crate::declaration::Declaration;
use crate::passwords::PasswordMatch;

#[derive(Default)]
pub struct ClusterState {
    pub(crate) topics: BTreeMap<Str, TopicDescription>,
    /// The topics that the files lack, without those of the cluster itself.
    pub(crate) other_topics: Vec<Str>,
    /// Those of `other_topics` that take dead letters. Only `--prune` asks for them.
    pub(crate) dead_letter_topics: BTreeSet<Str>,
    pub(crate) groups: BTreeMap<Str, DescribedSettings>,
    /// The declared queues that get a time to live, and are known not to exist yet.
    pub(crate) new_queues: BTreeSet<Str>,
    /// `None` if the cluster has no authorizer.
    pub(crate) acls: Option<BTreeSet<AclBinding>>,
    pub(crate) quotas: BTreeMap<QuotaHolder, BTreeMap<Str, f64>>,
    /// The files set no quota, and the caller may not see or remove those of the cluster.
    pub(crate) has_closed_quotas: bool,
    pub(crate) users: BTreeMap<Str, UserListing>,
    /// The users whose passwords the files give. It is empty unless the run is to set them.
    pub(crate) passwords: BTreeMap<Str, PasswordMatch>,
    /// The principals of the caller and its groups, if `--prune` must spare their rights.
    pub(crate) caller: Vec<Str>,
    /// The defaults of the keys that `--exact` resets. No key of a topic has the name of a queue's key.
    pub(crate) defaults: BTreeMap<String, String>,
}

impl ClusterState {
    /// Reads only what the files name, so that the caller needs no other rights. Without files it reads everything.
    pub async fn read(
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
        for (name, (settings, _)) in declared.iter().flat_map(|files| &files.queues) {
            let old = state.groups.get(name).and_then(|found| found.values.get(TTL_KEY));
            let gets_ttl = settings
                .get(TTL_KEY)
                .is_some_and(|(new, _)| old.is_none_or(|old| !is_same(old, new)));
            if gets_ttl && is_new_queue(admin, name).await? {
                state.new_queues.insert(name.clone());
            }
        }
        if declared.is_none_or(|files| files.acls.is_some()) {
            state.acls = match admin.list_acls(&AclFilter::default()).await {
                Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => None,
                listed => Some(listed?.collect_set()),
            };
        }
        if declared.is_none_or(|files| files.quotas.is_some()) {
            let has_entries = declared.is_none_or(|files| !files.has_bare_quotas);
            let listing = async {
                let quotas = admin.list_quotas().await?;
                if !has_entries && let Some(one) = quotas.first() {
                    let removal = Vec::from_iter(one.limits.keys().map(|key| (key.clone(), None)));
                    admin.validate_quotas(&one.holder, &removal).await?;
                }
                Ok::<_, ottla_client::Error>(quotas)
            };
            let quotas = match listing.await {
                // A caller whose files set no quota need not have the rights for them.
                Err(error)
                    if !has_entries
                        && error.code() == Some(ErrorCode::ClusterAuthorizationFailed) =>
                {
                    state.has_closed_quotas = true;
                    Vec::new()
                }
                listed => listed?,
            };
            state.quotas = quotas.into_iter().map(|one| (one.holder, one.limits)).collect_map();
        }
        if declared.is_none_or(|files| files.users.is_some()) {
            state.users = admin
                .list_users()
                .await?
                .into_iter()
                .map(|user| (user.name.clone(), user))
                .collect_map();
        }
        Ok(state)
    }

    /// Finds the topics of `--prune` that take dead letters, because a queue that the caller cannot see may use them.
    pub(crate) async fn find_dead_letters(
        &mut self,
        admin: &Admin<OsEnv>,
        prefixes: &[String],
    ) -> CommandResult<()> {
        let pruned = self
            .other_topics
            .iter()
            .filter(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)));
        let pruned = Vec::from_iter(pruned.cloned());
        for (name, settings) in
            pruned.iter().zip(describe(admin.client(), TOPICS, &pruned, None).await?)
        {
            let takes_dead_letters = match settings {
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => false,
                settings => settings?
                    .values
                    .get(TAKES_DEAD_LETTERS)
                    .is_some_and(|value| value.eq_ignore_ascii_case("true")),
            };
            self.dead_letter_topics.extend(takes_dead_letters.then(|| name.clone()));
        }
        Ok(())
    }
}

pub(crate) const TAKES_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

/// A question about a group would create the topic of the offsets, perhaps before all brokers have come.
async fn is_new_queue(admin: &Admin<OsEnv>, name: &Str) -> CommandResult<bool> {
    let offsets = Str::from_static("__consumer_offsets");
    let cluster = admin.client().metadata(Some(std::slice::from_ref(&offsets))).await?;
    if cluster
        .topics
        .get(&offsets)
        .is_none_or(|topic| topic.error_code == ErrorCode::UnknownTopicOrPartition.code())
    {
        return Ok(true);
    }
    Ok(admin
        .describe_share_group(name)
        .await
        .is_err_and(|error| error.code() == Some(ErrorCode::GroupIdNotFound)))
}

pub(crate) fn is_internal(topic: &str) -> bool {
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
