//! Gives a restored topic the partitions, the replicas and the effective settings of its original.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_archive::chain::TopicChain;
use ottla_archive::layout::own_settings;
use ottla_archive::names::SCHEMAS_TOPIC;
use ottla_archive::point::BackupPoint;
use ottla_client::admin::{ConfigChange, Resource};
use ottla_client::cluster::Topic;
use ottla_client::copying::comparison::{setting_differences, shape_differences};
use ottla_client::copying::creation::{check, count_brokers, create_exactly};
use ottla_client::copying::description::{
    BATCH_BYTES, COMPRESSION, DescribedSettings, MIN_IN_SYNC, POLICY, SettingValues,
    TIMESTAMP_TYPE, TopicDescription, is_tier_key, replication_factor,
};
use ottla_client::{Admin, Client, NewTopic};
use ottla_env::Env;
use ottla_metadata::image::ResourceType;
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::{RestoreTopic, RestoredTopic};
use crate::error::{BackupError, BackupResult};

/// The plan for creating the restored topic, after the target cluster has validated it.
pub(super) struct CopyPlan {
    original: TopicDescription,
    name: Str,
    replicas: usize,
    /// The topic-level settings of the finished topic, with its original retention.
    settings: SettingValues,
    /// The keys of the original that the copy cannot have.
    left_out: BTreeSet<String>,
    /// The inherited keys for which the target has the same default.
    pub(super) same_defaults: BTreeSet<String>,
    differences: Vec<String>,
}

impl CopyPlan {
    /// Asks the target cluster to validate the topic with its final settings, unless the topic `exists` already. In that case the
    /// restore that created it has determined `same_defaults`.
    pub(super) async fn new<E: Env>(
        target: &Client<E>,
        (point, chain): (&BackupPoint, &TopicChain),
        wanted: &RestoreTopic,
        exists: bool,
        same_defaults: Option<&BTreeSet<String>>,
    ) -> BackupResult<CopyPlan> {
        let original = description(point, chain);
        let replicas = original.replicas.min(count_brokers(target).await?).max(1);
        let DescribedSettings { values, own, .. } = &original.settings;
        let is_tier_read_only =
            values.get("remote.log.copy.disable").is_some_and(|one| one == "true");
        let is_left_out = |key: &&String| match key.as_str() {
            MIN_IN_SYNC => {
                replicas < original.replicas
                    && values[*key].parse().is_ok_and(|least: usize| least > replicas)
            }
            // With a read-only tier, the local retention must equal the total retention. The restore pauses the total retention, so
            // the local one is left out.
            key if is_tier_read_only && key.starts_with("local.retention.") => true,
            key => wanted.without_tier && is_tier_key(key),
        };
        let left_out = own.iter().filter(is_left_out).cloned().collect_set();
        let mut settings = values.clone();
        settings.retain(|key, _| own.contains(key) && !left_out.contains(key));
        let mut differences = Vec::new();
        if left_out.contains(MIN_IN_SYNC) {
            differences.push(format!("it lacks {MIN_IN_SYNC}={}", values[MIN_IN_SYNC]));
        }
        if point.deleted_since.is_none() {
            differences.push(OLD_POINT.to_owned());
        }
        let name = wanted.name.clone();
        let same_defaults = same_defaults.cloned().unwrap_or_default();
        let mut plan =
            CopyPlan { original, name, replicas, settings, left_out, same_defaults, differences };
        // A default of the source cluster is set as a topic-level override, unless the target is known to have the same default.
        let defaults = check(target, &plan.new_topic(&plan.settings)).await.unwrap_or_default();
        let inherited =
            chain.inherited.iter().map(|one| (one.key.to_string(), one.value.to_string()));
        for (key, value) in inherited {
            if defaults.get(&key) == Some(&value) || plan.same_defaults.contains(&key) {
                plan.same_defaults.insert(key);
            } else {
                plan.settings.entry(key).or_insert(value);
            }
        }
        match check(target, &plan.new_topic(&plan.settings)).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) && exists => Ok(plan),
            Err(error)
                if error.code() == Some(ErrorCode::InvalidConfig)
                    && plan.settings.keys().any(|key| is_tier_key(key)) =>
            {
                Err(BackupError::Refused(format!(
                    "{error}. The topic is tiered; add --no-tier to keep all of its records on the disks. Nothing was changed"
                )))
            }
            checked => Ok(checked.map(|_| plan)?),
        }
    }

    /// Creates the topic with its final settings, except those that would reject, change or remove a record while the restore
    /// produces it.
    pub(super) async fn create<E: Env>(&self, target: &Client<E>) -> BackupResult<Topic> {
        let mut settings = self.settings.clone();
        settings.retain(|key, _| !key.ends_with(".validation"));
        settings.extend(LOADING.map(|(key, value)| (key.to_owned(), value.to_owned())));
        // A broker creates the registry's topic only as a compacted one.
        if self.name == *SCHEMAS_TOPIC {
            settings.insert(POLICY.to_owned(), "compact".to_owned());
        }
        Ok(create_exactly(target, &self.new_topic(&settings)).await?)
    }

    /// Replaces the temporary settings that applied while the records were produced by the final ones, and compares the topic with
    /// its original.
    pub(super) async fn finish<E: Env>(
        self,
        target: &Client<E>,
        restored: &mut RestoredTopic,
    ) -> BackupResult {
        let admin = Admin::new(target.clone());
        let mut paused = vec![RETENTION_MS];
        if self.original.settings.values.get(RETENTION_BYTES).is_none_or(|bytes| bytes != "-1") {
            paused.push(RETENTION_BYTES);
        }
        let loading = LOADING.iter().map(|(key, _)| *key).filter(|key| !paused.contains(key));
        let resets = loading.filter(|key| !self.settings.contains_key(*key));
        let sets = self.settings.iter().filter(|(key, _)| !paused.contains(&key.as_str()));
        let resets = resets.map(|key| ConfigChange::Delete(key.into()));
        let changes = Vec::from_iter(
            resets.chain(sets.map(|(key, value)| ConfigChange::Set(key.into(), value.into()))),
        );
        admin.alter_configs(&Resource::Topic(self.name.clone()), &changes, false).await?;
        let keys = self.original.settings.values.keys().filter(|key| !self.left_out.contains(*key));
        let keys = keys.map(String::as_str).filter(|key| !paused.contains(key)).collect_set();
        let mut looks = 0;
        let (copy, faults) = loop {
            let topic = admin.describe_topic(&self.name).await?;
            let copy =
                TopicDescription::of_topics(target, &[&topic], None).await?.pop().transpose()?;
            let copy = copy.unwrap_or_default();
            let faults = setting_differences(&self.original, &copy, &keys);
            looks += 1;
            // The controller answers before all brokers know the new settings, so check a few times.
            if faults.is_empty() || looks == LOOKS_MAX {
                break (copy, faults);
            }
            target.env().sleep(LOOK_PAUSE).await;
        };
        restored.faults.extend(faults);
        restored.differences.extend(shape_differences(&self.original, &copy));
        restored.differences.extend(self.differences);
        restored.partitions = copy.partitions;
        restored.replicas = copy.replicas;
        restored.is_tiered = copy.settings.is_tiered();
        restored.paused =
            paused.iter().map(|key| (*key, self.settings.get(*key).cloned())).collect();
        restored.paused.retain(|(_, value)| value.as_deref() != Some("-1"));
        Ok(())
    }

    fn new_topic(&self, settings: &SettingValues) -> NewTopic {
        NewTopic {
            replication_factor: i16::try_from(self.replicas).ok(),
            partitions: i32::try_from(self.original.partitions).ok(),
            configs: settings.iter().map(|(key, value)| (key.into(), value.into())).collect(),
            ..NewTopic::new(&self.name)
        }
    }
}

fn description(point: &BackupPoint, chain: &TopicChain) -> TopicDescription {
    let mut settings = DescribedSettings::default();
    settings
        .values
        .extend(chain.inherited.iter().map(|one| (one.key.to_string(), one.value.to_string())));
    for (key, value) in own_settings(point, ResourceType::Topic, &chain.name) {
        settings.own.insert(key.to_string());
        settings.values.insert(key.to_string(), value.to_string());
    }
    TopicDescription {
        name: chain.name.clone(),
        id: chain.id,
        partitions: chain.partitions.len(),
        replicas: replication_factor(chain.partitions.iter().map(|one| one.replicas.len())),
        settings,
    }
}

const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
/// The topic's settings while it is filled. With them it takes every record as it is, and keeps it.
const LOADING: [(&str, &str); 8] = [
    (POLICY, "delete"),
    (RETENTION_MS, "-1"),
    (RETENTION_BYTES, "-1"),
    (COMPRESSION, "producer"),
    (BATCH_BYTES, "2147483647"),
    (TIMESTAMP_TYPE, "CreateTime"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
];
const OLD_POINT: &str = "a point of release 0.4.0 lacks the tiering of a topic and the defaults of its broker, so check \
                         cleanup.policy before you resume the retention";
const LOOKS_MAX: u32 = 30;
const LOOK_PAUSE: Duration = Duration::from_millis(100);
