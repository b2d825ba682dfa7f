//! Finds the schema registry context that holds a topic's subjects.

use ottla_config::BrokerConfig;
use ottla_http::started::StartedNode;
use ottla_metadata::image::MetadataImage;
use ottla_schema::registry::Subject;

const CONTEXT_KEY: &str = "confluent.schema.validation.context.name";

/// The context that the settings of a topic name for its subjects.
pub fn topic_context(node: &StartedNode, topic: &str) -> Subject {
    context_in(&node.gateway.image(), &node.gateway.config(), topic)
}

pub(crate) fn context_in(image: &MetadataImage, config: &BrokerConfig, topic: &str) -> Subject {
    let own = image.configs.topic(topic).get(CONTEXT_KEY);
    let context = own.unwrap_or(&config.topic_defaults.schema_context).trim();
    Subject::in_context(if context == "default" { "" } else { context }, "")
}
