//! Creates topics in the target, with the settings that they have in the source.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client::cluster::{Cluster, Topic};
use ottla_client::{Admin, Client, Error, NewTopic, Result, Target};
use ottla_env::Env;
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::{ErrorCode, Str};

use crate::context::{MirrorContext, has_topic};
use crate::error::{MirrorError, MirrorResult};
use crate::retention::{self, BATCH_BYTES, POLICY};
use crate::settings::{self, TOPICS};

/// Creates the copies of topics, or adds their missing partitions. Returns the metadata of each copy, in order.
pub(crate) async fn prepare<E: Env>(
    context: &MirrorContext<E>,
    sources: &[&Topic],
    target: &Cluster,
) -> MirrorResult<Vec<MirrorResult<Topic>>> {
    let name_of = |source: &Topic| context.options.target_name(&source.name);
    let (mut faults, mut awaited, mut missing) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for source in sources {
        let (name, count) = (name_of(source), source.partitions.len());
        match find(target, &name) {
            Ok(Some(copy)) if copy.partitions.len() >= count => continue,
            Ok(Some(_)) => faults.extend(grow(context, &name, count).await.err().map(of(&name))),
            Ok(None) => missing.push(*source),
            Err(error) => faults.extend([of(&name)(error)]),
        }
        awaited.insert(name, count);
    }
    let mut drafts = Vec::new();
    for (source, draft) in missing.iter().zip(draft(context, &missing).await?) {
        match draft {
            Ok(TopicDraft { topic, left_out }) => {
                if !left_out.is_empty() {
                    let keys = left_out.join(", ");
                    tracing::warn!("topic \"{}\" does not get the source's {keys}", topic.name);
                }
                drafts.push(topic);
            }
            Err(error) => drop(faults.insert(name_of(source), MirrorError::Source(error))),
        }
    }
    let created = create(context, &mut drafts, false).await.map_err(MirrorError::Target)?;
    for (topic, created) in drafts.iter().zip(created) {
        faults.extend(created.err().map(of(&topic.name)));
    }
    awaited.retain(|name, _| !faults.contains_key(name));
    let mut new = appeared(&context.target, awaited).await.map_err(MirrorError::Target)?;
    let copy = |source: &&Topic| {
        let name = name_of(source);
        if let Some(fault) = faults.remove(&name) {
            return Err(fault);
        }
        let found = new.remove(&name).unwrap_or_else(|| Ok(target.topics[&name].clone()));
        // The name in an answer would keep all of its bytes alive.
        found.map(|copy| Topic { name, ..copy }).map_err(MirrorError::Target)
    };
    Ok(sources.iter().map(copy).collect())
}

fn of(name: &Str) -> impl FnOnce(Error) -> (Str, MirrorError) {
    |error| (name.clone(), MirrorError::Target(error))
}

/// A topic that the mirror may not see is an error, and not a missing one.
pub(crate) fn find<'a>(cluster: &'a Cluster, name: &Str) -> Result<Option<&'a Topic>> {
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    let Some(topic) = cluster.topics.get(name).filter(|one| one.error_code != unknown) else {
        return Ok(None);
    };
    Error::check(topic.error_code, || format!("find topic \"{name}\""), None).map(|()| Some(topic))
}

async fn grow<E: Env>(context: &MirrorContext<E>, name: &Str, count: usize) -> Result<()> {
    let wanted = i32::try_from(count).unwrap_or(i32::MAX);
    match Admin::new(context.target.clone()).create_partitions(name, wanted, false).await {
        // Somebody else has added them.
        Err(error) if error.code() == Some(ErrorCode::InvalidPartitions) => {}
        added => added?,
    }
    tracing::info!("the mirror has given topic \"{name}\" {count} partitions");
    Ok(())
}

/// A copy that does not exist yet.
pub(crate) struct TopicDraft {
    pub(crate) topic: NewTopic,
    /// The keys that were set for the source, and that the copy does not get.
    pub(crate) left_out: Vec<String>,
}

/// The copies of these topics, in order. An error is the source's.
pub(crate) async fn draft<E: Env>(
    context: &MirrorContext<E>,
    sources: &[&Topic],
) -> MirrorResult<Vec<Result<TopicDraft>>> {
    if sources.is_empty() {
        return Ok(Vec::new());
    }
    let brokers = count_brokers(&context.target).await.map_err(MirrorError::Target)?;
    let names = Vec::from_iter(sources.iter().map(|source| source.name.clone()));
    let described = settings::describe(&context.source, TOPICS, &names, None).await;
    let drafts = sources.iter().zip(described.map_err(MirrorError::Source)?);
    let drafts = drafts.map(|(source, settings)| {
        let (mut settings, first) = (settings?, source.partitions.first());
        let replicas = replicas(context, first.map_or(0, |first| first.replicas.len()), brokers);
        let topic = NewTopic {
            configs: retention::for_new_topic(&settings, replicas),
            replication_factor: Some(replicas),
            partitions: i32::try_from(source.partitions.len()).ok(),
            ..NewTopic::new(context.options.target_name(&source.name))
        };
        for (key, value) in &topic.configs {
            if settings.values.get(key.as_str()).is_some_and(|old| value == old) {
                settings.own.remove(key.as_str());
            }
        }
        Ok(TopicDraft { topic, left_out: Vec::from_iter(settings.own) })
    });
    Ok(drafts.collect())
}

fn replicas<E: Env>(context: &MirrorContext<E>, in_source: usize, brokers: usize) -> i16 {
    let usual = i16::try_from(in_source.max(REPLICAS).min(brokers)).unwrap_or(i16::MAX);
    context.options.replication_factor.unwrap_or(usual)
}

/// Counts the brokers that are away too. Otherwise a topic from the time of a restart would lack a replica for good.
async fn count_brokers<E: Env>(target: &Client<E>) -> Result<usize> {
    let mut ids = BTreeSet::new();
    match Admin::new(target.clone()).describe_brokers().await {
        Err(Error::Unsupported { .. }) => {}
        described => ids.extend(described?.brokers.iter().map(|broker| broker.id)),
    }
    // Kafka before 4.0 names such a broker only among the replicas.
    let cluster = target.metadata(None).await?;
    let partitions = cluster.topics.values().flat_map(|topic| &topic.partitions);
    ids.extend(partitions.flat_map(|partition| &partition.replicas).chain(cluster.brokers.keys()));
    Ok(ids.len())
}

/// Creates the state topic if it is missing.
pub(crate) async fn prepare_state<E: Env>(context: &MirrorContext<E>, name: &Str) -> Result<()> {
    prepare_own(context, name, 2, &STATE_SETTINGS).await
}

/// Creates a topic that is no copy, if it is missing.
pub(crate) async fn prepare_own<E: Env>(
    context: &MirrorContext<E>,
    name: &Str,
    partitions: u8,
    settings: &[(&'static str, &'static str)],
) -> Result<()> {
    if has_topic(&context.target, name).await? {
        return Ok(());
    }
    let topic = NewTopic {
        configs: settings.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect(),
        replication_factor: Some(replicas(context, 0, count_brokers(&context.target).await?)),
        ..NewTopic::new(name).partitions(partitions.into())
    };
    create(context, &mut [topic], false).await?.into_iter().collect::<Result<()>>()?;
    let found = appeared(&context.target, [(name.clone(), partitions.into())].into()).await?;
    found.into_values().try_for_each(|topic| topic.map(drop))
}

/// Creates topics, or only asks whether the target would. It removes the settings that the target does not know.
pub(crate) async fn create<E: Env>(
    context: &MirrorContext<E>,
    topics: &mut [NewTopic],
    validate_only: bool,
) -> Result<Vec<Result<()>>> {
    let (mut results, mut rest) = (Vec::new(), topics);
    while !rest.is_empty() {
        let mut partitions = 0;
        let fits = |topic: &&NewTopic| {
            partitions += topic.partitions.unwrap_or(1);
            partitions <= CREATED_PARTITIONS_MAX
        };
        let count = rest.iter().take(CREATED_TOPICS_MAX).take_while(fits).count().max(1);
        let (some, later) = rest.split_at_mut(count);
        let answers = create_together(&context.target, some, validate_only).await?;
        for (topic, mut created) in some.iter_mut().zip(answers) {
            if created.as_ref().is_err_and(|error| is_invalid(error) || error.is_retriable()) {
                created = create_alone(&context.target, topic, validate_only).await;
            }
            if created.is_ok() && !validate_only {
                tracing::info!("the mirror has created topic \"{}\"", topic.name);
            }
            results.push(created.or_else(|error| match error.code() {
                Some(ErrorCode::TopicAlreadyExists) => Ok(()),
                _ => Err(error),
            }));
        }
        rest = later;
    }
    Ok(results)
}

async fn create_together<E: Env>(
    target: &Client<E>,
    topics: &[NewTopic],
    validate_only: bool,
) -> Result<Vec<Result<()>>> {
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
        Error::check(code, || format!("create topic \"{name}\""), message)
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
                tracing::warn!("the mirror leaves out the setting {key}: {error}");
            }
            checked => drop(checked?),
        }
    }
    admin.create_topic(topic, validate_only).await.map(drop)
}

fn is_invalid(error: &Error) -> bool {
    error.code() == Some(ErrorCode::InvalidConfig)
}

/// Waits until a broker lists the topics with so many partitions. The controller answers before all brokers know.
async fn appeared<E: Env>(
    target: &Client<E>,
    mut awaited: BTreeMap<Str, usize>,
) -> Result<BTreeMap<Str, Result<Topic>>> {
    let (deadline, mut found) = (target.env().now() + APPEAR_MAX, BTreeMap::new());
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

/// Small segments keep the topic short, because each start reads all of it.
const STATE_SETTINGS: [(&str, &str); 4] = [
    (POLICY, "compact"),
    ("segment.bytes", "1048576"),
    (BATCH_BYTES, "1048576"),
    ("unclean.leader.election.enable", "false"),
];
const REPLICAS: usize = 3;
/// Limits for one request. Its answer has all settings of each topic, and must pass a slow link in time.
const CREATED_TOPICS_MAX: usize = 40;
const CREATED_PARTITIONS_MAX: i32 = 1000;
const APPEAR_MAX: Duration = Duration::from_secs(10);
