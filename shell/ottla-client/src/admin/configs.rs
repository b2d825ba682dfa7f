//! Configurations of topics, brokers and groups.

use ottla_env::{Env, compile_once};
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use ottla_protocol::{ErrorCode, Str};

use super::Admin;
use crate::client::Target;
use crate::error::{Error, Result};

/// A resource that has a configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Resource {
    /// The topic with this name.
    Topic(Str),
    /// One broker; `None` is the default for all brokers.
    Broker(Option<i32>),
    /// The group with this id (KIP-848).
    Group(Str),
}

/// The place where a value is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigSource {
    /// Set for this topic.
    Topic,
    /// Set at run time for this broker.
    DynamicBroker,
    /// Set at run time as the default of all brokers.
    DynamicDefaultBroker,
    /// Set in the configuration that the broker started with.
    StaticBroker,
    /// Not set anywhere: the built-in default applies.
    Default,
    /// Set for this group.
    Group,
    /// Any other source, by its code in DescribeConfigs.
    Other(i8),
}

/// A setting and its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The configuration key, such as `retention.ms`.
    pub name: Str,
    /// `None` if the value is secret, or if there is none.
    pub value: Option<Str>,
    /// Where the effective value comes from.
    pub source: ConfigSource,
    /// The setting cannot be changed while the broker runs.
    pub read_only: bool,
    /// The value is a secret, so the broker does not return it.
    pub sensitive: bool,
    /// The broker's description of the setting, if it sends one.
    pub documentation: Option<Str>,
    /// Values of the same setting in other places, most specific first.
    pub synonyms: Vec<(Str, Option<Str>, ConfigSource)>,
}

/// A change of one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigChange {
    /// Sets a key (first) to a value (second).
    Set(Str, Str),
    /// Resets the setting to its default.
    Delete(Str),
    /// Adds values to a list.
    Append(Str, Str),
    /// Removes values from a list.
    Subtract(Str, Str),
}

impl ConfigChange {
    /// Sets a key, or resets it if there is no value.
    pub(super) fn to(key: &'static str, value: Option<&str>) -> ConfigChange {
        match value {
            Some(value) => ConfigChange::Set(Str::from_static(key), Str::copy_from(value)),
            None => ConfigChange::Delete(Str::from_static(key)),
        }
    }
}

impl Resource {
    fn code_and_name(&self) -> (i8, Str) {
        match self {
            Resource::Topic(name) => (2, name.clone()),
            Resource::Broker(Some(id)) => (4, Str::from(id.to_string())),
            Resource::Broker(None) => (4, Str::default()),
            Resource::Group(name) => (32, name.clone()),
        }
    }

    /// The resource's name in error messages.
    fn in_words(&self) -> String {
        match self {
            Resource::Topic(name) | Resource::Group(name) => format!("\"{name}\""),
            Resource::Broker(Some(id)) => format!("broker {id}"),
            Resource::Broker(None) => "the brokers".to_owned(),
        }
    }

    /// Requests about one broker's own configuration must go to that broker; all others go to `others`.
    fn target(&self, others: Target) -> Target {
        match self {
            Resource::Broker(Some(id)) => Target::Broker(*id),
            _ => others,
        }
    }
}

impl ConfigSource {
    fn from_code(code: i8) -> ConfigSource {
        match code {
            1 => ConfigSource::Topic,
            2 => ConfigSource::DynamicBroker,
            3 => ConfigSource::DynamicDefaultBroker,
            4 => ConfigSource::StaticBroker,
            5 => ConfigSource::Default,
            8 => ConfigSource::Group,
            other => ConfigSource::Other(other),
        }
    }
}

impl ConfigEntry {
    fn from_answer(answer: DescribeConfigsResourceResult) -> ConfigEntry {
        let synonyms = answer.synonyms.into_iter();
        ConfigEntry {
            name: answer.name,
            value: answer.value,
            source: ConfigSource::from_code(answer.config_source),
            read_only: answer.read_only,
            sensitive: answer.is_sensitive,
            documentation: answer.documentation,
            synonyms: synonyms
                .map(|s| (s.name, s.value, ConfigSource::from_code(s.source)))
                .collect(),
        }
    }
}

impl<E: Env> Admin<E> {
    /// Reads the configuration of a resource, with synonyms and documentation.
    ///
    /// # Errors
    /// The error that the cluster returns.
    pub async fn describe_configs(&self, resource: &Resource) -> Result<Vec<ConfigEntry>> {
        compile_once(async move {
            let (resource_type, resource_name) = resource.code_and_name();
            let requested = DescribeConfigsResource {
                resource_type,
                resource_name,
                configuration_keys: None,
                ..DescribeConfigsResource::default()
            };
            let documented = self.client.version::<DescribeConfigsRequest>(Target::Any).await? >= 3;
            let request = DescribeConfigsRequest {
                resources: vec![requested],
                include_synonyms: true,
                include_documentation: documented,
                ..DescribeConfigsRequest::default()
            };
            let doing = || format!("read the configuration of {}", resource.in_words());
            let answered = self.client.retry(resource.target(Target::Any), &request, |response| {
                let mut results = response.results.iter();
                results.try_for_each(|answer| {
                    Error::check(answer.error_code, doing, answer.error_message.as_deref())
                })
            });
            let results = answered.await?.results.into_iter();
            Ok(results.flat_map(|result| result.configs).map(ConfigEntry::from_answer).collect())
        })
        .await
    }

    /// Changes some settings of a resource. The others keep their values.
    ///
    /// # Errors
    /// The error that the cluster returns, such as INVALID_CONFIG.
    pub async fn alter_configs(
        &self,
        resource: &Resource,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<()> {
        let target = resource.target(Target::Controller);
        self.alter_configs_at(target, resource, changes, validate_only).await
    }

    pub(super) async fn alter_configs_at(
        &self,
        target: Target,
        resource: &Resource,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<()> {
        compile_once(async move {
            let (resource_type, resource_name) = resource.code_and_name();
            let altered = |change: &ConfigChange| {
                let (name, config_operation, value) = match change {
                    ConfigChange::Set(name, value) => (name, 0, Some(value)),
                    ConfigChange::Delete(name) => (name, 1, None),
                    ConfigChange::Append(name, value) => (name, 2, Some(value)),
                    ConfigChange::Subtract(name, value) => (name, 3, Some(value)),
                };
                AlterableConfig {
                    name: name.clone(),
                    config_operation,
                    value: value.cloned(),
                    ..AlterableConfig::default()
                }
            };
            let request = IncrementalAlterConfigsRequest {
                resources: vec![AlterConfigsResource {
                    resource_type,
                    resource_name,
                    configs: changes.iter().map(altered).collect(),
                    ..AlterConfigsResource::default()
                }],
                validate_only,
                ..IncrementalAlterConfigsRequest::default()
            };
            let doing = || format!("change the configuration of {}", resource.in_words());
            let check = |response: &IncrementalAlterConfigsResponse| {
                let mut responses = response.responses.iter();
                responses.try_for_each(|answer| {
                    Error::check(answer.error_code, doing, answer.error_message.as_deref())
                })
            };
            let answered = self.client.retry(target, &request, |response| match check(response) {
                // Do not retry: Kafka calls this error retriable, but the controller knows all topics. The `check` below returns the
                // error.
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(()),
                other => other,
            });
            check(&answered.await?)
        })
        .await
    }
}
