//! Creates topics in the target cluster of a mirror or a restore.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_env::Env;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::description::SettingValues;
use crate::admin::{Admin, NewTopic};
use crate::client::{Client, Target};
use crate::cluster::{Cluster, Topic};
use crate::error::{Error, Result};

/// Creates topics, or only asks whether the target would. It removes the settings that the target does not know.
pub async fn create<E: Env>(
    target: &Client<E>,
    topics: &mut [NewTopic],
    validate_only: bool,
) -> Result<Vec<Result<()>>> {
    let mut results = Vec::new();
    let mut rest = topics;
    while !rest.is_empty() {
        let mut partitions = 0;
        let fits = |topic: &&NewTopic| {
            partitions += topic.partitions.unwrap_or(1);
            partitions <= CREATED_PARTITIONS_MAX
        };
        let count = rest.iter().take(CREATED_TOPICS_MAX).take_while(fits).count().max(1);
        let (some, later) = rest.split_at_mut(count);
        let answers = create_together(target, some, validate_only).await?;
        for (topic, answer) in some.iter_mut().zip(answers) {
            let mut created = answer.map(drop);
            if created.as_ref().is_err_and(|error| is_invalid(error) || error.is_retriable()) {
                created = create_alone(target, topic, validate_only).await;
            }
            results.push(created);
        }
        rest = later;
    }
    Ok(results)
}

/// Asks whether the target would create a topic with all of these settings. Returns the settings that would be in effect,
/// or none if the target does not tell them.
pub async fn check<E: Env>(target: &Client<E>, topic: &NewTopic) -> Result<SettingValues> {
    let answers = create_together(target, std::slice::from_ref(topic), true).await?;
    answers.into_iter().next().unwrap_or_else(|| Ok(SettingValues::new()))
}

/// Creates a topic with all of its settings or not at all, and waits until a broker lists it.
pub async fn create_exactly<E: Env>(target: &Client<E>, topic: &NewTopic) -> Result<Topic> {
    Admin::new(target.clone()).create_topic(topic, false).await?;
    let partitions = topic.partitions.unwrap_or(1).unsigned_abs() as usize;
    let found = appeared(target, [(topic.name.clone(), partitions)].into()).await?;
    let missing = || Err(Error::answer(-1, format!("find topic \"{}\"", topic.name), None));
    found.into_values().next().unwrap_or_else(missing)
}

async fn create_together<E: Env>(
    target: &Client<E>,
    topics: &[NewTopic],
    validate_only: bool,
) -> Result<Vec<Result<SettingValues>>> {
    let config = |(name, value): &(Str, Str)| CreatableTopicConfig {
        name: name.clone(),
        value: Some(value.clone()),
        ..Default::default()
    };
    let creatable = |topic: &NewTopic| CreatableTopic {
        name: topic.name.clone(),
        num_partitions: topic.partitions.unwrap_or(-1),
        replication_factor: topic.replication_factor.unwrap_or(-1),
        configs: topic.configs.iter().map(config).collect(),
        ..Default::default()
    };
    let request = CreateTopicsRequest {
        topics: topics.iter().map(creatable).collect(),
        timeout_ms: 20_000,
        validate_only,
        ..Default::default()
    };
    let answers = target.retry(Target::Controller, &request, |_| Ok(())).await?.topics;
    let result = |NewTopic { name, .. }: &NewTopic| {
        let answer = answers.iter().find(|answer| answer.name == *name);
        let message = answer.and_then(|answer| answer.error_message.as_deref());
        let code = answer.map_or(-1, |answer| answer.error_code);
        Error::check(code, || format!("create topic \"{name}\""), message)?;
        let configs = answer.into_iter().flat_map(|answer| answer.configs.iter().flatten());
        let known =
            configs.filter_map(|one| Some((one.name.to_string(), one.value.as_ref()?.to_string())));
        Ok(known.collect_map())
    };
    Ok(topics.iter().map(result).collect())
}

async fn create_alone<E: Env>(
    target: &Client<E>,
    topic: &mut NewTopic,
    validate_only: bool,
) -> Result<()> {
    let admin = Admin::new(target.clone());
    match admin.create_topic(topic, validate_only).await {
        Err(error) if is_invalid(&error) => {}
        created => return created.map(drop),
    }
    for setting in std::mem::take(&mut topic.configs) {
        topic.configs.push(setting);
        match admin.create_topic(topic, true).await {
            Err(error) if is_invalid(&error) => {
                let key = topic.configs.pop().unwrap_or_default().0;
                tracing::warn!("topic \"{}\" does not get the setting {key}: {error}", topic.name);
            }
            checked => drop(checked?),
        }
    }
    admin.create_topic(topic, validate_only).await.map(drop)
}

fn is_invalid(error: &Error) -> bool {
    error.code() == Some(ErrorCode::InvalidConfig)
}

/// Waits until a broker lists the topics with this many partitions. The controller answers before all brokers know.
pub async fn appeared<E: Env>(
    target: &Client<E>,
    mut awaited: BTreeMap<Str, usize>,
) -> Result<BTreeMap<Str, Result<Topic>>> {
    let deadline = target.env().now() + APPEAR_MAX;
    let mut found = BTreeMap::new();
    while let Some(first) = awaited.keys().next() {
        if target.env().now() >= deadline {
            let doing = format!("the wait for topic \"{first}\"");
            return Err(Error::Timeout { doing, after: APPEAR_MAX });
        }
        let cluster = target.metadata(Some(&Vec::from_iter(awaited.keys().cloned()))).await?;
        for (name, count) in &awaited {
            let topic = match find(&cluster, name) {
                Ok(Some(topic)) if topic.partitions.len() >= *count => Ok(topic.clone()),
                Err(error) if !error.is_retriable() => Err(error),
                _ => continue,
            };
            found.insert(name.clone(), topic);
        }
        awaited.retain(|name, _| !found.contains_key(name));
        if !awaited.is_empty() {
            target.env().sleep(APPEAR_MAX / 100).await;
        }
    }
    Ok(found)
}

/// Counts the brokers, including those that are down. Otherwise a topic created during a restart would permanently lack a replica.
pub async fn count_brokers<E: Env>(target: &Client<E>) -> Result<usize> {
    let mut ids = BTreeSet::new();
    match Admin::new(target.clone()).describe_brokers().await {
        Err(Error::Unsupported { .. }) => {}
        described => ids.extend(described?.brokers.iter().map(|broker| broker.id)),
    }
    // Kafka before 4.0 lists a broker that is down only among the replicas of partitions.
    let cluster = target.metadata(None).await?;
    let partitions = cluster.topics.values().flat_map(|topic| &topic.partitions);
    ids.extend(partitions.flat_map(|partition| &partition.replicas).chain(cluster.brokers.keys()));
    Ok(ids.len())
}

/// Finds a topic in the metadata. A topic that the user is not authorized to describe gives an error, and does not count as
/// missing.
pub fn find<'a>(cluster: &'a Cluster, name: &Str) -> Result<Option<&'a Topic>> {
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    let Some(topic) = cluster.topics.get(name).filter(|one| one.error_code != unknown) else {
        return Ok(None);
    };
    Error::check(topic.error_code, || format!("find topic \"{name}\""), None).map(|()| Some(topic))
}

/// Limits for one request. The response has all settings of each topic, and must arrive in time even over a slow link.
const CREATED_TOPICS_MAX: usize = 40;
const CREATED_PARTITIONS_MAX: i32 = 1000;
const APPEAR_MAX: Duration = Duration::from_secs(10);
