//! Converts a topic's settings to the rules by which its records are validated against schemas.

use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_log::validate::UNPACKED_BYTES_MAX;
use ottla_metadata::topic_name;
use ottla_validation::{SchemaDemand, TopicValidation};

/// `None` if the topic takes any record.
pub(super) fn validation(
    name: &str,
    topic: &TopicConfig,
    unpack_memory_bytes: usize,
) -> Option<Arc<TopicValidation>> {
    // These topics are never validated. The schema registry could otherwise not write to its own topic.
    if name == topic_name::SCHEMAS || topic_name::is_internal(name) {
        return None;
    }
    let parts = [
        (
            true,
            topic.key_schema_validation,
            topic.key_payload_validation,
            &topic.key_subject_strategy,
        ),
        (
            false,
            topic.value_schema_validation,
            topic.value_payload_validation,
            &topic.value_subject_strategy,
        ),
    ];
    let validated = parts.into_iter().filter(|(_, has_id, decodes, _)| *has_id || *decodes);
    let context = if topic.schema_context == "default" { "" } else { &topic.schema_context };
    let demands = Vec::from_iter(validated.map(|(is_key, _, decodes, strategy)| SchemaDemand {
        is_key,
        strategy: strategy.clone(),
        context: context.to_owned(),
        decodes,
    }));
    let unpacked_bytes_max = unpack_memory_bytes.min(UNPACKED_BYTES_MAX);
    (!demands.is_empty()).then(|| Arc::new(TopicValidation { demands, unpacked_bytes_max }))
}
