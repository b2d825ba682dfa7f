//! Loads a shard when this node becomes leader of its partition, and unloads it when the leadership ends. It compares
//! the current state, not single changes, so that it misses none.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`.

use std::sync::Arc;

use ottla_env::Env;

use super::{CoordinatedTopic, CoordinatorDriver, LOAD_WAIT};

/// Runs until the coordinator stops. It loads one shard at a time, unless one takes long. Requests for other shards load
/// those at once.
pub(super) async fn follow<E: Env, K: CoordinatedTopic>(driver: Arc<CoordinatorDriver<E, K>>) {
    let mut images = driver.metadata.watch_image();
    let mut swaps = driver.registry.watch_swaps();
    let mut stopped = driver.stopped.subscribe();
    loop {
        // Changes from here on cause another round.
        images.mark_unchanged();
        swaps.mark_unchanged();
        driver.unload_lost();
        let loading = driver.next_unloaded().map(|partition| driver.slot(&partition));
        let loaded = async {
            match &loading {
                Some(Ok(slot)) => {
                    let _loaded_or_later = driver.env.timeout(LOAD_WAIT, slot.loaded()).await;
                }
                // The leadership has just ended. Wait for the next image, which will show that.
                Some(Err(_)) | None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ended = stopped.wait_for(|stopped| *stopped) => return,
            () = loaded => {}
            changed = images.changed() => if changed.is_err() { return },
            changed = swaps.changed() => if changed.is_err() { return },
        }
    }
}
