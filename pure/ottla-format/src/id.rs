//! The identity of a partition: topic name, topic id and index.

use ottla_protocol::{Str, Uuid};

/// Identifies a partition by the topic's id. The name alone is not enough: a topic that is deleted and created again
/// gets another id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicIdPartition {
    pub topic: Str,
    pub topic_id: Uuid,
    pub partition: i32,
}

impl std::fmt::Display for TopicIdPartition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}
