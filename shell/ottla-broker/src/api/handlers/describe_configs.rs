//! DescribeConfigs (key 32): v1-4. Returns the settings of a resource and their sources. The client can ask for
//! synonyms (KIP-226) and, since v3, for documentation (KIP-569). v3+ also has the types. Values of sensitive settings
//! are omitted.

use std::sync::Arc;

use ottla_config::resolve::{self, Resolved};
use ottla_config::{BrokerConfig, ConfigSourceCode, Scope, keys};
use ottla_env::Env;
use ottla_metadata::image::{MetadataImage, ResourceType};
use ottla_metadata::topic_name;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use ottla_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use ottla_protocol::{ErrorCode, Str};

use crate::api::context::RequestContext;
use crate::loggers::Loggers;
use crate::node::Node;

type DescribeError = (ErrorCode, Option<String>);

pub(crate) async fn handle<E: Env>(
    node: &Arc<Node<E>>,
    _context: &RequestContext,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let image = node.metadata.image();
    let config = node.config.get();
    let describer = Describer {
        image: &image,
        config: &config,
        loggers: node.loggers.get().map(Box::as_ref),
        node_id: node.identity.node_id,
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    let results = request.resources.iter().map(|resource| describer.result(resource)).collect();
    DescribeConfigsResponse { results, ..Default::default() }
}

/// Describes resources. `synonyms` and `documentation` say whether the client asked for them.
struct Describer<'a> {
    image: &'a MetadataImage,
    config: &'a BrokerConfig,
    node_id: i32,
    loggers: Option<&'a dyn Loggers>,
    synonyms: bool,
    documentation: bool,
}

impl Describer<'_> {
    fn result(&self, asked: &DescribeConfigsResource) -> DescribeConfigsResult {
        let (error_code, error_message, configs) = match self.describe(asked) {
            Ok(configs) => (ErrorCode::None, None, configs),
            Err((code, message)) => (code, message.map(Str::from), Vec::new()),
        };
        DescribeConfigsResult {
            error_code: error_code.code(),
            error_message,
            resource_type: asked.resource_type,
            resource_name: asked.resource_name.clone(),
            configs,
            ..Default::default()
        }
    }

    fn describe(
        &self,
        asked: &DescribeConfigsResource,
    ) -> Result<Vec<DescribeConfigsResourceResult>, DescribeError> {
        let name = asked.resource_name.as_str();
        let layers = &self.config.layers;
        let resolved = match ResourceType::from_code(asked.resource_type) {
            Some(ResourceType::Topic) => {
                topic_name::validate(name)
                    .map_err(|message| (ErrorCode::InvalidTopicException, Some(message)))?;
                if !self.image.topics.contains(name) {
                    return Err((ErrorCode::UnknownTopicOrPartition, None));
                }
                resolve::topic_keys(layers, self.image.configs.topic(name))
            }
            Some(ResourceType::Broker) if name.is_empty() => resolve::cluster_default_keys(layers),
            Some(ResourceType::Broker) => {
                self.check_node(name, "expected {} or empty string")?;
                self.broker_keys()
            }
            Some(ResourceType::BrokerLogger) => {
                if name.is_empty() {
                    return Err(invalid("Broker id must not be empty"));
                }
                self.check_node(name, "expected {}")?;
                let levels = self.loggers.map(Loggers::levels).unwrap_or_default();
                let source = ConfigSourceCode::DynamicBrokerLogger;
                levels.iter().map(|(name, level)| undeclared(name, level, source)).collect()
            }
            Some(ResourceType::ClientMetrics) => {
                if name.is_empty() {
                    return Err(invalid("Client metrics subscription name must not be empty"));
                }
                self.client_metrics(name)
            }
            Some(ResourceType::Group) => {
                if name.is_empty() {
                    return Err(invalid("Group name must not be empty"));
                }
                resolve::group_keys(layers, self.image.configs.group(name))
            }
            None => {
                let code = asked.resource_type;
                return Err(invalid(&format!("Unsupported resource type: {code}")));
            }
        };
        let wanted = |key: &Resolved| match &asked.configuration_keys {
            // As in Kafka, an empty list asks for all settings.
            None => true,
            Some(names) if names.is_empty() => true,
            Some(names) => names.iter().any(|name| *name == key.name),
        };
        Ok(resolved.into_iter().filter(wanted).map(|key| self.entry(key)).collect())
    }

    /// A broker describes only its own settings.
    fn check_node(&self, name: &str, expectation: &str) -> Result<(), DescribeError> {
        match name.parse::<i32>() {
            Ok(id) if id == self.node_id => Ok(()),
            Ok(id) => {
                let expected = expectation.replace("{}", &self.node_id.to_string());
                Err(invalid(&format!("Unexpected broker id, {expected}, but received {id}")))
            }
            Err(_) => Err(invalid(&format!("Broker id must be an integer, but it is: {name}"))),
        }
    }

    /// The broker's settings, with `inter.broker.protocol.version` added although Kafka 4.0 removed it. Without it, kafbat UI
    /// treats a `metadata.version` that it does not know as a very old broker, and changes settings with AlterConfigs.
    fn broker_keys(&self) -> Vec<Resolved> {
        const VERSION: &str = "inter.broker.protocol.version";
        let mut all = resolve::broker_keys(&self.config.layers);
        all.retain(|key| key.name != VERSION);
        let version = keys::ottla::metadata_version_name(self.image.features.metadata_version());
        all.extend(version.map(|version| undeclared(VERSION, version, ConfigSourceCode::Default)));
        all
    }

    fn client_metrics(&self, name: &str) -> Vec<Resolved> {
        let resource = ottla_metadata::image::ConfigResource::client_metrics(name);
        let overrides = self.image.configs.get(&resource);
        keys::keys(Scope::ClientMetrics)
            .iter()
            .filter_map(|def| resolve::client_metrics_key(overrides, def.name))
            .collect()
    }

    fn entry(&self, key: Resolved) -> DescribeConfigsResourceResult {
        let synonyms = if self.synonyms { key.synonyms } else { Vec::new() };
        let synonyms = synonyms.into_iter().map(|synonym| DescribeConfigsSynonym {
            name: Str::from(synonym.name),
            value: synonym.value.map(Str::from),
            source: synonym.source.code(),
            ..Default::default()
        });
        let documentation = key.def.map(|def| Str::from_static(def.doc()));
        DescribeConfigsResourceResult {
            name: Str::from(key.name),
            value: key.value.map(Str::from),
            read_only: key.read_only,
            config_source: key.source.code(),
            is_sensitive: key.sensitive,
            synonyms: synonyms.collect(),
            // 0 is Kafka's code for an unknown type.
            config_type: key.def.map_or(0, |def| def.value_type.code()),
            documentation: if self.documentation { documentation } else { None },
            ..Default::default()
        }
    }
}

fn invalid(message: &str) -> DescribeError {
    (ErrorCode::InvalidRequest, Some(message.to_owned()))
}

/// An entry that is not a configuration key.
fn undeclared(name: &str, value: &str, source: ConfigSourceCode) -> Resolved {
    Resolved {
        name: name.into(),
        value: Some(value.into()),
        source,
        synonyms: Vec::new(),
        def: None,
        read_only: source != ConfigSourceCode::DynamicBrokerLogger,
        sensitive: false,
    }
}
