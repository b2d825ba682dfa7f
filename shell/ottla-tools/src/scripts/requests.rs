//! Requests that several scripts send, because the admin of `ottla-client` returns less than the scripts print.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::cluster::Partition;
use ottla_client::{Error, Isolation, OffsetSpec, Target, TopicPartition};
use ottla_pattern::{JavaPattern, NamePattern};
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult,
};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, DescribeConfigsRequest, DescribeLogDirsRequest,
    IncrementalAlterConfigsRequest,
};
use ottla_protocol::{ErrorCode, Request, Str};
use ottla_trees::CollectTree;

use crate::scripts::call::{OsAdmin, note};
use crate::scripts::error::{ScriptOutcome, fail};

/// Kafka's codes of the resources that have settings.
pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;

/// Time that a broker gets for a change.
pub(crate) const TIMEOUT_MS: i32 = 30_000;

/// Sends a request with retries. `errors` extracts the error codes and messages from the response, and the first error counts.
pub(crate) async fn ask<R: Request>(
    admin: &OsAdmin,
    target: Target,
    request: &R,
    errors: impl Fn(&R::Response) -> Vec<(i16, Option<&str>)>,
) -> ScriptOutcome<R::Response> {
    let doing = || format!("complete {}", R::KEY.name());
    let check = |answer: &R::Response| {
        errors(answer).into_iter().try_for_each(|(code, text)| Error::check(code, doing, text))
    };
    let answered = admin.client().retry(target, request, |answer| match check(answer) {
        // Kafka calls this error retriable, but a retry does not fix a mistyped name.
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(()),
        other => other,
    });
    let answer = answered.await?;
    check(&answer)?;
    Ok(answer)
}

pub(crate) async fn api_versions(
    admin: &OsAdmin,
    target: Target,
) -> ScriptOutcome<ApiVersionsResponse> {
    let request = ApiVersionsRequest {
        client_software_name: "ottla".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    ask(admin, target, &request, |answer| vec![(answer.error_code, None)]).await
}

/// All settings of a resource, with their synonyms.
pub(crate) async fn settings(
    admin: &OsAdmin,
    resource_type: i8,
    name: &str,
) -> ScriptOutcome<Vec<DescribeConfigsResourceResult>> {
    let resource_name = Str::copy_from(name);
    let resource = DescribeConfigsResource {
        resource_type,
        resource_name,
        configuration_keys: None,
        ..Default::default()
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        include_synonyms: true,
        ..Default::default()
    };
    let answered = ask(admin, Target::Any, &request, |answer| {
        answer.results.iter().map(|one| (one.error_code, one.error_message.as_deref())).collect()
    });
    Ok(answered.await?.results.into_iter().flat_map(|one| one.configs).collect())
}

/// The partitions of topics that must exist.
pub(crate) async fn partitions(
    admin: &OsAdmin,
    names: &[Str],
) -> ScriptOutcome<Vec<TopicPartition>> {
    let cluster = admin.client().topics(names, false).await?;
    let topics = names.iter().filter_map(|name| cluster.topic(name));
    Ok(topics
        .flat_map(|topic| {
            topic.partitions.iter().map(|one| TopicPartition::new(&topic.name, one.index))
        })
        .collect())
}

/// The metadata of a partition that must exist. Other requests would retry a missing one until their time is up.
pub(crate) async fn existing(
    admin: &OsAdmin,
    TopicPartition { topic, partition }: &TopicPartition,
) -> ScriptOutcome<Partition> {
    let cluster = admin.client().topics(std::slice::from_ref(topic), false).await?;
    let found = cluster.topic(topic).and_then(|topic| topic.partition(*partition)).cloned();
    Ok(found.ok_or_else(|| format!("topic {topic} has no partition {partition}"))?)
}

/// A regular expression for whole names of topics.
pub(crate) enum TopicPattern {
    /// A pattern in Java's syntax, as Kafka's scripts read it.
    Java(Box<JavaPattern>),
    /// A pattern in RE2 syntax, for kcat. Its character classes such as `[[:digit:]]` mean something else in Java.
    Re2(NamePattern),
}

impl TopicPattern {
    pub(crate) fn new(text: &str) -> ScriptOutcome<Self> {
        let compiled = JavaPattern::compile(text).map(Box::new);
        compiled.map(Self::Java).or_else(|_| fail(format!("{text} is an invalid regex.")))
    }

    /// As `--topic` takes it: a comma means "or", and spaces and surrounding quotes are dropped.
    pub(crate) fn of_list(text: &str) -> ScriptOutcome<Self> {
        Self::new(text.trim().replace(',', "|").replace(' ', "").trim_matches(['"', '\'']))
    }

    /// The names that match.
    pub(crate) fn select<'a>(
        &self,
        names: impl Iterator<Item = &'a Str>,
    ) -> ScriptOutcome<BTreeSet<Str>> {
        let mut selected = BTreeSet::new();
        for name in names {
            let matches = match self {
                Self::Java(pattern) => {
                    pattern.matches(name).map_err(|fault| format!("topic {name}: {fault}"))?
                }
                Self::Re2(pattern) => pattern.matches(name),
            };
            selected.extend(matches.then(|| name.clone()));
        }
        Ok(selected)
    }
}

/// Sets keys of a resource, and deletes those without a value.
pub(crate) async fn change_settings(
    admin: &OsAdmin,
    resource_type: i8,
    name: &str,
    changes: &[(&str, Option<&str>)],
) -> ScriptOutcome {
    let configs = changes.iter().map(|(key, value)| AlterableConfig {
        name: Str::copy_from(key),
        config_operation: value.is_none().into(),
        value: Some(Str::copy_from(value.unwrap_or_default())),
        ..Default::default()
    });
    let resource_name = Str::copy_from(name);
    let configs = configs.collect();
    let resources =
        vec![AlterConfigsResource { resource_type, resource_name, configs, ..Default::default() }];
    let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
    let answered = ask(admin, Target::Any, &request, |answer| {
        answer.responses.iter().map(|one| (one.error_code, one.error_message.as_deref())).collect()
    });
    answered.await.map(|_| ())
}

/// The offsets of partitions. Those without a leader are left out with a warning, so that the others can be shown.
pub(crate) async fn offsets(
    admin: &OsAdmin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> ScriptOutcome<BTreeMap<TopicPartition, i64>> {
    let names: BTreeSet<Str> = partitions.iter().map(|one| one.topic.clone()).collect_set();
    let cluster = admin.client().metadata(Some(&Vec::from_iter(names))).await?;
    let mut wanted = Vec::new();
    for one in partitions {
        match cluster.leader(&one.topic, one.partition) {
            Some(_) => wanted.push((one.clone(), spec)),
            None => note(&format!("warning: {one} has no leader, so its offsets are unknown")),
        }
    }
    let found = admin.list_offsets(&wanted, Isolation::ReadUncommitted).await?;
    Ok(found.into_iter().map(|(partition, found)| (partition, found.offset)).collect_map())
}

/// The data directories of a broker, with all replicas.
pub(crate) async fn log_dirs(
    admin: &OsAdmin,
    broker: i32,
) -> ScriptOutcome<Vec<DescribeLogDirsResult>> {
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    let answer =
        ask(admin, Target::Broker(broker), &request, |answer| vec![(answer.error_code, None)])
            .await?;
    admin.client().require_own_node(broker).await?;
    Ok(answer.results)
}

/// The replicas in a data directory.
pub(crate) fn replicas_in(
    directory: &DescribeLogDirsResult,
) -> BTreeMap<TopicPartition, &DescribeLogDirsPartition> {
    let topics = directory.topics.iter();
    topics
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|one| (TopicPartition::new(&topic.name, one.partition_index), one))
        })
        .collect_map()
}
