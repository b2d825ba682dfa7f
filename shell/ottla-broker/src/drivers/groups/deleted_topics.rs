//! Removes committed offsets of deleted topics, and such topics from share groups.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`.

use std::sync::Arc;

use ottla_coordinator::{GroupShard, ShardCommand};
use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Uuid;
use ottla_trees::CollectTree;

use super::GroupCoordinator;
use crate::drivers::coordinator::LiveShard;

/// Removes a shard's offsets of topics that were deleted. Offsets that Kafka or an earlier release wrote may have no
/// topic id: they belong to the topic that had their name in the `earlier` image.
pub(super) async fn forget_deleted<E: Env>(
    driver: &GroupCoordinator<E>,
    live: &Arc<LiveShard<E, GroupShard>>,
    earlier: &MetadataImage,
) {
    let mut topics = live
        .read(|shard| {
            shard.hard().offsets().topics().chain(shard.hard().share_topics()).collect_set()
        })
        .await;
    let image = driver.metadata.image();
    // An image from before this node became the shard's leader may lack topics that the previous coordinator knew. Such topics must
    // not be treated as deleted.
    if !live.is_led_in(&image) {
        return;
    }
    topics.retain(|(name, id)| {
        let id = Some(*id).filter(|id| *id != Uuid::ZERO).or_else(|| earlier.topics.id_of(name));
        id.map_or_else(|| !image.topics.contains(name), |id| image.topics.by_id(id).is_none())
    });
    if !topics.is_empty() {
        live.run(ShardCommand::TopicsDeleted { topics: topics.into_iter().collect() }).await;
    }
}
