//! Finds the coordinators of groups or transactional ids, and answers only when they can serve them. Otherwise clients
//! would get errors while the coordinator's topic is created.
//!
//! A *shard* is a coordinator's state machine for one partition of its internal topic, such as `__consumer_offsets`.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_env::{Env, MonoTime};
use ottla_protocol::{ErrorCode, Str};
use ottla_trees::CollectTree;

use super::{CoordinatedTopic, CoordinatorDriver, hash, topic};

/// Time limit for the search for all keys of a request. Later requests on the same connection have to wait for it.
const FIND_MAX: Duration = Duration::from_secs(5);
/// Pause before another node is asked again, if the metadata does not change.
const FIND_PAUSE: Duration = Duration::from_millis(100);

/// Returns the id of the node that serves each key. Creates the topic on first use.
pub(super) async fn locate<E: Env, K: CoordinatedTopic>(
    driver: &Arc<CoordinatorDriver<E, K>>,
    own_id: i32,
    keys: &[Str],
) -> Vec<Result<i32, ErrorCode>> {
    let deadline = driver.env.now() + FIND_MAX;
    let partitions = match repeat(driver, deadline, || partitions_count(driver)).await {
        Ok(partitions) => partitions,
        Err(error) => return vec![Err(error); keys.len()],
    };
    // A request may have many keys, but they belong to a few shards.
    let by_shard = keys.iter().map(|key| (hash::partition_of(key, partitions), key));
    let by_shard: BTreeMap<i32, &Str> = by_shard.collect_map();
    let searches = by_shard
        .iter()
        .map(|(index, key)| repeat(driver, deadline, || find_shard(driver, own_id, *index, key)));
    let found = join_all(searches).await;
    let found: BTreeMap<i32, Result<i32, ErrorCode>> =
        by_shard.into_keys().zip(found).collect_map();
    keys.iter().map(|key| found[&hash::partition_of(key, partitions)]).collect()
}

/// Repeats an attempt until it succeeds or the time is over. It is made at least once.
async fn repeat<E, K, T, F>(
    driver: &CoordinatorDriver<E, K>,
    deadline: MonoTime,
    attempt: impl Fn() -> F,
) -> Result<T, ErrorCode>
where
    E: Env,
    K: CoordinatedTopic,
    F: Future<Output = Result<T, ErrorCode>> + Send,
{
    let mut images = driver.metadata.watch_image();
    let mut stopped = driver.stopped.subscribe();
    let began = driver.env.now();
    loop {
        images.mark_unchanged();
        let found = driver.env.timeout(deadline - driver.env.now(), attempt()).await;
        let found = found.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable));
        let is_leaderless = matches!(found, Err(ErrorCode::LeaderNotAvailable));
        let found = if is_leaderless { Err(ErrorCode::CoordinatorNotAvailable) } else { found };
        // If the partition has no leader, wait only briefly. An election is quick, and a longer wait would delay the client's
        // fetches from healthy partitions.
        let deadline = if is_leaderless { deadline.min(began + FIND_PAUSE) } else { deadline };
        let left = deadline - driver.env.now();
        if found.is_ok() || left.is_zero() {
            return found;
        }
        tokio::select! {
            biased;
            _ended = stopped.wait_for(|stopped| *stopped) => return found,
            changed = images.changed() => if changed.is_err() { return found },
            () = driver.env.sleep(FIND_PAUSE.min(left)) => {}
        }
    }
}

/// The number of the topic's partitions. Creates the topic if needed.
async fn partitions_count<E: Env, K: CoordinatedTopic>(
    driver: &CoordinatorDriver<E, K>,
) -> Result<usize, ErrorCode> {
    topic::ensure(driver).await?;
    let image = driver.metadata.image();
    let topic = image.topics.get(K::TOPIC).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    Ok(topic.partitions.len())
}

/// The leader of a shard, if it can serve `key`.
async fn find_shard<E: Env, K: CoordinatedTopic>(
    driver: &Arc<CoordinatorDriver<E, K>>,
    own_id: i32,
    index: i32,
    key: &Str,
) -> Result<i32, ErrorCode> {
    let image = driver.metadata.image();
    let topic = image.topics.get(K::TOPIC).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let partition = topic.partitions.get(&index).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    if partition.leader < 0 {
        return Err(ErrorCode::LeaderNotAvailable);
    }
    if partition.leader == own_id {
        driver.shard_at(index).await.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
        return Ok(own_id);
    }
    let place = (topic.id, index);
    let epoch = partition.leader_epoch;
    let peers = &driver.peers;
    let leader = partition.leader;
    let serves = driver.remote_shards.serves::<E, K>(peers, leader, place, epoch, key).await;
    if serves { Ok(leader) } else { Err(ErrorCode::CoordinatorNotAvailable) }
}
