//! Keeps the node's own readers with the current leaders.
//!
//! A broker that is cut off from the controller goes on answering as a leader, and one that hangs answers nothing. Neither tells a
//! consumer to look for a new leader. So the readers follow the node's metadata, and refuse to serve when that may be outdated.
//! Otherwise callers would take old values for current ones, and silent streams for healthy ones.

use ottla_client::{Client, Consumer};
use ottla_env::os::OsEnv;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::started::StartedNode;
use ottla_protocol::Str;

/// # Errors
/// 503 without recent contact with the controller.
pub fn require_current_metadata(node: &StartedNode) -> HttpResult<()> {
    if node.gateway.has_current_metadata() {
        return Ok(());
    }
    Err(HttpError::new(
        503,
        "this node has no contact with the controller, and may lack the latest records; ask another node",
    ))
}

/// The leaders of a topic's partitions, as a reader last found them in the node's metadata.
pub struct TopicLeaders {
    topic: Str,
    metadata_offset: i64,
    leaders: Vec<i32>,
}

impl TopicLeaders {
    pub fn new(node: &StartedNode, topic: &Str) -> TopicLeaders {
        let mut leaders =
            TopicLeaders { topic: topic.clone(), metadata_offset: -1, leaders: Vec::new() };
        leaders.update(node);
        leaders
    }

    /// Returns whether a leader has changed since the last call.
    pub fn update(&mut self, node: &StartedNode) -> bool {
        let image = node.gateway.image();
        if std::mem::replace(&mut self.metadata_offset, image.next_offset) == image.next_offset {
            return false;
        }
        let partitions =
            image.topics.get(&self.topic).into_iter().flat_map(|topic| topic.partitions.values());
        let leaders = partitions.map(|partition| partition.leader).collect();
        std::mem::replace(&mut self.leaders, leaders) != self.leaders
    }

    /// After a change of leaders, makes the consumer fetch again without waiting for the answers of the former ones.
    pub fn redirect(
        &mut self,
        node: &StartedNode,
        client: &Client<OsEnv>,
        consumer: &mut Consumer<OsEnv>,
    ) {
        if self.update(node) {
            client.forget(&self.topic);
            consumer.fetch_again();
        }
    }
}
