//! Describes a topic so that a mirror or a restore can recreate it: its id, its partitions, its intended replicas, and its
//! effective settings, whether they are set on the topic or inherited from the broker.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResult;
use ottla_protocol::{Str, Uuid};
use ottla_trees::CollectTree;

use crate::admin::Admin;
use crate::client::{Client, Target};
use crate::cluster::Topic;
use crate::error::{Error, Result};
use crate::topic_partition::TopicPartition;

/// A topic in a cluster or in a backup.
#[derive(Debug, Clone, Default)]
pub struct TopicDescription {
    pub name: Str,
    pub id: Uuid,
    pub partitions: usize,
    /// The replication factor, without the replicas that a reassignment removes.
    pub replicas: usize,
    pub settings: DescribedSettings,
}

/// The effective settings of a topic or a group.
#[derive(Debug, Clone, Default)]
pub struct DescribedSettings {
    pub values: SettingValues,
    /// The keys that were set explicitly for the topic or group. The others have the broker's defaults.
    pub own: BTreeSet<String>,
}

pub type SettingValues = BTreeMap<String, String>;

/// The replicas that the reassignments in progress remove.
#[derive(Debug, Clone, Default)]
pub struct LeavingReplicas(BTreeMap<TopicPartition, Vec<i32>>);

impl TopicDescription {
    /// Describes the topics in order. Without `keys` it reads all settings.
    pub async fn of_topics<E: Env>(
        client: &Client<E>,
        topics: &[&Topic],
        keys: Option<&[&'static str]>,
    ) -> Result<Vec<Result<TopicDescription>>> {
        let names = Vec::from_iter(topics.iter().map(|topic| topic.name.clone()));
        let settings = describe(client, TOPICS, &names, keys).await?;
        let leaving = LeavingReplicas::find(client, topics).await;
        let described = topics.iter().zip(settings).map(|(topic, settings)| {
            Ok(TopicDescription {
                name: topic.name.detach(),
                id: topic.id,
                partitions: topic.partitions.len(),
                replicas: leaving.replication_factor(topic),
                settings: settings?,
            })
        });
        Ok(described.collect())
    }
}

impl DescribedSettings {
    /// Whether `cleanup.policy` has this word.
    pub fn has_policy(&self, word: &str) -> bool {
        self.values.get(POLICY).is_some_and(|all| all.split(',').any(|one| one.trim() == word))
    }

    pub fn is_tiered(&self) -> bool {
        self.values.get(TIERED).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }
}

impl LeavingReplicas {
    /// Finds the replicas that reassignments are removing. It asks the controller only if some replica is out of sync, as a newly
    /// added one is. The result is empty if the controller is unavailable or the user may not describe the cluster, because copying
    /// must work then too.
    pub async fn find<E: Env>(client: &Client<E>, topics: &[&Topic]) -> LeavingReplicas {
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        if partitions.all(|one| one.isr.len() >= one.replicas.len()) {
            return LeavingReplicas::default();
        }
        let admin = Admin::new(client.clone());
        let listed = client.env().timeout(LISTING_MAX, admin.list_reassignments()).await;
        let moves = listed.ok().and_then(Result::ok).unwrap_or_default();
        LeavingReplicas(moves.into_iter().map(|(at, one)| (at, one.removing)).collect_map())
    }

    /// The replicas that each partition is meant to have.
    pub fn staying(&self, topic: &Topic) -> Vec<Vec<i32>> {
        let staying = topic.partitions.iter().map(|one| {
            let leaving = self.0.get(&TopicPartition::new(&topic.name, one.index));
            let stays = |id: &i32| leaving.is_none_or(|leaving| !leaving.contains(id));
            let staying = Vec::from_iter(one.replicas.iter().copied().filter(stays));
            if staying.is_empty() { one.replicas.clone() } else { staying }
        });
        staying.collect()
    }

    pub fn replication_factor(&self, topic: &Topic) -> usize {
        replication_factor(self.staying(topic).iter().map(Vec::len))
    }
}

/// The replication factor of a topic, from the replica counts of its partitions. The smallest count is used, because an unnoticed
/// reassignment can only add replicas.
pub fn replication_factor(counts: impl Iterator<Item = usize>) -> usize {
    counts.min().unwrap_or(1)
}

/// The keys whose effective values a copy must share with its original, even if they are a broker's defaults. Each cluster chooses
/// its segment size for itself.
pub fn compared_keys() -> Vec<&'static str> {
    let followed = FOLLOWED.into_iter().filter(|key| !key.starts_with("segment."));
    followed.chain([COMPRESSION]).collect()
}

/// Whether a key of a topic belongs to tiered storage.
pub fn is_tier_key(key: &str) -> bool {
    key.starts_with("remote.") || key.starts_with("local.retention.")
}

/// The settings of topics or groups, in the order of `names`. Without `keys` it reads all.
pub async fn describe<E: Env>(
    client: &Client<E>,
    resource_type: i8,
    names: &[Str],
    keys: Option<&[&'static str]>,
) -> Result<Vec<Result<DescribedSettings>>> {
    let resource = |name: &Str| DescribeConfigsResource {
        resource_type,
        resource_name: name.clone(),
        configuration_keys: keys.map(|keys| keys.iter().map(|key| (*key).into()).collect()),
        ..Default::default()
    };
    let mut all = Vec::new();
    let mut waits = 0;
    for names in names.chunks(NAMES_MAX) {
        let resources = names.iter().map(resource).collect();
        let request = DescribeConfigsRequest { resources, ..Default::default() };
        loop {
            let results = client.retry(Target::Any, &request, |_| Ok(())).await?.results;
            let by_name = results.iter().map(|one| (&one.resource_name, one)).collect_map();
            let found =
                Vec::from_iter(names.iter().map(|one| read(one, by_name.get(one).copied())));
            // This broker may not know a new topic yet.
            if waits == WAITS_MAX
                || !found.iter().any(|one| one.as_ref().is_err_and(Error::is_retriable))
            {
                all.extend(found);
                break;
            }
            waits += 1;
            client.env().sleep(WAIT).await;
        }
    }
    Ok(all)
}

fn read(name: &Str, result: Option<&DescribeConfigsResult>) -> Result<DescribedSettings> {
    let doing = || format!("read the settings of \"{name}\"");
    let result = result.ok_or_else(|| Error::answer(-1, doing(), None))?;
    Error::check(result.error_code, doing, result.error_message.as_deref())?;
    let mut settings = DescribedSettings::default();
    for entry in &result.configs {
        if let Some(value) = &entry.value {
            settings.values.insert(entry.name.to_string(), value.to_string());
            let is_own = OWN_SOURCES.contains(&entry.config_source);
            settings.own.extend(is_own.then(|| entry.name.to_string()));
        }
    }
    Ok(settings)
}

/// Types of resources in DescribeConfigs.
pub const TOPICS: i8 = 2;
pub const GROUPS: i8 = 32;
/// The codes in DescribeConfigs for a value that was set explicitly for a topic, and for a group.
const OWN_SOURCES: [i8; 2] = [1, 8];
pub const POLICY: &str = "cleanup.policy";
pub const BATCH_BYTES: &str = "max.message.bytes";
pub const TIMESTAMP_TYPE: &str = "message.timestamp.type";
pub const COMPRESSION: &str = "compression.type";
pub const MIN_IN_SYNC: &str = "min.insync.replicas";
pub const TIERED: &str = "remote.storage.enable";
/// The settings that decide which records a topic keeps, and for how long. `cleanup.policy` comes first, because the others depend
/// on it.
pub const FOLLOWED: [&str; 10] = [
    POLICY,
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "segment.ms",
    "segment.bytes",
    BATCH_BYTES,
    TIMESTAMP_TYPE,
];
/// The maximum number of names in one request, so that the response arrives in time even over a slow link.
const NAMES_MAX: usize = 40;
const WAIT: Duration = Duration::from_millis(100);
const WAITS_MAX: usize = 20;
const LISTING_MAX: Duration = Duration::from_secs(2);
