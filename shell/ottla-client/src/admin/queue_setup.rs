//! Gives the share group of one of Ottla's workers safe settings. With Kafka's defaults, it would run the jobs of aborted
//! transactions, use up the deliveries of a failing job at once, and then drop the job.

use std::slice::from_ref;

use ottla_env::{Env, compile_once};
use ottla_protocol::messages::ApiVersionsRequest;
use ottla_protocol::{ErrorCode, Str};

use super::{
    Admin, ConfigChange, ConfigEntry, ConfigSource, NewTopic, Resource, SHARE_BACKOFF_KEY,
    SHARE_BACKOFF_USUAL,
};
use crate::client::Target;
use crate::error::{Error, Result};

/// The settings that a group gets unless it has its own.
#[derive(Debug, Clone)]
pub struct QueueSetup {
    /// Keys and values. Those that begin with `ottla.` are left out for Apache Kafka.
    pub settings: Vec<(&'static str, String)>,
    /// Where the records go that the group gives up.
    pub dead_letters: DeadLetterChoice,
}

/// What a set-up does about a group's dead letters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DeadLetterChoice {
    /// Nothing.
    Unchanged,
    /// The group gets the usual topic, unless its settings name another one, or an empty one for none.
    Usual,
    /// The group gets this topic. Without a name it keeps its topic, or gets the usual one.
    Demanded(Option<Str>),
}

impl QueueSetup {
    /// The settings of a new group.
    pub fn usual() -> QueueSetup {
        let settings = vec![
            (ISOLATION_LEVEL, "read_committed".to_owned()),
            (SHARE_BACKOFF_KEY, SHARE_BACKOFF_USUAL.as_millis().to_string()),
        ];
        QueueSetup { settings, dead_letters: DeadLetterChoice::Usual }
    }
}

impl<E: Env> Admin<E> {
    /// Applies `setup` to a group that takes the records of `topic`, which must exist.
    ///
    /// # Errors
    /// GROUP_AUTHORIZATION_FAILED without DESCRIBE_CONFIGS on the group, or without ALTER_CONFIGS if a setting is missing.
    /// [`Error::Invalid`] if the cluster cannot keep the dead letters.
    pub async fn set_up_queue(&self, group: &Str, topic: &Str, setup: &QueueSetup) -> Result<()> {
        compile_once(async move {
            let group = Resource::Group(group.clone());
            let mut own = self.describe_configs(&group).await?;
            own.retain(|entry| entry.source == ConfigSource::Group);
            let missing = setup.settings.iter().filter(|(key, _)| value_in(&own, key).is_none());
            let mut changes = Vec::from_iter(missing.map(|(key, value)| set(key, value)));
            let known = value_in(&own, DEAD_LETTER_TOPIC);
            let named = match &setup.dead_letters {
                DeadLetterChoice::Unchanged => None,
                DeadLetterChoice::Usual if known.is_some_and(|name| name.is_empty()) => None,
                DeadLetterChoice::Usual => Some(known),
                DeadLetterChoice::Demanded(named) => {
                    Some(named.as_ref().or(known.filter(|name| !name.is_empty())))
                }
            };
            if let Some(named) = named {
                changes.extend(self.dead_letter_changes(&group, topic, named, known).await?);
            }
            if !changes.is_empty() && !self.knows_key(&group, KEEPS_HEADERS).await? {
                changes.retain(
                    |one| !matches!(one, ConfigChange::Set(key, _) if key.starts_with("ottla.")),
                );
            }
            if !changes.is_empty() {
                self.alter_configs(&group, &changes, false).await?;
            }
            Ok(())
        })
        .await
    }

    /// Whether the brokers write dead letters. Below `share.version` 2 they accept the settings, but write none.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn supports_dead_letters(&self) -> Result<bool> {
        let request = ApiVersionsRequest {
            client_software_name: "ottla".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..Default::default()
        };
        let answer = self.client.retry(Target::Any, &request, |_| Ok(())).await?;
        let mut features = answer.finalized_features.iter();
        Ok(!features.any(|one| &*one.name == "share.version" && one.max_version_level < 2))
    }

    /// Whether the cluster takes one of Ottla's own switches for a group.
    async fn knows_key(&self, group: &Resource, key: &'static str) -> Result<bool> {
        match self.alter_configs(group, &[set(key, "true")], true).await {
            Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => Ok(false),
            checked => checked.map(|()| true),
        }
    }

    /// Makes sure that the dead letters of `source` can be written to the named topic, or else to the usual one. Returns the changes
    /// of the group, whose topic is `known` so far.
    async fn dead_letter_changes(
        &self,
        group: &Resource,
        source: &Str,
        named: Option<&Str>,
        known: Option<&Str>,
    ) -> Result<Vec<ConfigChange>> {
        if !self.supports_dead_letters().await? {
            let text = "this cluster keeps no dead letters until you run `kafka-features upgrade --feature share.version=2`";
            return Err(Error::Invalid(text.to_owned()));
        }
        // A group that is set up needs no further right. But a move to another cluster may have copied its setting without the topic.
        if let Some(known) = known.filter(|_| named == known) {
            match self.client.topics(from_ref(known), false).await {
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
                _ => return Ok(Vec::new()),
            }
        }
        let broker = Resource::Broker(self.client.cluster().brokers.keys().next().copied());
        let of_broker = self.settings_if_allowed(&broker).await?;
        let prefix = of_broker.as_ref().and_then(|entries| value_in(entries, PREFIX));
        let usual = Str::from(format!("{}{source}", prefix.map_or("dlq.", |prefix| prefix)));
        let name = named.unwrap_or(&usual);
        // The brokers accept any name, but write no dead letters to a topic that lacks their prefix.
        if let Some(prefix) = prefix.filter(|prefix| !name.starts_with(&***prefix)) {
            let text = format!("the name of a topic for dead letters must begin with {prefix}");
            return Err(Error::Invalid(text));
        }
        let node_provides = *name == usual && self.knows_key(group, PROVIDES_TOPIC).await?;
        match self.create_dead_letter_topic(source, name).await {
            Err(error) if is_denied(&error) => {
                if !node_provides && self.client.topics(from_ref(name), false).await.is_err() {
                    let text = format!(
                        "creating the topic {name} for dead letters needs CREATE on it, and DESCRIBE_CONFIGS on {source}"
                    );
                    return Err(Error::Invalid(text));
                }
            }
            Err(error) if error.code().is_some() && !error.is_retriable() => {
                return Err(Error::Invalid(format!("no topic can keep the dead letters: {error}")));
            }
            created => created?,
        }
        let switches = ["errors.deadletterqueue.copy.record.enable", KEEPS_HEADERS].into_iter();
        let switches =
            switches.chain(node_provides.then_some(PROVIDES_TOPIC)).map(|key| set(key, "true"));
        Ok(switches.chain([set(DEAD_LETTER_TOPIC, name)]).collect())
    }

    async fn create_dead_letter_topic(&self, source: &Str, name: &Str) -> Result<()> {
        let of_source = self.describe_configs(&Resource::Topic(source.clone())).await?;
        let number = |key| value_in(&of_source, key).and_then(|text| text.parse::<i64>().ok());
        let policy = value_in(&of_source, "cleanup.policy");
        let retention_ms =
            number("retention.ms").filter(|_| policy.is_some_and(|one| one.contains("delete")));
        let configs =
            dead_letter_topic_configs(number(MESSAGE_BYTES).unwrap_or(1 << 20), retention_ms);
        let cluster = self.client.topics(from_ref(source), false).await?;
        let partitions = cluster.topic(source).into_iter().flat_map(|topic| &topic.partitions);
        let replicas = partitions.map(|partition| partition.replicas.len()).min();
        let topic = NewTopic {
            configs: configs.into_iter().map(|(key, value)| (key.into(), value.into())).collect(),
            replication_factor: dead_letter_replication_factor(replicas.unwrap_or(0)),
            ..NewTopic::new(name)
        };
        match self.create_topic(&topic, false).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {}
            created => return created.map(drop),
        }
        // Alter the topic only if necessary. Another group's worker may have created it, and this one may not be allowed to alter it.
        let topic = Resource::Topic(name.clone());
        let entries = self.describe_configs(&topic).await?;
        if value_in(&entries, TAKES_DEAD_LETTERS).is_none_or(|value| *value != "true") {
            self.alter_configs(&topic, &[set(TAKES_DEAD_LETTERS, "true")], false).await?;
        }
        Ok(())
    }

    async fn settings_if_allowed(&self, resource: &Resource) -> Result<Option<Vec<ConfigEntry>>> {
        match self.describe_configs(resource).await {
            Err(error) if is_denied(&error) => Ok(None),
            entries => entries.map(Some),
        }
    }
}

/// The settings of a new dead-letter topic, from the `max.message.bytes` of its source, and from its retention by time if it has one.
pub fn dead_letter_topic_configs(
    message_bytes_max: i64,
    retention_ms: Option<i64>,
) -> Vec<(&'static str, String)> {
    const HEADER_ROOM: i64 = 64 << 10;
    vec![
        (TAKES_DEAD_LETTERS, "true".to_owned()),
        // If the brokers' default compacted the topic, it would reject letters without a key, and keep only the last of each key.
        ("cleanup.policy", "delete".to_owned()),
        (MESSAGE_BYTES, (message_bytes_max + HEADER_ROOM).min(i32::MAX.into()).to_string()),
        ("retention.ms", retention_ms.unwrap_or(-1).to_string()),
    ]
}

/// Dead letters get as many replicas as their source. With the brokers' default of one, the loss of a broker would lose them. `None`
/// leaves the number to the brokers.
pub fn dead_letter_replication_factor(source_replicas: usize) -> Option<i16> {
    i16::try_from(source_replicas).ok().filter(|count| *count > 1)
}

/// The value of a setting.
pub fn value_in<'a>(entries: &'a [ConfigEntry], name: &str) -> Option<&'a Str> {
    entries.iter().find(|entry| entry.name == name)?.value.as_ref()
}

fn set(key: &'static str, value: &str) -> ConfigChange {
    ConfigChange::Set(Str::from_static(key), Str::copy_from(value))
}

fn is_denied(error: &Error) -> bool {
    use ErrorCode::{ClusterAuthorizationFailed, TopicAuthorizationFailed};
    matches!(error.code(), Some(ClusterAuthorizationFailed | TopicAuthorizationFailed))
}

/// The key of a share group that names its dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The key that says whether a share group gets the records of aborted transactions.
pub const ISOLATION_LEVEL: &str = "share.isolation.level";
const KEEPS_HEADERS: &str = "ottla.share.dead.letters.keep.headers";
const PROVIDES_TOPIC: &str = "ottla.share.dead.letters.provide.topic";
const TAKES_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";
const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const MESSAGE_BYTES: &str = "max.message.bytes";
