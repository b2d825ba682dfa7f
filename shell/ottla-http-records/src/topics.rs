//! Finds the topic and the partition of a request in this node's metadata, because a Kafka client would retry an unknown one until
//! it times out. Callers must have checked a permission on the topic, because the result reveals whether it exists.

use ottla_client::TopicPartition;
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::started::StartedNode;
use ottla_protocol::{Str, Uuid};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundTopic {
    pub name: Str,
    pub id: Uuid,
    pub partitions: i32,
}

pub fn find(node: &StartedNode, name: &str) -> HttpResult<FoundTopic> {
    let image = node.gateway.image();
    let topic = image
        .topics
        .get(name)
        .ok_or_else(|| HttpError::new(40401, format!("topic {name:?} does not exist")))?;
    let partitions = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    Ok(FoundTopic { name: topic.name.clone(), id: topic.id, partitions })
}

/// The topic as it is now. Fails if it was deleted, also if another one has its name.
pub fn current(node: &StartedNode, topic: &FoundTopic) -> HttpResult<FoundTopic> {
    let found = find(node, &topic.name).ok().filter(|now| now.id == topic.id);
    found.ok_or_else(|| HttpError::new(40401, format!("topic \"{}\" was deleted", topic.name)))
}

/// The topic named in the URL.
pub fn of_path(call: &HttpCall) -> HttpResult<FoundTopic> {
    find(call.node()?, call.parameter("topic"))
}

impl FoundTopic {
    pub fn partition(&self, index: i32) -> HttpResult<TopicPartition> {
        if (0..self.partitions).contains(&index) {
            return Ok(TopicPartition::new(self.name.clone(), index));
        }
        Err(self.lacks(&index.to_string()))
    }

    /// The partition named in the URL.
    pub fn partition_of_path(&self, call: &HttpCall) -> HttpResult<TopicPartition> {
        let text = call.parameter("partition");
        self.partition(text.parse().map_err(|_| self.lacks(text))?)
    }

    fn lacks(&self, partition: &str) -> HttpError {
        let FoundTopic { name, partitions, .. } = self;
        HttpError::new(
            40402,
            format!(
                "topic \"{name}\" has no partition {partition}: it has {partitions}, counted from 0"
            ),
        )
    }
}
