//! Creates topics in the target, with the settings that they have in the source.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::admin::{ConfigEntry, ConfigSource, Resource};
use ottla_client::cluster::Topic;
use ottla_client::{Admin, Client, Error, NewTopic, Result, Target};
use ottla_env::Env;
use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::{ErrorCode, Str};

use crate::context::MirrorContext;
use crate::error::{MirrorError, MirrorResult};

/// Creates the copy of a topic, or adds its missing partitions. Returns the copy's metadata.
pub(crate) async fn prepare<E: Env>(
    context: &MirrorContext<E>,
    source: &Topic,
    existing: Option<&Topic>,
) -> MirrorResult<Topic> {
    let (name, count) = (context.options.target_name(&source.name), source.partitions.len());
    let wanted = i32::try_from(count).unwrap_or(i32::MAX);
    match existing {
        Some(topic) if topic.partitions.len() >= count => return Ok(topic.clone()),
        Some(_) => {
            match Admin::new(context.target.clone()).create_partitions(&name, wanted, false).await {
                // Somebody else has added them.
                Err(error) if error.code() == Some(ErrorCode::InvalidPartitions) => {}
                added => added.map_err(MirrorError::Target)?,
            }
            tracing::info!("the mirror has given topic \"{name}\" {count} partitions");
        }
        None => {
            let resource = Resource::Topic(source.name.clone());
            let settings = Admin::new(context.source.clone()).describe_configs(&resource).await;
            let configs = copied_settings(settings.map_err(MirrorError::Source)?);
            let replicas = source.partitions.first().map_or(0, |first| first.replicas.len());
            let topic = NewTopic { configs, ..NewTopic::new(&name).partitions(wanted) };
            create(context, topic, replicas).await.map_err(MirrorError::Target)?;
        }
    }
    appeared(&context.target, &name, count).await.map_err(MirrorError::Target)
}

/// Creates the state topic if it is missing.
pub(crate) async fn prepare_state<E: Env>(context: &MirrorContext<E>, name: &Str) -> Result<()> {
    let cluster = context.target.metadata(Some(std::slice::from_ref(name))).await?;
    let code = cluster.topics.get(name).map(|topic| topic.error_code);
    if code.is_none_or(|code| code == ErrorCode::UnknownTopicOrPartition.code()) {
        let configs = STATE_SETTINGS.map(|(key, value)| (key.into(), value.into())).into();
        create(context, NewTopic { configs, ..NewTopic::new(name).partitions(2) }, 0).await?;
        appeared(&context.target, name, 2).await?;
        return Ok(());
    }
    Error::check(code.unwrap_or(0), || format!("find topic \"{name}\""), None)
}

/// The settings of a topic in the target that decide how to write to it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TargetRules {
    pub(crate) batch_bytes_max: usize,
    pub(crate) replaces_times: bool,
}

impl Default for TargetRules {
    fn default() -> TargetRules {
        TargetRules { batch_bytes_max: usize::MAX, replaces_times: false }
    }
}

/// A topic whose settings the mirror may not read gets the default. Its leader then has the last word.
pub(crate) async fn rules<E: Env>(
    target: &Client<E>,
    names: &[Str],
) -> Result<BTreeMap<Str, TargetRules>> {
    let resource = |name: &Str| DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: name.clone(),
        configuration_keys: Some(vec![BATCH_BYTES.into(), TIMESTAMP_TYPE.into()]),
        ..Default::default()
    };
    let resources = names.iter().map(resource).collect();
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    let mut found = BTreeMap::new();
    for result in target.retry(Target::Any, &request, |_| Ok(())).await?.results {
        let value = |key: &str| result.configs.iter().find(|one| one.name == key)?.value.as_deref();
        let rules = TargetRules {
            batch_bytes_max: value(BATCH_BYTES)
                .and_then(|text| text.parse().ok())
                .unwrap_or(usize::MAX),
            replaces_times: value(TIMESTAMP_TYPE) == Some("LogAppendTime"),
        };
        found.insert(result.resource_name.detach(), rules);
    }
    Ok(found)
}

/// Creates a topic, without the settings that the target does not know.
async fn create<E: Env>(
    context: &MirrorContext<E>,
    mut topic: NewTopic,
    replicas: usize,
) -> Result<()> {
    let admin = Admin::new(context.target.clone());
    let usual = replicas.max(REPLICAS).min(context.target.cluster().brokers.len());
    topic.replication_factor = context.options.replication_factor.or(i16::try_from(usual).ok());
    let is_invalid = |error: &Error| error.code() == Some(ErrorCode::InvalidConfig);
    let mut created = admin.create_topic(&topic, false).await;
    if created.as_ref().is_err_and(is_invalid) {
        for setting in std::mem::take(&mut topic.configs) {
            topic.configs.push(setting);
            match admin.create_topic(&topic, true).await {
                Err(error) if is_invalid(&error) => {
                    let key = topic.configs.pop().unwrap_or_default().0;
                    tracing::warn!("the mirror leaves out the setting {key}: {error}");
                }
                checked => drop(checked?),
            }
        }
        created = admin.create_topic(&topic, false).await;
    }
    match created {
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(()),
        created => {
            created.map(|_| tracing::info!("the mirror has created topic \"{}\"", topic.name))
        }
    }
}

/// Waits until a broker lists the topic with this many partitions. The controller answers before all brokers know.
async fn appeared<E: Env>(target: &Client<E>, name: &Str, count: usize) -> Result<Topic> {
    let deadline = target.env().now() + APPEAR_MAX;
    while target.env().now() < deadline {
        let cluster = target.metadata(Some(std::slice::from_ref(name))).await?;
        match cluster.topics.get(name) {
            Some(topic) if topic.error_code == 0 && topic.partitions.len() >= count => {
                return Ok(topic.clone());
            }
            _ => target.env().sleep(APPEAR_MAX / 100).await,
        }
    }
    Err(Error::Timeout { doing: format!("the wait for topic \"{name}\""), after: APPEAR_MAX })
}

fn copied_settings(source: Vec<ConfigEntry>) -> Vec<(Str, Str)> {
    let is_copied = |entry: &ConfigEntry| {
        let is_local = LOCAL.iter().any(|start| entry.name.starts_with(start));
        entry.source == ConfigSource::Topic && !is_local || ALWAYS.contains(&entry.name.as_str())
    };
    let copied =
        source.into_iter().filter(is_copied).filter_map(|one| Some((one.name, one.value?)));
    copied.chain(OWN_TIMES.map(|(key, value)| (key.into(), value.into()))).collect()
}

const BATCH_BYTES: &str = "max.message.bytes";
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
/// These decide which records a topic keeps, so they are copied even if they are only the source's default.
const ALWAYS: [&str; 4] = ["cleanup.policy", "retention.ms", "delete.retention.ms", BATCH_BYTES];
/// The starts of keys that depend on a cluster's brokers, its storage or its schema registry.
const LOCAL: [&str; 11] = [
    "min.insync.replicas",
    "unclean.leader.election.",
    "leader.replication.",
    "follower.replication.",
    "remote.",
    "local.retention.",
    "message.timestamp.",
    "message.format.",
    "message.downconversion.",
    "confluent.",
    "ottla.",
];
/// With these the target takes each record with the time that it has.
const OWN_TIMES: [(&str, &str); 3] = [
    (TIMESTAMP_TYPE, "CreateTime"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
];
/// Small segments keep the topic short, because each start reads all of it.
const STATE_SETTINGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "1048576"),
    (BATCH_BYTES, "1048576"),
    ("unclean.leader.election.enable", "false"),
];
const REPLICAS: usize = 3;
const TOPIC_RESOURCE: i8 = 2;
const APPEAR_MAX: Duration = Duration::from_secs(10);
