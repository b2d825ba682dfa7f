//! Creates topics in the target, with the settings that they have in the source.

use std::collections::BTreeMap;

use ottla_client::cluster::{Cluster, Topic};
use ottla_client::copying::creation::{self, appeared, count_brokers, find};
use ottla_client::copying::description::{BATCH_BYTES, POLICY, TopicDescription};
use ottla_client::{Admin, Error, NewTopic, Result};
use ottla_env::Env;
use ottla_protocol::{ErrorCode, Str};

use crate::context::{MirrorContext, has_topic};
use crate::error::{MirrorError, MirrorResult};
use crate::retention;

/// Creates the copies of topics, or adds their missing partitions. Returns the metadata of each copy, in order.
pub(crate) async fn prepare<E: Env>(
    context: &MirrorContext<E>,
    sources: &[&Topic],
    target: &Cluster,
) -> MirrorResult<Vec<MirrorResult<Topic>>> {
    let name_of = |source: &Topic| context.options.target_name(&source.name);
    let mut faults = BTreeMap::new();
    let mut awaited = BTreeMap::new();
    let mut missing = Vec::new();
    for source in sources {
        let name = name_of(source);
        let count = source.partitions.len();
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
        // Use the caller's name, because a string from a response would keep its whole buffer alive.
        found.map(|copy| Topic { name, ..copy }).map_err(MirrorError::Target)
    };
    Ok(sources.iter().map(copy).collect())
}

fn of(name: &Str) -> impl FnOnce(Error) -> (Str, MirrorError) {
    |error| (name.clone(), MirrorError::Target(error))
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

/// The description of a topic that is to be created in the target.
pub(crate) struct TopicDraft {
    pub(crate) topic: NewTopic,
    /// The keys that were set for the source, and that the copy does not get.
    pub(crate) left_out: Vec<String>,
}

/// Describes the topics to create in the target for these source topics, in order. Any error comes from the source cluster.
pub(crate) async fn draft<E: Env>(
    context: &MirrorContext<E>,
    sources: &[&Topic],
) -> MirrorResult<Vec<Result<TopicDraft>>> {
    if sources.is_empty() {
        return Ok(Vec::new());
    }
    let brokers = count_brokers(&context.target).await.map_err(MirrorError::Target)?;
    let described = TopicDescription::of_topics(&context.source, sources, None).await;
    let drafts = described.map_err(MirrorError::Source)?.into_iter().map(|source| {
        let TopicDescription { name, partitions, replicas: in_source, mut settings, .. } = source?;
        let replicas = replicas(context, in_source, brokers);
        let topic = NewTopic {
            configs: retention::for_new_topic(&settings, replicas),
            replication_factor: Some(replicas),
            partitions: i32::try_from(partitions).ok(),
            ..NewTopic::new(context.options.target_name(&name))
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

/// Creates the state topic if it is missing.
pub(crate) async fn prepare_state<E: Env>(context: &MirrorContext<E>, name: &Str) -> Result<()> {
    prepare_own(context, name, 2, &STATE_SETTINGS).await
}

/// Creates a topic that the mirror itself needs in the target, if it is missing.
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

/// Creates topics, or only asks whether the target would. One that somebody else has just created is no error.
pub(crate) async fn create<E: Env>(
    context: &MirrorContext<E>,
    topics: &mut [NewTopic],
    validate_only: bool,
) -> Result<Vec<Result<()>>> {
    let results = creation::create(&context.target, topics, validate_only).await?;
    let accepted = |(topic, created): (&NewTopic, Result<()>)| match created {
        Ok(()) if !validate_only => {
            tracing::info!("the mirror has created topic \"{}\"", topic.name);
            Ok(())
        }
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(()),
        other => other,
    };
    Ok(topics.iter().zip(results).map(accepted).collect())
}

/// Small segments keep the topic short, because each start reads all of it.
const STATE_SETTINGS: [(&str, &str); 4] = [
    (POLICY, "compact"),
    ("segment.bytes", "1048576"),
    (BATCH_BYTES, "1048576"),
    ("unclean.leader.election.enable", "false"),
];
const REPLICAS: usize = 3;
