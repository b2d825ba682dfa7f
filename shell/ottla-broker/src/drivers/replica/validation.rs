//! Converts a topic's settings to its demands on the schemas of records.

use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_log::validate::UNPACKED_BYTES_MAX;
use ottla_metadata::topic_name;
use ottla_registry::TopicValidation;
use ottla_schema::registry::{SubjectRule, SubjectStrategy};

/// `None` if the topic takes any record.
pub(super) fn validation(name: &str, topic: &TopicConfig) -> Option<Arc<TopicValidation>> {
    // The registry could not write its own topic otherwise.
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
    let rules = validated.map(|(is_key, _, decodes, class)| SubjectRule {
        is_key,
        strategy: match class.rsplit('.').next() {
            Some("RecordNameStrategy") => SubjectStrategy::RecordName,
            Some("TopicRecordNameStrategy") => SubjectStrategy::TopicRecordName,
            _ => SubjectStrategy::TopicName,
        },
        context: if topic.schema_context == "default" {
            String::new()
        } else {
            topic.schema_context.clone()
        },
        decodes,
    });
    let rules: Vec<_> = rules.collect();
    (!rules.is_empty())
        .then(|| Arc::new(TopicValidation { rules, unpacked_bytes_max: UNPACKED_BYTES_MAX }))
}
