//! Reads and changes the settings of a worker's share group: its back-off between delivery attempts, its isolation level, its
//! delivery limit and its dead-letter topic.

use std::time::Duration;

use ottla_client::admin::{
    ConfigChange, ConfigEntry, NewTopic, Resource, SHARE_BACKOFF_KEY, SHARE_BACKOFF_USUAL,
};
use ottla_client::{Admin, Target};
use ottla_env::os::OsEnv;
use ottla_protocol::messages::ApiVersionsRequest;
use ottla_protocol::messages::api_versions_response::FinalizedFeatureKey;
use ottla_protocol::{ErrorCode, Str};

use super::super::{CommandResult, Failure};
use super::{DEAD_LETTER_KEY, setting};
use crate::output::{self, escape_control};

/// The settings of a group, for a worker that may read them.
pub(super) struct WorkerSettings {
    pub(super) own: Vec<(Str, Str)>,
    pub(super) delivery_limit: Option<i16>,
}

const DELIVERY_LIMIT_KEY: &str = "share.delivery.count.limit";
const ORDER_KEY: &str = "ottla.share.order.by.key";
const TAKES_DEAD_LETTERS_KEY: &str = "errors.deadletterqueue.group.enable";
pub(super) const MESSAGE_BYTES_KEY: &str = "max.message.bytes";
/// A new dead-letter topic allows batches this much larger than its source topic does, to leave room for the added headers.
const HEADER_ROOM: i32 = 64 << 10;

impl WorkerSettings {
    /// Reads the group's settings. Returns `None` if the worker is not authorized to read them.
    pub(super) async fn read(admin: &Admin<OsEnv>, group: &Str) -> CommandResult<Option<Self>> {
        let entries = match admin.describe_configs(&Resource::Group(group.clone())).await {
            Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
                return Ok(None);
            }
            entries => entries?,
        };
        let delivery_limit = number_in(&entries, DELIVERY_LIMIT_KEY);
        let mut own = super::topic_overrides(entries);
        // If the brokers write no dead letters, ignore the setting, so that the worker does not report a dropped record as
        // dead-lettered.
        if setting(&own, DEAD_LETTER_KEY).is_some() && !supports_dead_letters(admin).await? {
            own.retain(|(key, _)| *key != DEAD_LETTER_KEY);
        }
        Ok(Some(WorkerSettings { own, delivery_limit }))
    }

    pub(super) fn orders_by_key(&self) -> bool {
        setting(&self.own, ORDER_KEY).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(super) fn dead_letter_topic(&self) -> Option<Str> {
        setting(&self.own, DEAD_LETTER_KEY)
    }
}

/// Gives a new group a back-off, unless it has one. The worker also runs without it, so a rejected change is only a warning.
async fn set_usual_backoff(
    admin: &Admin<OsEnv>,
    group: &Str,
    settings: Option<&WorkerSettings>,
) -> CommandResult<()> {
    let cause = match settings {
        Some(settings) if setting(&settings.own, SHARE_BACKOFF_KEY).is_some() => return Ok(()),
        None => "this worker may not read its settings".to_owned(),
        Some(_) => match admin.set_share_group_backoff(group, SHARE_BACKOFF_USUAL).await {
            Err(error) if error.code().is_some() && !error.is_retriable() => {
                Failure::from(error).text()
            }
            set => return Ok(set?),
        },
    };
    output::eprint_line(&format!(
        "warning: cannot give group {} a back-off, so a failed record may use up its deliveries at once: {cause}",
        escape_control(group)
    ));
    Ok(())
}

/// Lets a group take only committed records, unless its settings say otherwise. With Kafka's default, a worker would run the jobs
/// of aborted transactions.
pub(super) async fn set_usual_isolation(
    admin: &Admin<OsEnv>,
    group: &Str,
    settings: Option<&WorkerSettings>,
) -> CommandResult<()> {
    let risk = "it may get records of aborted transactions";
    set_if_missing(admin, group, settings, "share.isolation.level", "read_committed", risk).await
}

/// Raises a new group's delivery count limit from five to ten, which is the maximum that brokers allow by default.
pub(super) async fn set_ten_deliveries(
    admin: &Admin<OsEnv>,
    group: &Str,
    settings: Option<&WorkerSettings>,
) -> CommandResult<()> {
    let risk = "a record gets as many deliveries as the brokers' default says";
    set_if_missing(admin, group, settings, DELIVERY_LIMIT_KEY, "10", risk).await
}

/// Lets a new group deliver the records of a key in their order. Otherwise a retry would arrive after its successors.
pub(super) async fn set_order_by_key(
    admin: &Admin<OsEnv>,
    group: &Str,
    settings: Option<&WorkerSettings>,
) -> CommandResult<()> {
    let risk = "the records of a key may arrive out of order";
    set_if_missing(admin, group, settings, ORDER_KEY, "true", risk).await
}

/// Sets a key of the group unless it is set already. The worker also runs without it, so a rejected change only causes a warning
/// that names the `risk`.
async fn set_if_missing(
    admin: &Admin<OsEnv>,
    group: &Str,
    settings: Option<&WorkerSettings>,
    key: &'static str,
    value: &'static str,
    risk: &str,
) -> CommandResult<()> {
    let change = [ConfigChange::Set(Str::from_static(key), Str::from_static(value))];
    let cause = match settings {
        Some(settings) if setting(&settings.own, key).is_some() => return Ok(()),
        None => "this worker may not read its settings".to_owned(),
        Some(_) => match admin.alter_configs(&Resource::Group(group.clone()), &change, false).await
        {
            Err(error) if error.code().is_some() && !error.is_retriable() => {
                Failure::from(error).text()
            }
            set => return Ok(set?),
        },
    };
    output::eprint_line(&format!(
        "warning: cannot set {key}={value} for group {}, so {risk}: {cause}",
        escape_control(group)
    ));
    Ok(())
}

/// Sets the back-off of `--backoff`. Without that flag, only a new group gets one.
pub(super) async fn choose_backoff(
    admin: &Admin<OsEnv>,
    group: &Str,
    settings: Option<&WorkerSettings>,
    flag: Option<Duration>,
    is_new: bool,
) -> CommandResult<()> {
    let known = settings.and_then(|settings| setting(&settings.own, SHARE_BACKOFF_KEY));
    match flag {
        Some(pause) if known.is_none_or(|known| *known != pause.as_millis().to_string()) => {
            Ok(admin.set_share_group_backoff(group, pause).await?)
        }
        None if is_new => set_usual_backoff(admin, group, settings).await,
        _ => Ok(()),
    }
}

/// Applies `--dead-letters`. It changes nothing if the group already has a dead-letter topic and the flag names no other one.
pub(super) async fn set_dead_letters(
    admin: &Admin<OsEnv>,
    (group, source): (&Str, &Str),
    settings: Option<&WorkerSettings>,
    named: Option<&str>,
) -> CommandResult<()> {
    let known = settings.and_then(WorkerSettings::dead_letter_topic);
    if !supports_dead_letters(admin).await? {
        return Err(Failure::Input(
            "this cluster keeps no dead letters: run `kafka-features upgrade --feature share.version=2`".to_owned(),
        ));
    }
    if let Some(known) = known.as_ref().filter(|known| named.is_none_or(|named| named == &***known))
    {
        // Check that the dead-letter topic exists. A move to another cluster may copy the group's setting without the topic.
        match admin.client().topics(std::slice::from_ref(known), false).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            _ => return Ok(()),
        }
    }
    let topic =
        named.map(Str::copy_from).or(known).unwrap_or_else(|| Str::from(format!("dlq.{source}")));
    check_prefix(admin, &topic).await?;
    let pair = |key: &'static str, value: &str| (Str::from_static(key), Str::copy_from(value));
    let replication_factor = replication_factor(admin, source).await?;
    let source = admin.describe_configs(&Resource::Topic(source.clone())).await?;
    let bytes =
        number_in::<i32>(&source, MESSAGE_BYTES_KEY).map(|bytes| bytes.saturating_add(HEADER_ROOM));
    // If the brokers' default compacted this topic, it would reject dead letters without a key, and keep only the last one of each
    // key.
    let mut configs = vec![pair(TAKES_DEAD_LETTERS_KEY, "true"), pair("cleanup.policy", "delete")];
    configs.extend(bytes.map(|bytes| pair(MESSAGE_BYTES_KEY, &bytes.to_string())));
    let set = |(key, value)| ConfigChange::Set(key, value);
    match admin
        .create_topic(&NewTopic { configs, replication_factor, ..NewTopic::new(&topic) }, false)
        .await
    {
        Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {
            let change = set(pair(TAKES_DEAD_LETTERS_KEY, "true"));
            let resource = Resource::Topic(topic.clone());
            // Alter the topic only if necessary. Another group's worker may have created it, and this worker may not be allowed to
            // alter it.
            let entries = admin.describe_configs(&resource).await.unwrap_or_default();
            if value_in(&entries, TAKES_DEAD_LETTERS_KEY).is_none_or(|value| *value != "true") {
                admin.alter_configs(&resource, &[change], false).await?;
            }
        }
        created => drop(created?),
    }
    let changes = [
        pair(DEAD_LETTER_KEY, &topic),
        pair("errors.deadletterqueue.copy.record.enable", "true"),
        pair("ottla.share.dead.letters.keep.headers", "true"),
    ];
    let changes = changes.map(set);
    let group = Resource::Group(group.clone());
    match admin.alter_configs(&group, &changes, false).await {
        // Apache Kafka does not know the last key in `changes`, so retry without it.
        Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => {
            Ok(admin.alter_configs(&group, &changes[..2], false).await?)
        }
        altered => Ok(altered?),
    }
}

/// Below `share.version` 2 the brokers accept the settings, but write no dead letters.
async fn supports_dead_letters(admin: &Admin<OsEnv>) -> CommandResult<bool> {
    let request = ApiVersionsRequest {
        client_software_name: "ottla".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    let answer = admin.client().retry(Target::Any, &request, |_| Ok(())).await?;
    let is_low =
        |one: &FinalizedFeatureKey| &*one.name == "share.version" && one.max_version_level < 2;
    Ok(!answer.finalized_features.iter().any(is_low))
}

/// The brokers accept any name, but write no dead letters to a topic that lacks the configured prefix.
async fn check_prefix(admin: &Admin<OsEnv>, topic: &str) -> CommandResult<()> {
    const PREFIX_KEY: &str = "errors.deadletterqueue.topic.name.prefix";
    let broker = admin.client().cluster().brokers.keys().next().copied();
    let prefix = match admin.describe_configs(&Resource::Broker(broker)).await {
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => None,
        entries => value_in(&entries?, PREFIX_KEY).cloned(),
    };
    match prefix {
        Some(prefix) if !topic.starts_with(&*prefix) => Err(Failure::Input(format!(
            "the name of a topic for dead letters must begin with {0}: write --dead-letters={0}NAME",
            escape_control(&prefix)
        ))),
        _ => Ok(()),
    }
}

/// Dead letters get as many replicas as their source. With the brokers' default of one, the loss of a broker would lose them, and
/// clients that ask for all topics would fail. `None` leaves the number to the brokers.
async fn replication_factor(admin: &Admin<OsEnv>, source: &Str) -> CommandResult<Option<i16>> {
    let cluster = admin.client().topics(std::slice::from_ref(source), false).await?;
    let partitions = cluster.topic(source).into_iter().flat_map(|topic| &topic.partitions);
    let replicas = partitions.map(|partition| partition.replicas.len()).min();
    Ok(replicas.and_then(|count| i16::try_from(count).ok()).filter(|count| *count > 1))
}

pub(super) fn value_in<'a>(entries: &'a [ConfigEntry], name: &str) -> Option<&'a Str> {
    entries.iter().find(|entry| entry.name == name)?.value.as_ref()
}

pub(super) fn number_in<T: std::str::FromStr>(entries: &[ConfigEntry], name: &str) -> Option<T> {
    value_in(entries, name)?.parse().ok()
}
