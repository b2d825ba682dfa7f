//! Reads the settings of a cluster for a backup. Ottla returns them as metadata records. From other brokers they are collected with
//! Kafka's admin requests, which do not show everything.

use std::collections::{BTreeMap, BTreeSet};

use ottla_archive::chain::InheritedSetting;
use ottla_archive::point::{BackupPoint, settings_in};
use ottla_client::admin::{AclFilter, ConfigSource, Resource};
use ottla_client::backup_call::{BackupCall, BrokerProcesses};
use ottla_client::copying::description::{DescribedSettings, TOPICS, compared_keys, describe};
use ottla_client::{Admin, Client, Lane};
use ottla_config::Layers;
use ottla_config::resolve::{Overrides, topic_key};
use ottla_env::Env;
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::ResourceType;
use ottla_protocol::RawTaggedField;
use ottla_protocol::messages::client_quota_record::EntityData;
use ottla_protocol::messages::{AccessControlEntryRecord, ClientQuotaRecord, ConfigRecord};
use ottla_protocol::private_fields::SnapshotLineage;
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_raft::lineage::{self, Lineage};
use ottla_trees::CollectTree;

use crate::error::{BackupError, BackupResult};
use crate::source::{self, SourceLayout};

/// Returns, by topic name, the settings that decide which records each topic keeps.
pub(crate) async fn retentions<E: Env>(
    client: &Client<E>,
    layout: &SourceLayout,
) -> BackupResult<BTreeMap<Str, DescribedSettings>> {
    of_topics(client, layout, Some(&compared_keys())).await
}

/// Those of the settings that the topic has from its broker.
pub(crate) fn inherited(settings: &DescribedSettings) -> Vec<InheritedSetting> {
    let inherited = settings.values.iter().filter(|(key, _)| !settings.own.contains(*key));
    let setting = |(key, value): (&String, &String)| InheritedSetting {
        key: key.into(),
        value: value.into(),
        is_of_node: false,
    };
    inherited.map(setting).collect()
}

/// Marks the inherited settings whose value a restored cluster would not have by itself.
///
/// It compares values, because the source that DescribeConfigs names is not reliable: a broker reports `retention.ms` as the
/// built-in default even if `log.retention.hours` has set it. The restored cluster would then delete records that the source has
/// kept.
pub(crate) fn mark_node_defaults(point: &mut BackupPoint) {
    let shared = point.settings.iter().filter_map(|record| match record {
        MetadataRecord::Config(one)
            if one.resource_type == ResourceType::Broker.code() && one.resource_name.is_empty() =>
        {
            Some((one.name.to_string(), one.value.as_ref()?.to_string()))
        }
        _ => None,
    });
    let layers = Layers::default().with_dynamic(BTreeMap::new(), shared.collect_map());
    let default = |key| Some((key, topic_key(&layers, &Overrides::new(), key)?.value?));
    let defaults = compared_keys().into_iter().filter_map(default).collect_map();
    for setting in point.topics.iter_mut().flat_map(|topic| &mut topic.inherited) {
        setting.is_of_node =
            defaults.get(setting.key.as_str()).map(String::as_str) != Some(setting.value.as_str());
    }
}

/// Returns the processes of the brokers. Apache Kafka and Ottla 0.4.0 report none.
pub(crate) async fn processes<E: Env>(
    client: &Client<E>,
    layout: &SourceLayout,
) -> BackupResult<BrokerProcesses> {
    let Some(id) = layout.cluster.brokers.keys().next() else {
        return Ok(BrokerProcesses::default());
    };
    let answer = source::call(client, (*id, Lane::default()), &BackupCall::Processes).await?;
    Ok(answer.and_then(BrokerProcesses::decode).unwrap_or_default())
}

/// Returns the fingerprint of each epoch of the metadata log below `end`. Apache Kafka and Ottla before 0.6.0 report none.
pub(crate) async fn lineage<E: Env>(
    client: &Client<E>,
    layout: &SourceLayout,
    end: i64,
) -> BackupResult<Lineage> {
    let Some(id) = layout.cluster.brokers.keys().next() else { return Ok(Lineage::new()) };
    let answer = source::call(client, (*id, Lane::default()), &BackupCall::Lineage(end)).await?;
    let field = answer.map(|data| RawTaggedField { data, ..SnapshotLineage::field(&[]) });
    let mut lineage = lineage::of_fields(field.as_slice());
    // The broker may have written a snapshot with a later epoch meanwhile.
    lineage.retain(|first| first.offset < end);
    Ok(lineage)
}

/// Returns the ids of the brokers' data directories. Apache Kafka and Ottla 0.4.0 report none.
pub(crate) async fn directories<E: Env>(
    client: &Client<E>,
    layout: &SourceLayout,
) -> BackupResult<Vec<Uuid>> {
    let Some(id) = layout.cluster.brokers.keys().next() else { return Ok(Vec::new()) };
    let answer = source::call(client, (*id, Lane::default()), &BackupCall::Directories).await?;
    Ok(answer.unwrap_or_default().as_chunks::<16>().0.iter().copied().map(Uuid).collect())
}

/// Returns the metadata records with the cluster's settings, and whether they are complete.
pub(crate) async fn settings<E: Env>(
    client: &Client<E>,
    layout: &SourceLayout,
) -> BackupResult<(Vec<MetadataRecord>, bool)> {
    for id in layout.cluster.brokers.keys() {
        if let Some(answer) =
            source::call(client, (*id, Lane::default()), &BackupCall::Settings).await?
        {
            let unreadable =
                |why| BackupError::Refused(format!("cannot read the settings of node {id}: {why}"));
            return Ok((without_topics(settings_in(answer).map_err(unreadable)?, layout)?, true));
        }
    }
    Ok((described(client, layout).await?, false))
}

/// Removes the topics from a node's metadata records, and uses them to check that the user can see every topic. A Metadata response
/// leaves out the topics that the user may not describe.
fn without_topics(
    mut records: Vec<MetadataRecord>,
    layout: &SourceLayout,
) -> BackupResult<Vec<MetadataRecord>> {
    let mut listed = BTreeSet::new();
    records.retain(|record| match record {
        MetadataRecord::Topic(topic) => !listed.insert((topic.name.clone(), topic.topic_id)),
        _ => true,
    });
    let seen = layout.cluster.topics.values().map(|one| (one.name.clone(), one.id)).collect_set();
    match listed.symmetric_difference(&seen).next() {
        Some((name, _)) => Err(BackupError::Unsettled(format!(
            "topic \"{name}\" is being created or deleted, or this user may not describe it"
        ))),
        None => Ok(records),
    }
}

async fn described<E: Env>(
    client: &Client<E>,
    layout: &SourceLayout,
) -> BackupResult<Vec<MetadataRecord>> {
    let admin = Admin::new(client.clone());
    // Probe with a topic that does not exist. Only a user who may describe every topic gets UNKNOWN_TOPIC_OR_PARTITION for it.
    match admin.describe_topic(&"ottla-backup-of-every-topic".into()).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            let text = "this user may not describe all topics, so the backup could miss some; add an ACL for the topic *";
            return Err(BackupError::Refused(text.to_owned()));
        }
        Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => {
            return Err(error.into());
        }
        _ => {}
    }
    let setting = |kind: ResourceType, of: &Str, name: Str, value: Option<Str>| {
        let resource_type = kind.code();
        let resource_name = of.clone();
        MetadataRecord::from(ConfigRecord {
            resource_type,
            resource_name,
            name,
            value,
            ..Default::default()
        })
    };
    let mut records = Vec::new();
    for (topic, settings) in of_topics(client, layout, None).await? {
        let own = settings.values.iter().filter(|(key, _)| settings.own.contains(*key));
        records.extend(own.map(|(key, value)| {
            setting(ResourceType::Topic, &topic, key.into(), Some(value.into()))
        }));
    }
    let shared = admin.describe_configs(&Resource::Broker(None)).await?.into_iter();
    let shared = shared
        .filter(|one| one.source == ConfigSource::DynamicDefaultBroker && one.value.is_some());
    records.extend(
        shared.map(|one| setting(ResourceType::Broker, &Str::default(), one.name, one.value)),
    );
    records.extend(quotas(&admin).await?);
    records.extend(acls(&admin).await?);
    Ok(records)
}

async fn quotas<E: Env>(admin: &Admin<E>) -> BackupResult<Vec<MetadataRecord>> {
    let mut records = Vec::new();
    for quota in admin.list_quotas().await? {
        let part = |(entity_type, entity_name)| EntityData {
            entity_type,
            entity_name,
            ..Default::default()
        };
        let entity = Vec::from_iter(quota.holder.into_iter().map(part));
        for (key, value) in quota.limits {
            records.push(
                ClientQuotaRecord { entity: entity.clone(), key, value, ..Default::default() }
                    .into(),
            );
        }
    }
    Ok(records)
}

async fn acls<E: Env>(admin: &Admin<E>) -> BackupResult<Vec<MetadataRecord>> {
    let acls = match admin.list_acls(&AclFilter::default()).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
        listed => listed?,
    };
    let records = (1_u128..).zip(acls).map(|(number, acl)| AccessControlEntryRecord {
        id: Uuid::from_random(number.to_be_bytes()),
        resource_type: acl.resource_type.code(),
        resource_name: acl.name,
        pattern_type: acl.pattern_type.code(),
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
        ..Default::default()
    });
    Ok(records.map(MetadataRecord::from).collect())
}

async fn of_topics<E: Env>(
    client: &Client<E>,
    layout: &SourceLayout,
    keys: Option<&[&'static str]>,
) -> BackupResult<BTreeMap<Str, DescribedSettings>> {
    let names = Vec::from_iter(layout.cluster.topics.keys().cloned());
    let described = describe(client, TOPICS, &names, keys).await?;
    names.into_iter().zip(described).map(|(name, settings)| Ok((name, settings?))).collect()
}
