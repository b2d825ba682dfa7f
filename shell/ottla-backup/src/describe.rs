//! Reads the settings of a cluster: from a node of Ottla its own records, and from others what Kafka's requests show.

use std::collections::{BTreeMap, BTreeSet};

use ottla_archive::point::settings_in;
use ottla_client::admin::{AclFilter, ConfigSource, Resource};
use ottla_client::backup_call::BackupCall;
use ottla_client::{Admin, Client, Error, Lane, Target};
use ottla_env::Env;
use ottla_metadata::MetadataRecord;
use ottla_metadata::image::ResourceType;
use ottla_protocol::messages::client_quota_record::EntityData;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResult;
use ottla_protocol::messages::{
    AccessControlEntryRecord, ClientQuotaRecord, ConfigRecord, DescribeConfigsRequest,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::error::{BackupError, BackupResult};
use crate::source::{self, SourceLayout};

/// The `delete.retention.ms` of each compacted topic.
pub(crate) async fn compacted_topics<E: Env>(
    client: &Client<E>,
    layout: &SourceLayout,
) -> BackupResult<BTreeMap<Str, i64>> {
    let (policy, retention) = ("cleanup.policy", "delete.retention.ms");
    let mut compacted = BTreeMap::new();
    for topic in of_topics(client, layout, Some(vec![policy.into(), retention.into()])).await? {
        let value = |key: &str| topic.configs.iter().find(|one| one.name == *key)?.value.clone();
        if value(policy).is_some_and(|policy| policy.contains("compact")) {
            let retention_ms = value(retention).and_then(|text| text.parse().ok()).unwrap_or(0);
            compacted.insert(topic.resource_name.detach(), retention_ms);
        }
    }
    Ok(compacted)
}

/// The records for a point, and whether they are all that the cluster has.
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

/// Metadata leaves out the topics that a user may not describe. A node's own list has them all.
fn without_topics(
    mut records: Vec<MetadataRecord>,
    layout: &SourceLayout,
) -> BackupResult<Vec<MetadataRecord>> {
    let mut listed = BTreeSet::new();
    records.retain(|record| match record {
        MetadataRecord::Topic(topic) => !listed.insert((topic.name.clone(), topic.topic_id)),
        MetadataRecord::Config(one) if one.resource_type == ResourceType::Topic.code() => {
            !is_tiers(&one.name)
        }
        _ => true,
    });
    let seen: BTreeSet<_> =
        layout.cluster.topics.values().map(|one| (one.name.clone(), one.id)).collect();
    match listed.symmetric_difference(&seen).next() {
        Some((name, _)) => Err(BackupError::Unsettled(format!(
            "topic \"{name}\" is being created or deleted, or this user may not describe it"
        ))),
        None => Ok(records),
    }
}

/// The backup has the records of the tier, and a restore makes them local.
fn is_tiers(topic_key: &str) -> bool {
    topic_key.starts_with("remote.") || topic_key.starts_with("local.retention.")
}

async fn described<E: Env>(
    client: &Client<E>,
    layout: &SourceLayout,
) -> BackupResult<Vec<MetadataRecord>> {
    let admin = Admin::new(client.clone());
    // Only a user who may describe every topic learns that this one does not exist.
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
        let (resource_type, resource_name) = (kind.code(), of.clone());
        MetadataRecord::from(ConfigRecord {
            resource_type,
            resource_name,
            name,
            value,
            ..Default::default()
        })
    };
    let mut records = Vec::new();
    for topic in of_topics(client, layout, None).await? {
        let own = topic
            .configs
            .into_iter()
            .filter(|one| one.config_source == OWN_SETTING && !is_tiers(&one.name));
        records.extend(
            own.map(|one| setting(ResourceType::Topic, &topic.resource_name, one.name, one.value)),
        );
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
    keys: Option<Vec<Str>>,
) -> BackupResult<Vec<DescribeConfigsResult>> {
    let resources =
        Vec::from_iter(layout.cluster.topics.keys().map(|name| DescribeConfigsResource {
            resource_type: ResourceType::Topic.code(),
            resource_name: name.clone(),
            configuration_keys: keys.clone(),
            ..Default::default()
        }));
    let mut results = Vec::new();
    for some in resources.chunks(TOPICS_AT_ONCE) {
        let request = DescribeConfigsRequest { resources: some.to_vec(), ..Default::default() };
        for one in
            client.call(Target::Any, Lane::default(), &request, Default::default()).await?.results
        {
            let doing = || format!("read the settings of topic \"{}\"", one.resource_name);
            Error::check(one.error_code, doing, one.error_message.as_deref())?;
            results.push(one);
        }
    }
    Ok(results)
}

const TOPICS_AT_ONCE: usize = 1_000;
/// The source of a setting that a topic has itself.
const OWN_SETTING: i8 = 1;
