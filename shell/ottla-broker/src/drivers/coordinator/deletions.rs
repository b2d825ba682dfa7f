//! Removes the state that the shards have for deleted topics, such as committed offsets.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`.

use std::sync::Arc;
use std::time::Duration;

use ottla_env::Env;

use super::{CoordinatedTopic, CoordinatorDriver};

/// Deletions within this time are handled together.
const DELETIONS_PAUSE: Duration = Duration::from_secs(1);
/// The comparison is repeated after this time: an open transaction or a full disk may have prevented a removal.
const REPEAT_PAUSE: Duration = Duration::from_secs(60);

/// Runs until the coordinator stops. It compares the shards with the current topics,
/// so that it misses no deletion.
pub(super) async fn follow<E: Env, K: CoordinatedTopic>(driver: Arc<CoordinatorDriver<E, K>>) {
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
            K::forget_deleted(&driver, &live, &earlier).await;
        }
        earlier = image;
    }
}
