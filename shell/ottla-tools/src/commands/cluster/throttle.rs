//! Applies `--throttle`. It never permanently changes a throttle that somebody else has set.

use std::collections::BTreeMap;

use ottla_client::Admin;
use ottla_client::admin::{ConfigChange, ConfigEntry, ConfigSource, Resource};
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};

use super::CommandResult;

/// Ottla's own key. It applies only to replicas that are moving, and the controller removes it when they have arrived.
const MOVE_RATE: &str = "ottla.move.throttled.rate";
/// Kafka's keys, for a cluster in which some broker lacks [`MOVE_RATE`]. The command restores their values at its end.
const KAFKA_RATES: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];
const KAFKA_REPLICAS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
const ALL_BROKERS: Resource = Resource::Broker(None);

pub(super) struct MoveThrottle {
    rate: Option<u64>,
    has_move_rate: bool,
    /// The changes that restore the settings of the brokers, and of each topic.
    restores_brokers: Vec<ConfigChange>,
    restores_topics: BTreeMap<Str, Vec<ConfigChange>>,
}

impl MoveThrottle {
    /// Creates the throttle without changing any setting of the cluster yet.
    pub(super) async fn new(admin: &Admin<OsEnv>, rate: Option<u64>) -> CommandResult<Self> {
        Ok(MoveThrottle {
            rate,
            has_move_rate: rate.is_some() && all_have_move_rate(admin).await?,
            restores_brokers: Vec::new(),
            restores_topics: BTreeMap::new(),
        })
    }

    /// Makes sure that the limit holds for moves of these topics, and for those between disks.
    pub(super) async fn apply_to(
        &mut self,
        admin: &Admin<OsEnv>,
        topics: impl Iterator<Item = &Str>,
    ) -> CommandResult<()> {
        let Some(rate) = self.rate.map(|rate| rate.to_string()) else { return Ok(()) };
        if self.has_move_rate {
            self.restores_brokers = vec![ConfigChange::Delete(MOVE_RATE.into())];
            let change = ConfigChange::Set(MOVE_RATE.into(), rate.into());
            return Ok(admin.alter_configs(&ALL_BROKERS, &[change], false).await?);
        }
        if self.restores_brokers.is_empty() {
            self.restores_brokers = replace(admin, &ALL_BROKERS, &KAFKA_RATES, &rate).await?;
        }
        for topic in topics {
            if !self.restores_topics.contains_key(topic) {
                let resource = Resource::Topic(topic.clone());
                let restores = replace(admin, &resource, &KAFKA_REPLICAS, "*").await;
                self.restores_topics.insert(topic.clone(), unless_deleted(restores)?);
            }
        }
        Ok(())
    }

    pub(super) async fn remove(self, admin: &Admin<OsEnv>) -> CommandResult<()> {
        for (topic, changes) in self.restores_topics {
            unless_deleted(admin.alter_configs(&Resource::Topic(topic), &changes, false).await)?;
        }
        if !self.restores_brokers.is_empty() {
            admin.alter_configs(&ALL_BROKERS, &self.restores_brokers, false).await?;
        }
        Ok(())
    }
}

/// Whether every responding broker supports `MOVE_RATE`. Apache Kafka and older releases of Ottla would store the key but ignore
/// it. A broker that does not respond is not checked, because it takes no part in the moves.
async fn all_have_move_rate(admin: &Admin<OsEnv>) -> CommandResult<bool> {
    let status = admin.cluster_status().await?;
    for id in super::facts::responsive_brokers(&status) {
        let entries = admin.describe_configs(&Resource::Broker(Some(id))).await?;
        if !entries.iter().any(|entry| entry.name == MOVE_RATE && entry.value.is_some()) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Sets the keys to one value. Returns the changes that restore them.
async fn replace(
    admin: &Admin<OsEnv>,
    resource: &Resource,
    keys: &[&'static str],
    value: &str,
) -> ottla_client::Result<Vec<ConfigChange>> {
    let entries = admin.describe_configs(resource).await?;
    let is_set_here = |entry: &&ConfigEntry| {
        matches!(entry.source, ConfigSource::Topic | ConfigSource::DynamicDefaultBroker)
    };
    let restore = |key: &&'static str| {
        let entry = entries.iter().filter(is_set_here).find(|entry| entry.name == *key);
        match entry.and_then(|entry| entry.value.clone()) {
            Some(before) => ConfigChange::Set((*key).into(), before),
            None => ConfigChange::Delete((*key).into()),
        }
    };
    let set = |key: &&'static str| ConfigChange::Set((*key).into(), Str::copy_from(value));
    admin.alter_configs(resource, &Vec::from_iter(keys.iter().map(set)), false).await?;
    Ok(keys.iter().map(restore).collect())
}

/// Treats a deleted topic as a success, so that it does not prevent the throttle from being removed from the other topics.
fn unless_deleted<T: Default>(outcome: ottla_client::Result<T>) -> ottla_client::Result<T> {
    match outcome {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(T::default()),
        outcome => outcome,
    }
}
