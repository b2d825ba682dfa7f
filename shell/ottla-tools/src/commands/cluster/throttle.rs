//! Applies `--throttle`. It never permanently changes a throttle that somebody else has set.
//!
//! A cluster has one rate for all moves. A second command with another rate would replace the first one's limit, and would lift it
//! when it ends. So that command is refused, unless it continues the same decommission. Commands with the same rate share the
//! setting, and it is removed only when no reassignment is left.

use std::collections::BTreeMap;

use ottla_client::Admin;
use ottla_client::admin::{ConfigChange, ConfigEntry, ConfigSource, Reassignment, Resource};
use ottla_env::os::OsEnv;
use ottla_protocol::{ErrorCode, Str};

use super::{CommandResult, Failure};
use crate::output;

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
    /// The node that the command decommissions, if any.
    leaving: Option<i32>,
    has_move_rate: bool,
    /// The changes that restore the settings of the brokers, and of each topic. The first list is empty until the limit is set.
    restores_brokers: Vec<ConfigChange>,
    restores_topics: BTreeMap<Str, Vec<ConfigChange>>,
}

impl MoveThrottle {
    /// Creates the throttle without changing any setting of the cluster yet. Fails if other moves have another limit.
    pub(super) async fn new(
        admin: &Admin<OsEnv>,
        rate: Option<u64>,
        leaving: Option<i32>,
    ) -> CommandResult<Self> {
        let throttle = MoveThrottle {
            rate,
            leaving,
            has_move_rate: rate.is_some() && all_have_move_rate(admin).await?,
            restores_brokers: Vec::new(),
            restores_topics: BTreeMap::new(),
        };
        throttle.refuse_if_in_use(admin).await?;
        Ok(throttle)
    }

    pub(super) fn has_rate(&self) -> bool {
        self.rate.is_some()
    }

    async fn refuse_if_in_use(&self, admin: &Admin<OsEnv>) -> CommandResult<()> {
        let Some(rate) = self.rate else { return Ok(()) };
        let moving = admin.list_reassignments().await?;
        let continues = |id| moving.values().any(|one| one.removing.contains(&id));
        let is_foreign =
            |one: &Reassignment| self.leaving.is_none_or(|id| !one.removing.contains(&id));
        let has_foreign_moves = moving.values().any(is_foreign);
        if self.leaving.is_some_and(continues) && !has_foreign_moves {
            return Ok(());
        }
        if self.has_move_rate {
            if let Some(other) = move_rate(admin).await?.filter(|other| *other != rate) {
                return Err(Failure::Other(format!(
                    "other moves are limited to {other} bytes per second, and a cluster has one limit for all moves. Wait until they \
                     end, or share their limit with `--throttle {other}`. To change it for all moves, run `ottla config set \
                     {MOVE_RATE}={rate}` first"
                )));
            }
        } else if has_foreign_moves && has_kafka_rate(admin).await? {
            let text = "other moves are under way with Kafka's replication throttle, which this command would replace. Run this \
                again when they have ended";
            return Err(Failure::Other(text.to_owned()));
        }
        Ok(())
    }

    /// Makes sure that the limit holds for moves of these topics, and for those between disks.
    pub(super) async fn apply_to(
        &mut self,
        admin: &Admin<OsEnv>,
        topics: impl Iterator<Item = &Str>,
    ) -> CommandResult<()> {
        let Some(rate) = self.rate else { return Ok(()) };
        let is_set = !self.restores_brokers.is_empty();
        if !is_set {
            // Another command may have begun while this one was planning.
            self.refuse_if_in_use(admin).await?;
        }
        if self.has_move_rate {
            self.restores_brokers = vec![ConfigChange::Delete(MOVE_RATE.into())];
            return if is_set { self.renew(admin).await } else { set_move_rate(admin, rate).await };
        }
        if !is_set {
            self.restores_brokers =
                replace(admin, &ALL_BROKERS, &KAFKA_RATES, &rate.to_string()).await?;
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

    /// Sets [`MOVE_RATE`] again if it was removed. The controller does not know of moves between disks, and a command that ends may
    /// not have seen this one's moves yet. A rate that the operator has changed stays.
    pub(super) async fn renew(&mut self, admin: &Admin<OsEnv>) -> CommandResult<()> {
        let (Some(rate), true) = (self.rate, self.has_move_rate) else { return Ok(()) };
        if self.restores_brokers.is_empty() {
            return Ok(());
        }
        match move_rate(admin).await? {
            None => set_move_rate(admin, rate).await?,
            Some(now) if now != rate => {
                output::eprint_line(&format!(
                    "the limit for moves was changed to {now} bytes per second"
                ));
                self.rate = Some(now);
            }
            Some(_) => {}
        }
        Ok(())
    }

    pub(super) async fn remove(self, admin: &Admin<OsEnv>) -> CommandResult<()> {
        // The limit stays for the moves that go on. The controller removes it after the last of them.
        if self.has_move_rate && !admin.list_reassignments().await?.is_empty() {
            return Ok(());
        }
        for (topic, changes) in self.restores_topics {
            unless_deleted(admin.alter_configs(&Resource::Topic(topic), &changes, false).await)?;
        }
        if !self.restores_brokers.is_empty() {
            admin.alter_configs(&ALL_BROKERS, &self.restores_brokers, false).await?;
        }
        Ok(())
    }
}

/// The value of [`MOVE_RATE`] for the whole cluster, if it is set.
async fn move_rate(admin: &Admin<OsEnv>) -> CommandResult<Option<u64>> {
    let entries = admin.describe_configs(&ALL_BROKERS).await?;
    let entry = entries.iter().find(|entry| entry.name == MOVE_RATE && is_dynamic(entry));
    Ok(entry.and_then(|entry| entry.value.as_ref()?.trim().parse().ok()))
}

async fn set_move_rate(admin: &Admin<OsEnv>, rate: u64) -> CommandResult<()> {
    let change = ConfigChange::Set(MOVE_RATE.into(), rate.to_string().into());
    Ok(admin.alter_configs(&ALL_BROKERS, &[change], false).await?)
}

/// Whether one of Kafka's rates is set for a responding broker, or for all brokers.
async fn has_kafka_rate(admin: &Admin<OsEnv>) -> CommandResult<bool> {
    let status = admin.cluster_status().await?;
    let brokers = super::facts::responsive_brokers(&status).into_iter().map(Some);
    for broker in brokers.chain([None]) {
        let entries = admin.describe_configs(&Resource::Broker(broker)).await?;
        if entries.iter().any(|entry| KAFKA_RATES.contains(&&*entry.name) && is_dynamic(entry)) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_dynamic(entry: &ConfigEntry) -> bool {
    matches!(entry.source, ConfigSource::DynamicBroker | ConfigSource::DynamicDefaultBroker)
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
