//! Removes committed offsets of deleted topics.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::{GroupShard, ShardCommand};
use ottla_env::Env;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::Uuid;

use super::GroupCoordinator;
use crate::drivers::coordinator::LiveShard;

/// Deletions within this time are handled together.
const DELETIONS_PAUSE: Duration = Duration::from_secs(1);
/// The comparison is repeated after this time: an open transaction or a full disk may have prevented a removal.
const REPEAT_PAUSE: Duration = Duration::from_secs(60);

/// Removes the offsets of deleted topics until the coordinator stops. It compares the shards with the current topics,
/// so that it misses no deletion.
pub(super) async fn follow_deletions<E: Env>(driver: Arc<GroupCoordinator<E>>) {
    let mut images = driver.metadata.watch_image();
    let mut stopped = driver.stopped.subscribe();
    let mut earlier = driver.metadata.image();
    loop {
        tokio::select! {
            biased;
            _ended = stopped.wait_for(|stopped| *stopped) => return,
            changed = images.changed() => if changed.is_err() { return },
            () = driver.env.sleep(REPEAT_PAUSE) => {}
        }
        driver.env.sleep(DELETIONS_PAUSE).await;
        images.mark_unchanged();
        let image = driver.metadata.image();
        for live in driver.live_shards() {
            forget_deleted(&driver, &live, &earlier).await;
        }
        earlier = image;
    }
}

/// Removes a shard's offsets of topics that were deleted. Offsets that Kafka or an earlier release wrote may have no
/// topic id: they belong to the topic that had their name in the `earlier` image.
pub(super) async fn forget_deleted<E: Env>(
    driver: &GroupCoordinator<E>,
    live: &Arc<LiveShard<E, GroupShard>>,
    earlier: &MetadataImage,
) {
    let mut topics = live.read(|shard| shard.hard().offsets().topics().collect::<Vec<_>>()).await;
    let image = driver.metadata.image();
    // An image from before this leadership may lack topics that the last coordinator knew.
    if !live.is_led_in(&image) {
        return;
    }
    topics.retain(|(name, id)| {
        let id = Some(*id).filter(|id| *id != Uuid::ZERO).or_else(|| earlier.topics.id_of(name));
        id.map_or_else(|| !image.topics.contains(name), |id| image.topics.by_id(id).is_none())
    });
    if !topics.is_empty() {
        live.run(ShardCommand::TopicsDeleted { topics }).await;
    }
}
